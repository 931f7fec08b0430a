//! Prints options and their values, in the order of their numbers.

use protox::prost_reflect::{DynamicMessage, Kind, ReflectMessage, Value};

use super::output::{Output, Written, quote};
use crate::SchemaError;

/// An unknown option with a lower number is a hint of a newer `protoc`, and is left out.
const FIRST_CUSTOM_OPTION: u32 = 1000;

/// Prints one `option` statement for each value.
pub(super) fn statements(out: &mut Output, options: &DynamicMessage) -> Written {
    each_option(options, &mut |name, kind, item| {
        out.put(&format!("option {name} = "))?;
        option_value(out, kind, item)?;
        out.put(";\n")
    })
}

/// Prints `leading` and the options in brackets, or nothing if there are none.
pub(super) fn list(out: &mut Output, leading: &[String], options: &DynamicMessage) -> Written {
    let mut open = !leading.is_empty();
    if open {
        out.put(&format!(" [{}", leading.join(", ")))?;
    }
    each_option(options, &mut |name, kind, item| {
        out.put(&format!("{}{name} = ", if open { ", " } else { " [" }))?;
        open = true;
        option_value(out, kind, item)
    })?;
    if open { out.put("]") } else { Ok(()) }
}

/// One value of a field, or one entry of a map.
#[derive(Clone, Copy)]
enum Item<'a> {
    Value(&'a Value),
    Entry(&'a Value, &'a Value),
}

type Visit<'a> = dyn FnMut(&str, &Kind, Item<'_>) -> Written + 'a;

fn each_option(options: &DynamicMessage, visit: &mut Visit<'_>) -> Written {
    refuse_unknown(options, FIRST_CUSTOM_OPTION)?;
    each_field(options, ("(.", ")"), visit)
}

/// Visits every item of `message`. The name of an extension stands between `open` and `close`.
fn each_field(message: &DynamicMessage, (open, close): (&str, &str), visit: &mut Visit<'_>) -> Written {
    let fields = message.fields().map(|(field, value)| match field.kind() {
        Kind::Message(group) if field.is_group() => (group.name().to_owned(), field.kind(), value),
        kind => (field.name().to_owned(), kind, value),
    });
    let extensions = message
        .extensions()
        .map(|(field, value)| (format!("{open}{}{close}", field.full_name()), field.kind(), value));
    for (name, kind, value) in fields.chain(extensions) {
        match value {
            Value::List(values) => {
                values.iter().try_for_each(|value| visit(&name, &kind, Item::Value(value)))?;
            }
            Value::Map(map) => {
                let mut entries: Vec<_> = map.iter().collect();
                entries.sort_by_key(|(key, _)| *key);
                for (key, value) in entries {
                    visit(&name, &kind, Item::Entry(&key.clone().into(), value))?;
                }
            }
            _ => visit(&name, &kind, Item::Value(value))?,
        }
    }
    Ok(())
}

fn refuse_unknown(message: &DynamicMessage, from: u32) -> Written {
    match message.unknown_fields().find(|field| field.number() >= from) {
        Some(field) => Err(SchemaError::invalid(format!(
            "an option sets field {} of `{}`, which no imported file defines",
            field.number(),
            message.descriptor().full_name()
        ))),
        None => Ok(()),
    }
}

fn option_value(out: &mut Output, kind: &Kind, item: Item<'_>) -> Written {
    match item {
        // The parser accepts `inf` only in defaults and between braces.
        Item::Value(number @ (Value::F32(_) | Value::F64(_))) => {
            out.put(&scalar(number).unwrap_or_default().replace("inf", "1e999"))
        }
        _ => value(out, kind, item),
    }
}

fn value(out: &mut Output, kind: &Kind, item: Item<'_>) -> Written {
    let mismatch =
        || SchemaError::invalid(format!("an option has a value that is not of its type, {kind:?}"));
    match (item, kind) {
        (Item::Entry(key, entry), _) => {
            let field = kind.as_message().and_then(|message| message.get_field(2)).ok_or_else(mismatch)?;
            out.put(&format!("{{ key: {} value: ", scalar(key).ok_or_else(mismatch)?))?;
            value(out, &field.kind(), Item::Value(entry))?;
            out.put(" }")
        }
        (Item::Value(Value::Message(message)), _) => {
            refuse_unknown(message, 0)?;
            out.put("{")?;
            let mut separator = "";
            each_field(message, ("[", "]"), &mut |name, kind, item| {
                out.put(&format!("{separator} {name}: "))?;
                separator = ",";
                value(out, kind, item)
            })?;
            out.put(" }")
        }
        (Item::Value(Value::EnumNumber(number)), Kind::Enum(values)) => match values.get_value(*number) {
            Some(named) => out.put(named.name()),
            None => out.put(&number.to_string()),
        },
        (Item::Value(other), _) => out.put(&scalar(other).ok_or_else(mismatch)?),
    }
}

/// The literal of a number, bool or string.
pub(super) fn scalar(value: &Value) -> Option<String> {
    Some(match value {
        Value::Bool(value) => value.to_string(),
        Value::I32(value) => value.to_string(),
        Value::I64(value) => value.to_string(),
        Value::U32(value) => value.to_string(),
        Value::U64(value) => value.to_string(),
        Value::F32(value) => format!("{value:?}").to_lowercase(),
        Value::F64(value) => format!("{value:?}").to_lowercase(),
        Value::String(value) => quote(value),
        Value::Bytes(value) => quote(value),
        Value::EnumNumber(_) | Value::Message(_) | Value::List(_) | Value::Map(_) => return None,
    })
}
