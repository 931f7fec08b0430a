//! What the console shows of subjects. Each function reads the quorum once.

use futures::future::BoxFuture;
use tidemill_proto::v1;

use super::{Result, Schemas, listing};
use crate::{
    access::{RequestContext, Work},
    api::schemas::SubjectVersion,
};

impl Schemas {
    /// Describes those of the subjects that the caller may see.
    ///
    /// # Errors
    /// Only those of every operation.
    pub fn describe_subjects<'a>(
        &'a self,
        ctx: &'a RequestContext,
        names: &'a [String],
    ) -> BoxFuture<'a, Result<Vec<v1::Subject>>> {
        Box::pin(async move {
            let table = self.table(ctx).await?;
            let grants = self.grants(ctx, &table);
            names
                .iter()
                .filter(|name| grants.sees(name))
                .map(|name| listing::describe(&table, name))
                .collect()
        })
    }

    /// All versions of a subject in order, including permanently deleted ones.
    ///
    /// # Errors
    /// `InvalidSubject`.
    pub fn history<'a>(
        &'a self,
        ctx: &'a RequestContext,
        subject: &'a str,
    ) -> BoxFuture<'a, Result<Vec<SubjectVersion>>> {
        Box::pin(async move {
            let table = self.table(ctx).await?;
            self.grants(ctx, &table).authorize_read(subject)?;
            let versions: Vec<_> = table.versions(subject).cloned().collect();
            ctx.principal.charge_work(Work::Items(versions.len()));
            Ok(versions)
        })
    }
}
