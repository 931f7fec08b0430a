//! Keeps a lookup by time that waits for the bucket from failing the other lookups of its request.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use tidemill_broker_base::{api::Isolation, deadline::Deadline};
use tidemill_partition_log::{FetchError, ListedOffset, OffsetSpec, PartitionLog};
use tokio::time::{Instant, timeout};

use super::{Reads, slow_reads::no_response};

/// The longest that one of several lookups waits for the bucket.
const PATIENCE: Duration = Duration::from_secs(5);
/// How often a lookup checks what it is waiting for.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// The lookups of one request.
pub(super) struct Lookups<'a> {
    reads: &'a Reads,
    /// `None` if there is only one.
    patience: Option<Duration>,
    /// One has given up, so the others do not wait for the bucket.
    gave_up: AtomicBool,
}

impl<'a> Lookups<'a> {
    pub(super) fn new(reads: &'a Reads, deadline: Deadline, count: usize) -> Self {
        let patience = deadline.remaining().map_or(PATIENCE, |left| PATIENCE.min(left / 2));
        Self { reads, patience: (count > 1).then_some(patience), gave_up: AtomicBool::new(false) }
    }

    pub(super) async fn find(
        &self,
        log: &Arc<PartitionLog>,
        spec: OffsetSpec,
        isolation: Isolation,
    ) -> Result<Option<ListedOffset>, FetchError> {
        let mut lookup = log.list_offset_with(spec, isolation);
        let (Some(patience), OffsetSpec::Timestamp(_)) = (self.patience, spec) else { return lookup.await };
        let started = Instant::now();
        loop {
            if let Ok(found) = timeout(CHECK_INTERVAL, &mut lookup).await {
                return found;
            }
            if (self.gave_up.load(Ordering::Relaxed) || started.elapsed() >= patience)
                && self.reads.ownership.logs().tier.is_awaited_by(log.id())
            {
                self.gave_up.store(true, Ordering::Relaxed);
                return Err(no_response());
            }
        }
    }
}
