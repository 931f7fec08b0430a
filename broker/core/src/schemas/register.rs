//! The operations that parse a schema: registration, lookup and compatibility checks.

use std::sync::Arc;

use futures::future::BoxFuture;
use tidemill_metadata::SchemaTable;
use tidemill_types::schema::SchemaAction;

use super::{Result, Schemas, grants, parsing::input_bytes, rules, source};
use crate::{
    access::{Permission, RequestContext, Resource, authorize},
    api::schemas::{
        Imported, Refusal, Registered, SchemaContent, SchemaParser, SchemaRecord, SchemaSource, WhichVersion,
    },
};

/// A client's schema, which is valid with the references in `table`.
struct Candidate {
    parser: &'static dyn SchemaParser,
    table: Arc<SchemaTable>,
    source: Arc<SchemaSource>,
    record: SchemaRecord,
}

impl Schemas {
    /// Adds a schema to a subject. If the subject has it already, that version is returned, for which `read` is enough.
    ///
    /// # Errors
    /// `InvalidSchema`, `Incompatible` or `NotPermitted`.
    pub fn register<'a>(
        &'a self,
        ctx: &'a RequestContext,
        parser: &'static dyn SchemaParser,
        subject: &'a str,
        content: &'a SchemaContent,
        imported: Imported,
    ) -> BoxFuture<'a, Result<Registered>> {
        Box::pin(async move {
            // Each further round follows another request's change, and the deadline ends them.
            loop {
                let new = self.candidate(ctx, parser, subject, content, Permission::Write).await?;
                if let Some(version) = rules::find(&new.table, subject, &new.record, imported, false) {
                    return rules::registered(&new.table, version);
                }
                authorize(ctx, Permission::Write, Resource::Subject(subject))?;
                rules::check_addition(&new.table, subject, &new.record, imported)?;
                self.metadata.check_memory_for("schemas")?;
                if imported.id.is_some() {
                    authorize(ctx, Permission::Manage, Resource::Cluster)?;
                } else {
                    let findings = self.findings(ctx, &new, subject, None).await?.join(". ");
                    if !findings.is_empty() {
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
                    if let Some(version) = rules::find(&table, subject, &record, imported, false) {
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
        parser: &'static dyn SchemaParser,
        subject: &'a str,
        content: &'a SchemaContent,
        deleted: bool,
    ) -> BoxFuture<'a, Result<Registered>> {
        Box::pin(async move {
            let Candidate { table, record, .. } =
                self.candidate(ctx, parser, subject, content, Permission::Read).await?;
            rules::select(&table, subject, None, deleted)?;
            match rules::find(&table, subject, &record, Imported::default(), deleted) {
                Some(version) => rules::registered(&table, version),
                None => {
                    Err(Refusal::UnknownSchema.because(format!("schema not found in subject {subject:?}")))
                }
            }
        })
    }

    /// Returns a schema's incompatibilities with one version, or with those that a registration would check.
    ///
    /// # Errors
    /// `InvalidSchema`; for a version number, `UnknownSubject` or `UnknownVersion`.
    pub fn check<'a>(
        &'a self,
        ctx: &'a RequestContext,
        parser: &'static dyn SchemaParser,
        subject: &'a str,
        content: &'a SchemaContent,
        against: Option<WhichVersion>,
    ) -> BoxFuture<'a, Result<Vec<String>>> {
        Box::pin(async move {
            let new = self.candidate(ctx, parser, subject, content, Permission::Read).await?;
            self.findings(ctx, &new, subject, against).await
        })
    }

    /// The serialized form of a schema that another operation has returned to this caller.
    ///
    /// # Errors
    /// `OVERLOADED`.
    pub fn serialize<'a>(
        &'a self,
        ctx: &'a RequestContext,
        parser: &'static dyn SchemaParser,
        record: &'a Arc<SchemaRecord>,
    ) -> BoxFuture<'a, Result<String>> {
        Box::pin(async move {
            // The text is copied only in the job, so that a waiting request holds no memory.
            let (table, record) = (self.replica.cached(), record.clone());
            let bytes = input_bytes(&*source::resolve(&table, &record.content)?);
            let job =
                move || parser.parse(&*source::resolve(&table, &record.content).map_err(|e| e.to_string())?);
            Ok(self.parsing.run(ctx, bytes, Box::new(job)).await?.serialized)
        })
    }

    /// A caller that may not read the subject needs `permission`.
    fn candidate<'a>(
        &'a self,
        ctx: &'a RequestContext,
        parser: &'static dyn SchemaParser,
        subject: &'a str,
        content: &'a SchemaContent,
        permission: Permission,
    ) -> BoxFuture<'a, Result<Candidate>> {
        Box::pin(async move {
            let table = self.table(ctx).await?;
            if !grants::reads(ctx, &table, subject) {
                authorize(ctx, permission, Resource::Subject(subject))?;
            }
            rules::check_subject(subject)?;
            source::check_references(&content.references)?;
            // Otherwise a reference would make any subject readable.
            for reference in &content.references {
                grants::authorize_read(ctx, &table, &reference.version.subject)?;
            }
            let source = source::resolve(&table, content)?;
            self.parsing.check_size(input_bytes(&source))?;
            let (input, content) = (source.clone(), content.clone());
            let job = move || parser.parse(&input).map(|forms| source::record(parser, content, forms));
            let record = self.parsing.run(ctx, input_bytes(&source), Box::new(job)).await?;
            Ok(Candidate { parser, table, source, record })
        })
    }

    /// The findings for the newest version that has any. Each version waits for its own turn, so a long history delays nobody else.
    async fn findings(
        &self,
        ctx: &RequestContext,
        new: &Candidate,
        subject: &str,
        against: Option<WhichVersion>,
    ) -> Result<Vec<String>> {
        let (parser, level) = (new.parser, rules::settings(&new.table, subject).compatibility);
        for version in rules::compared(&new.table, subject, against)? {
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
                    .iter()
                    .map(|finding| format!("version {}, {finding}", version.key.number))
                    .collect());
            }
        }
        Ok(Vec::new())
    }
}
