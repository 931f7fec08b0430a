//! Applies the patterns, list keys and CEL rules of a schema to an object that has its structure.

use serde_json::Value;

use super::cel::{self, Datum, Scope};
use crate::topic::Violation;

/// A value in an object, with what it was before an update.
#[derive(Clone, Copy)]
struct Place<'a> {
    schema: &'a Value,
    new: &'a Datum,
    old: Option<&'a Datum>,
    /// Whether the update leaves it as it is. An item of a plain list has no old value, so its list decides.
    is_unchanged: bool,
}

/// The rules that `new` breaks. As on an API server, an unchanged value may keep breaking the rules that do not read `oldSelf`.
pub(super) fn check(schema: &Value, new: &Value, old: Option<&Value>) -> Vec<Violation> {
    let new = Datum::from(new);
    let old = old.map(Datum::from);
    let root = Place { schema, new: &new, old: old.as_ref(), is_unchanged: old.as_ref() == Some(&new) };
    let mut violations = Vec::new();
    visit(root, "", &mut violations);
    violations
}

fn visit(place: Place<'_>, path: &str, violations: &mut Vec<Violation>) {
    for rule in place.schema["x-kubernetes-validations"].as_array().into_iter().flatten() {
        if let Some(message) = broken(rule, place).unwrap_or_else(Some) {
            let field = format!("{path}{}", rule["fieldPath"].as_str().unwrap_or_default());
            violations.push(violation(&field, message));
        }
    }
    match place.new {
        Datum::Text(text) if !place.is_unchanged => {
            let Some(pattern) = place.schema["pattern"].as_str() else { return };
            if !cel::regex(pattern).is_ok_and(|regex| regex.is_match(text)) {
                violations.push(violation(path, format!("{text:?} must match {pattern}")));
            }
        }
        Datum::Map(map) => {
            for (key, new) in map.iter().filter(|(key, _)| !path.is_empty() || *key == "spec") {
                let schema = super::property(place.schema, key);
                let old = place.old.and_then(|old| old.get(key));
                let is_unchanged = place.is_unchanged || old == Some(new);
                visit(Place { schema, new, old, is_unchanged }, &format!("{path}.{key}"), violations);
            }
        }
        Datum::List(items) => visit_items(place, items, path, violations),
        _ => {}
    }
}

fn visit_items(list: Place<'_>, items: &[Datum], path: &str, violations: &mut Vec<Violation>) {
    let key = list.schema["x-kubernetes-list-map-keys"][0].as_str();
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
        visit(Place { schema: &list.schema["items"], new, old, is_unchanged }, &path, violations);
    }
}

/// The message of a rule that is broken. The error is the message of one that cannot be evaluated, which also refuses the object.
fn broken(rule: &Value, place: Place<'_>) -> Result<Option<String>, String> {
    let text = rule["rule"].as_str().unwrap_or_default();
    let message = rule["message"].as_str().unwrap_or_default();
    let reads_old = text.contains("oldSelf");
    if reads_old && place.old.is_none() && rule["optionalOldSelf"] != true {
        return Ok(None);
    }
    let evaluate = |text: &str| {
        let expr = cel::parse(text)?;
        let mut scope = Scope::new(place.new.clone(), place.old.cloned().unwrap_or(Datum::Null));
        scope.evaluate(&expr)
    };
    let result = evaluate(text).map_err(|why| format!("cannot evaluate the rule {message:?}: {why}"))?;
    if result == Datum::Bool(true) || (place.is_unchanged && !reads_old) {
        return Ok(None);
    }
    match rule["messageExpression"].as_str() {
        Some(text) => Ok(Some(evaluate(text)?.as_text()?.to_owned())),
        None => Ok(Some(message.to_owned())),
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
