//! Changes that give Avro data without a schema id another meaning.

use serde_json::{Value, json};
use tidemill_schema::{Format, Schema};

fn record(name: &str, fields: &[(&str, Value)]) -> Value {
    let fields: Vec<_> = fields.iter().map(|(name, kind)| json!({"name": name, "type": kind})).collect();
    json!({"type": "record", "name": name, "fields": fields})
}

fn ints(names: &str) -> Value {
    record("R", &names.split(' ').map(|name| (name, json!("int"))).collect::<Vec<_>>())
}

fn symbols(names: &str) -> Value {
    json!({"type": "enum", "name": "E", "symbols": names.split(' ').collect::<Vec<_>>()})
}

fn contradict(one: &Value, other: &Value) -> [bool; 2] {
    let [one, other] = [one, other].map(|json| Schema::parse(Format::Avro, &json.to_string(), &[]).unwrap());
    [one.contradicts(&other), other.contradicts(&one)]
}

#[test]
fn changes_that_keep_positions_and_encodings_pass() {
    let list = |kind| record("L", &[("value", json!(kind)), ("next", json!(["null", "L"]))]);
    for (one, other) in [
        (ints("a"), ints("a b")),
        (symbols("A"), symbols("A B")),
        (json!(["null", "int"]), json!(["null", "long", "string"])),
        (json!("string"), json!("bytes")),
        (list("int"), list("long")),
        (record("O", &[("r", ints("a"))]), record("O", &[("r", ints("a b")), ("z", json!("int"))])),
    ] {
        assert_eq!(contradict(&one, &other), [false; 2], "{one} {other}");
    }
}

#[test]
fn changes_that_move_or_reinterpret_data_are_found() {
    let array = |names| json!({"type": "array", "items": ints(names)});
    let time = |unit| json!({"type": "long", "logicalType": unit});
    let decimal = |scale| json!({"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": scale});
    let (first, second) = (record("a.R", &[]), record("b.R", &[]));
    for (one, other) in [
        (ints("a b"), ints("b a")),
        (ints("a b"), ints("a c")),
        (ints("a b"), ints("b")),
        (symbols("A B"), symbols("B A")),
        (json!(["null", "int"]), json!(["int", "null"])),
        (json!([first, second]), json!([second, first])),
        (json!("int"), json!(["null", "int"])),
        (json!("int"), json!("float")),
        (array("a"), array("a b")),
        (time("timestamp-millis"), time("timestamp-micros")),
        (decimal(2), decimal(3)),
        (record("O", &[("r", ints("a")), ("z", json!("int"))]), record("O", &[("r", ints("a b"))])),
    ] {
        assert_eq!(contradict(&one, &other), [true; 2], "{one} {other}");
    }
}
