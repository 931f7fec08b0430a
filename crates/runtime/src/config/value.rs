//! Converts what a user wrote into the type of a configuration key, the same way for files, variables and flags.

use serde_json::{Map, Value};
use tidemill_types::{
    text,
    units::{Unit, parse_listen_address},
};

/// A YAML parser's error as one line for users, without advice for programmers.
#[must_use]
pub fn yaml_reason(error: &serde_saphyr::Error) -> String {
    let rendered = error.without_snippet().render_with_formatter(&serde_saphyr::UserMessageFormatter);
    rendered.lines().next().unwrap_or_default().to_owned()
}

/// A deserialisation error with ranges in place of Rust's integer types.
pub(super) fn type_reason(error: &serde_json::Error) -> String {
    let text = error.to_string();
    let maximum = match text.rsplit_once("expected ") {
        Some((_, "u8")) => u8::MAX.into(),
        Some((_, "u16")) => u16::MAX.into(),
        Some((_, "u32")) => u32::MAX.into(),
        Some((_, "u64" | "usize")) => u64::MAX,
        _ if text.contains("untagged enum")
            || text.contains("invalid digit")
            || text.contains("target type") =>
        {
            return "expected a whole number within the key's range".to_owned();
        }
        _ => return text,
    };
    format!("expected a whole number from 0 to {maximum}")
}

/// The keys and values of a configuration file.
pub(super) fn parse_file(bytes: &[u8]) -> Result<Map<String, Value>, String> {
    let text = text::decode(bytes).map_err(|e| e.to_string())?;
    // Words such as `off` stay text, because only their key tells whether they are booleans.
    let options = serde_saphyr::options! { strict_booleans: true };
    match serde_saphyr::from_str_with_options(&text, options).map_err(|e| yaml_reason(&e))? {
        Value::Object(map) => Ok(map),
        Value::Null => Ok(Map::new()),
        _ => Err("expected lines of the form `key: value`".to_owned()),
    }
}

/// Converts `value` to the type of the key's `default`. Keys that end in `-ms` or `-bytes` also accept units.
pub(super) fn convert(key: &str, default: &Value, value: Value) -> Result<Value, String> {
    match (default, value) {
        (_, Value::String(text)) => {
            from_text(key, default, &text).map_err(|why| format!("invalid value {text:?}: {why}"))
        }
        (Value::Null, value) => Ok(value),
        (_, Value::Null) => Err("the key has no value; give it one or remove the line".to_owned()),
        (Value::String(_), Value::Bool(_) | Value::Number(_)) => {
            Err("expected text, but YAML reads this value as a boolean or number; put it in quotes"
                .to_owned())
        }
        (_, value) => Ok(value),
    }
}

fn from_text(key: &str, default: &Value, text: &str) -> Result<Value, String> {
    if let Some(unit) = Unit::of_key(key) {
        return unit.parse(text).map(Value::from).map_err(|e| e.to_string());
    }
    match default {
        Value::Number(_) => text.trim().parse().map(Value::Number).map_err(|_| "not a number".to_owned()),
        Value::Bool(_) => match text.trim().to_ascii_lowercase().as_str() {
            "true" | "1" | "on" | "yes" | "y" => Ok(Value::Bool(true)),
            "false" | "0" | "off" | "no" | "n" => Ok(Value::Bool(false)),
            _ => Err("expected true or false".to_owned()),
        },
        Value::Array(_) => Ok(text.split(',').map(str::trim).filter(|item| !item.is_empty()).collect()),
        _ if key == "listen" => {
            parse_listen_address(text).map(|a| a.to_string().into()).map_err(|e| e.to_string())
        }
        _ => Ok(text.into()),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn text_takes_the_type_of_its_key() {
        for (key, default, text, expected) in [
            ("memory-bytes", json!(1), "1GiB", json!(1 << 30)),
            ("memory-bytes", Value::Null, "512Mi", json!(512 << 20)),
            ("roll-ms", json!(1), "2h", json!(7_200_000)),
            ("roll-ms", json!(1), "250", json!(250)),
            ("listen", json!("0.0.0.0:1"), "localhost:80", json!("127.0.0.1:80")),
            ("meta", json!([]), "a:1, b:2", json!(["a:1", "b:2"])),
        ] {
            assert_eq!(convert(key, &default, json!(text)), Ok(expected), "{key}");
        }
        assert!(convert("zone", &json!(""), json!(false)).unwrap_err().contains("quotes"));
        assert!(convert("name", &json!("a"), Value::Null).unwrap_err().contains("no value"));
    }

    #[test]
    fn an_unquoted_word_is_a_boolean_only_for_a_boolean_key() {
        let file = parse_file(b"auth: off\nzone: no\nconsole: off\na: Yes\nb: true\nc: FALSE\n").unwrap();
        for (key, default, expected) in [
            ("auth", json!("required"), json!("off")),
            ("zone", json!(""), json!("no")),
            ("console", json!(true), json!(false)),
            ("a", json!(false), json!(true)),
            ("b", json!(false), json!(true)),
            ("c", json!(true), json!(false)),
        ] {
            assert_eq!(convert(key, &default, file[key].clone()), Ok(expected), "{key}");
        }
    }

    #[test]
    fn files_are_read_as_editors_save_them() {
        let utf16: Vec<u8> = "\u{feff}name: a\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert_eq!(parse_file(&utf16).unwrap()["name"], "a");
        assert_eq!(parse_file(b"# nothing yet\n"), Ok(Map::new()));
        let error = parse_file(b"name: a\n---\nzone: b\n").unwrap_err();
        assert!(error.contains("document") && !error.contains("from_str"), "{error}");
    }
}
