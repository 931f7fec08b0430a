//! How the registry behaves while a mirror follows another one.

use std::sync::{Arc, OnceLock, Weak};

use futures::future::BoxFuture;
use tidemill_metadata::SchemaTable;
use tidemill_types::{ErrorCode, schema::SchemaAction};

use crate::{
    access::RequestContext,
    api::schemas::{Refusal, WhichSchema},
    error::RequestError,
    schemas::{Result, Schemas, read::uses},
};

/// What the registry needs from the mirrors, which are built on it.
pub trait Upstream: Send + Sync {
    /// The name of the mirror that follows a registry now.
    fn follower<'a>(&'a self, ctx: &'a RequestContext)
    -> BoxFuture<'a, Result<Option<String>, RequestError>>;

    /// Copies a schema from the followed registry, and returns whether that has it.
    fn fetch<'a>(
        &'a self,
        ctx: &'a RequestContext,
        which: WhichSchema,
    ) -> BoxFuture<'a, Result<bool, RequestError>>;
}

#[derive(Default)]
pub(in crate::schemas) struct UpstreamSlot(OnceLock<Weak<dyn Upstream>>);

impl UpstreamSlot {
    /// A resource may claim what was copied, so that two clusters can share their manifests. A purged schema may be erased.
    pub(in crate::schemas) fn allows(action: &SchemaAction) -> bool {
        match action {
            SchemaAction::Import(_) | SchemaAction::Erase(_) => true,
            SchemaAction::Apply(update) => update.record.is_none() && !update.undelete,
            _ => false,
        }
    }

    pub(in crate::schemas) async fn follower(&self, ctx: &RequestContext) -> Result<Option<String>> {
        let Some(upstream) = self.0.get().and_then(Weak::upgrade) else { return Ok(None) };
        Ok(upstream.follower(ctx).await?)
    }

    pub(in crate::schemas) async fn check_writable(&self, ctx: &RequestContext) -> Result<()> {
        let Some(mirror) = self.follower(ctx).await? else { return Ok(()) };
        Err(Refusal::NotPermitted.because(format!(
            "the registry is read-only while mirror {mirror} copies its source's schemas; make the change at the source, or \
             promote all topics of the mirror"
        )))
    }
}

impl Schemas {
    /// Connects the registry to the mirrors that may follow another one. Only the first call counts.
    pub fn register_upstream(&self, upstream: Weak<dyn Upstream>) {
        self.replica.upstream.0.get_or_init(|| upstream);
    }

    /// Whether this broker's copy of the registry has a use of the schema.
    pub fn is_cached(&self, which: WhichSchema) -> bool {
        uses(&self.replica.cached(), which).next().is_some()
    }

    /// The current table. A mirrored record can arrive before its schema, so an unknown one is first requested from the source.
    pub(in crate::schemas) fn table_with<'a>(
        &'a self,
        ctx: &'a RequestContext,
        which: WhichSchema,
    ) -> BoxFuture<'a, Result<Arc<SchemaTable>>> {
        Box::pin(async move {
            let table = self.table(ctx).await?;
            if uses(&table, which).next().is_none()
                && let Some(upstream) = self.replica.upstream.0.get().and_then(Weak::upgrade)
                && upstream.fetch(ctx, which).await?
            {
                let table = self.table(ctx).await?;
                let is_copied = uses(&table, which).next().is_some();
                let why = "only the mirror's source has this schema; see `tidemill mirror describe`";
                return if is_copied {
                    Ok(table)
                } else {
                    Err(RequestError::new(ErrorCode::NotReady, why).into())
                };
            }
            Ok(table)
        })
    }
}
