//! What Confluent's serializers and its registry do differently from the specifications.

use tidemill_schema::{Defaults, Format, Identity, Message, Reference, Schema, record_names};
use tidemill_types::schema::SchemaId;
use tidemill_types::schema_framing::Frame;

const NESTED: &str = r#"syntax = "proto3";
    message M {
        map<string, string> labels = 1;
        message A { string a = 1; }
        message B { string b = 1; }
        message C { int32 c = 2; }
    }
    message N { int32 n = 1; }"#;

fn references<'a>(all: &[(&'a str, &'a str)]) -> Vec<Reference<'a>> {
    all.iter().map(|&(name, definition)| Reference { name, definition }).collect()
}

fn identity(format: Format, definition: &str, used: &[(&str, &str)]) -> Identity {
    Identity::of(format, definition, &references(used)).unwrap()
}

/// The JSON of a valid record with these bytes after its id, or the error.
fn read(schema: &Schema, after_id: &[u8], preferred: Option<&str>) -> String {
    let record = [&[0, 0, 0, 0, 1], after_id].concat();
    let frame = Frame::read(None, &record).unwrap();
    match schema.validate_framed_as(&frame, preferred) {
        Ok(()) => {
            schema.framed_to_json_with(&frame, preferred, Defaults::Omit).unwrap_or_else(|e| e.to_string())
        }
        Err(error) => format!("refused: {error}"),
    }
}

#[test]
fn message_indexes_may_count_map_entries_or_not() {
    let schema = Schema::parse(Format::Protobuf, NESTED, &[]).unwrap();
    for (after_id, preferred, expected) in [
        (&b"\x04\x00\x00\x0a\x01x"[..], None, r#"{"a":"x"}"#),
        (b"\x04\x00\x06\x10\x01", None, r#"{"c":1}"#),
        // Only one of the two messages knows the field.
        (b"\x04\x00\x04\x10\x01", None, r#"{"c":1}"#),
        (b"\x04\x00\x04\x0a\x01x", None, r#"{"b":"x"}"#),
        (b"\x04\x00\x02\x0a\x01x", None, "it is ambiguous"),
        (b"\x04\x00\x02\x0a\x01x", Some("M.A"), r#"{"a":"x"}"#),
        (b"\x04\x00\x02\x0a\x01x", Some("M.B"), r#"{"b":"x"}"#),
        (b"\x04\x00\x02\x0a\x01x", Some("M.C"), "refused: expected the message M.C, found M.A"),
        (b"\x04\x00\x02\x08\x01", None, "refused: a: wrong wire type"),
        (b"\x04\x00\x08", None, "refused: the schema has no message at the indexes [0, 4]"),
        // The deprecated format has unsigned indexes.
        (b"\x01\x01\x08\x01", None, r#"{"n":1}"#),
        (b"\x02\x00\x03\x10\x01", None, r#"{"c":1}"#),
    ] {
        let found = read(&schema, after_id, preferred);
        assert!(found.starts_with(expected), "{after_id:?}: {found}");
    }
    // The writer has declared one of the two maps after `B`.
    let moved = "syntax = 'proto3'; message M { map<int32, int32> x = 1; map<int32, int32> y = 2;
        message A { int32 a = 1; } message B { int32 b = 2; } }";
    let moved = Schema::parse(Format::Protobuf, moved, &[]).unwrap();
    assert_eq!(read(&moved, b"\x04\x00\x04\x10\x01", None), r#"{"b":1}"#);
    let only_map = Schema::parse(Format::Protobuf, "message M { map<int32, int32> m = 1; }", &[]).unwrap();
    assert!(read(&only_map, b"\x04\x00\x00\x08\x01", None).ends_with("the entry of a map"));
}

#[test]
fn the_avro_schema_bytes_has_no_length_after_a_prefix() {
    let schema = Schema::parse(Format::Avro, r#""bytes""#, &[]).unwrap();
    for length in [0, 3, 200] {
        let (text, json) = ("x".repeat(length), format!("{:?}", "x".repeat(length)));
        assert_eq!(read(&schema, text.as_bytes(), None), json);
        assert_eq!(
            schema.framed_from_json(SchemaId(1), &Message::First, &json).unwrap()[5..],
            *text.as_bytes()
        );
    }
    let both = read(&schema, b"\x04ab", None);
    assert!(both.starts_with("it is ambiguous") && both.contains(r#" "ab" "#), "{both}");
}

fn avro_record(name: &str, field: &str) -> String {
    format!(
        r#"{{"type":"record","name":"{name}","namespace":"shop","fields":[{{"name":"f","type":{field}}}]}}"#
    )
}

#[test]
fn an_avro_schema_is_the_same_however_it_is_split() {
    let [money, other] = [r#""long""#, r#""int""#].map(|kind| avro_record("Money", kind));
    let (line, inline_line) = (avro_record("Line", r#""Money""#), avro_record("Line", &money));
    let order = |line: &str| avro_record("Order", &format!(r#"["null",{{"type":"array","items":{line}}}]"#));
    let (inline, named) = (order(&inline_line), order(r#""shop.Line""#));
    let whole = identity(Format::Avro, &inline, &[]);
    assert_eq!(identity(Format::Avro, &named, &[("m", &money), ("l", &line)]), whole);
    assert_eq!(identity(Format::Avro, &named, &[("l", &inline_line)]), whole);
    assert_eq!(identity(Format::Avro, &order(&line), &[("m", &money)]), whole);
    assert_eq!(identity(Format::Avro, &inline, &[("m", &money)]), whole);
    assert_eq!(identity(Format::Avro, r#""shop.Order""#, &[("o", &inline)]), whole);
    assert_ne!(identity(Format::Avro, &named, &[("m", &other), ("l", &line)]), whole);
    // `Line` still has the definition that precedes it.
    assert_ne!(identity(Format::Avro, &named, &[("m", &other), ("l", &line), ("n", &money)]), whole);
}

#[test]
fn a_json_schema_is_the_same_with_a_document_in_place_of_its_reference() {
    let order = |total: &str| format!(r#"{{"properties":{{"total":{total}}}}}"#);
    let split = |money| identity(Format::Json, &order(r#"{"$ref":"money.json"}"#), &[("money.json", money)]);
    let whole = identity(Format::Json, &order(r#"{"type":"integer"}"#), &[]);
    assert_eq!(split(r#"{"$id":"money.json","type":"integer"}"#), whole);
    assert_ne!(split(r#"{"type":"string"}"#), whole);
    let recursive = r##"{"items":{"$ref":"#"}}"##;
    assert_ne!(split(recursive), identity(Format::Json, &order(recursive), &[]));
    assert_ne!(split(recursive), split(r##"{"not":{"items":{"$ref":"#"}}}"##));
}

#[test]
fn a_json_schema_is_the_same_with_a_part_of_a_document_in_place_of_its_reference() {
    let of = |target: &str, used: &str| {
        identity(Format::Json, &format!(r#"{{"items":{{"$ref":"{target}"}}}}"#), &[("a.json", used)])
    };
    let whole = identity(Format::Json, r#"{"items":{"properties":{"enum":{"type":"integer"}}}}"#, &[]);
    let money = r#"{"$id":"urn:money","properties":{"enum":{"type":"integer"}}}"#;
    for target in ["./a.json", "a.json#", "urn:money"] {
        assert_eq!(of(target, money), whole, "{target}");
    }
    let parts = r##"{"$defs":{"C":{"type":"integer"},"M":{"properties":{"enum":{"$ref":"#/$defs/C"}}}}}"##;
    assert_eq!(of("a.json#/$defs/M", parts), whole);
    for (old, new) in [
        ("integer", "string"),
        (r#"{"$defs""#, r#"{"$schema":"http://json-schema.org/draft-04/schema#","$defs""#),
        (r#""M":{"#, r#""M":{"$id":"urn:inner","#),
    ] {
        assert_ne!(of("a.json#/$defs/M", &parts.replace(old, new)), whole, "{new}");
    }
    assert_ne!(of("a.json", r#"{"const":{"$id":"a"}}"#), of("a.json", r#"{"const":{"$id":"b"}}"#));
}

#[test]
fn a_protobuf_schema_is_the_same_with_other_files_for_its_imports() {
    let (a, b) = ("message A { optional int32 a = 1; }", "enum B { X = 0; }");
    let root = "message M { optional A a = 1; optional B b = 2; }";
    let of_one =
        |file: &str| identity(Format::Protobuf, &format!("import 'c.proto'; {root}"), &[("c.proto", file)]);
    let two = format!("import 'a.proto'; import 'b.proto'; {root}");
    let two = identity(Format::Protobuf, &two, &[("a.proto", a), ("b.proto", b)]);
    assert_eq!(of_one(&format!("{b} {a}")), two);
    assert_ne!(of_one(&format!("{b} {}", a.replace("int32", "string"))), two);
    // A message of the file itself has an index.
    assert_ne!(identity(Format::Protobuf, &format!("{root} {a} {b}"), &[]), two);

    let [java, declared] = ["map<int32, int32> m = 1; message A {}", "message A {} map<int32, int32> m = 1;"]
        .map(|body| identity(Format::Protobuf, &format!("message M {{ {body} }}"), &[]));
    assert_ne!(java.resolved, declared.resolved);
    assert_eq!(java.without_entry_positions, declared.without_entry_positions);
    assert_eq!((java.lacks_entry_positions, declared.lacks_entry_positions), (true, false));
}

#[test]
fn a_stored_schema_may_have_undeclared_options_and_two_versions_of_a_file() {
    let money = |fields| format!("message Money {{ {fields} }}");
    let (new, old) = (money("optional int32 cents = 1;"), money(""));
    let versions = references(&[("money.proto", &new), ("money.proto", &old)]);
    let options = "import 'confluent/meta.proto'; option (a.b) = 1; message M { optional int32 cents = 1
        [(scalapb.field).type = 'Cents', (confluent.field_meta).doc = 'kept']; }";
    for (text, used, payload, json) in [
        (
            "import 'money.proto'; message M { optional Money m = 1; }",
            &versions[..],
            &b"\x0a\x02\x08\x01"[..],
            r#"{"m":{"cents":1}}"#,
        ),
        (options, &[], b"\x08\x01", r#"{"cents":1}"#),
    ] {
        assert!(Schema::parse(Format::Protobuf, text, used).is_err(), "{text}");
        let schema = Schema::parse_stored(Format::Protobuf, text, used).unwrap();
        assert_eq!(schema.to_json(&Message::First, payload).unwrap(), json);
        assert_eq!(schema.canonical().contains("kept"), text == options);
    }
}

#[test]
fn record_names_need_no_valid_schema() {
    let proto = r#"edition = "2023"; import "absent.proto"; /* message No {} */
        message A { option (o) = "} message No {"; message B {} enum E { X = 0; } } message C {} package p.q;"#;
    let (record, union) =
        (avro_record("A", r#""Absent""#), r#"["null", "p.B", {"type": "enum", "name": "p.C"}]"#);
    for (format, text, expected) in [
        (Format::Protobuf, proto, "p.q.A p.q.A.B p.q.C"),
        (Format::Avro, record.as_str(), "shop.A"),
        (Format::Avro, union, "null p.B p.C"),
        (Format::Json, r#"{"properties": {"title": "No"}, "title": "order-placed"}"#, "order-placed"),
        (Format::Json, "{", ""),
    ] {
        assert_eq!(record_names(format, text).join(" "), expected);
    }
}
