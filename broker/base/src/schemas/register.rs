//! The operations that parse a schema: registration, lookup and compatibility checks.

use std::sync::Arc;

use futures::future::BoxFuture;
use tidemill_types::schema::SchemaAction;

use super::{
    Result, Schemas,
    candidate::{Candidate, Submission},
    claims,
    parsing::input_bytes,
    rules, source,
};
use crate::{
    access::{Permission, RequestContext, Resource, authorize},
    api::schemas::{
        Compatibility, Finding, Imported, MissingMetadata, Refusal, Registered, SchemaContent, SchemaRecord,
        VersionKey, WhichVersion,
    },
};

impl Schemas {
    /// Adds a schema to a subject. If the subject has it already, that version is returned, for which `read` is enough.
    ///
    /// # Errors
    /// `InvalidSchema`, `Incompatible` or `NotPermitted`.
    pub fn register<'a>(
        &'a self,
        ctx: &'a RequestContext,
        subject: &'a str,
        content: &'a SchemaContent,
        imported: Imported,
        metadata: MissingMetadata,
    ) -> BoxFuture<'a, Result<Registered>> {
        Box::pin(async move {
            // Each further round follows another request's change, and the deadline ends them.
            loop {
                let submission = Submission {
                    metadata,
                    is_printed: true,
                    is_imported: imported.id.is_some(),
                    ..Submission::new(subject, content, Permission::Write)
                };
                let new = self.candidate(ctx, submission).await?;
                if let Some(version) = new.find(subject, imported, false) {
                    return rules::registered(&new.table, version);
                }
                self.grants(ctx, &new.table).authorize_registration(subject)?;
                claims::check_holder(&new.table, subject, None)?;
                rules::check_addition(&new.table, subject, &new.record, imported)?;
                self.metadata.check_memory_for("schemas")?;
                if imported.id.is_some() {
                    authorize(ctx, Permission::Manage, Resource::Cluster)?;
                } else {
                    let findings = self.findings(ctx, &new, subject, None, None).await?;
                    if !findings.is_empty() {
                        let findings = findings.iter().map(Finding::to_string).collect::<Vec<_>>().join(". ");
                        let why = format!("the schema is incompatible with subject {subject:?}: {findings}");
                        return Err(Refusal::Incompatible.because(why));
                    }
                }
                let record =
                    Arc::new(SchemaRecord { guid: imported.guid.unwrap_or(new.record.guid), ..new.record });
                let action = SchemaAction::Register {
                    record: record.clone(),
                    id: imported.id,
                    number: imported.number,
                };
                if self.replica.store(ctx, &new.table, subject, action).await? {
                    let table = self.replica.current(ctx).await?;
                    let ids = table.ids_of(record.fingerprint).collect();
                    if let Some(version) = rules::find(&table, subject, &ids, imported, false) {
                        return rules::registered(&table, version);
                    }
                }
            }
        })
    }

    /// Finds the version of a subject that has this schema. `deleted` includes soft-deleted ones.
    ///
    /// # Errors
    /// `InvalidSchema`, `UnknownSubject` or `UnknownSchema`.
    pub fn look_up<'a>(
        &'a self,
        ctx: &'a RequestContext,
        subject: &'a str,
        content: &'a SchemaContent,
        deleted: bool,
    ) -> BoxFuture<'a, Result<Registered>> {
        Box::pin(async move {
            let submission =
                Submission { is_printed: true, ..Submission::new(subject, content, Permission::Read) };
            let new = self.candidate(ctx, submission).await?;
            rules::select(&new.table, subject, None, deleted)?;
            match new.find(subject, Imported::default(), deleted) {
                Some(version) => rules::registered(&new.table, version),
                None => {
                    Err(Refusal::UnknownSchema.because(format!("schema not found in subject {subject:?}")))
                }
            }
        })
    }

    /// Returns a schema's incompatibilities with one version, or with those that a registration would check. `level` replaces
    /// the subject's, and references may name the `pending` versions.
    ///
    /// # Errors
    /// `InvalidSchema`; for a version number, `UnknownSubject` or `UnknownVersion`.
    pub fn check<'a>(
        &'a self,
        ctx: &'a RequestContext,
        subject: &'a str,
        content: &'a SchemaContent,
        pending: &'a [(VersionKey, SchemaContent)],
        against: Option<WhichVersion>,
        level: Option<Compatibility>,
    ) -> BoxFuture<'a, Result<Vec<Finding>>> {
        Box::pin(async move {
            let submission = Submission { pending, ..Submission::new(subject, content, Permission::Read) };
            let new = self.candidate(ctx, submission).await?;
            self.findings(ctx, &new, subject, against, level).await
        })
    }

    /// The serialized form of a schema that another operation has returned to this caller. An imported schema that cannot be
    /// parsed has only its text.
    ///
    /// # Errors
    /// `OVERLOADED`.
    pub fn serialize<'a>(
        &'a self,
        ctx: &'a RequestContext,
        record: &'a Arc<SchemaRecord>,
    ) -> BoxFuture<'a, Result<String>> {
        Box::pin(async move {
            // The text is copied only in the job, so that a waiting request holds no memory.
            let (parser, table, record) = (self.parser, self.replica.cached(), record.clone());
            let bytes = source::resolve(&table, &record.content).map_or(0, |source| input_bytes(&source));
            let job = move || {
                let source = source::resolve(&table, &record.content).ok();
                let forms = source.and_then(|source| parser.parse_stored(&source).ok());
                Ok(forms.map_or_else(|| record.content.text.clone(), |forms| forms.serialized))
            };
            self.parsing.run(ctx, bytes, Box::new(job)).await
        })
    }

    /// `level` defaults to the subject's.
    async fn findings(
        &self,
        ctx: &RequestContext,
        new: &Candidate,
        subject: &str,
        against: Option<WhichVersion>,
        level: Option<Compatibility>,
    ) -> Result<Vec<Finding>> {
        let level = level.unwrap_or(rules::settings(&new.table, subject).compatibility);
        self.compare(ctx, new, subject, against, level, false).await
    }

    /// The findings for the newest version that has any. Each version waits for its own turn, so a long history delays nobody else.
    pub(super) async fn compare(
        &self,
        ctx: &RequestContext,
        new: &Candidate,
        subject: &str,
        against: Option<WhichVersion>,
        level: Compatibility,
        deleted: bool,
    ) -> Result<Vec<Finding>> {
        let parser = self.parser;
        for version in rules::compared(&new.table, subject, against, level, deleted)? {
            let (table, source, earlier) =
                (new.table.clone(), new.source.clone(), rules::registered(&new.table, version)?.record);
            let bytes = input_bytes(&source) + input_bytes(&*source::resolve(&table, &earlier.content)?);
            let job = move || {
                parser.compare(
                    &source,
                    &*source::resolve(&table, &earlier.content).map_err(|e| e.to_string())?,
                    level,
                )
            };
            self.parsing.check_size(bytes)?;
            let findings = self.parsing.run(ctx, bytes, Box::new(job)).await?;
            if !findings.is_empty() {
                return Ok(findings
                    .into_iter()
                    .map(|change| Finding { version: version.key.number, change })
                    .collect());
            }
        }
        self.unframed_findings(ctx, new, subject, against, level, deleted).await
    }
}
