//! The names of levels, modes and languages, as manifests spell them. Confluent's spelling is accepted too.

use tidemill_client::v1::{SchemaCompatibility, SchemaType, SubjectMode};
use tidemill_types::schema::{Compatibility, MAX_NAME_BYTES, is_valid_name};

const LEVELS: [(&str, Compatibility); 7] = [
    ("None", Compatibility::None),
    ("Backward", Compatibility::Backward),
    ("BackwardTransitive", Compatibility::BackwardTransitive),
    ("Forward", Compatibility::Forward),
    ("ForwardTransitive", Compatibility::ForwardTransitive),
    ("Full", Compatibility::Full),
    ("FullTransitive", Compatibility::FullTransitive),
];

const MODES: [(&str, SubjectMode); 4] = [
    ("ReadWrite", SubjectMode::ReadWrite),
    ("ReadOnly", SubjectMode::ReadOnly),
    ("Import", SubjectMode::Import),
    ("default", SubjectMode::Unspecified),
];

fn choose<T: Copy>(choices: &[(&str, T)], text: &str) -> Result<T, String> {
    let letters = text.replace(['-', '_'], "");
    let found = choices.iter().find(|(name, _)| name.eq_ignore_ascii_case(&letters));
    found.map(|(_, value)| *value).ok_or_else(|| {
        format!("expected one of {}", choices.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(", "))
    })
}

pub(super) fn parse_level(text: &str) -> Result<Compatibility, String> {
    choose(&LEVELS, text)
}

pub(super) fn parse_level_or_default(text: &str) -> Result<SchemaCompatibility, String> {
    if text.eq_ignore_ascii_case("default") {
        return Ok(SchemaCompatibility::Unspecified);
    }
    parse_level(text).map(wire).map_err(|expected| format!("{expected}, default"))
}

pub(super) fn parse_mode(text: &str) -> Result<SubjectMode, String> {
    choose(&MODES, text)
}

/// An empty name would select the global settings.
pub(super) fn subject(text: &str) -> Result<String, String> {
    if is_valid_name(text) {
        Ok(text.to_owned())
    } else {
        Err(format!("expected 1 to {MAX_NAME_BYTES} bytes without control characters"))
    }
}

pub(crate) fn wire(level: Compatibility) -> SchemaCompatibility {
    tidemill_crd::schema::SchemaCompatibility::from(level).wire()
}

pub(crate) fn level(level: SchemaCompatibility) -> &'static str {
    LEVELS.iter().find(|(_, known)| level == wire(*known)).map_or("-", |(name, _)| name)
}

pub(super) fn mode(mode: SubjectMode) -> &'static str {
    MODES.iter().find(|(_, known)| mode == *known).map_or("-", |(name, _)| name)
}

pub(crate) fn language(language: SchemaType) -> Option<&'static str> {
    match language {
        SchemaType::Protobuf => Some("Protobuf"),
        SchemaType::Avro => Some("Avro"),
        SchemaType::Json => Some("Json"),
        _ => None,
    }
}
