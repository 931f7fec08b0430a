//! Applies the desired state of a subject, and releases claims.

use std::sync::Arc;

use futures::future::BoxFuture;
use tidemill_metadata::SchemaTable;
use tidemill_proto::v1::ApplySchemaResponse;
use tidemill_types::schema::{
    MAX_REFERENCES, SchemaAction, SchemaPage, SchemaRow, SubjectControl, SubjectUpdate,
};

use super::{
    Result, Schemas,
    candidate::Submission,
    claims::{self, Plan},
    listing, rules,
};
use crate::{
    access::{Permission, RequestContext, Resource, authorize},
    api::{
        schemas::{SchemaContent, SchemaId, SchemaRecord, SubjectVersion, VersionKey, VersionState},
        subjects::SubjectSpec,
    },
    error::RequestError,
};

/// A table in which references can name the `pending` versions. Their ids are above all real ones.
pub(super) fn with_pending(table: &SchemaTable, pending: &[(VersionKey, SchemaContent)]) -> SchemaTable {
    let mut page = SchemaPage { rows: Vec::new(), next: table.position(), more: false };
    let absent = pending.iter().filter(|(key, _)| !table.version(key).is_some_and(rules::is_live));
    for (id, (key, content)) in (0..u32::MAX).rev().map(SchemaId).zip(absent) {
        let record = Arc::new(SchemaRecord { guid: [0; 16], fingerprint: [0; 32], content: content.clone() });
        let version = SubjectVersion { key: key.clone(), id, state: VersionState::Live };
        for row in [SchemaRow::Schema { id, record }, SchemaRow::Version(version)] {
            page.next.version.0 += 1;
            page.rows.push((page.next.version, row));
        }
    }
    let mut table = table.clone();
    table.follow(page);
    table
}

pub(super) fn check_pending(subject: &str, pending: &[(VersionKey, SchemaContent)]) -> Result<()> {
    RequestError::check_count("pending", pending.len(), 0, MAX_REFERENCES)?;
    match pending.iter().find(|(key, _)| *key.subject == *subject) {
        Some((key, _)) => Err(RequestError::invalid("pending", key, "versions of other subjects").into()),
        None => Ok(()),
    }
}

fn check_spec(spec: &SubjectSpec) -> Result<()> {
    if !spec.dry_run && !spec.pending.is_empty() {
        return Err(RequestError::invalid("dry_run", false, "true if pending is set").into());
    }
    spec.claim.as_ref().map_or(Ok(()), claims::check_claim)
}

impl Schemas {
    /// Registers a schema, and sets the subject's level and claim, all or nothing.
    ///
    /// # Errors
    /// `InvalidSchema`, `NotPermitted` or `SUBJECT_CLAIMED`. An incompatible schema gives findings instead.
    pub fn apply<'a>(
        &'a self,
        ctx: &'a RequestContext,
        spec: &'a SubjectSpec,
    ) -> BoxFuture<'a, Result<ApplySchemaResponse>> {
        Box::pin(async move {
            if spec.claim.is_some() || spec.compatibility.is_some() {
                authorize(ctx, Permission::Configure, Resource::Subject(&spec.subject))?;
            }
            check_spec(spec)?;
            // Each further round follows another request's change, and the deadline ends them.
            loop {
                if let Some(applied) = self.try_apply(ctx, spec).await? {
                    return Ok(applied);
                }
            }
        })
    }

    async fn try_apply(
        &self,
        ctx: &RequestContext,
        spec: &SubjectSpec,
    ) -> Result<Option<ApplySchemaResponse>> {
        let subject = spec.subject.as_str();
        let submission = Submission {
            pending: &spec.pending,
            ..Submission::new(subject, &spec.content, Permission::Write)
        };
        let new = self.candidate(ctx, submission).await?;
        let table = &*new.table;
        let plan = Plan::new(spec, &new)?;
        let mut applied = ApplySchemaResponse {
            before: Some(listing::describe(table, subject)?),
            schema: Some(plan.target.message(true)),
            findings: Vec::new(),
            registered: plan.update.record.is_some(),
            changed: plan.changed,
            latest: plan.is_latest,
        };
        if !plan.changed {
            return Ok(Some(applied));
        }
        if applied.registered {
            authorize(ctx, Permission::Write, Resource::Subject(subject))?;
        }
        plan.check_ownership(table, spec, spec.adoption)?;
        plan.check_mode(table, subject)?;
        if applied.registered {
            self.metadata.check_memory_for("schemas")?;
            let findings = self.compare(ctx, &new, subject, None, plan.level, plan.update.undelete).await?;
            if !findings.is_empty() {
                let (findings, before) = (findings.into_iter().map(Into::into).collect(), applied.before);
                return Ok(Some(ApplySchemaResponse { findings, before, ..Default::default() }));
            }
        }
        let action = SchemaAction::Apply(plan.update);
        if spec.dry_run {
            // The quorum cannot check a schema whose references it does not have.
            let holds =
                !spec.pending.is_empty() || self.replica.would_store(ctx, table, subject, action).await?;
            return Ok(holds.then_some(applied));
        }
        if !self.replica.store(ctx, table, subject, action).await? {
            return Ok(None);
        }
        let table = self.replica.current(ctx).await?;
        let Some(version) = table.version(&plan.target.version.key) else { return Ok(None) };
        applied.schema = Some(rules::registered(&table, version)?.message(true));
        Ok(Some(applied))
    }

    /// Removes the claim of a subject if `uid` holds it, and returns whether it did.
    ///
    /// # Errors
    /// `InvalidSubject`, or an empty `uid`.
    pub fn release<'a>(
        &'a self,
        ctx: &'a RequestContext,
        subject: &'a str,
        uid: &'a str,
    ) -> BoxFuture<'a, Result<bool>> {
        Box::pin(async move {
            authorize(ctx, Permission::Configure, Resource::Subject(subject))?;
            rules::check_subject(subject)?;
            if uid.is_empty() {
                return Err(RequestError::missing("claim_uid", "the uid that holds the claim").into());
            }
            loop {
                let table = self.table(ctx).await?;
                let old = table.control(subject);
                if old.claim.as_ref().is_none_or(|claim| claim.uid != uid) {
                    return Ok(false);
                }
                let control = SubjectControl { claim: None, reverted_to: old.reverted_to };
                let update = SubjectUpdate {
                    undelete: false,
                    record: None,
                    settings: table.settings(subject),
                    control,
                };
                if self.replica.store(ctx, &table, subject, SchemaAction::Apply(update)).await? {
                    return Ok(true);
                }
            }
        })
    }
}
