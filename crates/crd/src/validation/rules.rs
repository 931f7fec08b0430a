//! Applies the patterns, list keys and CEL rules of a schema to an object that has its structure.

use std::{cell::RefCell, collections::BTreeMap};

use serde_json::Value;

use super::cel::{self, Datum, Expr, Scope};
use crate::topic::Violation;

/// The number of valid values that each part of a schema remembers.
const REMEMBERED: usize = 8;

/// Which rules are applied.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    All,
    /// Only those that read `oldSelf`.
    Transitions,
}

/// A part of a schema, with its rules parsed.
pub(super) struct Node {
    schema: &'static Value,
    rules: Vec<Rule>,
    pattern: Option<&'static str>,
    properties: BTreeMap<&'static str, Node>,
    /// For the items of a list, or the values of a map.
    others: Option<Box<Node>>,
    /// Whether a rule here or further in reads `oldSelf`.
    reads_old: bool,
    /// The last values that broke no rule in a new object. Most objects of a repository share most of their values.
    valid: RefCell<Vec<Datum>>,
}

struct Rule {
    source: &'static Value,
    expr: Result<Expr, String>,
    reads_old: bool,
    needs_old: bool,
}

impl Node {
    pub(super) fn new(schema: &'static Value) -> Self {
        let rules: Vec<Rule> =
            schema["x-kubernetes-validations"].as_array().into_iter().flatten().map(Rule::new).collect();
        let properties = schema["properties"].as_object().into_iter().flatten();
        let properties: BTreeMap<_, _> =
            properties.map(|(key, field)| (key.as_str(), Self::new(field))).collect();
        let others = schema.get("items").or_else(|| schema.get("additionalProperties"));
        let others = others.map(|others| Box::new(Self::new(others)));
        let reads_old = rules.iter().any(|rule| rule.reads_old)
            || properties.values().chain(others.as_deref()).any(|inner| inner.reads_old);
        let pattern = schema["pattern"].as_str();
        Self { schema, rules, pattern, properties, others, reads_old, valid: RefCell::default() }
    }

    fn remember(&self, value: &Datum) {
        let mut valid = self.valid.borrow_mut();
        valid.truncate(REMEMBERED - 1);
        valid.insert(0, value.clone());
    }
}

impl Rule {
    fn new(source: &'static Value) -> Self {
        let text = source["rule"].as_str().unwrap_or_default();
        let reads_old = text.contains("oldSelf");
        Self {
            source,
            expr: cel::parse(text),
            reads_old,
            needs_old: reads_old && source["optionalOldSelf"] != true,
        }
    }

    /// Its message if it is broken. The error is the message of a rule that cannot be evaluated, which also refuses the object.
    fn broken(&self, place: Place<'_>) -> Result<Option<String>, String> {
        if (self.needs_old && place.old.is_none()) || (place.mode == Mode::Transitions && !self.reads_old) {
            return Ok(None);
        }
        let message = || self.source["message"].as_str().unwrap_or_default();
        let evaluate = |expr: &Expr| {
            let mut scope = Scope::new(place.new.clone(), place.old.cloned().unwrap_or(Datum::Null));
            scope.evaluate(expr)
        };
        let result = self.expr.as_ref().map_err(Clone::clone).and_then(evaluate);
        let result = result.map_err(|why| format!("cannot evaluate the rule {:?}: {why}", message()))?;
        if result == Datum::Bool(true) || (place.is_unchanged && !self.reads_old) {
            return Ok(None);
        }
        match self.source["messageExpression"].as_str() {
            Some(text) => Ok(Some(evaluate(&cel::parse(text)?)?.as_text()?.to_owned())),
            None => Ok(Some(message().to_owned())),
        }
    }
}

/// A value in an object, with what it was before an update.
#[derive(Clone, Copy)]
struct Place<'a> {
    node: &'a Node,
    new: &'a Datum,
    old: Option<&'a Datum>,
    /// Whether the update leaves it as it is. An item of a plain list has no old value, so its list decides.
    is_unchanged: bool,
    mode: Mode,
}

/// The rules that `new` breaks. As on an API server, an unchanged value may keep breaking the rules that do not read `oldSelf`.
pub(super) fn check(node: &Node, new: &Value, old: Option<&Value>, mode: Mode) -> Vec<Violation> {
    let new = Datum::from(new);
    let old = old.map(Datum::from);
    let root = Place { node, new: &new, old: old.as_ref(), is_unchanged: old.as_ref() == Some(&new), mode };
    let mut violations = Vec::new();
    visit(root, "", &mut violations);
    violations
}

fn visit(place: Place<'_>, path: &str, violations: &mut Vec<Violation>) {
    let node = place.node;
    // Only then does the result depend on nothing but the value. The whole object is never repeated.
    let is_new = place.mode == Mode::All && place.old.is_none() && !place.is_unchanged && !path.is_empty();
    if (place.mode == Mode::Transitions && !node.reads_old)
        || (is_new && node.valid.borrow().contains(place.new))
    {
        return;
    }
    let known = violations.len();
    for rule in &node.rules {
        if let Some(message) = rule.broken(place).unwrap_or_else(Some) {
            let field = format!("{path}{}", rule.source["fieldPath"].as_str().unwrap_or_default());
            violations.push(violation(&field, message));
        }
    }
    match place.new {
        Datum::Text(text) if !place.is_unchanged => {
            if let Some(pattern) = node.pattern
                && !cel::regex(pattern).is_ok_and(|regex| regex.is_match(text))
            {
                violations.push(violation(path, format!("{text:?} must match {pattern}")));
            }
        }
        Datum::Map(map) => {
            for (key, new) in map.iter().filter(|(key, _)| !path.is_empty() || *key == "spec") {
                let Some(node) = node.properties.get(key.as_str()).or(node.others.as_deref()) else {
                    continue;
                };
                let old = place.old.and_then(|old| old.get(key));
                let is_unchanged = place.is_unchanged || old == Some(new);
                visit(Place { node, new, old, is_unchanged, ..place }, &format!("{path}.{key}"), violations);
            }
        }
        Datum::List(items) => visit_items(place, items, path, violations),
        _ => {}
    }
    if is_new && violations.len() == known {
        node.remember(place.new);
    }
}

fn visit_items(list: Place<'_>, items: &[Datum], path: &str, violations: &mut Vec<Violation>) {
    let Some(node) = list.node.others.as_deref() else { return };
    let key = list.node.schema["x-kubernetes-list-map-keys"][0].as_str();
    let old_items = list.old.and_then(|old| old.items().ok()).unwrap_or_default();
    for (index, new) in items.iter().enumerate() {
        let path = format!("{path}[{index}]");
        let is_same = |other: &Datum| key.is_some_and(|key| other.get(key) == new.get(key));
        if let Some(key) = key.filter(|_| items.iter().take(index).any(is_same)) {
            violations
                .push(violation(&path, format!("Duplicate value: an earlier entry has the same {key}")));
        }
        let old = old_items.iter().find(|old| is_same(old));
        let is_unchanged = list.is_unchanged || old == Some(new);
        visit(Place { node, new, old, is_unchanged, ..list }, &path, violations);
    }
}

/// A rule on the whole object is about its name, unless it names another field.
fn violation(path: &str, message: String) -> Violation {
    Violation::new(path.strip_prefix('.').unwrap_or("metadata.name"), message)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check_syntax(schema: &Value) {
        match schema {
            Value::Object(map) => {
                for key in ["rule", "messageExpression"] {
                    if let Some(Value::String(text)) = map.get(key) {
                        cel::parse(text).unwrap();
                    }
                }
                if let Some(Value::String(pattern)) = map.get("pattern") {
                    cel::regex(pattern).unwrap();
                }
                map.values().for_each(check_syntax);
            }
            Value::Array(items) => items.iter().for_each(check_syntax),
            _ => {}
        }
    }

    #[test]
    fn every_rule_and_pattern_can_be_parsed() {
        for definition in crate::generate::definitions().unwrap() {
            check_syntax(&definition.object);
        }
    }
}
