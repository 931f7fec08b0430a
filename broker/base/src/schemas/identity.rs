//! Finds the versions of a subject that have a client's schema in another form.
//!
//! A fingerprint is stored and covers the text with the names of its references, so it differs if a schema is split into other
//! files. Such versions are compared by their resolved forms, which are computed when a fingerprint is not found.

use std::sync::Arc;

use futures::future::BoxFuture;
use sha2::{Digest, Sha256};
use tidemill_metadata::SchemaTable;

use super::{Result, Schemas, memo::Memo, parsing::input_bytes, rules, source};
use crate::{
    access::{RequestContext, Work},
    api::schemas::{SchemaContent, SchemaId, SchemaIdentity, SchemaType},
};

/// A schema that cannot be parsed has none.
pub(super) type Identities = Memo<SchemaId, Option<Hashes>>;

/// A [`SchemaIdentity`] in a fixed size.
#[derive(Clone, Copy)]
pub(super) struct Hashes {
    resolved: [u8; 32],
    without_entry_positions: Option<[u8; 32]>,
    lacks_entry_positions: bool,
}

impl Hashes {
    fn of(identity: &SchemaIdentity) -> Self {
        let hash = |text: &str| -> [u8; 32] { Sha256::digest(text).into() };
        Self {
            resolved: hash(&identity.resolved),
            without_entry_positions: identity.without_entry_positions.as_deref().map(hash),
            lacks_entry_positions: identity.lacks_entry_positions,
        }
    }
}

/// What is searched for.
pub(super) struct Wanted<'a> {
    pub(super) subject: &'a str,
    /// It has the metadata that a new version would get.
    pub(super) content: &'a SchemaContent,
    pub(super) is_metadata_inherited: bool,
    /// Whether a serializer may have printed it.
    pub(super) is_printed: bool,
}

impl Wanted<'_> {
    /// What can be decided without parsing.
    fn may_be(&self, stored: &SchemaContent) -> bool {
        let own = self.content;
        let has_metadata = if self.is_metadata_inherited {
            stored.metadata.is_empty()
                || source::inherited_metadata(&stored.metadata, 0)
                    == source::inherited_metadata(&own.metadata, 0)
        } else {
            stored.metadata == own.metadata
        };
        // Otherwise the fingerprints have decided.
        let has_other_forms = self.is_metadata_inherited
            || own.schema_type == SchemaType::Protobuf
            || !(own.references.is_empty() && stored.references.is_empty());
        // Whoever moves a reference to another version of its subject wants a new version.
        let is_moved = own.references.iter().any(|new| {
            let mut old = stored.references.iter().filter(|old| old.version.subject == new.version.subject);
            old.clone().next().is_some() && old.all(|old| old.version != new.version)
        });
        stored.schema_type == own.schema_type && has_metadata && has_other_forms && !is_moved
    }
}

impl Schemas {
    /// The ids of the subject's versions, including soft-deleted ones, that mean the same. `stored` is the table without the
    /// pending versions that `wanted` can reference in `table`.
    pub(super) fn equivalent_ids<'a>(
        &'a self,
        ctx: &'a RequestContext,
        (stored, table): (&'a Arc<SchemaTable>, &'a Arc<SchemaTable>),
        wanted: Wanted<'a>,
    ) -> BoxFuture<'a, Result<Vec<SchemaId>>> {
        Box::pin(async move {
            let listed = stored.versions(wanted.subject).filter(|version| rules::is_listed(version, true));
            let mut others: Vec<_> =
                listed.filter_map(|v| Some((v.id, stored.schema(v.id)?.clone()))).collect();
            ctx.principal.charge_work(Work::Items(others.len()));
            others.retain(|(_, record)| wanted.may_be(&record.content));
            let mut ids = Vec::new();
            if others.is_empty() {
                return Ok(ids);
            }
            let Some(own) = self.hashes(ctx, table, wanted.content).await? else { return Ok(ids) };
            let loose =
                own.without_entry_positions.filter(|_| wanted.is_printed && own.lacks_entry_positions);
            for (id, record) in others {
                let other = match self.identities.get(stored, &id) {
                    Some(known) => known,
                    None => {
                        self.identities.insert(stored, id, self.hashes(ctx, stored, &record.content).await?)
                    }
                };
                let Some(other) = other else { continue };
                if other.resolved == own.resolved
                    || (loose.is_some() && other.without_entry_positions == loose)
                {
                    ids.push(id);
                }
            }
            Ok(ids)
        })
    }

    async fn hashes(
        &self,
        ctx: &RequestContext,
        table: &SchemaTable,
        content: &SchemaContent,
    ) -> Result<Option<Hashes>> {
        let source = source::resolve(table, content).ok();
        let Some(source) = source.filter(|source| self.parsing.check_size(input_bytes(source)).is_ok())
        else {
            return Ok(None);
        };
        let (parser, bytes) = (self.parser, input_bytes(&source));
        let job = move || Ok(parser.identity(&source).ok().as_ref().map(Hashes::of));
        self.parsing.run(ctx, bytes, Box::new(job)).await
    }
}
