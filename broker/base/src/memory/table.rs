//! The table of pools. Nothing else divides `memory-bytes`.

use tidemill_memory::{
    Budget,
    Direction::{Inbound, Outbound},
    Pool,
    PoolKind::{self, Cache, Transfer, Work},
    PoolSpec,
};
use tidemill_runtime::defaults;

use crate::config::BrokerConfig;

/// The table counts in this fraction of `memory-bytes`.
const PARTS: u64 = 128;
/// What all pools together can use, in parts. The rest of [`max_resident_bytes`] is for the program and its allocator.
const TOTAL: u64 = 176;
/// The part of [`max_resident_bytes`] that does not depend on `memory-bytes`.
const BASE_BYTES: u64 = 64 << 20;
/// Parts of [`BASE_BYTES`] that are added to two guarantees. Messages can wait for the reserve, but a connection or a channel
/// would be refused, so a small broker needs room for a few hundred of each whatever the other pools hold.
const BASE_CONNECTION_BYTES: u64 = 14 << 20;
const BASE_CHANNEL_BYTES: u64 = 6 << 20;
/// The cache of message bodies holds several batches of the default size, however small the budget is.
const MIN_BODY_CACHE_BYTES: u64 = 8 << 20;
const MIN_GROUP_BYTES: u64 = 32 << 20;
const MIN_BACKLOG_BYTES: u64 = 64 << 20;

/// The memory that a broker with this budget stays within.
#[must_use]
pub const fn max_resident_bytes(memory_bytes: u64) -> u64 {
    (memory_bytes / 2).saturating_mul(3).saturating_add(BASE_BYTES)
}

/// The largest budget with which a broker stays within `limit`.
#[must_use]
pub const fn budget_within(limit: u64) -> u64 {
    limit.saturating_sub(BASE_BYTES) / 3 * 2
}

macro_rules! pools {
    ($($(#[$doc:meta])* $name:ident: $kind:expr, $guaranteed:expr, $capacity:expr, $per_holder:expr, $set_aside:expr $(, $adjust:expr)?;)*) => {
        /// The pools of a broker.
        #[derive(Debug)]
        pub struct Pools {
            $($(#[$doc])* pub $name: Pool,)*
        }

        impl Pools {
            pub(super) fn new(config: &BrokerConfig) -> Self {
                let reserve = TOTAL - (0 $(+ $guaranteed + $set_aside)*);
                let budget = Budget::new(config.memory_bytes / PARTS * reserve);
                Self {
                    $($name: {
                        let spec = spec(config, stringify!($name), $kind, [$guaranteed, $capacity, $per_holder, $set_aside]);
                        $(let spec = $adjust(spec, config);)?
                        budget.pool(spec)
                    },)*
                }
            }

            /// Every pool, in the order of the table.
            pub fn all(&self) -> Vec<Pool> {
                vec![$(self.$name.clone(),)*]
            }
        }
    };
}

// The numbers are 128ths of `memory-bytes`: what a pool is guaranteed, what it can reach by borrowing, the most for one holder,
// and what it sets aside for holders that have very little. A function in the last column adjusts them.
pools! {
    /// Topics, partitions, queues, exchanges and bindings, without their messages.
    objects: Work, 2, 96, 96, 0;
    /// Open connections. Each listener is a holder.
    connections: Work, 4, 96, 64, 0, guarantee_more::<BASE_CONNECTION_BYTES>;
    /// What clients keep open on their connections: channels, consumers, streams and running requests.
    channels: Work, 2, 32, 16, 2, guarantee_more::<BASE_CHANNEL_BYTES>;
    /// Request bodies, until they are answered or count as writes.
    requests: Transfer(Inbound), 4, 32, 16, 2;
    /// Requests that wait for that memory, or for a quota, in a transport which has received them already.
    waiting_requests: Work, 1, 32, 16, 0;
    /// Request bodies that must be read before their sender can be authenticated.
    unverified_requests: Work, 0, 4, 4, 0;
    /// What the clients of produce streams may send ahead.
    stream_credit: Work, 1, 32, 16, 0;
    /// The items of requests with so many that they take far more memory than their bodies.
    decoded: Transfer(Outbound), 1, 16, 16, 0;
    /// Messages that wait for the commit of their connection's transaction.
    staged: Transfer(Inbound), 0, 80, 64, 1;
    /// Responses and deliveries, until the client has read them.
    responses: Transfer(Outbound), 6, 32, 16, 2;
    /// Lists and descriptions that grow with the cluster, while they are built.
    listings: Work, 0, 32, 32, 0;
    /// Writes that the bookies have not acknowledged.
    writes: Work, 8, 32, 32, 0;
    /// Acknowledged writes that a slow bookie still has to store.
    bookie_backlog: Work, 0, 32, 32, 0, with_min_backlog;
    /// The newest records of all partitions.
    tail_cache: Cache, 4, 32, 32, 0;
    /// Reads from bookies for consumers that are behind.
    catch_up: Work, 2, 32, 32, 0;
    /// Reads from bookies with which new owners rebuild the state of their partitions.
    takeovers: Work, 0, 2, 2, 0;
    /// Blocks from the bucket. That cache has a fixed size, so a broker with a bucket takes all of this pool.
    bucket_cache: Work, 0, 16, 16, 0;
    /// Finished reads from the bucket that a fetch has not collected.
    bucket_reads: Work, 0, 4, 4, 0;
    /// The partitions that Kafka consumers read, kept between their fetches.
    fetch_sessions: Work, 0, 16, 4, 0;
    /// The buffers of uploads to the bucket.
    uploads: Work, 0, 32, 32, 0;
    /// The keys of the partition that is being compacted.
    compaction_keys: Work, 0, 16, 16, 0;
    /// The responses of mirrors' sources.
    mirror_sources: Work, 1, 16, 16, 0;
    /// What mirrors have read from their sources' schema registries.
    mirror_registries: Work, 0, 16, 16, 0;
    /// `Publish` requests of the Messages service.
    publishing: Work, 2, 16, 8, 1;
    /// What the Messages service has read for its streams.
    consuming: Work, 2, 16, 16, 1;
    /// Messages that were published to exchanges and are not stored yet.
    exchanges: Work, 2, 16, 4, 1;
    /// The messages of FIFO topics until their queues have them. Each partition of the journal has a share.
    fifo_topics: Work, 0, 16, 8, 0;
    /// The offsets and members of consumer groups. Each user is a holder.
    groups: Work, 8, 64, 16, 0, at_least::<MIN_GROUP_BYTES>;
    /// What partitions remember of idempotent producers. Each partition has a share.
    producers: Work, 2, 96, 48, 0;
    /// Transactional ids and their open transactions.
    transactional_ids: Work, 1, 32, 32, 0;
    /// The indexes and deliveries of queues.
    queue_state: Work, 6, 32, 16, 0;
    /// Large reads with which queues fill their indexes.
    queue_reads: Work, 1, 4, 4, 0;
    /// The bodies of messages that queues are about to deliver.
    body_cache: Cache, 4, 4, 4, 0, at_least::<MIN_BODY_CACHE_BYTES>;
    /// Temporary queues, without their messages.
    temporary_queues: Work, 1, 16, 12, 1;
    /// The messages of temporary queues. Each queue is a holder.
    temporary_messages: Work, 1, 72, 36, 2;
    /// Deduplication ids.
    deduplication: Work, 2, 32, 16, 0, with_released_window;
    /// Writes that wait for their deduplication.
    deduplicated_writes: Work, 1, 4, 4, 0;
}

fn spec(config: &BrokerConfig, name: &'static str, kind: PoolKind, parts: [u64; 4]) -> PoolSpec {
    let [guaranteed, capacity, per_holder, set_aside] =
        parts.map(|parts| config.memory_bytes / PARTS * parts);
    PoolSpec { name, kind, guaranteed, capacity, per_holder, set_aside }
}

fn guarantee_more<const BYTES: u64>(spec: PoolSpec, _: &BrokerConfig) -> PoolSpec {
    PoolSpec { guaranteed: spec.guaranteed + BYTES, ..spec }
}

fn at_least<const BYTES: u64>(spec: PoolSpec, _: &BrokerConfig) -> PoolSpec {
    PoolSpec { capacity: spec.capacity.max(BYTES), per_holder: spec.per_holder.max(BYTES / 2), ..spec }
}

/// How far bookies may fall behind even while other pools have the reserve, so that a short pause replaces none of them.
pub(super) fn min_bookie_backlog(config: &BrokerConfig) -> u64 {
    MIN_BACKLOG_BYTES.min(config.memory_bytes / 2)
}

fn with_min_backlog(spec: PoolSpec, config: &BrokerConfig) -> PoolSpec {
    PoolSpec { capacity: spec.capacity.max(min_bookie_backlog(config)), ..spec }
}

/// A window cannot continue in the log, so its size limits the rate of sends. Commit 27bdf8e allowed 3 million ids in each
/// partition, and the default budget must hold that for three of them.
fn with_released_window(spec: PoolSpec, config: &BrokerConfig) -> PoolSpec {
    let factor = if config.memory_bytes >= defaults::BROKER_MEMORY { 4 } else { 1 };
    PoolSpec { capacity: factor * spec.capacity, per_holder: factor * spec.per_holder, ..spec }
}

#[cfg(test)]
mod tests {
    use tidemill_memory::{Charge, Holder};
    use tidemill_partition_log::producers::{MAX_PRODUCERS, PRODUCER_BYTES};

    use super::*;

    const BUDGETS: [u64; 3] = [64 << 20, 256 << 20, 1 << 30];
    const STEP: usize = 16 << 10;

    fn pools(memory_bytes: u64) -> Pools {
        Pools::new(&BrokerConfig { memory_bytes, ..BrokerConfig::default() })
    }

    /// Takes all that one holder, or any number of them, can get.
    fn fill(pool: &Pool, holder: Option<&Holder>) -> Vec<Charge> {
        std::iter::from_fn(|| pool.try_charge(holder, STEP)).collect()
    }

    #[test]
    fn all_pools_together_stay_within_the_resident_limit() {
        for memory_bytes in BUDGETS {
            let all = pools(memory_bytes).all();
            let (caches, others): (Vec<_>, Vec<_>) = all.iter().partition(|pool| pool.spec().kind == Cache);
            let _full: Vec<_> = others.iter().map(|pool| fill(pool, None)).collect();
            assert!(caches.iter().all(|cache| cache.fit_cache(u64::MAX) == cache.spec().guaranteed));
            let used: u64 = all.iter().map(Pool::used).sum();
            // A pool without a guarantee still accepts one charge.
            let total = memory_bytes / 8 * 11 + BASE_CONNECTION_BYTES + BASE_CHANNEL_BYTES;
            let unguaranteed = all.iter().filter(|pool| pool.spec().guaranteed == 0).count();
            assert!(used.abs_diff(total) <= (unguaranteed * STEP) as u64, "{used} of {memory_bytes}");
            assert!(used + BASE_BYTES / 4 * 3 < max_resident_bytes(memory_bytes));
        }
    }

    #[test]
    fn each_pool_serves_a_modest_client_beside_a_greedy_one_while_the_reserve_is_used_up() {
        for index in 0..pools(BUDGETS[0]).all().len() {
            let all = pools(BUDGETS[0]).all();
            let pool = &all[index];
            let others = all
                .iter()
                .filter(|other| other.spec().kind != Cache && other.spec().name != pool.spec().name);
            let _reserve: Vec<_> = others.map(|other| fill(other, None)).collect();
            let greedy = Holder::default();
            let _all: Vec<_> = std::iter::from_fn(|| pool.try_charge_spare(Some(&greedy), STEP)).collect();
            assert!(pool.try_charge(Some(&Holder::default()), STEP).is_some(), "{pool:?}");
        }
    }

    #[test]
    fn one_connection_cannot_fill_a_pool_that_it_can_keep_open() {
        let Pools { connections, channels, requests, staged, responses, exchanges, .. } = pools(BUDGETS[0]);
        for pool in [connections, channels, requests, staged, responses, exchanges] {
            let _greedy = fill(&pool, Some(&Holder::default()));
            assert!(pool.try_charge(Some(&Holder::default()), 1 << 20).is_some(), "{pool:?}");
        }
    }

    #[test]
    fn hundreds_of_clients_can_connect_while_messages_have_the_reserve() {
        let Pools { connections, channels, staged, temporary_messages, .. } = pools(BUDGETS[0]);
        let _reserve = (fill(&staged, None), fill(&temporary_messages, None));
        assert_eq!(staged.room() / STEP as u64, 0);
        assert_eq!((connections.room() >> 20, channels.room() >> 20), (16, 7));
    }

    #[test]
    fn a_pool_on_its_own_reaches_its_documented_size() {
        let Pools { writes, tail_cache, queue_state, deduplication, staged, .. } = pools(1 << 30);
        assert_eq!(
            (writes.room(), tail_cache.fit_cache(0), staged.room()),
            (256 << 20, 256 << 20, 640 << 20)
        );
        assert_eq!((queue_state.limit(0), deduplication.limit(0)), (128 << 20, 512 << 20));
    }

    #[test]
    fn the_default_budget_holds_the_most_producers_of_a_partition() {
        let most = (MAX_PRODUCERS * PRODUCER_BYTES) as u64;
        assert!(pools(defaults::BROKER_MEMORY).producers.limit(most) > most);
    }

    #[test]
    fn the_budget_for_a_limit_fits_it() {
        for limit in [160 << 20, 256 << 20, 1_000_000_000] {
            assert!((limit - 3..=limit).contains(&max_resident_bytes(budget_within(limit))));
        }
    }
}
