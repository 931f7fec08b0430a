//! Restores a lost quorum, and follows the rebuild of its ledgers.

use futures::future::BoxFuture;
use tidemill_metadata::State;
use tidemill_types::{
    BookieId,
    meta::{Answer, Query, Rejection},
    rebuild::{
        KeptLedgers, Orphan, REBUILD_LEVEL, RETURNED_LEVEL, RebuildAnswer, RebuildCommand, RebuildQuery,
        RebuildStatus, Returned,
    },
    restore::{ImportScope, RestoreAnswer, RestoreCommand, RestoreQuery},
};

use crate::{Applied, MetaClient, MetaError};

fn unexpected(answer: RebuildAnswer) -> MetaError {
    MetaError::unexpected(&Answer::Restore(RestoreAnswer::Rebuild(answer)))
}

impl MetaClient {
    /// Imports a backup, or [`State::without_backup`], into a new quorum that was initialised with its cluster ID. Returns
    /// whether the quorum now waits for a rebuild, which it does from feature level 17.
    ///
    /// # Errors
    /// As [`MetaClient::propose`]. It is rejected with `Rebuilding` if an earlier restore is being rebuilt.
    pub fn restore_quorum(
        &self,
        mut state: State,
        now_ms: i64,
        expected_bookies: Option<u32>,
    ) -> BoxFuture<'_, Applied<bool>> {
        Box::pin(async move {
            // Its pieces would displace those of the rebuild.
            if self.rebuild_status().await?.is_rebuilding() {
                return Ok(Err(Rejection::Rebuilding));
            }
            let level = self.cluster_level().await?;
            let rebuilds = level >= REBUILD_LEVEL;
            if rebuilds {
                state.prepare_rebuild_at(level, now_ms, expected_bookies);
                if level >= tidemill_types::generation::GENERATION_LEVEL {
                    state.start_generation(uuid::Uuid::new_v4().as_u64_pair().1);
                }
            } else if state.is_without_backup() {
                return Ok(Err(Rejection::FeatureLevel { needed: REBUILD_LEVEL, level }));
            } else {
                state.prepare_quorum_restore(now_ms);
            }
            Ok(self.import_backup(&state, ImportScope::Quorum).await?.map(|()| rebuilds))
        })
    }

    /// Proposes a change to the rebuild or to the orphans.
    ///
    /// # Errors
    /// As [`MetaClient::propose`].
    pub fn rebuild(&self, command: RebuildCommand) -> BoxFuture<'_, Applied<()>> {
        self.restore(RestoreCommand::Rebuild(command))
    }

    /// The state of the last rebuild; a linearizable read. It is the default below feature level 17.
    ///
    /// # Errors
    /// As [`MetaClient::read`].
    pub fn rebuild_status(&self) -> BoxFuture<'_, Result<RebuildStatus, MetaError>> {
        Box::pin(async move {
            if !self.knows_rebuilds().await? {
                return Ok(RebuildStatus::default());
            }
            match self.read_rebuild(RebuildQuery::Status).await? {
                RebuildAnswer::Status(status) => Ok(*status),
                other => Err(unexpected(other)),
            }
        })
    }

    /// All orphans in order of ID. There are none below feature level 17.
    ///
    /// # Errors
    /// As [`MetaClient::read`].
    pub fn orphans(&self) -> BoxFuture<'_, Result<Vec<Orphan>, MetaError>> {
        Box::pin(async move {
            let mut all: Vec<Orphan> = Vec::new();
            if !self.knows_rebuilds().await? {
                return Ok(all);
            }
            loop {
                let after = all.last().map(|orphan| orphan.ledger);
                match self.read_rebuild(RebuildQuery::Orphans { after }).await? {
                    RebuildAnswer::Orphans(page) if page.is_empty() => return Ok(all),
                    RebuildAnswer::Orphans(page) => all.extend(page),
                    other => return Err(unexpected(other)),
                }
            }
        })
    }

    /// Every topic and queue that the last rebuild may have brought back. There are none below feature level 18.
    ///
    /// # Errors
    /// As [`MetaClient::read`].
    pub fn returned(&self) -> BoxFuture<'_, Result<Vec<Returned>, MetaError>> {
        Box::pin(async move {
            let mut all = Vec::new();
            if self.cluster_level().await? < RETURNED_LEVEL {
                return Ok(all);
            }
            loop {
                let from = u32::try_from(all.len()).map_err(MetaError::malformed)?;
                match self.read_rebuild(RebuildQuery::Returned { from }).await? {
                    RebuildAnswer::Returned(page) if page.is_empty() => return Ok(all),
                    RebuildAnswer::Returned(page) => all.extend(page),
                    other => return Err(unexpected(other)),
                }
            }
        })
    }

    /// What a bookie must not collect after a restore. `None` below feature level 17, where nobody surveys the bookies.
    ///
    /// # Errors
    /// As [`MetaClient::read`].
    pub fn kept_ledgers(&self, bookie: BookieId) -> BoxFuture<'_, Result<Option<KeptLedgers>, MetaError>> {
        Box::pin(async move {
            if !self.knows_rebuilds().await? {
                return Ok(None);
            }
            match self.read_rebuild(RebuildQuery::Kept(bookie)).await? {
                RebuildAnswer::Kept(kept) => Ok(Some(kept)),
                other => Err(unexpected(other)),
            }
        })
    }

    /// The leader may otherwise be of a version that does not know the queries.
    async fn knows_rebuilds(&self) -> Result<bool, MetaError> {
        Ok(self.cluster_level().await? >= REBUILD_LEVEL)
    }

    async fn read_rebuild(&self, query: RebuildQuery) -> Result<RebuildAnswer, MetaError> {
        match self.read(&Query::Restore(RestoreQuery::Rebuild(query))).await?.0 {
            Answer::Restore(RestoreAnswer::Rebuild(answer)) => Ok(answer),
            other => Err(MetaError::unexpected(&other)),
        }
    }
}
