//! Validates, prints and encodes the records of a JSON schema.

use super::document::compact;
use super::evaluate::evaluate;
use super::model::Parsed;
use super::tokens::{Kind, Tokens, escape_controls};
use crate::DataError;
use crate::data::{Budget, check_output};

pub(crate) fn validate(schema: &Parsed, payload: &[u8]) -> Result<(), DataError> {
    check(schema, utf8(payload)?)
}

/// Keeps the order of keys and the spelling of numbers.
pub(crate) fn to_json(schema: &Parsed, payload: &[u8]) -> Result<String, DataError> {
    let text = utf8(payload)?;
    check(schema, text)?;
    escape_controls(compact(text))
}

pub(crate) fn from_json(schema: &Parsed, json: &str) -> Result<Vec<u8>, DataError> {
    // Removing white space could make invalid JSON valid, and it lowers the work limit.
    Tokens::read(json)?;
    let payload = compact(json);
    check_output(payload.len())?;
    check(schema, &payload)?;
    Ok(payload.into_bytes())
}

fn utf8(payload: &[u8]) -> Result<&str, DataError> {
    str::from_utf8(payload).map_err(|error| {
        DataError::new(format!("invalid JSON at byte {}: expected UTF-8", error.valid_up_to()))
    })
}

fn check(schema: &Parsed, text: &str) -> Result<(), DataError> {
    let document = Tokens::read(text)?;
    // Consumers disagree about which value of a repeated key counts.
    let mut keys = Vec::new();
    for object in document.all().filter(|value| value.kind() == Kind::Object && value.len() > 1) {
        keys.clear();
        keys.extend(object.children().map(|value| (value.key().len(), value.key().text())));
        keys.sort_unstable();
        if let Some(pair) = keys.windows(2).find(|pair| pair[0] == pair[1]) {
            return Err(DataError::at(
                object.path(),
                format!("the property `{:.200}` appears twice", pair[0].1),
            ));
        }
    }
    evaluate(schema, &document, Budget::new(text.len()))
}
