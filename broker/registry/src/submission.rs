//! Reads the schema in a request's body.

use serde_json::Value;
use tidemill_broker_core::api::schemas::{
    Imported, MAX_NUMBER, SchemaContent, SchemaId, SchemaReference, SchemaType, VersionKey,
};

use crate::{
    call::unqualified,
    error::{ApiError, INVALID_SCHEMA, Result},
};

pub(crate) const TYPES: [SchemaType; 3] = [SchemaType::Json, SchemaType::Protobuf, SchemaType::Avro];

pub(crate) fn type_name(schema_type: SchemaType) -> &'static str {
    match schema_type {
        SchemaType::Avro => "AVRO",
        SchemaType::Protobuf => "PROTOBUF",
        SchemaType::Json => "JSON",
    }
}

/// The item of `all` that `value` names. Otherwise the error has `code`.
pub(crate) fn named<T: Copy>(
    value: &Value,
    field: &str,
    code: u16,
    all: &[T],
    name: fn(T) -> &'static str,
) -> Result<T> {
    let (text, all) = (value.as_str().unwrap_or_default(), all.iter().copied());
    let found = all.clone().find(|item| name(*item).eq_ignore_ascii_case(text));
    found.ok_or_else(|| {
        ApiError::invalid(code, field, &format!("one of {}", all.map(name).collect::<Vec<_>>().join(", ")))
    })
}

/// Clients differ in how they write a field that is not set.
pub(crate) fn is_unset(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) => true,
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.values().all(is_unset),
        _ => false,
    }
}

fn invalid(field: &str, expected: &str) -> ApiError {
    ApiError::invalid(INVALID_SCHEMA, field, expected)
}

pub(crate) fn content(body: &Value) -> Result<SchemaContent> {
    // Without its encryption rule or the tags that it selects, a client would write plain text.
    if let Some(field) =
        ["ruleSet", "schemaTagsToAdd", "schemaTagsToRemove"].into_iter().find(|field| !is_unset(&body[field]))
    {
        return Err(ApiError::new(INVALID_SCHEMA, format!("{field} is not supported")));
    }
    let text = body["schema"].as_str().ok_or_else(|| invalid("schema", "a string"))?.to_owned();
    let schema_type = match &body["schemaType"] {
        value if is_unset(value) => SchemaType::Avro,
        value => named(value, "schemaType", INVALID_SCHEMA, &TYPES, type_name)?,
    };
    let references = match &body["references"] {
        Value::Null => Some(Vec::new()),
        value => value.as_array().and_then(|items| items.iter().map(reference).collect()),
    };
    let references = references.ok_or_else(|| {
        invalid("references", "a list of objects with a name, a subject and a version from 1")
    })?;
    Ok(SchemaContent { schema_type, text, references, metadata: metadata(&body["metadata"])? })
}

fn reference(value: &Value) -> Option<SchemaReference> {
    let version = VersionKey {
        subject: unqualified(value["subject"].as_str()?).into(),
        number: number(&value["version"])?,
    };
    Some(SchemaReference { name: value["name"].as_str()?.to_owned(), version })
}

fn number(value: &Value) -> Option<u32> {
    value.as_u64()?.try_into().ok().filter(|number| (1..=MAX_NUMBER).contains(number))
}

/// The fields that are set, with sorted keys. Clients fail on a response with any other shape.
fn metadata(value: &Value) -> Result<String> {
    if is_unset(value) {
        return Ok(String::new());
    }
    let is_strings = |value: &Value| value.as_array().is_some_and(|items| items.iter().all(Value::is_string));
    let is_valid = |(key, value): (&String, &Value)| match key.as_str() {
        "tags" => value.as_object().is_some_and(|tags| tags.values().all(is_strings)),
        "properties" => value.as_object().is_some_and(|properties| properties.values().all(Value::is_string)),
        key => key == "sensitive" && is_strings(value),
    };
    let mut fields = value.as_object().cloned().unwrap_or_default();
    fields.retain(|_, value| !is_unset(value));
    if fields.is_empty() || !fields.iter().all(is_valid) {
        return Err(invalid(
            "metadata",
            "tags (lists of strings by path), properties (strings by name) and sensitive (a list of names)",
        ));
    }
    let mut value = Value::Object(fields);
    value.sort_all_objects();
    Ok(value.to_string())
}

pub(crate) fn imported(body: &Value) -> Result<Imported> {
    let optional = |field: &str| match &body[field] {
        // Clients send these for "none".
        value if value.is_null() || matches!(value.as_i64(), Some(-1 | 0)) => Ok(None),
        value => number(value).map(Some).ok_or_else(|| invalid(field, &format!("1 to {MAX_NUMBER}"))),
    };
    let guid = Some(&body["guid"]).filter(|value| !is_unset(value));
    let guid = guid.map(|value| uuid::Uuid::try_parse(value.as_str().unwrap_or_default())).transpose();
    let guid = guid.map_err(|_| invalid("guid", "a UUID"))?.map(uuid::Uuid::into_bytes);
    Ok(Imported { id: optional("id")?.map(SchemaId), number: optional("version")?, guid })
}
