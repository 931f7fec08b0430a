//! Versions and levels in the JSON of Confluent's API.

use serde_json::{Value, json};
use tidemill_types::schema::{
    Compatibility, MAX_NUMBER, MAX_REFERENCES, MAX_SCHEMA_BYTES, SchemaContent, SchemaId, SchemaReference,
    SchemaType, SubjectVersion, VersionKey, VersionState, is_valid_name,
};
use uuid::Uuid;

use super::{LATEST_VERSION, SourceVersion};

/// The level with this name.
#[must_use]
pub fn parse_level(name: &str) -> Option<Compatibility> {
    Compatibility::ALL.into_iter().find(|level| level.api_name().eq_ignore_ascii_case(name))
}

/// Clients and registries differ in how they write a field that is not set.
#[must_use]
pub fn is_unset(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) => true,
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.values().all(is_unset),
        _ => false,
    }
}

/// An id or a version number.
#[must_use]
pub fn positive(value: &Value) -> Option<u32> {
    value.as_u64()?.try_into().ok().filter(|number| (1..=MAX_NUMBER).contains(number))
}

/// The fields of a schema's metadata that are set, with sorted keys. Clients fail on a response with any other shape.
///
/// # Errors
/// What is expected instead.
pub fn normal_metadata(value: &Value) -> Result<String, &'static str> {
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
        return Err(
            "tags (lists of strings by path), properties (strings by name) and sensitive (a list of names)",
        );
    }
    let mut value = Value::Object(fields);
    value.sort_all_objects();
    Ok(value.to_string())
}

fn reference(value: &Value) -> Option<SchemaReference> {
    let name = |field: &str| value[field].as_str().filter(|name| is_valid_name(name));
    let subject = name("subject")?;
    let subject = subject.strip_prefix(":.:").unwrap_or(subject).into();
    let number = if value["version"] == -1 { LATEST_VERSION } else { positive(&value["version"])? };
    let version = VersionKey { subject, number };
    Some(SchemaReference { name: name("name")?.to_owned(), version })
}

fn content(body: &Value) -> Result<SchemaContent, String> {
    // Without its encryption rule, a client would write plain text.
    if !is_unset(&body["ruleSet"]) {
        return Err("it has rules, which are not supported".to_owned());
    }
    let schema_type = match body["schemaType"].as_str().unwrap_or_default() {
        "" | "AVRO" => SchemaType::Avro,
        "PROTOBUF" => SchemaType::Protobuf,
        "JSON" => SchemaType::Json,
        _ => return Err("invalid schemaType: expected AVRO, PROTOBUF or JSON".to_owned()),
    };
    let references: Option<Vec<_>> = match &body["references"] {
        Value::Null => Some(Vec::new()),
        value => value.as_array().and_then(|items| items.iter().map(reference).collect()),
    };
    let references = references.filter(|all| all.len() <= MAX_REFERENCES).ok_or_else(|| {
        format!("invalid references: expected up to {MAX_REFERENCES}, each with a name, a subject and a version from 1")
    })?;
    let metadata =
        normal_metadata(&body["metadata"]).map_err(|all| format!("invalid metadata: expected {all}"))?;
    let text = body["schema"].as_str().filter(|text| text.len() + metadata.len() <= MAX_SCHEMA_BYTES);
    let text =
        text.ok_or_else(|| format!("invalid schema: expected a string of up to {MAX_SCHEMA_BYTES} bytes"))?;
    Ok(SchemaContent { schema_type, text: text.to_owned(), references, metadata })
}

impl SourceVersion {
    /// Reads the object that a registry returns for a version.
    ///
    /// # Errors
    /// A field is invalid or not supported.
    pub fn from_json(key: VersionKey, state: VersionState, body: &Value) -> Result<Self, String> {
        let id = positive(&body["id"]).ok_or_else(|| format!("invalid id: expected 1 to {MAX_NUMBER}"))?;
        let guid = body["guid"].as_str().filter(|text| !text.is_empty()).map(Uuid::try_parse).transpose();
        let guid = guid.map_err(|_| "invalid guid: expected a UUID")?.map(Uuid::into_bytes);
        Ok(Self { version: SubjectVersion { key, id: SchemaId(id), state }, guid, content: content(body)? })
    }

    /// As [`Self::from_json`].
    ///
    /// # Errors
    /// Also if the text is not JSON.
    pub fn from_text(key: VersionKey, state: VersionState, text: &str) -> Result<Self, String> {
        Self::from_json(key, state, &serde_json::from_str(text).map_err(|e| format!("invalid json: {e}"))?)
    }

    /// The object with which it is registered in IMPORT mode.
    #[must_use]
    pub fn to_json(&self) -> String {
        let SchemaContent { schema_type, text, references, metadata } = &self.content;
        let schema_type = match schema_type {
            SchemaType::Avro => "AVRO",
            SchemaType::Protobuf => "PROTOBUF",
            SchemaType::Json => "JSON",
        };
        let (id, number) = (self.version.id.0, self.version.key.number);
        let mut body = json!({"id": id, "version": number, "schemaType": schema_type, "schema": text});
        if let Some(guid) = self.guid {
            body["guid"] = Uuid::from_bytes(guid).to_string().into();
        }
        if !references.is_empty() {
            let object = |r: &SchemaReference| json!({"name": r.name, "subject": *r.version.subject, "version": r.version.number});
            body["references"] = references.iter().map(object).collect();
        }
        // It is either JSON or empty.
        if let Ok(metadata) = serde_json::from_str(metadata) {
            body["metadata"] = metadata;
        }
        body.to_string()
    }
}
