//! What a check without a registry needs: the names of references, and whole compatibility levels.

use tidemill_schema::{Format, Schema, external_names};
use tidemill_types::schema::Compatibility;

#[test]
fn external_names_leave_out_what_is_defined_or_built_in() {
    let protobuf =
        "import 'a/b.proto'; import 'google/type/date.proto'; /* import 'x'; */ import public 'c.proto';";
    assert_eq!(external_names(Format::Protobuf, protobuf).unwrap(), ["a/b.proto", "c.proto"]);
    let avro = r#"{"type": "record", "name": "shop.Order", "fields": [
        {"name": "a", "type": ["null", "Order", "Money", {"type": "map", "values": "shop.Money"}]},
        {"name": "b", "type": {"type": "enum", "name": "E", "namespace": "x", "symbols": ["A"]}},
        {"name": "c", "type": {"type": "array", "items": ["x.E", {"type": "x.F"}]}}]}"#;
    assert_eq!(external_names(Format::Avro, avro).unwrap(), ["shop.Money", "x.F"]);
    let json = r##"{"$id": "https://example.com/order.json", "$defs": {"a": {"$id": "inner.json"}},
        "anyOf": [{"$ref": "#/$defs/a"}, {"$ref": "inner.json"}, {"$ref": "money.json#/x"}, {"$ref": "money.json"}],
        "default": {"$ref": "data"}, "properties": {"default": {"$ref": "user.json"}, "b": {"$ref": "order.json"}}}"##;
    assert_eq!(external_names(Format::Json, json).unwrap(), ["money.json", "user.json"]);
    for format in [Format::Avro, Format::Json, Format::Protobuf] {
        assert!(external_names(format, "{").is_err());
    }
}

#[test]
fn a_level_selects_the_versions_and_directions() {
    let [int, long, double] =
        ["int", "long", "double"].map(|name| Schema::parse(Format::Avro, &format!("{name:?}"), &[]).unwrap());
    for (level, expected) in [
        (Compatibility::None, &[][..]),
        (Compatibility::Backward, &[]),
        (Compatibility::BackwardTransitive, &[1]),
        (Compatibility::Forward, &[2]),
        (Compatibility::ForwardTransitive, &[2, 0]),
        (Compatibility::Full, &[2]),
        (Compatibility::FullTransitive, &[2, 1, 0]),
    ] {
        let found = long.check_level(level, &[&int, &double, &int]);
        assert_eq!(found.iter().map(|(position, _)| *position).collect::<Vec<_>>(), expected, "{level:?}");
    }
}
