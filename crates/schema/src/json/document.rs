//! Reads JSON text, in which Avro schemas are written too.

use serde_json::Value;

use crate::SchemaError;

/// The JSON values in a schema and its references. A value of a few bytes can take several hundred in memory.
const MAX_VALUES: usize = 150_000;

/// Reads the documents of one schema, which share a limit.
#[derive(Default)]
pub(crate) struct Documents {
    values: usize,
}

impl Documents {
    /// Parses a document, so that all its spellings print the same. `serde_json` limits the nesting to 128 levels.
    pub(crate) fn read(&mut self, text: &str) -> Result<Value, SchemaError> {
        let mut value = serde_json::from_str(text)
            .map_err(|error| SchemaError::invalid(format!("the schema cannot be read as JSON: {error}")))?;
        self.normalize(&mut value);
        if self.values > MAX_VALUES {
            return Err(SchemaError::limit(format!(
                "the schema and its references have more than {MAX_VALUES} JSON values"
            )));
        }
        Ok(value)
    }

    fn normalize(&mut self, value: &mut Value) {
        self.values += 1;
        match value {
            Value::Array(items) => items.iter_mut().for_each(|item| self.normalize(item)),
            Value::Object(members) => {
                members.sort_keys();
                members.values_mut().for_each(|member| self.normalize(member));
            }
            Value::Number(number) => super::number::normalize(number),
            _ => {}
        }
    }
}

/// Removes the white space from valid JSON. It keeps the order of keys, which code generators use.
pub(crate) fn compact(text: &str) -> String {
    let (mut in_string, mut is_escaped) = (false, false);
    let mut compact = text.to_owned();
    compact.retain(|character| {
        in_string ^= character == '"' && !is_escaped;
        is_escaped = character == '\\' && !is_escaped;
        in_string || !character.is_ascii_whitespace()
    });
    compact
}
