//! The owner of a broker's memory. It creates every pool, and the other parts only use them.

mod connections;
mod records;
mod table;

use std::time::Duration;

use parking_lot::Mutex;
pub use tidemill_memory::Charge;
pub use tidemill_memory::{Direction, Holder, Pool, Share};
use tidemill_partition_log::LogMemory;

pub(crate) use self::connections::ConnectionCounts;
pub use self::table::{budget_within, max_resident_bytes};
pub use self::{records::record_bytes, table::Pools};
use crate::{access::RequestContext, config::BrokerConfig, deadline::Deadline, error::RequestError};

/// The memory of a partition log with an open ledger, without its records.
pub(crate) const LOG_BYTES: usize = 4 << 10;
const MIN_STREAM_CREDIT: usize = 64 << 10;
/// The connections of a registry reader, and its first responses.
const REGISTRY_READER_BYTES: usize = 256 << 10;

/// The memory of a request. A client that stalls before [`Charge::unwatch`] is disconnected when others need the memory.
pub type RequestCharge = Charge;
/// The memory of a response. A front keeps it until the last byte of the response has been sent.
pub type ResponseCharge = Charge;

/// The pools that share `memory-bytes`.
#[derive(Debug)]
pub struct Memory {
    pools: Pools,
    /// How long a request waits for memory.
    wait: Duration,
    /// Held for the cache of blocks from the bucket.
    bucket_cache: Mutex<Share>,
    bookie_backlog: Mutex<Share>,
    min_bookie_backlog: u64,
    connection_counts: ConnectionCounts,
}

impl Memory {
    /// Divides the budget of `config`.
    #[must_use]
    pub fn new(config: &BrokerConfig) -> Self {
        let pools = Pools::new(config);
        let bucket_cache = Mutex::new(Share::new(pools.bucket_cache.clone()));
        let bookie_backlog = Mutex::new(Share::new(pools.bookie_backlog.clone()));
        let min_bookie_backlog = table::min_bookie_backlog(config);
        Self {
            pools,
            wait: config.produce_wait(),
            bucket_cache,
            bookie_backlog,
            min_bookie_backlog,
            connection_counts: ConnectionCounts::default(),
        }
    }

    /// Connections are limited by their number as well as by their memory.
    pub fn connection_counts(&self) -> &ConnectionCounts {
        &self.connection_counts
    }

    /// The pools of this broker.
    pub fn pools(&self) -> &Pools {
        &self.pools
    }

    /// How often the pools have taken their common lock.
    #[must_use]
    pub fn locks(&self) -> u64 {
        self.pools.writes.budget_locks()
    }

    /// The pools that the partition logs use.
    pub fn for_logs(&self) -> LogMemory {
        let pools = &self.pools;
        LogMemory {
            in_flight: pools.writes.clone(),
            catch_up: pools.catch_up.clone(),
            takeovers: pools.takeovers.clone(),
            tail_cache: pools.tail_cache.clone(),
            producers: pools.producers.clone(),
            compaction_keys: pools.compaction_keys.clone(),
            uploads: pools.uploads.clone(),
        }
    }

    /// Returns the size of the cache of blocks from the bucket, and takes it from the budget unless it has memory of its own.
    pub fn take_bucket_cache(&self, config: &BrokerConfig) -> u64 {
        if config.offload_cache_bytes > 0 {
            return config.offload_cache_bytes;
        }
        self.bucket_cache.lock().set(self.pools.bucket_cache.capacity());
        self.pools.bucket_cache.capacity()
    }

    /// Reserves the credit of a produce stream: `wanted` bytes, or fewer if many streams are open.
    pub fn stream_credit(&self, wanted: u64) -> Charge {
        let (pool, wanted) = (&self.pools.stream_credit, usize::try_from(wanted).unwrap_or(usize::MAX));
        pool.count(None, wanted.min(pool.fair_room(None).max(MIN_STREAM_CREDIT)))
    }

    /// Records the `bytes` that the broker keeps for bookies that are behind the ack quorum, and returns their limit.
    pub fn fit_bookie_backlog(&self, bytes: u64) -> u64 {
        let pool = &self.pools.bookie_backlog;
        self.bookie_backlog.lock().set(bytes);
        (bytes + pool.room()).min(pool.capacity()).max(self.min_bookie_backlog)
    }

    /// The most memory that the items of one request may take. Beyond the capacity of their pool, the request runs alone.
    pub fn max_decoded_bytes(&self) -> usize {
        usize::try_from(4 * self.pools.decoded.capacity()).unwrap_or(usize::MAX)
    }

    /// Reserves memory for a response that a front builds.
    ///
    /// # Errors
    /// `OVERLOADED` if there is no room within `produce-wait-ms` or before the deadline.
    pub async fn reserve_response(&self, ctx: &RequestContext, bytes: usize) -> Result<Charge, RequestError> {
        self.reserve(&self.pools.responses, ctx.holder.as_ref(), bytes, ctx.deadline).await
    }

    /// The pool for the responses of mirrors' sources. Whoever waits for it must hold no other charge of it.
    #[must_use]
    pub fn source_responses(&self) -> Pool {
        self.pools.mirror_sources.clone()
    }

    /// The charge of one reader of a source's schema registry, which grows with [`Charge::grow`]. It is never empty, so no reader
    /// that could finish by overdrawing the pool waits behind one that cannot.
    #[must_use]
    pub fn registry_reader(&self) -> Charge {
        self.pools.mirror_registries.count(None, REGISTRY_READER_BYTES)
    }

    /// Reserves memory that stays in use until the client has sent or read it.
    pub async fn reserve(
        &self,
        pool: &Pool,
        holder: Option<&Holder>,
        bytes: usize,
        deadline: Deadline,
    ) -> Result<Charge, RequestError> {
        let mut charge = pool.empty(holder);
        charge.watch();
        if !charge.try_grow(bytes) && deadline.at_most(self.wait).bound(charge.grow(bytes)).await.is_err() {
            return Err(RequestError::overloaded("the broker's memory budget is exhausted"));
        }
        Ok(charge)
    }
}

#[cfg(test)]
mod tests {
    use tidemill_types::ErrorCode;
    use tokio::time::Instant;

    use super::*;

    fn system() -> RequestContext {
        RequestContext::system(Deadline::NONE)
    }

    /// Waits for at most 10 seconds.
    fn memory() -> Memory {
        Memory::new(&BrokerConfig { memory_bytes: 1_280, produce_wait_ms: 10_000, ..BrokerConfig::default() })
    }

    #[tokio::test(start_paused = true)]
    async fn the_responses_of_sources_wait_for_each_other_but_keep_no_client_waiting() {
        let memory = memory();
        let sources = memory.source_responses();
        let first = sources.charge(None, 100).await;
        let mut second = Box::pin(sources.charge(None, 61));
        assert!(futures::poll!(&mut second).is_pending());
        assert!(memory.reserve_response(&system(), 320).await.is_ok());
        drop(first);
        assert!(futures::poll!(&mut second).is_ready());
    }

    #[test]
    fn the_limit_of_the_bookie_backlog_follows_the_budget_and_the_reserve() {
        let of = |mib: u64| Memory::new(&BrokerConfig { memory_bytes: mib << 20, ..BrokerConfig::default() });
        assert_eq!([64, 128, 1_024].map(|mib| of(mib).fit_bookie_backlog(0) >> 20), [32, 64, 256]);
        let memory = of(1_024);
        let _reserve = memory.pools.staged.count(None, 2 << 30);
        assert_eq!([0, 100, 300].map(|mib| memory.fit_bookie_backlog(mib << 20) >> 20), [64, 100, 256]);
    }

    #[test]
    fn the_credit_of_produce_streams_shrinks_as_more_are_opened() {
        let memory = Memory::new(&BrokerConfig::default());
        let streams: Vec<Charge> = (0..200).map(|_| memory.stream_credit(16 << 20)).collect();
        assert_eq!((streams[7].bytes(), streams[199].bytes()), (16 << 20, MIN_STREAM_CREDIT));
        assert!(memory.pools.stream_credit.used() < 270 << 20);
    }

    #[tokio::test(start_paused = true)]
    async fn a_reservation_waits_until_the_configured_limit_or_an_earlier_deadline() {
        let memory = memory();
        let _all = memory.reserve_response(&system(), 320).await.unwrap();
        for (deadline_secs, waited_secs) in [(60, 10), (2, 2)] {
            let ctx = RequestContext::system(Deadline::within(Duration::from_secs(deadline_secs)));
            let start = Instant::now();
            assert_eq!(memory.reserve_response(&ctx, 10).await.unwrap_err().code(), ErrorCode::Overloaded);
            assert_eq!(start.elapsed().as_secs(), waited_secs);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_does_not_read_its_response_is_disconnected_when_memory_runs_out() {
        let (memory, stalled) = (memory(), Holder::default());
        let ctx = RequestContext { holder: Some(stalled.clone()), ..system() };
        let _unread = memory.reserve_response(&ctx, 320).await.unwrap();
        assert_eq!(memory.reserve_response(&system(), 10).await.unwrap_err().code(), ErrorCode::Overloaded);
        assert!(stalled.disconnected().is_cancelled());
    }
}
