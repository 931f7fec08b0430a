//! Records of JSON schemas: the keywords, regular expressions and the limits.

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};
use tidemill_schema::Message::First;
use tidemill_schema::{Direction, Format, Schema};

/// Each line has a schema, a valid record, an invalid record and a part of its error.
const KEYWORDS: &str = r#"{"type":"integer"} | 1.0 | 1.5 | expected integer, found a number
{"$schema":"http://json-schema.org/draft-04/schema#","type":"integer"} | 1 | 1.0 | expected integer
{"enum":[1,{"a":[2],"b":"é"}]} | {"b":"\u00e9","a":[2.0]} | 2 | expected one of 1
{"maximum":9007199254740992} | -1e999 | 9007199254740993 | expected at most
{"exclusiveMinimum":0.1} | 1 | 0.10 | expected more than 0.1
{"multipleOf":0.01} | 19.99 | 19.991 | expected a multiple of 0.01
{"maxLength":1,"format":"email"} | "\ud83d\ude00" | "ab" | a length of at most 1
{"minProperties":1} | [] | {} | `minProperties`
{"items":{"required":["a"]}} | [{"a":1}] | [1,{}] | [1].a: the required property is missing
{"patternProperties":{"^a":{}},"additionalProperties":false} | {"ab":1} | {"b":1} | b: the schema has no such
{"propertyNames":{"maxLength":1}} | {"a":1} | {"ab":1} | ab: the name does not match
{"dependentRequired":{"a":["b"]}} | {"b":1} | {"a":1} | b: the required
{"prefixItems":[{}],"items":false} | [1] | [1,2] | [1]: the schema allows no value
{"uniqueItems":true} | [1,true,"1"] | [{"a":1,"b":0},2,{"b":-0,"a":1.0}] | [2]: the item repeats
{"contains":{"const":1},"maxContains":1} | [1,2] | [1,1] | 1 to 1 of the items
{"oneOf":[{"minimum":1},{"minimum":2}]} | 1 | 2 | more than one branch
{"anyOf":[{"type":"null"},{"properties":{"a":{"type":"string"}}}]} | null | {"a":1} | a: expected string
{"if":{"minimum":2},"then":{"not":{"const":3}}} | 2 | 3 | `not`
{"anyOf":[{},{"properties":{"a":{"const":1}}}],"unevaluatedProperties":false} | {"a":1} | {"a":2} | a: the value
{"contains":{"const":1},"unevaluatedItems":false} | [1,1] | [1,2] | [1]: the value
{"$schema":"https://json-schema.org/draft/2019-09/schema","contains":{},"unevaluatedItems":false} | 1 | [1] | [0]
{} | [{"a":1},{"a":1}] | [{"a":1,"\u0061":1}] | [0]: the property `a` appears twice"#;

fn keywords() -> Vec<[&'static str; 4]> {
    KEYWORDS.lines().map(|line| line.split(" | ").collect::<Vec<_>>().try_into().unwrap()).collect()
}

fn parse(schema: &impl ToString) -> Schema {
    Schema::parse(Format::Json, &schema.to_string(), &[]).unwrap()
}

#[track_caller]
fn assert_error(schema: &Schema, record: &str, expected: &str) {
    let error = schema.validate(&First, record.as_bytes()).unwrap_err().to_string();
    assert!(error.contains(expected), "{error}");
}

fn nest(open: &str, inner: &str, close: &str, depth: usize) -> String {
    [&open.repeat(depth), inner, &close.repeat(depth)].concat()
}

#[test]
fn each_keyword_accepts_and_rejects() {
    for [schema, valid, invalid, error] in keywords() {
        assert_eq!(parse(&schema).to_json(&First, valid.as_bytes()).as_deref(), Ok(valid));
        assert_error(&parse(&schema), invalid, error);
        assert!(parse(&schema).from_json(&First, invalid).is_err(), "{schema}");
    }
    assert_eq!(parse(&true).to_json(&First, "[\n\"\u{9b} \"]".as_bytes()).unwrap(), r#"["\u009b "]"#);
}

#[test]
fn patterns_have_their_ecma_meaning() {
    for (pattern, valid, invalid) in [
        (r"^\d+$", "12", "١"),
        (r"^[\w-.]+$", "a-_.", "é"),
        (r"^\s$", "\u{feff}", "\u{85}"),
        (r"a\b", "xaé", "ab"),
        (r"^.$", "😀", "\r"),
        (r"^a$", "a", "a\n"),
        (r"^[[a&&b]{,}\<$", "&{,}<", "a"),
        (r"^[^]$|[]", "\n", "ab"),
        (r"^(?<x>\p{Lu})\cJ\ud83d\ude00", "É\n😀", "é\n😀"),
        (r"^.{1,1000}$", &"a".repeat(1000), &"a".repeat(1001)),
        (r"^(?!\s*$).+", "x", " \t"),
        (r"^(.)\1$", "éé", "ée"),
        (r"^(a+)+$", "aa", &nest("a", "!", "", 5000)),
    ] {
        let schema = parse(&json!({"pattern": pattern}));
        assert_eq!(schema.validate(&First, json!(valid).to_string().as_bytes()), Ok(()));
        assert_error(&schema, &json!(invalid).to_string(), "expected a match");
    }
}

#[test]
fn invalid_patterns_are_refused() {
    for pattern in ["(", ")", "[a", "*a", "a**", "a{2,1}", "[z-a]", "\\", "(?=a", "(?=a)[z-a]", "(?%)"] {
        for schema in [json!({"pattern": pattern}), json!({"patternProperties": {pattern: {}}})] {
            let error = Schema::parse(Format::Json, &schema.to_string(), &[]).unwrap_err();
            assert!(error.to_string().contains("invalid regular expression"), "{error}");
        }
    }
}

#[test]
fn what_cannot_be_checked_registers_but_never_passes() {
    let many: Vec<_> = (0..8).map(|n| json!({"pattern": format!("|{n}{}", "(?:)".repeat(5000))})).collect();
    for (schema, why) in [
        (json!({"pattern": "(?<!a+)"}), "look-behind of variable length"),
        (json!({"pattern": r"\1(a)"}), "later or missing group"),
        (json!({"pattern": "((a{999}){999}){999}"}), "it needs more than"),
        (json!({"pattern": nest("(", "a", ")", 2000)}), "nested groups"),
        (json!({"pattern": nest("", "(ab", "|ab", 5000) + "){20000}"}), "it needs more than"),
        (json!({"pattern": ".{50000}"}), "it needs more than"),
        (json!({"allOf": many}), "the schema's patterns need"),
        (json!({"$schema": "http://json-schema.org/draft-03/schema#"}), "older than draft 4"),
    ] {
        for outer in [json!({"not": schema}), json!({"if": schema}), json!({"oneOf": [{}, schema]}), schema] {
            assert_error(&parse(&outer), r#""a""#, why);
        }
    }
}

#[test]
fn only_patterns_that_java_reads_differently_get_a_warning() {
    let schema = parse(&json!({"pattern": r"\A\p{Alnum}+\z", "patternProperties": {"[a-z&&[^b]]": {}}}));
    assert_eq!(schema.unsupported_pattern(), None);
    assert_eq!(schema.validate(&First, br#""a1""#), Ok(()));
    assert!(matches!(schema.ambiguous_patterns(), [only] if only.contains("`[a-z&&[^b]]`")));
}

#[test]
fn a_pattern_that_cannot_be_checked_is_known_in_advance() {
    assert_eq!(parse(&json!({"patternProperties": {"^(?!x)": {}}})).unsupported_pattern(), None);
    let schema = parse(&json!({"patternProperties": {"(?<!a+)": {}}}));
    assert!(schema.unsupported_pattern().unwrap().contains("`(?<!a+)`"));
}

#[test]
fn work_is_limited_by_the_size_of_the_record() {
    assert_error(&parse(&true), &nest("", "[", "1,", 1_000_000), "JSON values and keys");
    for (keyword, last) in [("anyOf", false), ("allOf", true)] {
        let mut schema = json!({"$ref": "#/$defs/0", "$defs": {"60": last}});
        for level in 0..60 {
            let next = json!({"$ref": format!("#/$defs/{}", level + 1)});
            schema["$defs"][level.to_string()] = json!({keyword: [next, next]});
        }
        assert_error(&parse(&schema), "1", "too much work");
    }
    assert_error(
        &parse(&json!({"pattern": "a{2000}b"})),
        &json!("a".repeat(5000)).to_string(),
        "too much work",
    );
}

#[test]
fn large_and_recursive_records_stay_within_the_limit() {
    let branch = |op| json!({"properties": {"a": {"$ref": "#"}, "op": {"const": op}}});
    let tree = nest(r#"{"a":"#, r#"{"op":3}"#, r#","op":3}"#, 60);
    let codes: Vec<_> = (0..250).map(|code| json!({"const": code})).collect();
    for (schema, record) in [
        (json!({"uniqueItems": true}), &Value::from_iter(0..50_000).to_string()),
        (json!({"oneOf": [branch(1), branch(2), branch(3)]}), &tree),
        (json!({"allOf": [branch(3)], "unevaluatedProperties": false, "unevaluatedItems": false}), &tree),
        (json!({"items": {"oneOf": codes}}), &Value::from_iter(0..250).to_string()),
    ] {
        assert_eq!(parse(&schema).validate(&First, record.as_bytes()), Ok(()));
    }
}

#[test]
fn recursion_fits_a_small_stack() {
    let test = || {
        assert_error(&parse(&true), &"[".repeat(100_000), "256 levels");
        let unions = nest(r#"{"anyOf":["#, r##"{"uniqueItems":true,"items":{"$ref":"#"}}"##, "]}", 30);
        assert_error(&parse(&unions), &nest("[", "1", ",2]", 256), "nested too deeply");
        let unevaluated = nest(r#"{"unevaluatedItems":"#, r##"{"not":{"not":{"$ref":"#"}}}"##, "}", 2);
        assert_error(&parse(&unevaluated), &nest("[", "1", "]", 256), "nested too deeply");
        parse(&json!({"pattern": nest("(", "a", ")+", 31)}));
    };
    std::thread::Builder::new().stack_size(1 << 20).spawn(test).unwrap().join().unwrap();
}

#[test]
fn random_text_is_json_exactly_if_serde_json_says_so() {
    let pieces: Vec<_> =
        r#"[|]|{|}|,|"|"a":|\|\u00e9|\ud800|é|0|1|-|.|e-|true|null| "#.split('|').chain(["\n"]).collect();
    let (schema, mut random) = (parse(&true), StdRng::seed_from_u64(1));
    for _ in 0..20_000 {
        let inner: String =
            (0..random.random_range(0..5)).map(|_| *pieces.choose(&mut random).unwrap()).collect();
        for text in [format!("[{inner}]"), format!("{{{inner}}}"), format!("\"{inner}\""), inner] {
            assert_eq!(
                schema.from_json(&First, &text).is_ok(),
                serde_json::from_str::<Value>(&text).is_ok(),
                "{text}"
            );
        }
    }
}

#[test]
fn random_combinations_follow_logic_and_the_compatibility_check() {
    let rows = keywords();
    let records: Vec<_> = rows.iter().flat_map(|row| [row[1], row[2]]).collect();
    let mut random = StdRng::seed_from_u64(2);
    for _ in 0..300 {
        let parts = [(); 3].map(|()| rows.choose(&mut random).unwrap()[0]);
        let [all, any, one] =
            ["allOf", "anyOf", "oneOf"].map(|key| parse(&format!(r#"{{"{key}":[{}]}}"#, parts.join(","))));
        let is_compatible = one.check(&all, Direction::Backward).is_empty();
        let parts = parts.map(|part| parse(&part));
        for record in &records {
            let passes = |schema: &Schema| schema.validate(&First, record.as_bytes()).is_ok();
            let count = parts.iter().filter(|part| passes(part)).count();
            assert_eq!(
                [&all, &any, &one].map(passes),
                [count == 3, count > 0, count == 1],
                "{all:?} {record}"
            );
            assert!(!is_compatible || count < 3, "{all:?} {record}");
        }
    }
}
