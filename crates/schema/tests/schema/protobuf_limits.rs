//! Protobuf input that would make the libraries panic, overflow the stack or use too much time or memory.

use prost_types::{DescriptorProto, UninterpretedOption};
use tidemill_schema::limits::MAX_REFERENCES;
use tidemill_schema::{Direction, Format, Reference, Schema};

use crate::protobuf::{assert_refused, changed, descriptor, parse};

const RECURSIVE_OPTION: &str = "import 'google/protobuf/descriptor.proto';
    message R { optional R r = 1; extensions 2; }
    extend R { optional R e = 2; }
    extend google.protobuf.FileOptions { optional R o = 5000; }";

fn nest(open: &str, close: &str, depth: usize) -> String {
    open.repeat(depth) + &close.repeat(depth)
}

fn numbered(count: usize, item: impl Fn(usize) -> String) -> String {
    (1..=count).map(item).collect()
}

#[test]
fn nesting_is_limited() {
    let deep = parse(&nest("message A {", "}", 31));
    assert_eq!(parse(deep.serialized()).canonical(), deep.canonical());
    assert_refused(&nest("message A {", "}", 10_000), "more than 32 levels");
    for (depth, expected) in [(32, "more than 32 levels"), (150, "recursion limit")] {
        let definition = changed("message A {}", |file| {
            for _ in 0..depth {
                let nested_type = std::mem::take(&mut file.message_type);
                file.message_type.push(DescriptorProto {
                    name: Some("A".into()),
                    nested_type,
                    ..Default::default()
                });
            }
        });
        assert_refused(&definition, expected);
    }
}

#[test]
fn the_nesting_of_options_is_limited() {
    parse(&format!("{RECURSIVE_OPTION} option (o){} = {{ {} }};", ".r".repeat(32), nest("r {", "}", 31)));
    for (open, close) in [("r {", "}"), ("r <", ">"), ("r { /* } */", "}")] {
        assert_refused(
            &format!("{RECURSIVE_OPTION} option (o) = {{ {} }};", nest(open, close, 10_000)),
            "32 levels",
        );
    }
    for part in [".r", " . /**/ (e)"] {
        assert_refused(&format!("{RECURSIVE_OPTION} option (o){} = {{}};", part.repeat(10_000)), "32 dots");
    }
    let unscanned = changed(RECURSIVE_OPTION, |file| {
        file.options.get_or_insert_default().uninterpreted_option.push(UninterpretedOption::default());
    });
    assert_refused(&unscanned, "uninterpreted options");
}

#[test]
fn long_comments_and_strings_do_not_overflow_the_stack() {
    let long = "é".repeat(50_000);
    let schema =
        parse(&format!("// {long}\n /* {long} */ {} option go_package = '{long}';", " \n".repeat(50_000)));
    assert_eq!(descriptor(&schema).options.unwrap().go_package(), long);
}

#[test]
fn small_input_cannot_expand_without_limit() {
    let name = "n".repeat(400);
    assert_refused(&format!("package {name}; message {name} {{}}"), "at most 512 bytes");
    let ranges = numbered(2000, |number| format!("{number},"));
    assert_refused(
        &format!("message A {{ extensions {ranges} 9999 [a = '{name}']; }}"),
        "share these options",
    );
    assert_refused(&format!("message A {{ reserved {ranges} 9999; }}"), "more than 1000");
    assert_refused("message A { reserved 1 to 5, 5; }", "ranges overlap");
    assert_refused(&format!("enum E {{ {} }}", "A=0;".repeat(20_000)), "20000 declarations");
    assert_refused(&"option a=1;".repeat(30_001), "60000 punctuation marks");
    let documented =
        format!("import 'confluent/meta.proto'; option (confluent.file_meta).doc = '{}';", name.repeat(400));
    assert_refused(parse(&documented).serialized(), "bytes of custom options");
    let extensions = numbered(1001, |number| format!("optional A e{number} = {number};"));
    assert_refused(&format!("extend A {{ {extensions} }}"), "1000 extensions");
    let fields = numbered(6000, |number| format!("optional A f{number} = {number};"));
    assert_refused(&format!("package {name}; message A {{ {fields} }}"), "as text with qualified names");
}

#[test]
fn every_reference_may_export_all_the_others() {
    let files: Vec<_> = (1..=MAX_REFERENCES)
        .map(|number| {
            let imports = numbered(number - 1, |back| format!("import public '{}';", number - back));
            (number.to_string(), format!("{imports} message M{number} {{}}"))
        })
        .collect();
    let references: Vec<_> = files.iter().map(|(name, definition)| Reference { name, definition }).collect();
    let schema =
        Schema::parse(Format::Protobuf, "import '100'; message A { optional M1 m = 1; }", &references)
            .unwrap();
    assert_eq!(descriptor(&schema).message_type[0].field[0].type_name(), ".M1");
}

#[test]
fn a_long_chain_of_messages_is_compared_to_its_end() {
    let chain = numbered(3000, |number| format!("message M{number} {{ optional M{} m = 1; }}", number + 1));
    let [old, new] =
        ["bool", "float"].map(|kind| parse(&format!("{chain} message M3001 {{ optional {kind} a = 1; }}")));
    assert_eq!(new.check(&old, Direction::Backward)[0].path, "M3001.a");
}

#[test]
fn what_the_linker_assumes_is_checked() {
    assert_refused("message A { option map_entry = true; }", "a map entry has only");
    assert_refused("package google; message protobuf { message FileOptions {} }", "cannot be redefined");
    assert_refused(&format!("{RECURSIVE_OPTION} extend R {{ repeated bool b = 2; }}"), "has the number 2");
    let text = "message A { optional bytes a = 1; }";
    for default in [r"\777", r"\x1é"] {
        assert_refused(
            &changed(text, |file| file.message_type[0].field[0].default_value = Some(default.into())),
            "C escapes",
        );
    }
    assert_refused(&changed(text, |file| file.syntax = Some("proto4".into())), "not `proto4`");
    assert_refused(&changed(text, |file| file.public_dependency.push(0)), "out of range");
    assert_refused(
        &changed(text, |file| file.message_type[0].name = Some("A {} message B".into())),
        "a name consists of",
    );
}
