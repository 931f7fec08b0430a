//! The forms, identity and imports of Protobuf schemas.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost::Message;
use prost_types::FileDescriptorProto;
use tidemill_schema::{Format, Reference, Schema, is_built_in};

pub(crate) fn parse(definition: &str) -> Schema {
    Schema::parse(Format::Protobuf, definition, &[]).unwrap()
}

pub(crate) fn descriptor(schema: &Schema) -> FileDescriptorProto {
    FileDescriptorProto::decode(STANDARD.decode(schema.serialized()).unwrap().as_slice()).unwrap()
}

/// The descriptor of `text` in base64, after `change`.
pub(crate) fn changed(text: &str, change: impl FnOnce(&mut FileDescriptorProto)) -> String {
    let mut file = descriptor(&parse(text));
    change(&mut file);
    STANDARD.encode(file.encode_to_vec())
}

#[track_caller]
pub(crate) fn assert_refused(definition: &str, expected: &str) {
    let error = Schema::parse(Format::Protobuf, definition, &[]).map(drop).unwrap_err().to_string();
    assert!(error.contains(expected), "{error}");
}

pub(crate) fn sample(name: &str) -> Vec<u8> {
    std::fs::read(format!("{}/../../fuzz/corpus/protobuf_schema/{name}", env!("CARGO_MANIFEST_DIR"))).unwrap()
}

#[test]
fn text_and_the_descriptor_from_protoc_are_one_schema() {
    for name in ["proto2", "proto3"] {
        let source = String::from_utf8(sample(&format!("{name}.proto"))).unwrap();
        let text = parse(&source);
        let binary = parse(&STANDARD.encode(sample(&format!("{name}.pb"))));
        assert_eq!(text.canonical(), binary.canonical());
        assert_eq!(text.text(), source);
        assert_eq!(descriptor(&parse(binary.text())), descriptor(&text));
    }
}

#[test]
fn the_serialized_form_is_what_protoc_writes() {
    let mut expected = FileDescriptorProto::decode(sample("proto3.pb").as_slice()).unwrap();
    expected.name = Some("default".to_owned());
    assert_eq!(descriptor(&parse(&String::from_utf8(sample("proto3.proto")).unwrap())), expected);
}

/// Registries store a hash of the canonical form. If it changes, clients no longer find their schemas.
#[test]
fn the_canonical_form_does_not_change() {
    let forms =
        ["proto2.pb", "proto3.pb"].map(|name| parse(&STANDARD.encode(sample(name))).canonical().to_owned());
    assert_eq!(forms.join("\n"), include_str!("protobuf_canonical.txt"));
}

#[test]
fn spelling_is_not_part_of_the_identity() {
    let written = parse(
        "syntax = 'proto3'; package p; /* any /* comment */
        message A { oneof o { A b = 2; } map<string, A> by_id = 3; int32 a_b = 0x1 [json_name = 'aB']; }",
    );
    let generated = parse(
        r#"syntax = "proto3"; package p;
        message A {
            int32 a_b = 1; repeated .p.A.ByIdEntry by_id = 3; oneof o { .p.A b = 2; }
            message ByIdEntry { option map_entry = true; string key = 1; .p.A value = 2; }
        }"#,
    );
    assert_eq!(written.canonical(), generated.canonical());
}

#[test]
fn message_order_options_and_presence_are_part_of_the_identity() {
    for pair in [
        ["message A {} message B {}", "message B {} message A {}"],
        ["message A { message B {} map<bool, B> m = 1; }", "message A { map<bool, B> m = 1; message B {} }"],
        ["message A { int32 a = 1; }", "message A { optional int32 a = 1; }"],
        ["option (confluent.file_meta).tags = 'PII';", "option (confluent.file_meta).tags = 'public';"],
    ] {
        let [a, b] =
            pair.map(|text| parse(&format!("syntax = 'proto3'; import 'confluent/meta.proto'; {text}")));
        assert_ne!(a.canonical(), b.canonical());
    }
}

#[test]
fn built_in_files_need_no_reference() {
    let google = "calendar_period color date datetime dayofweek decimal expr fraction interval latlng localized_text \
        money month phone_number postal_address quaternion timeofday";
    let confluent = ["meta", "type/decimal", "types/decimal", "type/variant"]
        .map(|name| format!("confluent/{name}.proto"));
    let mut text =
        "message A { optional confluent.type.Decimal a = 1; optional google.type.Month b = 2; }".to_owned();
    for name in google.split(' ').map(|name| format!("google/type/{name}.proto")).chain(confluent) {
        assert!(is_built_in(&name), "{name}");
        text += &format!("import '{name}';");
    }
    assert_eq!(descriptor(&parse(&text)).dependency.len(), 21);
    assert!(is_built_in("google/protobuf/any.proto") && !is_built_in("google/api/http.proto"));
}

#[test]
fn clients_may_register_the_well_known_files() {
    let pool = protox::prost_reflect::DescriptorPool::global();
    for file in pool.files() {
        let schema = parse(&STANDARD.encode(file.encode_to_vec()));
        assert_eq!(descriptor(&schema).message_type.len(), file.messages().len());
    }
}

#[test]
fn an_import_is_never_read_from_a_file() {
    assert_refused("import 'Cargo.toml';", "was not found; register that file");
    let path = "../../fuzz/corpus/protobuf_schema/proto3.proto";
    assert_refused(&format!("import '{path}';"), "an import path must be relative");
    assert_refused(&changed("message A {}", |file| file.dependency.push(path.into())), "was not found");
}

#[test]
fn a_single_extension_number_can_have_options() {
    let schema = parse("message A { extensions 2, 5 [verification = UNVERIFIED]; }");
    assert!(parse(schema.serialized()).text().contains("extensions 5 [verification = UNVERIFIED];"));
}

#[test]
fn references_can_be_descriptors_and_can_export_their_imports() {
    let money = parse("message Money {}");
    let parse = |middle| {
        let references = [("c", money.serialized()), ("b", middle), ("a", "import public 'b';")];
        let references = references.map(|(name, definition)| Reference { name, definition });
        Schema::parse(Format::Protobuf, "import 'a'; message A { optional Money m = 1; }", &references)
    };
    assert_eq!(descriptor(&parse("import public 'c';").unwrap()).dependency, ["a"]);
    for (middle, expected) in [
        ("import 'c';", "'Money' is not defined"),
        ("import 'a';", "`a` imports itself"),
        ("\nmessage {}", "in the reference `b`: line 2"),
    ] {
        let error = parse(middle).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn errors_say_where_the_mistake_is() {
    assert_refused("/*\n*/ message A {\n optional int32 a 1; }", "line 3: expected '='");
    assert_refused("message A {\n optional B b = 1; }", "line 2: name 'B' is not defined");
    assert_refused("message A { reserved 'a'; optional bool a = 1; }", "`A.a`: the name is reserved");
    assert_refused("nonsense", "neither .proto text nor a FileDescriptorProto");
    assert_refused(r"import '\x1b[2J';", r"`\u{1b}[2J`");
}
