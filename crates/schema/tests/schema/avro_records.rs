//! Avro records: their encoding, their JSON and the limits.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};
use tidemill_schema::Message::First;
use tidemill_schema::{DataError, Format, Schema};

fn parse(schema: &Value) -> Schema {
    Schema::parse(Format::Avro, &schema.to_string(), &[]).unwrap()
}

fn record(name: &str, fields: &Value) -> Value {
    json!({"type": "record", "name": name, "fields": fields})
}

fn logical(kind: &str, name: &str) -> Value {
    json!({"type": kind, "logicalType": name, "precision": 4, "scale": 2, "name": "F", "size": 16})
}

#[track_caller]
fn assert_error<T: std::fmt::Debug>(result: Result<T, DataError>, expected: &str) {
    let error = result.unwrap_err().to_string();
    assert!(error.contains(expected), "{error}");
}

#[test]
fn each_type_converts_in_both_directions() {
    let optional_map = json!(["null", {"type": "map", "values": "null"}]);
    let cases: &[(Value, &[u8], &str)] = &[
        (json!("boolean"), b"\x01", "true"),
        (json!("int"), b"\xff\xff\xff\xff\x0f", "-2147483648"),
        (json!("long"), b"\xfe\xff\xff\xff\xff\xff\xff\xff\xff\x01", "9223372036854775807"),
        (json!("float"), &0.1_f32.to_le_bytes(), "0.1"),
        (json!("double"), &f64::NEG_INFINITY.to_le_bytes(), r#""-Infinity""#),
        (json!("bytes"), b"\x08a\x1b\x9b\xff", r#""a\u001b\u009bÿ""#),
        (json!({"type": "enum", "name": "E", "symbols": ["Z", "A"]}), b"\x02", r#""A""#),
        (
            record("R", &json!([{"name": "z", "type": "int"}, {"name": "a", "type": "string"}])),
            b"\x02\x02x",
            r#"{"z":1,"a":"x"}"#,
        ),
        (json!(["null", "int"]), b"\x02\x02", "1"),
        (json!(["int", "long"]), b"\x02\x02", r#"{"long":1}"#),
        (optional_map.clone(), b"\x02\x02\x02a\0", r#"{"a":null}"#),
        (optional_map, b"\x02\x02\x08null\0", r#"{"map":{"null":null}}"#),
        (logical("int", "date"), b"\x01", r#""1969-12-31""#),
        (logical("int", "time-millis"), b"\x02", r#""00:00:00.001""#),
        (logical("int", "time-millis"), b"\x01", "-1"),
        (logical("long", "timestamp-micros"), b"\x01", r#""1969-12-31T23:59:59.999999Z""#),
        (logical("long", "local-timestamp-millis"), b"\0", r#""1970-01-01T00:00:00""#),
        (logical("long", "date"), b"\0", "0"),
        (logical("bytes", "decimal"), b"\x02\x80", r#""-1.28""#),
        (logical("bytes", "decimal"), b"\x04\0\x80", r#""1.28""#),
        (logical("bytes", "decimal"), b"\x04\x7f\xff", r#""0x7fff""#),
        (logical("fixed", "decimal"), &[0xff; 16], r#""-0.01""#),
        (logical("fixed", "uuid"), &[0xab; 16], r#""abababab-abab-abab-abab-abababababab""#),
    ];
    for (schema, payload, json) in cases {
        assert_eq!(parse(schema).to_json(&First, payload).as_deref(), Ok(*json));
        assert_eq!(parse(schema).from_json(&First, json).as_deref(), Ok(*payload), "{json}");
    }
}

#[test]
fn malformed_records_name_the_field() {
    let items = json!({"type": "array", "items": ["boolean", "int", "string"]});
    let schema = parse(&record("R", &json!([{"name": "a", "type": items}])));
    assert_eq!(
        schema.to_json(&First, b"\x01\x04\x02\x02\x02\x02\x04\0").unwrap(),
        r#"{"a":[{"int":1},{"int":2}]}"#
    );
    for (payload, expected) in [
        (&b""[..], "a: the record ends"),
        (b"\0\0", "the value ends after 1 of 2 bytes"),
        (b"\x04\0\0\0\x02\0", "a[1]: invalid boolean 2"),
        (b"\x02\x06", "a[0]: invalid union index 3"),
        (b"\x02\x02\xff\xff\xff\xff\x1f\0", "a[0]: the integer has more than 32 bits"),
        (b"\x02\x04\x01", "a[0]: the length -1 is negative"),
        (b"\x02\x04\x02\xff\0", "a[0]: the string is not valid UTF-8"),
        (b"\x01\x06\0\0\0", "a: a block declares 3 bytes"),
        (b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01\0", "a[0]: the record ends"),
    ] {
        assert_error(schema.validate(&First, payload), expected);
    }
}

#[test]
fn input_may_omit_defaults_and_wrappers() {
    let schema = parse(&record(
        "shop.R",
        &json!([
            {"name": "n", "type": ["float", "int", "double"]},
            {"name": "price", "type": logical("bytes", "decimal"), "default": "1"},
            {"name": "next", "type": ["null", "R"], "default": null},
        ]),
    ));
    for next in [r#"{"n": 1}"#, r#"{"R": {"n": {"int": 1}}}"#, r#"{"shop.R": {"n": 1.0}}"#] {
        let payload =
            schema.from_json(&First, &format!(r#"{{"next": {next}, "price": 2, "n": 0.5}}"#)).unwrap();
        assert_eq!(
            schema.to_json(&First, &payload).unwrap(),
            r#"{"n":{"double":0.5},"price":"2.00","next":{"n":{"int":1},"price":"0.49","next":null}}"#
        );
    }
    for (json, expected) in [
        (r#"{"n": 1, "next": {}}"#, "next.n: the field is missing"),
        (r#"{"n": 1, "next": {"m": 1}}"#, "next.m: the schema has no such field"),
        (r#"{"n": 1, "n": 1}"#, "n: the field appears twice"),
        (r#"{"n": "1"}"#, "n: expected float or int or double"),
        (r#"{"n": {"int": 2147483648}}"#, "n.int: expected int"),
        (r#"{"n": 1, "price": 0.001}"#, "price: expected a number that fits decimal(4, 2)"),
        (r#"{"n": 1, "price": 100}"#, "price: expected a number"),
    ] {
        assert_error(schema.from_json(&First, json), expected);
    }
    for lossy in [r#""2020-01-01T00:00:00.0001""#, r#""2020-01-01T00:00:00+02:00""#] {
        assert_error(
            parse(&logical("long", "local-timestamp-millis")).from_json(&First, lossy),
            "expected long or",
        );
    }
}

#[test]
fn small_input_cannot_cause_much_work_or_output() {
    let nulls = parse(&json!({"type": "array", "items": "null"}));
    nulls.validate(&First, b"\xd0\x0f\0").unwrap();
    assert_error(nulls.validate(&First, b"\xfe\xff\xff\xff\xff\xff\xff\x7f\0"), "too much work");

    let doubling = parse(&(1..30).fold(record("R0", &json!([])), |inner, level| {
        let fields = json!([{"name": "a", "type": inner, "default": {}}, {"name": "b", "type": inner["name"], "default": {}}]);
        record(&format!("R{level}"), &fields)
    }));
    assert_error(doubling.validate(&First, b""), "too much work");
    assert_error(doubling.from_json(&First, "{}"), "too much work");

    let symbols = parse(
        &json!({"type": "array", "items": {"type": "enum", "name": "E", "symbols": ["A".repeat(1000)]}}),
    );
    let payload = [&b"\x80\x80\x04"[..], &[0; 32_769]].concat();
    symbols.validate(&First, &payload).unwrap();
    assert_error(symbols.to_json(&First, &payload), "the converted record has more than");
}

#[test]
fn recursion_fits_a_small_stack() {
    let test = || {
        let list = parse(&record("R", &json!([{"name": "a", "type": ["null", "R", "int"], "default": {}}])));
        let deepest = [&[2; 99][..], &[4, 0]].concat();
        assert_eq!(list.from_json(&First, &list.to_json(&First, &deepest).unwrap()).unwrap(), deepest);
        assert_error(list.validate(&First, &vec![2; 100_000]), "100 levels");
        assert_error(list.from_json(&First, "{}"), "100 levels");
    };
    std::thread::Builder::new().stack_size(1 << 20).spawn(test).unwrap().join().unwrap();
}

fn random_type(random: &mut StdRng, depth: u32) -> Value {
    let name = format!("T{}", random.random::<u64>());
    match random.random_range(0..if depth == 0 { 11 } else { 22 }) {
        index @ 0..8 => {
            json!(["null", "boolean", "int", "long", "float", "double", "bytes", "string"][index])
        }
        8 => logical("bytes", "decimal"),
        9 => logical("int", "date"),
        10 => logical("long", "timestamp-millis"),
        11 | 12 => json!({"type": "array", "items": random_type(random, depth - 1)}),
        13 => json!({"type": "map", "values": random_type(random, depth - 1)}),
        14 | 15 => {
            json!(["null", record(&name, &json!([{"name": "null", "type": random_type(random, depth - 1)}]))])
        }
        16 | 17 => json!([{"type": "fixed", "name": name, "size": 1}, random_type(random, 0)]),
        _ => record(
            &name,
            &json!(["b", "a"].map(|name| json!({"name": name, "type": random_type(random, depth - 1)}))),
        ),
    }
}

#[test]
fn random_valid_records_survive_a_round_trip() {
    let mut accepted = 0;
    for seed in 0..500 {
        let mut random = StdRng::seed_from_u64(seed);
        let schema = parse(&random_type(&mut random, 3));
        for _ in 0..20 {
            let bytes = [(); 16]
                .map(|()| [0, 0, 2, 2, 4, 1, random.random(), random.random()][random.random_range(0..8)]);
            let valid: Vec<_> =
                (0..=16).filter(|len| schema.validate(&First, &bytes[..*len]).is_ok()).collect();
            assert!(valid.len() <= 1, "seed {seed}: a record is a prefix of another");
            for len in valid {
                let json = schema.to_json(&First, &bytes[..len]).unwrap();
                serde_json::from_str::<Value>(&json).unwrap();
                let again =
                    schema.from_json(&First, &json).and_then(|payload| schema.to_json(&First, &payload));
                assert_eq!(again, Ok(json), "seed {seed}");
                accepted += 1;
            }
        }
    }
    assert!(accepted > 3000, "{accepted}");
}
