//! What holds for every format.

use tidemill_schema::limits::{MAX_REFERENCES, MAX_SCHEMA_BYTES};
use tidemill_schema::{Direction, Format, Reference, Schema, SchemaError};

const SAMPLES: [(Format, &str); 3] = [
    (Format::Protobuf, "// A comment\nmessage A {\n}\n"),
    (Format::Avro, "{\n\"type\": \"string\"\n}\n"),
    (Format::Json, "{\n\"type\": \"string\"\n}\n"),
];

#[test]
fn a_byte_order_mark_and_crlf_make_no_difference() {
    for (format, text) in SAMPLES {
        let plain = Schema::parse(format, text, &[]).unwrap();
        let windows = Schema::parse(format, &format!("\u{feff}{}", text.replace('\n', "\r\n")), &[]).unwrap();
        assert_eq!((windows.canonical(), windows.text()), (plain.canonical(), plain.text()));
    }
}

#[test]
fn a_schema_is_neither_empty_nor_too_large() {
    for (format, text) in SAMPLES {
        assert_eq!(Schema::parse(format, " \n", &[]).unwrap_err().to_string(), "the schema is empty");
        let largest = text.to_owned() + &" ".repeat(MAX_SCHEMA_BYTES - text.len());
        Schema::parse(format, &largest, &[]).unwrap();
        assert!(matches!(Schema::parse(format, &(largest + " "), &[]), Err(SchemaError::Limit(_))));
    }
}

#[test]
fn references_are_limited_in_number_and_total_size() {
    let parse = |count: usize, definition: &str| {
        let names: Vec<_> = (0..count).map(|number| number.to_string()).collect();
        let references: Vec<_> = names.iter().map(|name| Reference { name, definition }).collect();
        Schema::parse(Format::Protobuf, "message A {}", &references)
    };
    parse(MAX_REFERENCES, ";").unwrap();
    assert!(matches!(parse(MAX_REFERENCES + 1, ";"), Err(SchemaError::Limit(_))));
    assert!(matches!(parse(4, &";".repeat(MAX_SCHEMA_BYTES)), Err(SchemaError::Limit(_))));
}

#[test]
fn a_reference_name_stands_for_one_schema() {
    let [a, b] = ["message A {}", "message B {}"].map(|definition| Reference { name: "a", definition });
    Schema::parse(Format::Protobuf, "import 'a';", &[a, a]).unwrap();
    let error = Schema::parse(Format::Protobuf, "import 'a';", &[a, b]).unwrap_err();
    assert!(error.to_string().contains("`a` stands for two different schemas"), "{error}");
}

#[test]
fn a_change_of_format_is_incompatible() {
    let [_, avro, json] = SAMPLES.map(|(format, text)| Schema::parse(format, text, &[]).unwrap());
    assert_eq!(
        json.check(&avro, Direction::Backward)[0].message,
        "the format changed from Avro to JSON Schema"
    );
}
