//! The requests to the schema registry.

use tidemill_broker_core::{
    RequestError,
    api::{
        schemas::{
            Compatibility, SchemaContent, SchemaId, SchemaReference, SettingChange, VersionKey, VersionState,
            WhichSchema,
        },
        subjects::{LEVELS, MAX_PAGE_ITEMS, MODES, PageQuery, SubjectSpec, TYPES},
    },
    quoted,
};
use tidemill_proto::v1;
use tidemill_types::Claim;
use uuid::Uuid;

use super::{control, optional};

type Result<T> = std::result::Result<T, RequestError>;

/// The unspecified value gives `None`.
fn decode<T: Copy>(values: &[(T, i32)], field: &str, wire: i32) -> Result<Option<T>> {
    match values.iter().find(|(_, number)| *number == wire) {
        None if wire != 0 => Err(RequestError::invalid(field, wire, &format!("1 to {}", values.len()))),
        found => Ok(found.map(|(value, _)| *value)),
    }
}

pub(crate) fn level(wire: i32) -> Result<Option<Compatibility>> {
    decode(LEVELS, "compatibility", wire)
}

pub(crate) fn content(definition: Option<v1::SchemaDefinition>) -> Result<SchemaContent> {
    let definition = definition.ok_or_else(|| RequestError::missing("definition", "a type and a text"))?;
    let schema_type = decode(TYPES, "definition.type", definition.r#type)?
        .ok_or_else(|| RequestError::missing("definition.type", "AVRO, PROTOBUF or JSON"))?;
    let reference = |r: v1::SchemaReference| SchemaReference {
        name: r.name,
        version: VersionKey { subject: r.subject.into(), number: r.version },
    };
    let references = definition.references.into_iter().map(reference).collect();
    Ok(SchemaContent { schema_type, text: definition.text, references, metadata: String::new() })
}

pub(crate) fn pending(versions: Vec<v1::SchemaVersion>) -> Result<Vec<(VersionKey, SchemaContent)>> {
    let decode = |v: v1::SchemaVersion| {
        Ok((VersionKey { subject: v.subject.into(), number: v.version }, content(v.definition)?))
    };
    versions.into_iter().map(decode).collect()
}

pub(crate) fn spec(r: v1::ApplySchemaRequest) -> Result<SubjectSpec> {
    Ok(SubjectSpec {
        subject: r.subject,
        content: content(r.definition)?,
        compatibility: level(r.compatibility)?,
        claim: r.claim.map(|claim| Claim { uid: claim.uid, owner: claim.owner }),
        adoption: control::adoption(r.adoption)?,
        dry_run: r.dry_run,
        pending: pending(r.pending)?,
    })
}

/// Returns `None` if the request names a subject.
pub(crate) fn which_schema(r: &v1::GetSchemaRequest) -> Result<Option<WhichSchema>> {
    match (r.id, r.guid.as_str(), r.subject.is_empty(), r.version) {
        (0, "", false, _) => Ok(None),
        (1.., "", true, 0) => Ok(Some(WhichSchema::Id(SchemaId(r.id)))),
        (0, guid, true, 0) if !guid.is_empty() => Uuid::try_parse(guid)
            .map(|guid| Some(WhichSchema::Guid(guid.into_bytes())))
            .map_err(|_| RequestError::invalid("guid", quoted(guid), "a UUID")),
        _ => Err(RequestError::invalid(
            "id",
            r.id,
            "either an id from 1, a guid, or a subject with its version",
        )),
    }
}

pub(crate) fn setting(r: &v1::ConfigureSubjectRequest) -> Result<SettingChange> {
    match (r.compatibility, r.mode) {
        (Some(wire), None) => level(wire).map(SettingChange::Compatibility),
        (None, Some(wire)) => Ok(SettingChange::Mode { mode: decode(MODES, "mode", wire)?, force: r.force }),
        (Some(_), Some(wire)) => Err(RequestError::invalid("mode", wire, "none if compatibility is set")),
        (None, None) => Err(RequestError::missing("compatibility", "a level, unless mode is set")),
    }
}

pub(crate) fn page_query(prefix: String, deleted: bool, size: u32, token: &str) -> Result<PageQuery> {
    let limit = optional(size as usize).unwrap_or(MAX_PAGE_ITEMS);
    if limit > MAX_PAGE_ITEMS {
        return Err(RequestError::invalid("page_size", size, &format!("at most {MAX_PAGE_ITEMS}")));
    }
    let after = token.split_once(':').and_then(|(number, subject)| {
        Some(VersionKey { subject: subject.into(), number: number.parse().ok()? })
    });
    if after.is_none() && !token.is_empty() {
        return Err(RequestError::invalid("page_token", quoted(token), "the next_page_token of a response"));
    }
    let up_to = if deleted { VersionState::SoftDeleted } else { VersionState::Live };
    Ok(PageQuery { prefix, exact: false, up_to, after, limit })
}

pub(crate) fn version_query(r: v1::ListSchemasRequest) -> Result<PageQuery> {
    let exact = !r.subject.is_empty();
    if exact && !r.prefix.is_empty() {
        return Err(RequestError::invalid("prefix", quoted(&r.prefix), "none if subject is set"));
    }
    let query =
        page_query(if exact { r.subject } else { r.prefix }, r.include_deleted, r.page_size, &r.page_token)?;
    Ok(PageQuery { exact, up_to: if r.include_purged { VersionState::Purged } else { query.up_to }, ..query })
}

pub(crate) fn page_token(next: Option<VersionKey>) -> String {
    next.map(|key| format!("{}:{}", key.number, key.subject)).unwrap_or_default()
}
