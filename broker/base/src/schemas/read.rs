//! Reads of the registry. Those that a deserializer needs work without the quorum. `deleted` includes soft-deleted versions.

use std::sync::Arc;

use futures::future::BoxFuture;
use tidemill_metadata::SchemaTable;

use super::{Result, Schemas, grants::Grants, rules, source};
use crate::{
    access::{Permission, RequestContext, Resource, Work, require_caller},
    api::schemas::{
        Refusal, Registered, SchemaId, SchemaRecord, SubjectVersion, VersionKey, WhichSchema, WhichVersion,
    },
    api::subjects::Dependencies,
};

pub(super) fn uses(table: &SchemaTable, which: WhichSchema) -> impl Iterator<Item = &SubjectVersion> {
    let ids = match which {
        WhichSchema::Id(id) => vec![id],
        WhichSchema::Guid(guid) => table.ids_of_guid(guid).collect(),
    };
    ids.into_iter().flat_map(|id| table.versions_of(id))
}

fn readable_use(grants: Grants<'_>, which: WhichSchema) -> Option<&SubjectVersion> {
    uses(grants.table, which).find(|version| grants.reads(&version.key.subject))
}

fn authorize_schema(grants: Grants<'_>, which: WhichSchema) -> Result<Registered> {
    let table = grants.table;
    let name = match which {
        WhichSchema::Id(id) => format!("schema {id}"),
        WhichSchema::Guid(guid) => format!("schema {}", uuid::Uuid::from_bytes(guid)),
    };
    match readable_use(grants, which) {
        Some(version) => rules::registered(table, version),
        None if uses(table, which).next().is_some() => {
            Err(grants.refuse_schema(&name, uses(table, which)).into())
        }
        None => Err(Refusal::UnknownSchema.because(format!("{name} not found"))),
    }
}

/// A version that a stored schema references. Records need it, so no deletion hides it.
fn referenced<'a>(table: &'a SchemaTable, subject: &str, which: WhichVersion) -> Option<&'a SubjectVersion> {
    let WhichVersion::Number(number) = which else { return None };
    table
        .version(&VersionKey { subject: subject.into(), number })
        .filter(|v| table.referrers(&v.key).next().is_some())
}

impl Schemas {
    pub(super) async fn table(&self, ctx: &RequestContext) -> Result<Arc<SchemaTable>> {
        require_caller(ctx)?;
        Ok(self.replica.current(ctx).await?)
    }

    /// A schema, with one of its versions that the caller may read. That version may be deleted.
    ///
    /// # Errors
    /// `UnknownSchema`.
    pub fn schema<'a>(
        &'a self,
        ctx: &'a RequestContext,
        which: WhichSchema,
    ) -> BoxFuture<'a, Result<Registered>> {
        Box::pin(async move {
            require_caller(ctx)?;
            let cached = self.replica.cached();
            match readable_use(self.grants(ctx, &cached), which) {
                Some(version) => rules::registered(&cached, version),
                None => authorize_schema(self.grants(ctx, &*self.table_with(ctx, which).await?), which),
            }
        })
    }

    /// The references of a schema that another operation has returned to this caller.
    ///
    /// # Errors
    /// The caller is denied `read` on one of their subjects.
    pub fn dependencies(&self, ctx: &RequestContext, record: &SchemaRecord) -> Result<Dependencies> {
        let all = source::resolve(&self.replica.cached(), &record.content)?.references.clone();
        for reference in
            all.iter().map(|(_, used)| &**used).chain([record]).flat_map(|one| &one.content.references)
        {
            ctx.require_not_denied(Permission::Read, Resource::Subject(&reference.version.subject))?;
        }
        Ok(all)
    }

    /// The versions that have a schema, in order.
    ///
    /// # Errors
    /// `UnknownSchema`.
    pub fn versions_of<'a>(
        &'a self,
        ctx: &'a RequestContext,
        id: SchemaId,
        deleted: bool,
    ) -> BoxFuture<'a, Result<Vec<VersionKey>>> {
        Box::pin(async move {
            let table = self.table(ctx).await?;
            authorize_schema(self.grants(ctx, &table), WhichSchema::Id(id))?;
            let listed = table
                .versions_of(id)
                .filter(|v| rules::is_listed(v, deleted) && self.grants(ctx, &table).sees(&v.key.subject));
            Ok(listed.map(|version| version.key.clone()).collect())
        })
    }

    /// One version of a subject.
    ///
    /// # Errors
    /// `UnknownSubject` or `UnknownVersion`.
    pub fn version<'a>(
        &'a self,
        ctx: &'a RequestContext,
        subject: &'a str,
        which: WhichVersion,
        deleted: bool,
    ) -> BoxFuture<'a, Result<Registered>> {
        Box::pin(async move {
            let mut table = self.replica.cached();
            if referenced(&table, subject, which).is_none() || !self.grants(ctx, &table).reads(subject) {
                table = self.table(ctx).await?;
            }
            self.grants(ctx, &table).authorize_read(subject)?;
            let is_gone = deleted && which == WhichVersion::Current && table.current(subject).is_none();
            let last_deleted = || is_gone.then(|| table.versions(subject).last()).flatten();
            let version = match referenced(&table, subject, which).or_else(last_deleted) {
                Some(version) => version,
                None => rules::select(&table, subject, Some(which), deleted)?[0],
            };
            rules::registered(&table, version)
        })
    }

    /// The versions of a subject, in order.
    ///
    /// # Errors
    /// `UnknownSubject`.
    pub fn versions<'a>(
        &'a self,
        ctx: &'a RequestContext,
        subject: &'a str,
        deleted: bool,
    ) -> BoxFuture<'a, Result<Vec<SubjectVersion>>> {
        Box::pin(async move {
            let table = self.table(ctx).await?;
            self.grants(ctx, &table).authorize_read(subject)?;
            Ok(rules::select(&table, subject, None, deleted)?.into_iter().cloned().collect())
        })
    }

    /// The schemas that prevent the deletion of a version.
    ///
    /// # Errors
    /// `UnknownSubject` or `UnknownVersion`.
    pub fn referrers<'a>(
        &'a self,
        ctx: &'a RequestContext,
        subject: &'a str,
        which: WhichVersion,
    ) -> BoxFuture<'a, Result<Vec<SchemaId>>> {
        Box::pin(async move {
            let table = self.table(ctx).await?;
            self.grants(ctx, &table).authorize_read(subject)?;
            let version = rules::select(&table, subject, Some(which), which != WhichVersion::Latest)?[0];
            Ok(table
                .referrers(&version.key)
                .filter(|id| table.versions_of(*id).any(rules::is_live))
                .collect())
        })
    }

    /// The subjects with a prefix that the caller may see, each with whether it is soft-deleted.
    ///
    /// # Errors
    /// Only those of every operation.
    pub fn subjects<'a>(
        &'a self,
        ctx: &'a RequestContext,
        prefix: &'a str,
    ) -> BoxFuture<'a, Result<Vec<(String, bool)>>> {
        Box::pin(async move {
            let table = self.table(ctx).await?;
            let all = listed(ctx, &table, prefix, true);
            let subjects = all
                .chunk_by(|a, b| a.key.subject == b.key.subject)
                .filter(|s| self.grants(ctx, &table).sees(&s[0].key.subject));
            Ok(subjects
                .map(|s| (s[0].key.subject.to_string(), !s.iter().copied().any(rules::is_live)))
                .collect())
        })
    }

    /// The versions of the subjects with a prefix that the caller may read, in order.
    ///
    /// # Errors
    /// Only those of every operation.
    pub fn list<'a>(
        &'a self,
        ctx: &'a RequestContext,
        prefix: &'a str,
        deleted: bool,
    ) -> BoxFuture<'a, Result<Vec<Registered>>> {
        Box::pin(async move {
            let table = self.table(ctx).await?;
            let all = listed(ctx, &table, prefix, deleted);
            let grants = self.grants(ctx, &table);
            let subjects = all
                .chunk_by(|a, b| a.key.subject == b.key.subject)
                .filter(|s| grants.lists(&s[0].key.subject));
            subjects.flatten().map(|version| rules::registered(&table, version)).collect()
        })
    }
}

fn listed<'a>(
    ctx: &RequestContext,
    table: &'a SchemaTable,
    prefix: &str,
    deleted: bool,
) -> Vec<&'a SubjectVersion> {
    let all: Vec<_> = table.versions_under(prefix).filter(|v| rules::is_listed(v, deleted)).collect();
    ctx.principal.charge_work(Work::Items(all.len()));
    all
}
