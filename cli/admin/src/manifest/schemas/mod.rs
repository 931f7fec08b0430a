//! Schemas, applied with the operator's own requests and verdicts.

pub(super) mod export;
pub mod objects;

use tidemill_cli_common::{connect::failed, error::CliError, output};
use tidemill_client::{Client, ClientError, ErrorCode, Schemas, Subcode, v1};
use tidemill_crd::{plan, schema::SchemaDeletionPolicy};

use self::objects::Declared;
use super::{exchanges, read::Manifest, topics::Done};
use crate::schema::{names, resolve::Resolver, set::Entry};

/// Registers each definition after its references, or reports what that would change.
pub(super) async fn apply<'a>(
    client: &Client,
    manifests: &'a [Manifest],
    dry_run: bool,
) -> Result<Vec<(&'a Manifest, Done)>, CliError> {
    let (schemas, (set, declared)) = (client.schemas(), objects::ordered(manifests)?);
    let (mut resolver, mut done) = (Resolver::new(&schemas, &set).await?, Vec::new());
    for (entry, one) in set.entries.iter().zip(declared) {
        done.push((
            one.0,
            apply_one(&schemas, &mut resolver, entry, one, dry_run).await.or_else(|e| refusal(&e))?,
        ));
    }
    Ok(done)
}

async fn apply_one(
    schemas: &Schemas,
    resolver: &mut Resolver<'_>,
    entry: &Entry,
    (m, schema): Declared<'_>,
    dry_run: bool,
) -> Result<Done, ClientError> {
    if schema.spec.paused {
        let stored = schemas.describe(&entry.subject).await?;
        if is_own(m, &stored) {
            resolver.record(current(stored));
        }
        return Ok(Done::Paused);
    }
    let definition = match resolver.definition(entry) {
        Ok(definition) => definition,
        Err(why) => return Ok(Done::Refused("WaitingForReference".to_owned(), why)),
    };
    if m.unmanaged_export
        && let Some(version) = unedited(schemas, entry, &definition).await?
    {
        resolver.record(version);
        return Ok(Done::Unchanged);
    }
    let pending = resolver.pending(&definition);
    let request = plan::schema_request(schema, &m.claim(), definition.references);
    let response = match send(schemas, v1::ApplySchemaRequest { dry_run, pending, ..request }).await? {
        Ok(response) => response,
        Err(refused) => return Ok(refused),
    };
    let verdict = plan::schema_verdict(schema, &response);
    let Some(version) = response.schema else { return Ok(Done::Refused(verdict.reason, verdict.message)) };
    let (before, number) = (response.before.unwrap_or_default(), version.version);
    // A dry run restores no deleted subject, so its version is pending, as a new one is.
    let id = if dry_run && before.versions == 0 { 0 } else { version.id };
    resolver.record(v1::SchemaVersion { id, ..version });
    if !response.changed {
        return Ok(Done::Unchanged);
    }
    if before.versions == 0 {
        return Ok(Done::Created);
    }
    let mut changes = Vec::new();
    if before.current_version != number {
        let kind = if response.registered { "new" } else { "already registered" };
        changes.push(format!("version: {} -> {number} ({kind})", before.current_version));
    }
    let (old, new) = (before.compatibility(), schema.spec.compatibility.wire());
    if old != new {
        changes.push(format!("compatibility: {} -> {}", names::level(old), names::level(new)));
    }
    if before.claim.is_none() {
        changes.push(format!("claimed by {}", m.owner()));
    }
    Ok(Done::Configured(changes))
}

/// Sends the request, and explains a refusal that is about ownership.
async fn send(
    schemas: &Schemas,
    mut request: v1::ApplySchemaRequest,
) -> Result<Result<v1::ApplySchemaResponse, Done>, ClientError> {
    loop {
        let error = match schemas.apply(request.clone()).await {
            Err(e) if e.subcode() == Some(Subcode::SUBJECT_CLAIMED) => e,
            other => return other.map(Ok),
        };
        let (stored, subject) = (schemas.describe(&request.subject).await?, &request.subject);
        let (reason, why) = if let Some(claim) = &stored.claim {
            ("Conflict", format!("subject {subject} is managed by {}", claim.owner))
        } else if request.adoption() == v1::Adoption::IfMatches {
            let why = failed(&error).why;
            let difference = why.rsplit_once(" [subcode ").map_or(why.as_str(), |(text, _)| text);
            ("Exists", format!("{difference}; set adoption to Take to change it"))
        } else if stored.mode() == v1::SubjectMode::ReadOnly {
            // As in the operator: a mirror copies no claims, and two regions can share their manifests.
            request.set_adoption(v1::Adoption::IfMatches);
            continue;
        } else {
            let why = "already exists and no object manages it; set adoption to IfMatches or Take";
            ("Exists", format!("subject {subject} {why}"))
        };
        return Ok(Err(Done::Refused(reason.to_owned(), why)));
    }
}

fn is_own(m: &Manifest, stored: &v1::Subject) -> bool {
    stored.claim.as_ref().is_some_and(|claim| claim.uid == m.uid())
}

fn current(stored: v1::Subject) -> v1::SchemaVersion {
    v1::SchemaVersion {
        subject: stored.name,
        version: stored.current_version,
        id: stored.id,
        ..Default::default()
    }
}

/// The current version, if the entry is what `get` prints for it.
async fn unedited(
    schemas: &Schemas,
    entry: &Entry,
    definition: &v1::SchemaDefinition,
) -> Result<Option<v1::SchemaVersion>, ClientError> {
    let stored = schemas.describe(&entry.subject).await?;
    if stored.versions == 0 || entry.level.map(names::wire) != Some(stored.compatibility()) {
        return Ok(None);
    }
    let version = schemas.version(&entry.subject, stored.current_version).await?.schema;
    Ok(version.filter(|version| version.definition.as_ref() == Some(definition)))
}

/// The refusal of one object, or else an error that ends the command.
fn refusal(e: &ClientError) -> Result<Done, CliError> {
    let reason = match e.subcode() {
        Some(Subcode::INVALID_SCHEMA) => "InvalidSpec",
        Some(Subcode::SCHEMA_REFERENCED) => "Referenced",
        Some(Subcode::UNKNOWN_SUBJECT | Subcode::UNKNOWN_SCHEMA) => "WaitingForReference",
        None if e.code == Some(ErrorCode::WrongState) => "ReadOnly",
        _ => return exchanges::refusal(e),
    };
    Ok(Done::Refused(reason.to_owned(), failed(e).why))
}

/// Soft-deletes or releases the subjects of the manifests, each before its references, and returns the refusals.
pub(super) async fn delete<'a>(
    client: &Client,
    declared: &[Declared<'a>],
    dry_run: bool,
) -> Result<Vec<(&'a Manifest, Done)>, CliError> {
    let (schemas, mut refused) = (client.schemas(), Vec::new());
    for &(m, schema) in declared.iter().rev() {
        let retains = schema.spec.deletion_policy == SchemaDeletionPolicy::Retain;
        match delete_one(&schemas, m, schema.subject(), retains, dry_run).await {
            Ok(true) => {
                exchanges::print_deleted(&m.full_name(), dry_run)?;
                output::note(if retains {
                    "note: the subject is kept and no longer managed by the manifest (deletionPolicy: Retain)"
                } else {
                    "note: its records stay readable; apply the manifest again to restore its versions"
                });
            }
            Ok(false) => output::note(&format!("note: {}: this object manages no subject", m.full_name())),
            Err(e) => refused.push((m, refusal(&e)?)),
        }
    }
    Ok(refused)
}

/// Returns whether the object held the subject.
async fn delete_one(
    schemas: &Schemas,
    m: &Manifest,
    subject: &str,
    retains: bool,
    dry_run: bool,
) -> Result<bool, ClientError> {
    let is_own = is_own(m, &schemas.describe(subject).await?);
    if is_own && !dry_run {
        if retains {
            schemas.release(subject, &m.uid()).await?;
        } else {
            let (subject, claim_uid) = (subject.to_owned(), m.uid());
            schemas.delete(v1::DeleteSubjectRequest { subject, claim_uid, ..Default::default() }).await?;
        }
    }
    Ok(is_own)
}
