//! Validating and converting Protobuf records.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::Value;
use tidemill_schema::Message::First;
use tidemill_schema::limits::{MAX_JSON_VALUES, MAX_OUTPUT_BYTES, MAX_RECORD_DEPTH};
use tidemill_schema::{Defaults, Format, Message, Schema};

use crate::corpus::protobuf_record::ORDER;

const KNOWN: Message<'_> = Message::Name("shop.Known");
const SCALARS: Message<'_> = Message::Name("shop.Scalars");

fn samples() -> impl Iterator<Item = (Vec<u8>, &'static str)> {
    let lines =
        include_str!("protobuf_records.txt").lines().skip(1).map(|line| line.split_once(' ').unwrap());
    lines.map(|(payload, json)| (STANDARD.decode(payload).unwrap(), json))
}

/// A length-delimited field.
fn field(number: u32, value: &[u8]) -> Vec<u8> {
    let mut encoded = Vec::new();
    prost::encoding::bytes::encode(number, &value.to_vec(), &mut encoded);
    encoded
}

#[test]
fn conversions_agree_with_python() {
    for (payload, json) in samples() {
        let printed: Value = ORDER.to_json(&First, &payload).unwrap().parse().unwrap();
        assert_eq!(printed, json.parse::<Value>().unwrap());
        assert_eq!(ORDER.from_json(&First, json), Ok(payload), "{json}");
    }
}

#[test]
fn validation_does_not_allocate() {
    let schema: &Schema = &ORDER;
    for (payload, json) in samples() {
        let used =
            allocation_counter::measure(|| schema.validate(&Message::Name("shop.Order"), &payload).unwrap());
        assert_eq!(used.count_total, 0, "{json}");
    }
}

#[test]
fn an_invalid_record_names_its_field() {
    for (payload, path, problem) in [
        (&b"\x08\x01"[..], "order_id", "wrong wire type for string field 1"),
        (b"\x62\x01\x01", "priority", "expected a varint, found a length-delimited value"),
        (b"\x0a\x05ab", "order_id", "ends in the middle"),
        (b"\x12\x00\x60\x01\x12\x03\x0a\x01\xff", "items[1].sku", "UTF-8"),
        (b"\x3a\x03\x0a\x01\xff", "by_name[0].key", "UTF-8"),
        (b"\x6a\x01\x80", "packed", "ends in the middle"),
        (b"\x7a\x04abcd", "weights", "ends in the middle"),
        (b"\x60\xff\xff\xff\xff\xff\xff\xff\xff\xff\x02", "priority", "too long"),
        (b"\x32\x00", "legacy.id", "required"),
        (b"\x32\x04\x08\x01\x1b\x1c", "legacy.part[0].used", "required"),
        (b"\x32\x03\x1b\x08\x01", "legacy.part[0]", "ends in the middle"),
        (b"\x32\x02\x1b\x24", "legacy.part[0]", "not started"),
        (b"\x1a\x03\xa2\x06\x09", "parent", "unknown field 100"),
        (b"\x00\x00\x00\x00\x01", "", "field number 0"),
        (b"\x0f", "", "wire type"),
    ] {
        let error = ORDER.validate(&First, payload).unwrap_err();
        assert!(error.path == path && error.problem.contains(problem), "{payload:?}: {error}");
        assert_eq!(ORDER.to_json(&First, payload), Err(error));
    }
}

#[test]
fn unusual_encodings_are_read_as_the_specification_says() {
    for (case, payload, json) in [
        ("unknown fields", &b"\xa0\x06\x01\xa2\x06\x01\xff\xa3\x06\x08\x01\xa4\x06"[..], "{}"),
        ("defaults", b"\x0a\x01a\x0a\x00\x6a\x00", "{}"),
        ("merged messages", b"\x5a\x03\x0a\x01a\x5a\x02\x10\x01", r#"{"voucher":{"sku":"a","count":1}}"#),
        ("a replaced oneof", b"\x5a\x03\x0a\x01a\x52\x00\x5a\x00", r#"{"voucher":{}}"#),
        ("mixed packing", b"\x68\x01\x6a\x02\x02\x04", r#"{"packed":[-1,1,2]}"#),
        ("a repeated key", b"\x42\x05\x08\x00\x12\x01a\x42\x00", r#"{"byNumber":{"0":""}}"#),
    ] {
        assert_eq!(ORDER.to_json(&First, payload).as_deref(), Ok(json), "{case}");
    }
}

#[test]
fn defaults_are_shown_on_request_and_unset_fields_are_not() {
    let text = r#"syntax = "proto3";
        message Stock {
          int32 units = 1; bool open = 2; string name = 3; int64 total = 4; State state = 5; repeated Line lines = 6;
          map<string, int32> counts = 7; optional int32 limit = 8; Line last = 9; oneof place { int32 shelf = 10; }
        }
        message Line { double price = 1; }
        enum State { NEW = 0; }"#;
    let schema = Schema::parse(Format::Protobuf, text, &[]).unwrap();
    let shown = |payload: &[u8]| schema.to_json_with(&First, payload, Defaults::Show);
    let start = r#"{"units":0,"open":false,"name":"","total":"0","state":"NEW""#;
    assert_eq!(shown(b"").unwrap(), format!(r#"{start},"lines":[],"counts":{{}}}}"#));
    assert_eq!(
        shown(b"\x32\x00\x40\x00").unwrap(),
        format!(r#"{start},"lines":[{{"price":0.0}}],"counts":{{}},"limit":0}}"#)
    );
    let many = b"\x32\x00".repeat(MAX_JSON_VALUES / 2 + 1);
    assert!(schema.to_json(&First, &many).is_ok());
    assert!(shown(&many).unwrap_err().problem.contains("values"));
}

#[test]
fn json_with_defaults_encodes_to_the_same_record() {
    for (payload, _) in samples() {
        let json = ORDER.to_json_with(&First, &payload, Defaults::Show).unwrap();
        assert_eq!(ORDER.from_json(&First, &json), Ok(payload), "{json}");
    }
}

#[test]
fn other_json_spellings_are_accepted() {
    for (message, given, printed) in [
        (First, r#" { "order_id" : "a\\", "items": null, "card": null } "#, r#"{"orderId":"a\\"}"#),
        (
            SCALARS,
            r#"{"int32":"1.5e3","int64":9007199254740993.0}"#,
            r#"{"int32":1500,"int64":"9007199254740993"}"#,
        ),
        (
            SCALARS,
            r#"{"state":1,"bytes":"-_8","float":"2"}"#,
            r#"{"float":2.0,"bytes":"+/8=","state":"PAID"}"#,
        ),
        (KNOWN, r#"{"time":"1970-01-01T00:00:00.1+01:30"}"#, r#"{"time":"1969-12-31T22:30:00.100Z"}"#),
        (
            KNOWN,
            r#"{"any":{"@bytes":"CAE","@type":"x/Other"}}"#,
            r#"{"any":{"@type":"x/Other","@bytes":"CAE="}}"#,
        ),
    ] {
        let payload = ORDER.from_json(&message, given).unwrap();
        assert_eq!(ORDER.to_json(&message, &payload).unwrap(), printed);
    }
}

#[test]
fn the_keys_of_a_map_can_be_booleans() {
    let schema = Schema::parse(Format::Protobuf, "message M { map<bool, int32> m = 1; }", &[]).unwrap();
    let expected = [field(1, &[8, 1, 16, 7]), field(1, &[8, 0, 16, 9])].concat();
    assert_eq!(schema.from_json(&First, r#"{"m":{"true":7,"false":9}}"#), Ok(expected));
    let error = schema.from_json(&First, r#"{"m":{"yes":7}}"#).unwrap_err().to_string();
    assert_eq!(error, r#"m.yes: expected true or false, found "yes""#);
}

#[test]
fn invalid_json_names_its_field() {
    for (message, json, start) in [
        (First, "{} x", "invalid JSON"),
        (First, "[]", "expected an object, found an array"),
        (
            First,
            r#"{"items":[{},{"\u001b":1}]}"#,
            r"items[1].\u{1b}: unknown field; shop.Order.Item has sku, count",
        ),
        (First, r#"{"items":[null]}"#, "items[0]: expected an object"),
        (First, r#"{"orderId":"a","order_id":"b"}"#, "order_id: the field is given twice"),
        (First, r#"{"byNumber":{"1":"","01":""}}"#, "byNumber.01: the key is given twice"),
        (First, r#"{"card":"","voucher":{}}"#, "voucher: `card` is in the same oneof"),
        (First, r#"{"legacy":{}}"#, "legacy.id: the required field"),
        (SCALARS, r#"{"uint32":-1}"#, "uint32: expected an integer from 0 to 4294967295, found -1"),
        (SCALARS, r#"{"int64":1.5}"#, "int64: expected an integer"),
        (SCALARS, r#"{"float":1e39}"#, "float: expected a number in the range"),
        (SCALARS, r#"{"state":"paid"}"#, "state: expected a 32-bit integer or one of LOST, NEW, PAID"),
        (KNOWN, r#"{"time":"2030-02-30T00:00:00Z"}"#, "time: expected a time"),
        (KNOWN, r#"{"duration":"1m"}"#, "duration: expected a duration"),
        (KNOWN, r#"{"any":{"@type":"x/Other"}}"#, "any: the schema does not import `Other`"),
        (KNOWN, r#"{"any":{"@type":"x/shop.Legacy"}}"#, "any.id: the required field"),
    ] {
        let error = ORDER.from_json(&message, json).unwrap_err().to_string();
        assert!(error.starts_with(start), "{json}: {error}");
    }
}

#[test]
fn random_numbers_keep_every_bit() {
    let mut random = StdRng::seed_from_u64(1);
    for _ in 0..2000 {
        let (double, float) = (f64::from_bits(random.random()), f32::from_bits(random.random()));
        let mut payload = Vec::new();
        if !double.is_nan() && !float.is_nan() {
            prost::encoding::double::encode(1, &double, &mut payload);
            prost::encoding::float::encode(2, &float, &mut payload);
        }
        prost::encoding::int32::encode(3, &random.random(), &mut payload);
        prost::encoding::uint64::encode(6, &random.random(), &mut payload);
        prost::encoding::sint32::encode(7, &random.random(), &mut payload);
        prost::encoding::sint64::encode(8, &random.random(), &mut payload);
        let json = ORDER.to_json(&SCALARS, &payload).unwrap();
        assert_eq!(ORDER.from_json(&SCALARS, &json), Ok(payload), "{json}");
    }
}

#[test]
fn any_nesting_fits_a_quarter_of_a_thread_stack() {
    let schema: &Schema = &ORDER;
    let run = move || {
        let deepest = (0..MAX_RECORD_DEPTH).fold(Vec::new(), |inner, _| field(3, &inner));
        let json = schema.to_json(&First, &deepest).unwrap();
        assert_eq!(schema.from_json(&First, &json).unwrap(), deepest);
        let any = (0..500)
            .fold(Vec::new(), |inner, _| [field(1, b"/google.protobuf.Any"), field(2, &inner)].concat());
        for error in [
            schema.validate(&First, &field(3, &deepest)).unwrap_err(),
            schema.validate(&First, &b"\xa3\x06".repeat(100_000)).unwrap_err(),
            schema.to_json(&KNOWN, &field(1, &any)).unwrap_err(),
            schema.from_json(&First, &format!(r#"{{"parent":{json}}}"#)).unwrap_err(),
            schema
                .from_json(&KNOWN, &format!(r#"{{"value":{}{}}}"#, "[".repeat(126), "]".repeat(126)))
                .unwrap_err(),
        ] {
            assert!(error.problem.contains("more than 100 levels"), "{error}");
        }
    };
    std::thread::Builder::new().stack_size(512 << 10).spawn(run).unwrap().join().unwrap();
}

#[test]
fn the_size_of_a_conversion_is_limited() {
    let name = "n".repeat(400);
    let definition = format!("enum E {{ {name} = 0; }} message M {{ repeated E e = 1; }}");
    let schema = Schema::parse(Format::Protobuf, &definition, &[]).unwrap();
    for (payload, problem) in [
        (field(1, &vec![0; MAX_OUTPUT_BYTES / name.len()]), "16777216 bytes"),
        (b"\x08\x00".repeat(MAX_JSON_VALUES + 1), "250000 values"),
    ] {
        assert_eq!(schema.validate(&First, &payload), Ok(()));
        assert!(schema.to_json(&First, &payload).unwrap_err().problem.contains(problem));
    }
    let json = format!(r#"{{"e":[{}0]}}"#, "0,".repeat(MAX_JSON_VALUES));
    assert!(schema.from_json(&First, &json).unwrap_err().problem.contains("250000 JSON values"));
}

#[test]
fn each_of_many_required_fields_is_checked() {
    let fields: String = (1..=200).map(|n| format!("required bytes f{n} = {n};")).collect();
    let schema = Schema::parse(Format::Protobuf, &format!("message M {{ {fields} }}"), &[]).unwrap();
    let without =
        |missing| (1..=200).filter(|n| *n != missing).flat_map(|n| field(n, b"")).collect::<Vec<_>>();
    assert_eq!(schema.validate(&First, &without(0)), Ok(()));
    assert_eq!(schema.validate(&First, &without(170).repeat(2)).unwrap_err().path, "f170");
}

#[test]
fn a_message_that_only_has_a_well_known_name_is_ordinary() {
    let schema = Schema::parse(Format::Protobuf, "package google.protobuf; message Value {}", &[]).unwrap();
    assert_eq!(schema.to_json(&First, b"").unwrap(), "{}");
}

#[test]
fn the_memory_estimate_is_close_to_the_allocations() {
    let many = |one: fn(u32) -> String| (1..=300).map(one).collect::<String>();
    let mut ratios = Vec::new();
    for definition in [
        "message M { optional int32 a = 1; }".to_owned(),
        "import 'confluent/meta.proto'; import 'google/type/datetime.proto';".to_owned(),
        format!("edition = '2023'; message M {{ {} }}", many(|n| format!("int32 f{n} = {n};"))),
        format!("message M {{ {} }}", many(|n| format!("optional int32 f{n} = {n} [deprecated = true];"))),
        format!(
            "import 'confluent/meta.proto'; option (confluent.file_meta) = {{ {} }};",
            "rules { name: 'a' } ".repeat(2000)
        ),
        format!("enum E {{ {} }}", many(|n| format!("V{n} = {n};"))),
        format!(
            "package {}; {}",
            "p".repeat(400),
            many(|n| format!("message M{n} {{ optional M1 m = 1; }}"))
        ),
    ] {
        let parse = || Schema::parse(Format::Protobuf, &definition, &[]).unwrap();
        // The first call also fills the library's global tables.
        let estimate = i64::try_from(parse().memory_bytes()).unwrap();
        let mut kept = None;
        ratios.push(100 * estimate / allocation_counter::measure(|| kept = Some(parse())).bytes_current);
    }
    assert!(ratios.iter().all(|percent| (90..300).contains(percent)), "{ratios:?}");
}

#[test]
fn a_map_can_be_declared_by_its_entry_and_can_require_its_values() {
    let definition = "message M {
        repeated ByIdEntry by_id = 1;
        message ByIdEntry { option map_entry = true; optional int32 key = 1; optional V value = 2; }
        message V { required int32 v = 1; }
    }";
    let schema = Schema::parse(Format::Protobuf, definition, &[]).unwrap();
    assert_eq!(schema.to_json(&First, &field(1, &field(2, &[8, 1]))).unwrap(), r#"{"byId":{"0":{"v":1}}}"#);
    assert_eq!(schema.validate(&First, &field(1, b"")).unwrap_err().path, "by_id[0].value");
}
