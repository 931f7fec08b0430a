//! Rewrites the front of the chain without deleted records.

use tidemill_types::{
    Offset,
    gate::Cause,
    meta::{Command, MAX_BATCH, TierCommand, TierStep},
    tier::TierSegment,
};
use uuid::Uuid;

use super::Eraser;
use crate::{
    compaction::{Planner, planner::end_of},
    partition::{compactor::sparse::Offsets, replay, swap::RewriteError},
    tier::{TierError, manifest},
};

impl Eraser<'_> {
    /// Rewrites the ledgers before `end` without the `dead` records. They lie in at most so many `manifests`. Returns the offset
    /// up to which it got.
    pub(super) async fn rewrite(
        &self,
        dead: &Offsets,
        end: Offset,
        manifests: usize,
    ) -> Result<Offset, RewriteError> {
        let (log, swapper, ctx) = (self.log, self.swapper(), &self.log.owner.ctx);
        let Ok(_permit) = ctx.copies.acquire().await else { return Ok(Offset(0)) };
        let _lock = ctx.chain_locks.lock(log.owner.log_id()).await;
        let Some(permit) = log.appender.config().permit(Cause::Compaction, None) else {
            return Ok(Offset(0));
        };
        if !swapper.may_copy() || !swapper.has_bookies() {
            return Ok(Offset(0));
        }
        let mut planner = self.planner(manifests).await?;
        if planner.view.partition.chain.first().is_none_or(|first| first.base_offset >= end) {
            return Ok(end);
        }
        let Some(to) = planner.replaceable().iter().map(end_of).find(|to| *to >= end) else {
            // The last ledger has some of them, or the newest producer state, or an open transaction.
            log.appender.request_ledger(end);
            return Ok(Offset(0));
        };
        if let Some(whole) = planner.manifest_around(to).copied() {
            // The upload of a manifest would take the place of one that is owed.
            if planner.bucket.is_owed || ctx.tier.writable().is_none() {
                return Ok(Offset(0));
            }
            self.split(&whole, to).await?;
            planner = self.planner(manifests).await?;
        }
        let mut input = planner.replaceable();
        input.retain(|(_, base)| *base < to);
        let Some(rewrite) = planner.front(&input) else { return Ok(Offset(0)) };
        log.compactor().keep_only(&rewrite, &dead.complement(rewrite.offsets.clone()), false, permit).await?;
        tracing::info!(partition = %log.owner.id, ledgers = rewrite.input.len(), "erased deleted records from ledgers");
        Ok(rewrite.offsets.end)
    }

    async fn planner(&self, manifests: usize) -> Result<Planner, RewriteError> {
        let mut planner = self.swapper().planner(manifests).await?;
        let source = &*self.log.owner.ctx.source;
        planner.has_newer_snapshot |= replay::ends_with_snapshot(source, &planner.view.ledgers).await?;
        Ok(planner)
    }

    /// Takes the ledgers before `at` out of a manifest, which may list far more than the bookies could hold.
    async fn split(&self, whole: &TierSegment, at: Offset) -> Result<(), RewriteError> {
        let (owner, id) = (&self.log.owner, Uuid::new_v4());
        let members = owner.ctx.tier.members(owner.id, whole).await?;
        let (front, rest) = members.split_at(members.partition_point(|m| m.base_offset < at).min(MAX_BATCH));
        let (body, rest) =
            manifest::encode(rest, id).map_err(|e| RewriteError::cannot("split a manifest", e))?;
        self.propose(TierStep::BeginUpload { ledger: None, id }).await?;
        let store = &owner.ctx.tier.bucket()?.store;
        store.put_manifest(owner.id, id, body).await.map_err(TierError::from)?;
        self.propose(TierStep::Split { old: whole.ledger, front: front.to_vec(), rest }).await
    }

    /// A command whose outcome is unknown is not repeated, because the next check reads the chain.
    async fn propose(&self, step: TierStep) -> Result<(), RewriteError> {
        let owner = &self.log.owner;
        let command = Command::Tier(TierCommand::Step { partition: owner.id, epoch: owner.epoch, step });
        let result = owner.ctx.meta.propose(command).await.map_err(TierError::from)?;
        result.map(drop).map_err(|rejection| self.log.appender.fetch_error(rejection.into()).into())
    }
}
