//! The rules of the schema registry that both its requests and the plan of an import follow. Errors are messages for the user.

use std::{collections::BTreeSet, sync::Arc};

use tidemill_types::{
    schema::{
        Compatibility, GLOBAL, MAX_NAME_BYTES, MAX_REFERENCES, SchemaContent, SchemaId, SchemaRecord,
        SchemaReference, SchemaType, SubjectMode, SubjectSettings, is_valid_name,
    },
    text::quoted,
};

use crate::SchemaTable;

/// A schema with its references resolved.
#[derive(Debug)]
pub struct SchemaSource {
    /// Its language.
    pub schema_type: SchemaType,
    /// Its definition.
    pub text: String,
    /// Its direct and indirect references by name, each after those that it uses.
    pub references: Vec<(String, Arc<SchemaRecord>)>,
}

/// Selects a schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WhichSchema {
    /// By its id.
    Id(SchemaId),
    /// By its GUID.
    Guid([u8; 16]),
}

/// The settings of a subject, or the global ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EffectiveSettings {
    /// Those that it has itself.
    pub own: SubjectSettings,
    /// The level that applies.
    pub compatibility: Compatibility,
    /// The mode that applies.
    pub mode: SubjectMode,
}

/// Checks the name of a subject.
pub fn check_subject(subject: &str) -> Result<(), String> {
    let why = if subject.starts_with(":.") {
        "contexts are not supported".to_owned()
    } else if is_valid_name(subject) && subject != "*" {
        return Ok(());
    } else {
        format!("expected 1 to {MAX_NAME_BYTES} bytes without control characters, other than *")
    };
    Err(format!("invalid subject {}: {why}", quoted(subject)))
}

/// The settings that apply to a subject.
#[must_use]
pub fn settings(table: &SchemaTable, subject: &str) -> EffectiveSettings {
    let (own, global) = (table.settings(subject), table.settings(GLOBAL));
    EffectiveSettings {
        own,
        compatibility: own.compatibility.or(global.compatibility).unwrap_or_default(),
        mode: own.mode.or(global.mode).unwrap_or_default(),
    }
}

/// Checks that the subject's mode allows changes.
pub fn check_writable(table: &SchemaTable, subject: &str) -> Result<(), String> {
    if settings(table, subject).mode != SubjectMode::ReadOnly {
        return Ok(());
    }
    let what = if subject == GLOBAL { "the registry".to_owned() } else { format!("subject {subject:?}") };
    Err(format!("{what} is in READONLY mode"))
}

/// Resolves the references of a schema, including those to deleted versions.
pub fn resolve(table: &SchemaTable, content: &SchemaContent) -> Result<Arc<SchemaSource>, String> {
    let mut source =
        SchemaSource { schema_type: content.schema_type, text: content.text.clone(), references: Vec::new() };
    add_references(table, content, &mut BTreeSet::new(), &mut source)?;
    Ok(Arc::new(source))
}

fn add_references<'a>(
    table: &'a SchemaTable,
    content: &'a SchemaContent,
    seen: &mut BTreeSet<&'a SchemaReference>,
    source: &mut SchemaSource,
) -> Result<(), String> {
    for reference in &content.references {
        if !seen.insert(reference) {
            continue;
        }
        let invalid = |why: &str| format!("invalid reference to {}: {why}", reference.version);
        if seen.len() > MAX_REFERENCES {
            return Err(invalid(&format!(
                "a schema has at most {MAX_REFERENCES} direct and indirect references"
            )));
        }
        let found = table.version(&reference.version).and_then(|version| table.schema(version.id));
        let record = found.ok_or_else(|| invalid("it does not exist"))?;
        if record.content.schema_type != source.schema_type {
            return Err(invalid("it has another schemaType"));
        }
        add_references(table, &record.content, seen, source)?;
        source.references.push((reference.name.clone(), record.clone()));
    }
    Ok(())
}
