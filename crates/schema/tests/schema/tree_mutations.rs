//! Moves whole values within Avro and JSON schemas. Unlike most changes to the text, this keeps the JSON valid.

use rand::SeedableRng;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use serde_json::Value;
use tidemill_schema::Direction::{Backward, Forward};
use tidemill_schema::{Format, Schema};

#[test]
fn avro() {
    run(
        Format::Avro,
        r#"{"type": "record", "name": "R", "namespace": "a", "aliases": [".Q"], "fields": [
            {"name": "a", "type": ["null", "R", {"type": "map", "values": "a.R"}], "default": null},
            {"name": "b", "aliases": ["z"], "type": {"type": "enum", "name": "b.E", "symbols": ["A", "B"]}},
            {"name": "c", "type": {"type": "array", "items": {"type": "int"}}, "default": []},
            {"name": "d", "order": "ignore", "type": {"type": "fixed", "name": "F", "namespace": "", "size": 8,
                "logicalType": "decimal", "precision": 5, "scale": 0}}]}"#,
    );
}

#[test]
fn json() {
    run(
        Format::Json,
        r##"{"$id": "urn:a", "required": ["a"], "additionalProperties": false, "patternProperties": {"^x": {}},
            "$defs": {"n": {"$anchor": "n", "type": "number", "minimum": 0, "maximum": 1e300, "multipleOf": 2}},
            "properties": {
                "a": {"oneOf": [{"const": null}, {"$ref": "#/$defs/n"}, {"enum": ["", -0.5]}]},
                "b": {"prefixItems": [{"$ref": "#n"}], "items": {"$ref": "#"}, "unevaluatedItems": true},
                "c": {"anyOf": [{"not": {"$ref": "#/properties/a"}}, {"allOf": [{"type": ["string"]}]}]}}}"##,
    );
}

fn run(format: Format, text: &str) {
    let rounds = if std::env::var_os("TIDEMILL_FULL").is_some() { 30_000 } else { 500 };
    let original = Schema::parse(format, text, &[]).unwrap();
    let mut verdicts = [0, 0];
    for seed in 0..rounds {
        let mut random = StdRng::seed_from_u64(seed);
        let mut value: Value = serde_json::from_str(text).unwrap();
        for _ in 0..=seed % 3 {
            let all = pointers(&value, String::new());
            let moved = value.pointer(all.choose(&mut random).unwrap()).unwrap().clone();
            *value.pointer_mut(all.choose(&mut random).unwrap()).unwrap() = moved;
        }
        let Ok(changed) = Schema::parse(format, &value.to_string(), &[]) else { continue };
        let canonical = Schema::parse(format, changed.canonical(), &[]).unwrap();
        assert_eq!(canonical.canonical(), changed.canonical(), "{value}");
        for (direction, opposite) in [(Backward, Forward), (Forward, Backward)] {
            assert_eq!(canonical.check(&changed, direction), [], "{value}");
            let is_compatible = changed.check(&original, direction).is_empty();
            assert_eq!(original.check(&changed, opposite).is_empty(), is_compatible, "{value}");
            verdicts[usize::from(is_compatible)] += 1;
        }
    }
    assert!(verdicts.iter().all(|count| *count > rounds / 50), "{verdicts:?}");
}

fn pointers(value: &Value, own: String) -> Vec<String> {
    let members =
        value.as_object().into_iter().flatten().map(|(key, member)| (member, format!("{own}/{key}")));
    let items = value.as_array().into_iter().flatten().zip(0..).map(|(item, i)| (item, format!("{own}/{i}")));
    let mut all: Vec<_> =
        members.chain(items).flat_map(|(child, pointer)| pointers(child, pointer)).collect();
    all.push(own);
    all
}
