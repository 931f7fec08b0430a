//! The arguments of a binding. They identify it on every exchange, and are the conditions of a headers exchange.

use std::collections::BTreeMap;

use bytes::Bytes;
use tidemill_amqp_wire::{Exception, Table, Value};
use tidemill_broker_core::api::exchanges::{HeaderCondition, HeaderFilter, HeaderTest};
use tidemill_types::Settings;

use super::Arguments;
use crate::text::{self, TYPE};

const MATCH: &str = "x-match";
/// The type of an argument that has no text form. It is stored in its wire format, in hexadecimal.
const ENCODED: &str = "encoded";

/// The entries in order of name, so that the client's order makes no other binding. The first of a repeated name counts.
fn sorted(arguments: &Table) -> BTreeMap<&str, &Value> {
    arguments.0.iter().rev().map(|(name, value)| (name.as_str(), value)).collect()
}

/// The stored form of a binding's arguments. Integers of all widths are equal in it.
pub(crate) fn binding_arguments(arguments: &Table) -> Settings {
    let mut stored = Settings::default();
    for (name, value) in sorted(arguments) {
        let widened = value.as_integer().map(Value::I64);
        let value = widened.as_ref().unwrap_or(value);
        let scalar = text::encode(value).filter(|_| !matches!(value, Value::Array(_) | Value::Table(_)));
        let (type_name, text) = match scalar.and_then(|bytes| String::from_utf8(bytes.into()).ok()) {
            Some(text) => (text::type_of(value), text),
            None => (Some(ENCODED), hex::encode(value.encode())),
        };
        stored.set(&format!("{TYPE}{name}"), type_name.map(str::to_owned));
        stored.set(&text::stored_name(name), Some(text));
    }
    stored
}

/// The reverse of [`binding_arguments`].
pub(crate) fn binding_table(stored: &Settings) -> Table {
    let entry = |(key, text): (&str, &str)| {
        let name = text::client_name(key)?;
        let value = match stored.get(&format!("{TYPE}{name}")) {
            Some(ENCODED) => Value::decode(&hex::decode(text).ok()?).ok()?,
            type_name => text::decode(type_name.map(str::as_bytes), Some(&Bytes::from(text.to_owned()))),
        };
        Some((name.to_owned(), value))
    };
    Table(stored.iter().filter_map(entry).collect())
}

/// The conditions of a binding of a headers exchange. An argument without a value asks only for the header.
///
/// # Errors
/// `x-match` is invalid.
pub(crate) fn header_filter(arguments: &Table) -> Result<HeaderFilter, Exception> {
    let modes = ["all", "any", "all-with-x", "any-with-x"];
    let mode = Arguments { table: arguments, label: "a binding" }.one_of(MATCH, &modes)?.unwrap_or("all");
    let is_condition = |name: &str| name != MATCH && (mode.ends_with("-with-x") || !name.starts_with("x-"));
    let condition = |(name, value): (&str, &Value)| match (text::stored_name(name), text::encode(value)) {
        (header, Some(text)) => HeaderCondition::equals(&header, &text),
        (header, None) => HeaderCondition { header: header.into_owned(), tests: vec![HeaderTest::Exists] },
    };
    let conditions =
        sorted(arguments).into_iter().filter(|(name, _)| is_condition(name)).map(condition).collect();
    Ok(HeaderFilter { any: mode.starts_with("any"), conditions })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arguments_have_a_stable_and_reversible_form() {
        let arguments = Table::default().with("a", "1").with("b", 1_i64).with("c", Value::Void);
        let stored = binding_arguments(&arguments);
        assert_eq!(
            stored.iter().collect::<Vec<_>>(),
            [("a", "1"), ("amqp:type:b", "int64"), ("amqp:type:c", "encoded"), ("b", "1"), ("c", "56")]
        );
        assert_eq!(binding_table(&stored), arguments);
        let reordered = Table::default().with("c", Value::Void).with("b", Value::U8(1)).with("a", "1");
        assert_eq!(binding_arguments(&reordered), stored);
    }

    #[test]
    fn names_that_begin_with_x_are_conditions_only_on_request() {
        let filter = |mode: &str| {
            header_filter(&Table::default().with("x-a", 1_i32).with("b", Value::Void).with(MATCH, mode))
        };
        let exists = HeaderCondition { header: "b".to_owned(), tests: vec![HeaderTest::Exists] };
        assert_eq!(filter("any"), Ok(HeaderFilter { any: true, conditions: vec![exists.clone()] }));
        let conditions = vec![exists, HeaderCondition::equals("x-a", b"1")];
        assert_eq!(filter("all-with-x"), Ok(HeaderFilter { any: false, conditions }));
        assert_eq!(
            filter("some").unwrap_err().text,
            "invalid arg 'x-match' for a binding: expected one of all, any, all-with-x, any-with-x"
        );
    }
}
