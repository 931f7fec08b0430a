//! JSON schemas. A long test in `broker/kafka/tests/ecosystem` checks the verdicts with a validator.

use std::io::ErrorKind;
use std::net::TcpListener;

use serde_json::{Map, Value, json};
use tidemill_schema::Direction::{Backward, Forward};
use tidemill_schema::{Format, Reference, Schema, SchemaError};

fn parse(schema: &Value) -> Result<Schema, SchemaError> {
    Schema::parse(Format::Json, &schema.to_string(), &[])
}

fn closed(properties: impl Into<Value>) -> Value {
    json!({"type": "object", "properties": properties.into(), "additionalProperties": false})
}

fn event(kind: &str, size: &str) -> Value {
    json!({"type": "object", "properties": {"kind": {"const": kind}, "size": {"type": size}}, "required": ["kind"]})
}

#[test]
fn spellings_share_a_canonical_form() {
    let text = "\u{feff}{\r\n \"title\": \"\\u0041 b\",\r\n \"maximum\": 1e2, \"minimum\": 0.50 }\r\n";
    let schema = Schema::parse(Format::Json, text, &[]).unwrap();
    assert_eq!(schema.canonical(), r#"{"maximum":100,"minimum":0.5,"title":"A b"}"#);
    assert_eq!(schema.text(), r#"{"title":"\u0041 b","maximum":1e2,"minimum":0.50}"#);
}

#[test]
fn widening_is_compatible_and_narrowing_is_explained() {
    let text = json!({"type": "string"});
    let optional =
        |kind| json!({"connect.index": 0, "oneOf": [{"type": "null"}, closed(json!({"a": {"type": kind}}))]});
    let tree = |kind| closed(json!({"children": {"items": {"$ref": "#"}}, "size": {"type": kind}}));
    let sibling = |draft| json!({"$schema": draft, "$ref": "#/$defs/a", "$defs": {"a": {}}, "maxItems": 1});
    for (narrow, wide, expected) in [
        (json!({"type": "integer"}), json!({"type": "number"}), "$: the type number is no longer allowed"),
        (json!({"const": "a"}), json!({"enum": ["b", "a"]}), "the value \"b\""),
        (json!({"minimum": 1, "exclusiveMinimum": true}), json!({"minimum": 1}), "`exclusiveMinimum: 1`"),
        (json!({"maximum": i64::MAX - 1}), json!({"maximum": i64::MAX}), "`maximum: "),
        (json!({"multipleOf": 4}), json!({"multipleOf": 2}), "`multipleOf: 4`"),
        (json!({"pattern": "^(?!x)((a{999}){999})+$"}), json!({}), "`pattern` was added"),
        (json!({"required": ["a"]}), json!({}), "$.a: the property became required"),
        (json!({"properties": {"a": text}}), json!({}), "set `additionalProperties: false`"),
        (closed(json!({})), closed(json!({"a": text})), "$.a: the property was removed"),
        (closed(json!({})), json!({"type": "object"}), "`additionalProperties: false` was added"),
        (json!({"items": [text, text]}), json!({"prefixItems": [text]}), "$[1]: the type"),
        (text.clone(), json!({"anyOf": [text, {"type": "null"}]}), "the type null"),
        (optional("integer"), optional("number"), "$.a: the type number"),
        (tree("integer"), tree("number"), "$.size: the type number"),
        (event("a", "integer"), json!({"oneOf": [event("b", "null"), event("a", "number")]}), "$.kind"),
        (json!({"oneOf": [text, {"const": "a"}]}), text.clone(), "several branches"),
        (
            sibling("https://json-schema.org/draft/2020-12/schema"),
            sibling("http://json-schema.org/draft-07/schema#"),
            "maxItems",
        ),
    ] {
        let (narrow, wide) = (parse(&narrow).unwrap(), parse(&wide).unwrap());
        assert_eq!([wide.check(&narrow, Backward), narrow.check(&wide, Forward)], [[], []], "{wide:?}");
        assert_ne!(wide.check(&narrow, Forward), [], "{wide:?}");
        let found: String = narrow.check(&wide, Backward).iter().map(ToString::to_string).collect();
        assert!(found.contains(expected), "{narrow:?}: {found}");
    }
}

#[test]
fn errors_name_the_place() {
    for (schema, expected) in [
        (json!({"type": "int"}), "`type` must be null, boolean"),
        (json!("string"), "a schema must be an object"),
        (json!({"required": true}), "`required` must be an array"),
        (json!({"maxLength": -1}), "`maxLength` must be an integer"),
        (json!({"multipleOf": 0}), "`multipleOf` must be a number greater"),
        (json!({"$ref": "#/$defs/b"}), "the `$ref` target `#/$defs/b` does not exist"),
        (json!({"$ref": "#/properties/a"}), "the `$ref` leads to a cycle"),
        (json!({"$dynamicRef": "#a"}), "`$dynamicRef` is not supported"),
    ] {
        let error = parse(&closed(json!({"a": schema}))).unwrap_err().to_string();
        assert!(error.starts_with(&format!("#/properties/a: {expected}")), "{error}");
    }
}

#[test]
fn references_are_found_by_name_id_pointer_and_anchor() {
    for id in ["", "urn:shop:order", "https://shop.invalid/order.json"] {
        for target in
            ["money.json", "./money.json", "urn:shop:money", "money.json#/x/a~1b%20c", "money.json#units"]
        {
            let with = |kind| {
                let link = json!({"$ref": "#/$defs/units"});
                let units = json!({"$anchor": "units", "type": kind});
                let money = json!({"$id": "urn:shop:money", "allOf": [link], "x": {"a/b c": link}, "$defs": {"units": units}});
                let reference = Reference { name: "money.json", definition: &money.to_string() };
                let order = json!({"$id": id, "properties": {"total": {"$ref": target}}});
                Schema::parse(Format::Json, &order.to_string(), &[reference]).unwrap()
            };
            assert_eq!(with("integer").check(&with("number"), Backward)[0].path, "$.total");
        }
    }
}

#[test]
fn no_file_or_address_is_read() {
    let file = format!("{}/referenced-schema.json", env!("CARGO_TARGET_TMPDIR"));
    std::fs::write(&file, "{}").unwrap();
    let server = TcpListener::bind("127.0.0.1:0").unwrap();
    server.set_nonblocking(true).unwrap();
    for target in [format!("http://{}/a.json", server.local_addr().unwrap()), format!("file://{file}"), file]
    {
        assert!(parse(&json!({"$ref": target})).unwrap_err().to_string().contains("add a reference"));
        parse(&json!({"$schema": target, "$id": target})).unwrap();
    }
    assert_eq!(server.accept().unwrap_err().kind(), ErrorKind::WouldBlock);
}

#[test]
fn shared_definitions_are_compared_once_and_long_chains_are_limited() {
    let chain = |length: usize, leaf| {
        let link = |level| json!({"$ref": format!("#/$defs/{level}")});
        let level = |i: usize| (i.to_string(), json!({"properties": {"a": link(i + 1), "b": link(i + 1)}}));
        let levels: Map<_, _> =
            (0..length).map(level).chain([(length.to_string(), json!({"type": leaf}))]).collect();
        parse(&json!({"$ref": "#/$defs/0", "$defs": levels})).unwrap()
    };
    assert_eq!(chain(60, "number").check(&chain(60, "integer"), Backward), []);
    assert_eq!(chain(60, "number").check(&chain(60, "integer"), Forward).len(), 1);
    assert_eq!(chain(3000, "number").check(&chain(3000, "number"), Backward), []);
    assert!(chain(200, "number").check(&chain(200, "integer"), Backward)[0].message.contains("too complex"));
}

#[test]
fn a_union_of_a_hundred_events_can_grow() {
    let events = |count, size| {
        parse(&json!({"oneOf": Value::from_iter((0..count).map(|i| event(&format!("e{i}"), size)))})).unwrap()
    };
    assert_eq!(events(101, "number").check(&events(100, "integer"), Backward), []);
}

#[test]
fn depth_paths_and_steps_are_limited() {
    let nested = |depth| (0..depth).fold(json!({}), |inner, _| closed(json!({"a": inner})));
    parse(&nested(32)).unwrap();
    let ids = json!({"$id": "a/".repeat(900), "allOf": vec![json!({"$id": "b"}); 5000]});
    for schema in [nested(33), closed(json!({"a".repeat(3000): {}})), ids] {
        assert!(matches!(parse(&schema), Err(SchemaError::Limit(_))));
    }
    let cases =
        parse(&json!({"allOf": vec![json!({"anyOf": [{"minimum": 1}, {"minimum": 2}]}); 60]})).unwrap();
    let found = parse(&json!({"maximum": 1})).unwrap().check(&cases, Backward);
    assert!(found.last().unwrap().message.contains("too complex"));
}
