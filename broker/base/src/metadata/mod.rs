//! The cluster's metadata: this broker's mirror of it, and requests to the quorum.

pub mod arrivals;
mod audit;
mod brokers;
pub mod dead_letter_routes;
mod footprint;
pub mod gate;
pub mod growths;
mod internal;
mod keyless;
mod last_topic;
mod level;
mod listing;
mod readers;
mod replicas;
mod requests;
pub mod retention_floors;
pub mod single_replicas;
pub mod streams;
#[cfg(test)]
mod tests;
mod topic_ids;
mod topics;
mod usage;

use std::{
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use parking_lot::Mutex;
use tidemill_meta_client::{MetaClient, MetaError, MetaMirror};
use tidemill_types::meta::Rejection;

use crate::{
    access::{RequestContext, Work},
    deadline::Deadline,
    error::RequestError,
    memory::Charge,
    node::Node,
};

pub use self::{
    brokers::{live_brokers, live_owner},
    internal::InternalTopic,
    last_topic::LastTopic,
    level::KnownLevel,
    readers::{Readers, is_awaited, is_read_only, listed as listed_topics},
    requests::await_decision,
    topics::{Topic, name_of},
    usage::UsagePath,
};

/// How long a request waits for the quorum to confirm that a topic does not exist.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(2);

/// Looks up topics and brokers, and sends queries and commands to the metadata quorum.
pub struct Metadata {
    node: Arc<Node>,
    client: MetaClient,
    mirror: MetaMirror,
    level: KnownLevel,
    reader_index: readers::ReaderIndex,
    local_partitions: keyless::LocalPartitions,
    /// The time of the restore that the last rebuild followed, ms since the Unix epoch.
    restored_ms: OnceLock<i64>,
    /// Whether that rebuild was still running when the quorum was last asked.
    was_rebuilding: AtomicBool,
    /// The memory of the mirror.
    objects: Mutex<Charge>,
}

impl Metadata {
    /// Creates the part.
    pub fn new(node: Arc<Node>, client: MetaClient) -> Self {
        Self {
            mirror: client.view(),
            objects: Mutex::new(node.pools().objects.empty(None)),
            client,
            node,
            level: KnownLevel::default(),
            reader_index: readers::ReaderIndex::default(),
            local_partitions: keyless::LocalPartitions::default(),
            restored_ms: OnceLock::new(),
            was_rebuilding: AtomicBool::new(false),
        }
    }

    /// The client of the quorum.
    pub fn client(&self) -> &MetaClient {
        &self.client
    }

    /// Learns whether the metadata was rebuilt. No broker runs during a restore, so once at the start is enough.
    pub async fn read_restore_time(&self) -> Result<(), MetaError> {
        if let Some(rebuild) = self.client.rebuild_status().await?.record {
            self.restored_ms.get_or_init(|| rebuild.started_ms);
            self.was_rebuilding.store(rebuild.report.is_none(), Relaxed);
        }
        Ok(())
    }

    /// Fails with `NOT_READY` during a rebuild, so that no client is told that a topic does not exist which is about to come back.
    /// After a success, the mirror has the rebuild's result.
    ///
    /// # Errors
    /// Also if the quorum is unavailable during a rebuild.
    pub async fn check_rebuilt(&self, ctx: &RequestContext) -> Result<(), RequestError> {
        if self.was_rebuilding.load(Relaxed) {
            let status = ctx.deadline.bound(self.client.rebuild_status()).await?;
            if status.map_err(|e| RequestError::quorum("read the metadata", &e))?.is_rebuilding() {
                return Err(RequestError::rejected("read the metadata", &Rejection::Rebuilding));
            }
            Box::pin(self.follow_quorum(ctx)).await?;
            self.was_rebuilding.store(false, Relaxed);
        }
        Ok(())
    }

    /// What is added to a revision before it is stored in a topic. Revisions start again in a restored quorum, and topics outlive
    /// that. No quorum applies 1,024 commands per millisecond, so the sums keep rising, and those below the offset are older.
    pub fn revision_offset(&self) -> u64 {
        self.restored_ms.get().map_or(0, |ms| ms.unsigned_abs() << 10)
    }

    /// It may lag behind the quorum.
    pub fn mirror(&self) -> &MetaMirror {
        &self.mirror
    }

    /// Waits until this broker knows every metadata change that was made before the call.
    pub async fn refresh_metadata(&self, ctx: &RequestContext) -> Result<(), RequestError> {
        let ctx = ctx.with_deadline(ctx.deadline.at_most(REFRESH_TIMEOUT));
        ctx.principal.charge_work(Work::Lookups(1));
        self.check_rebuilt(&ctx).await?;
        self.follow_quorum(&ctx).await
    }

    async fn follow_quorum(&self, ctx: &RequestContext) -> Result<(), RequestError> {
        let read = ctx.deadline.bound(self.client.progress()).await?;
        let progress = read.map_err(|e| RequestError::quorum("read the metadata", &e))?;
        let behind = |_| RequestError::not_ready("its metadata is out of date");
        ctx.deadline.bound(self.mirror.catch_up(progress)).await.map_err(behind)
    }

    /// Waits until `condition` holds for the mirror. Returns false if the wait ends first.
    pub async fn wait_until(&self, deadline: Deadline, condition: impl Fn() -> bool) -> bool {
        let mut view = self.mirror.changed();
        let wait = async {
            loop {
                view.mark_unchanged();
                if condition() {
                    return true;
                }
                tokio::select! {
                    r = view.changed() => if r.is_err() { return false },
                    () = self.node.stopping().cancelled() => return false,
                }
            }
        };
        deadline.bound(wait).await.unwrap_or(false)
    }
}
