//! Reads a pattern from its JSON form. Each error says what was expected.

use std::net::IpAddr;

use serde_json::{Map, Value};
use tidemill_types::exchange::{HeaderFilter, MAX_KEY_LEN};

use super::{
    PatternScope, Rule,
    value::{Check, Limit, Test, TextTest},
};

const MAX_KEYS: usize = 5;
const MAX_COMBINATIONS: usize = 150;
const MAX_WILDCARDS: usize = 100;
const MAX_WILDCARDS_IN_TEXT: usize = 3;
const OPERATORS: &str =
    "a value or one of anything-but, cidr, equals-ignore-case, exists, numeric, prefix, suffix and wildcard";

/// What the limits of a pattern count.
#[derive(Default)]
pub(super) struct Size {
    keys: usize,
    combinations: usize,
    values: usize,
    wildcards: usize,
}

impl Size {
    pub(super) fn check(&self) -> Result<(), String> {
        let limits = [
            (self.keys, MAX_KEYS, "top-level keys"),
            (self.combinations, MAX_COMBINATIONS, "combinations of values"),
            (self.values, HeaderFilter::MAX_ITEMS, "values"),
            (self.wildcards, MAX_WILDCARDS, "wildcards"),
        ];
        let exceeded = limits.into_iter().find(|(count, max, _)| count > max);
        exceeded.map_or(Ok(()), |(count, max, what)| Err(format!("at most {max} {what}, not {count}")))
    }

    fn add(&mut self, check: &Check) {
        let tests = match check {
            Check::Exists(_) => &[],
            Check::Is(test) => std::slice::from_ref(test),
            Check::IsNoneOf(tests) => tests.as_slice(),
        };
        self.values += tests.len().max(1);
        for test in tests {
            if let Test::Text(TextTest::Wildcard(parts)) = test {
                self.wildcards += parts.len() - 1;
            }
        }
    }
}

pub(super) fn pattern(json: &Value, scope: PatternScope) -> Result<(Rule, Size), String> {
    let fields = json.as_object().ok_or("a JSON object")?;
    let mut parser = Parser { scope, size: Size::default() };
    let (rule, combinations) = parser.object(fields, "", 1)?;
    Ok((rule, Size { keys: fields.len(), combinations, ..parser.size }))
}

struct Parser {
    scope: PatternScope,
    size: Size,
}

/// Each method returns a rule and its combinations. As in SNS, a list counts its length times its depth, the keys of an object
/// multiply, and alternatives add up.
impl Parser {
    fn object(
        &mut self,
        fields: &Map<String, Value>,
        prefix: &str,
        depth: usize,
    ) -> Result<(Rule, usize), String> {
        let (mut rules, mut product) = (Vec::with_capacity(fields.len()), 1_usize);
        for (key, value) in fields {
            let (rule, combinations) = match key.as_str() {
                "$or" => self.alternatives(value, prefix, depth)?,
                _ => self.field(format!("{prefix}{key}"), value, depth)?,
            };
            rules.push(rule);
            product = product.saturating_mul(combinations);
        }
        Ok((Rule::All(rules), product))
    }

    fn alternatives(&mut self, value: &Value, prefix: &str, depth: usize) -> Result<(Rule, usize), String> {
        let expected = "a list of at least two non-empty objects for $or";
        let (mut rules, mut sum) = (Vec::new(), 0_usize);
        for item in value.as_array().filter(|items| items.len() > 1).ok_or(expected)? {
            let fields = item.as_object().filter(|fields| !fields.is_empty()).ok_or(expected)?;
            let (rule, combinations) = self.object(fields, prefix, depth)?;
            rules.push(rule);
            sum = sum.saturating_add(combinations);
        }
        Ok((Rule::Any(rules), sum))
    }

    fn field(&mut self, path: String, value: &Value, depth: usize) -> Result<(Rule, usize), String> {
        if path.len() > MAX_KEY_LEN {
            return Err(format!("keys of at most {MAX_KEY_LEN} bytes, including their parents"));
        }
        let checks: Result<Vec<Check>, &str> = match value {
            Value::Object(_) if self.scope == PatternScope::Headers => {
                Err("a list (only filters on the body can be nested)")
            }
            Value::Object(fields) if !fields.is_empty() => {
                return self.object(fields, &format!("{path}."), depth + 1);
            }
            Value::Array(items) if !items.is_empty() => items.iter().map(check).collect(),
            _ => Err("a list with at least one value"),
        };
        let checks = checks.map_err(|expected| format!("{expected} for the key {path:?}"))?;
        for check in &checks {
            self.size.add(check);
        }
        let combinations = checks.len() * depth;
        Ok((Rule::Field(path, checks), combinations))
    }
}

/// The only field of an object.
fn operator(rule: &Value) -> Option<(&str, &Value)> {
    let fields = rule.as_object().filter(|fields| fields.len() == 1)?;
    fields.iter().next().map(|(name, operand)| (name.as_str(), operand))
}

fn check(rule: &Value) -> Result<Check, &'static str> {
    match operator(rule) {
        Some(("exists", operand)) => operand.as_bool().map(Check::Exists).ok_or("true or false after exists"),
        Some(("numeric", operand)) => range(operand).map(Check::Is).ok_or(
            "a comparison such as [\"=\", 1] or an ascending range such as [\">\", 0, \"<=\", 5] after numeric",
        ),
        Some(("anything-but", operand)) => {
            let tests: Result<Vec<Test>, _> = match (operand, operator(operand)) {
                (Value::Array(items), _) => items.iter().map(test).collect(),
                (_, Some((name, Value::Array(items)))) => items.iter().map(|item| text_test(name, item)).collect(),
                _ => test(operand).map(|test| vec![test]),
            };
            let tests = tests?;
            if tests.is_empty() { Err("at least one value after anything-but") } else { Ok(Check::IsNoneOf(tests)) }
        }
        _ => test(rule).map(Check::Is),
    }
}

fn test(rule: &Value) -> Result<Test, &'static str> {
    match rule {
        Value::String(text) => Ok(Test::Text(TextTest::Equals(text.clone()))),
        Value::Null | Value::Bool(_) => Ok(Test::Keyword(rule.to_string())),
        Value::Number(_) => Ok(Test::Range(limit(rule, true), limit(rule, true))),
        Value::Array(_) | Value::Object(_) => {
            operator(rule).map_or(Err(OPERATORS), |(name, operand)| text_test(name, operand))
        }
    }
}

fn text_test(name: &str, operand: &Value) -> Result<Test, &'static str> {
    let text = operand.as_str().ok_or("a string after the operator");
    Ok(Test::Text(match name {
        "prefix" => TextTest::Prefix(text?.to_owned()),
        "suffix" => TextTest::Suffix(text?.to_owned()),
        "equals-ignore-case" => TextTest::EqualsIgnoringCase(text?.to_owned()),
        "wildcard" => wildcard(text?)?,
        "cidr" => network(text?).ok_or("a network such as 10.0.0.0/24 after cidr")?,
        _ => return Err(OPERATORS),
    }))
}

fn wildcard(text: &str) -> Result<TextTest, &'static str> {
    let (mut parts, mut part, mut chars) = (Vec::new(), String::new(), text.chars());
    while let Some(c) = chars.next() {
        match c {
            '*' if parts.len() == MAX_WILDCARDS_IN_TEXT => return Err("at most three wildcards in a string"),
            '*' if part.is_empty() && !parts.is_empty() => return Err("text between two wildcards"),
            '*' => parts.push(std::mem::take(&mut part)),
            '\\' => part
                .push(chars.next().filter(|c| matches!(c, '*' | '\\')).ok_or("* or \\ after a backslash")?),
            _ => part.push(c),
        }
    }
    parts.push(part);
    Ok(TextTest::Wildcard(parts))
}

fn network(text: &str) -> Option<TextTest> {
    let (address, bits) = text.split_once('/')?;
    let (address, bits): (IpAddr, u32) = (address.parse().ok()?, bits.parse().ok()?);
    (bits <= if address.is_ipv4() { 32 } else { 128 }).then_some(TextTest::Network(address, bits))
}

fn limit(number: &Value, inclusive: bool) -> Limit {
    number.as_number().map(|number| (number.clone(), inclusive))
}

fn range(operand: &Value) -> Option<Test> {
    let lower = |sign: &Value, n: &Value| limit(n, sign == ">=").filter(|_| sign == ">" || sign == ">=");
    let upper = |sign: &Value, n: &Value| limit(n, sign == "<=").filter(|_| sign == "<" || sign == "<=");
    let (min, max) = match operand.as_array()?.as_slice() {
        [sign, n] if sign == "=" => (limit(n, true), limit(n, true)),
        [sign, n] => (lower(sign, n), upper(sign, n)),
        [above, min, below, max] if min.as_f64()? < max.as_f64()? => {
            (Some(lower(above, min)?), Some(upper(below, max)?))
        }
        _ => return None,
    };
    (min.is_some() || max.is_some()).then_some(Test::Range(min, max))
}
