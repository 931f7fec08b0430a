//! Avro schemas. A long test in `broker/kafka/tests/ecosystem` compares the verdicts with Java's.

use serde_json::{Value, json};
use tidemill_schema::Direction::{Backward, Forward};
use tidemill_schema::{Format, Reference, Schema, SchemaError};

fn parse(schema: &Value) -> Result<Schema, SchemaError> {
    Schema::parse(Format::Avro, &schema.to_string(), &[])
}

fn record(name: &str, fields: impl IntoIterator<Item = Value>) -> Value {
    json!({"type": "record", "name": name, "fields": Value::from_iter(fields)})
}

fn field(name: &str, value: impl Into<Value>) -> Value {
    json!({"name": name, "type": value.into()})
}

fn order(value: impl Into<Value>) -> Value {
    record("shop.Order", [field("total", value)])
}

#[test]
fn spellings_share_a_canonical_form() {
    let file = r#"{"namespace": "shop", "type": "record", "name": "Order", "aliases": ["B", "A"], "fields": [
        {"name": "total", "type": {"type": "double"}, "default": 1.0, "order": "ascending", "doc": "a \" b"},
        {"name": "next", "type": ["null", "Order"], "default": null, "aliases": [], "doc": null},
        {"name": "id", "type": {"type": "fixed", "name": "Id", "namespace": "", "size": 16, "logicalType": "uuid"}}]}"#;
    let canonical = concat!(
        r#"{"aliases":["shop.A","shop.B"],"fields":[{"default":1,"doc":"a \" b","name":"total","type":"double"},"#,
        r#"{"default":null,"name":"next","type":["null","shop.Order"]},"#,
        r#"{"name":"id","type":{"logicalType":"uuid","name":".Id","size":16,"type":"fixed"}}],"#,
        r#""name":"shop.Order","type":"record"}"#,
    );
    let parsed = Schema::parse(Format::Avro, file, &[]).unwrap();
    for text in [file, canonical, parsed.text(), &format!("\u{feff}{}", file.replace('\n', "\r\n"))] {
        assert_eq!(Schema::parse(Format::Avro, text, &[]).unwrap().canonical(), canonical);
    }
}

#[test]
fn a_change_event_of_kafka_connect_can_gain_a_column() {
    let envelope = |extra: Option<Value>| {
        let columns = [
            json!({"name": "id", "type": {"type": "int", "connect.default": 0}, "default": 0}),
            json!({"name": "größe", "type": ["null", {"type": "int", "connect.type": "int16"}], "default": 0}),
            json!({"name": "note", "type": "string", "default": null}),
            field("price", json!({"type": "bytes", "logicalType": "decimal", "precision": 5, "scale": -2})),
        ];
        let row = record("Value", columns.into_iter().chain(extra));
        let fields = [field("before", json!(["null", row])), field("after", json!(["null", "Value"]))];
        parse(&record("db-1.public.orders.Envelope", fields)).unwrap()
    };
    let new = envelope(Some(json!({"name": "city", "type": ["null", "string"], "default": null})));
    assert_eq!([Backward, Forward].map(|direction| new.check(&envelope(None), direction)), [[], []]);
    assert!(new.canonical().contains("connect.type"));
}

#[test]
fn errors_name_the_place() {
    for (value, expected) in [
        (json!("Money"), "shop.Order.total: unknown type `shop.Money`"),
        (json!([null, "int"]), "shop.Order.total: a type must be a name in quotes"),
        (json!(["int", {"type": "int", "logicalType": "date"}]), "contains int twice"),
        (json!([["int"]]), "cannot directly contain a union"),
        (json!({"type": "array"}), "shop.Order.total: `items` is missing"),
        (json!({"type": "fixed", "name": "F", "size": -1}), "shop.F: `size` must be"),
        (json!({"type": "enum", "name": "E", "symbols": ["A", "A"]}), "`A` is listed twice"),
        (json!({"type": "enum", "name": "E", "symbols": ["A"], "default": "B"}), "one of the symbols"),
        (record("Order", []), "`shop.Order` is already defined"),
        (record("R", [field("a-b", "int")]), "invalid name `a-b`"),
        (record("R", [field("a", "int"), field("a", "int")]), "shop.R.a: the field is defined twice"),
    ] {
        let error = parse(&order(value)).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn findings_describe_the_change_in_each_direction() {
    let state = |symbols: &[&str]| json!({"type": "enum", "name": "E", "symbols": symbols});
    let fixed = |size| json!({"type": "fixed", "name": "F", "size": size});
    let decimal = |p, s| json!({"type": "bytes", "logicalType": "decimal", "precision": p, "scale": s});
    let one = |field| record("R", [field]);
    for (earlier, new, backward, forward) in [
        (json!("int"), json!("long"), "", "shop.Order.total: the type changed from int to long"),
        (json!("string"), json!("bytes"), "", ""),
        (json!(["null", "int"]), json!("int"), "null is no longer allowed", ""),
        (state(&["A", "B"]), state(&["A", "C"]), "`B` was removed", "`C` was added"),
        (fixed(1), fixed(2), "from 1 to 2", "from 1 to 2"),
        (decimal(5, 2), decimal(9, 2), "", "from decimal(5, 2) to decimal(9, 2)"),
        (decimal(5, 2), decimal(5, 3), "scale", "scale"),
        (record("a.R", []), record("b.R", []), "", ""),
        (record("R", []), record("S", []), "add `shop.R` to `aliases`", "keep the name"),
        (record("R", []), one(field("a", "int")), "shop.R.a: the field was added", ""),
        (
            record("R", []),
            one(json!({"name": "a", "type": "int", "default": null})),
            "default of its type",
            "",
        ),
        (
            one(field("a", "int")),
            one(json!({"name": "b", "type": "int", "aliases": ["a"]})),
            "",
            "was removed",
        ),
    ] {
        let (earlier, new) = (parse(&order(earlier)).unwrap(), parse(&order(new)).unwrap());
        for (direction, expected) in [(Backward, backward), (Forward, forward)] {
            let found: String = new.check(&earlier, direction).iter().map(ToString::to_string).collect();
            assert!(found.contains(expected) && found.is_empty() == expected.is_empty(), "{new:?}: {found}");
        }
    }
}

#[test]
fn referenced_types_are_compared_by_content() {
    let money = |units| record("shop.Money", [field("units", units)]);
    let with = |value: Value, units| {
        let reference = Reference { name: "shop.Money", definition: &money(units).to_string() };
        Schema::parse(Format::Avro, &order(value).to_string(), &[reference]).unwrap()
    };
    let earlier = with(json!("Money"), "long");
    assert_eq!(with(json!("Money"), "int").check(&earlier, Backward)[0].path, "shop.Money.units");
    assert_eq!(with(money("long"), "long").check(&earlier, Backward), []);
}

#[test]
fn a_long_chain_of_shared_types_is_compared_once() {
    let chain = |leaf| {
        let levels = (1..2000).map(|level| {
            let below = format!("R{}", level - 1);
            record(
                &format!("R{level}"),
                ["a", "b"].map(|name| json!({"name": name, "type": below, "default": {}})),
            )
        });
        parse(&[record("R0", [field("leaf", leaf), field("next", "R0")])].into_iter().chain(levels).collect())
            .unwrap()
    };
    let (earlier, new) = (chain("int"), chain("long"));
    assert_eq!(new.check(&earlier, Backward), []);
    assert_eq!(new.check(&earlier, Forward).iter().map(|found| &found.path).collect::<Vec<_>>(), ["R0.leaf"]);
}

#[test]
fn depth_names_and_steps_are_limited() {
    let nested =
        |depth| (0..depth).fold(json!("int"), |inner, i| record(&format!("R{i}"), [field("a", inner)]));
    parse(&nested(32)).unwrap();
    let aliases = json!({"type": "fixed", "size": 1, "name": "F", "namespace": "n".repeat(1000), "aliases": vec!["a"; 5000]});
    for schema in [nested(33), aliases, json!({"type": "int", "padding": vec![0; 150_000]})] {
        assert!(matches!(parse(&schema), Err(SchemaError::Limit(_))));
    }
    let union = |space| parse(&(0..1000).map(|i| record(&format!("{space}.R{i}"), [])).collect()).unwrap();
    assert!(union("a").check(&union("b"), Backward)[0].message.contains("steps"));
}
