//! Resolves the references of a schema, and computes its identity.

use std::{collections::BTreeSet, sync::Arc};

use sha2::{Digest, Sha256};
use tidemill_metadata::{SchemaTable, schema_rules};
use tidemill_types::schema::{MAX_NAME_BYTES, MAX_REFERENCES, is_valid_name};

use super::Result;
use crate::api::schemas::{
    Refusal, SchemaContent, SchemaForms, SchemaParser, SchemaRecord, SchemaReference, SchemaSource,
};

/// Checks what can be checked of references without looking them up.
pub(super) fn check_references(references: &[SchemaReference]) -> Result<()> {
    let is_valid = |r: &SchemaReference| is_valid_name(&r.name) && is_valid_name(&r.version.subject);
    if references.len() <= MAX_REFERENCES && references.iter().all(is_valid) {
        return Ok(());
    }
    Err(Refusal::InvalidSchema.because(format!(
        "invalid references: expected at most {MAX_REFERENCES}, with names and subjects of 1 to {MAX_NAME_BYTES} bytes"
    )))
}

pub(super) fn resolve(table: &SchemaTable, content: &SchemaContent) -> Result<Arc<SchemaSource>> {
    schema_rules::resolve(table, content).map_err(|why| Refusal::InvalidSchema.because(why))
}

/// The fingerprint is stored, so its computation must not change.
pub(super) fn record(parser: &dyn SchemaParser, content: SchemaContent, forms: &SchemaForms) -> SchemaRecord {
    let mut hash = Sha256::new_with_prefix([content.schema_type as u8]);
    let mut add = |text: &str| {
        hash.update((text.len() as u64).to_le_bytes());
        hash.update(text);
    };
    add(&forms.canonical);
    add(&content.metadata);
    // Only some clients register the built-in schemas.
    let own = content.references.iter().filter(|r| !parser.is_built_in(content.schema_type, &r.name));
    for reference in own.collect::<BTreeSet<_>>() {
        add(&reference.name);
        add(&reference.version.subject);
        add(&reference.version.number.to_string());
    }
    let fingerprint: [u8; 32] = hash.finalize().into();
    // Some clients accept only a well-formed UUID.
    let guid =
        uuid::Builder::from_random_bytes(std::array::from_fn(|i| fingerprint[i])).into_uuid().into_bytes();
    SchemaRecord { guid, fingerprint, content: SchemaContent { text: forms.text.clone(), ..content } }
}

/// The record of a schema that another registry has accepted, and that [`SchemaParser::parse`] does not. Its text stands for its
/// canonical form. No real one starts with a control character.
pub(super) fn unparsed_record(parser: &dyn SchemaParser, content: &SchemaContent) -> SchemaRecord {
    let forms = SchemaForms {
        canonical: format!("\0{}", content.text),
        text: content.text.clone(),
        serialized: String::new(),
    };
    record(parser, content.clone(), &forms)
}

/// The metadata that the version `number` inherits. One of Confluent's properties repeats the number.
pub(super) fn inherited_metadata(earlier: &str, number: u32) -> String {
    const VERSION: &str = "confluent:version";
    if earlier.contains(VERSION)
        && let Ok(mut metadata) = serde_json::from_str::<serde_json::Value>(earlier)
        && let Some(version) = metadata.get_mut("properties").and_then(|all| all.get_mut(VERSION))
    {
        *version = number.to_string().into();
        return metadata.to_string();
    }
    earlier.to_owned()
}
