//! `tidemill bookie`.

use tidemill_bookie::{BookieConfig, BookieError, BookieHandle};
use tidemill_cli_common::error::{CliError, start_failed};
use tidemill_runtime::{Metrics, Supervisor};

use super::{predecessor, role::Role};

/// Stores ledgers.
pub(crate) struct Bookie;

impl Role for Bookie {
    type Config = BookieConfig;
    type Handle = BookieHandle;
    const NAME: &'static str = "bookie";
    const SERVES_READERS: bool = true;
    // Lanes and reads have threads of their own, and a worker that wakes up wakes an idle one to look for more work (docs/data-path.md).
    const CORES_PER_WORKER: usize = 2;
    const KEYS: &'static [(&'static str, &'static str)] = &[
        ("data-dirs", "Data directories, one per disk, comma-separated"),
        ("listen", "Listen address of the gRPC server"),
        ("advertise", "Address that brokers connect to [default: the listen address]"),
        ("name", "Display name, such as bookie-0"),
        ("zone", "Failure zone, used to spread replicas"),
        ("node", "Machine that it runs on, used to spread replicas [default: $NODE_NAME]"),
        ("meta", "Addresses of the metadata quorum's members, comma-separated"),
        ("segment-bytes", "Maximum size of a segment file"),
        (
            "first-segment-bytes",
            "Size of the first segment, after which segments and the reserve grow with use; 0 starts at full size",
        ),
        ("group-bytes", "Maximum size of a group commit"),
        ("max-entry-bytes", "Maximum size of an entry, including its header"),
        ("add-queue-bytes", "Maximum queued writes per disk"),
        ("connection-add-bytes", "Maximum unacknowledged writes per connection"),
        ("read-in-flight-bytes", "Maximum unsent read responses per connection"),
        ("control-queue", "Maximum number of concurrent control requests"),
        ("index-cache-bytes", "Size of the index cache for sealed segments"),
        (
            "first-touch-reads",
            "Maximum number of concurrent metadata lookups for ledgers that are new to this bookie",
        ),
        ("disk-read-only-percent", "Disk usage at which the bookie becomes read-only"),
        ("disk-read-write-percent", "Disk usage below which the bookie accepts writes again"),
        ("disk-reserve-bytes", "Space reserved on each disk for fencing, deletion and recovery"),
        ("disk-recovery-stop-percent", "Disk usage at which recovery writes also stop"),
        ("recent-bytes", "Size of the cache of recent entries, per disk"),
        ("scrub-interval-ms", "Interval between scrubs, which verify the checksums of all stored data"),
        ("scrub-bytes-per-second", "Maximum read rate of a scrub, per second"),
        (
            "rewrite-live-percent",
            "A sealed segment with less live data is rewritten, and others too as the disk fills; 0 turns off sorting, and all rewriting except for erasure",
        ),
        (
            "rewrite-bytes-per-second",
            "Maximum rate of segment rewrites, per second; sorting the smallest batches may exceed it, and a full disk raises the default eightfold",
        ),
        (
            "sort-segments",
            "Sort segments with small batches by ledger, which speeds up replays and writes the data twice",
        ),
        (
            "pack-entries",
            "Pack small batches into blocks when a segment is rewritten, which saves space and speeds up replays",
        ),
        ("reuse-segments", "Reuse the files of removed segments, which makes small writes cheaper"),
        (
            "repair-bytes-per-second",
            "Maximum rate at which repairs and drains copy data to this bookie, per second; 0 disables the limit",
        ),
        (
            "balance-bytes-per-second",
            "Maximum rate at which data moves to this bookie to balance or spread replicas, per second",
        ),
        (
            "erasure-time-ms",
            "Time within which deleted records are erased; give all bookies and brokers the same value, or 0 for none",
        ),
        ("gc-pass-ms", "Interval between garbage collections"),
    ];

    fn defaults_within(memory_limit: u64) -> BookieConfig {
        let config = BookieConfig::default();
        let part = |divisor: u64| usize::try_from(memory_limit / divisor).unwrap_or(usize::MAX);
        // A queue must hold the largest entry.
        let queue = |default: usize, divisor| part(divisor).clamp(config.max_entry_bytes, default);
        BookieConfig {
            add_queue_bytes: queue(config.add_queue_bytes, 8),
            connection_add_bytes: queue(config.connection_add_bytes, 8),
            read_in_flight_bytes: queue(config.read_in_flight_bytes, 16),
            index_cache_bytes: config.index_cache_bytes.min(part(8)),
            recent_bytes: config.recent_bytes.min(part(32)),
            ..config
        }
    }

    fn locate(defaults: &mut BookieConfig, node: String, _zone: String) {
        defaults.node = node;
    }

    fn start_own_threads() -> std::io::Result<()> {
        tidemill_bookie::start_session_thread()
    }

    fn allocator_settings(_config: &BookieConfig) -> Option<String> {
        Some(super::allocator::for_bookie(super::allocator::cpus()))
    }

    fn runs_without_up(config: &mut BookieConfig) {
        // A pod does not start without its volumes, and `up` keeps its bookies in the same directory as their quorum.
        config.may_lack_its_mount = !is_in_pod();
    }

    fn check(config: &BookieConfig) -> Result<(), CliError> {
        config.check().map_err(|e| start_failed(Self::NAME, &e.to_string(), e.code()))
    }

    async fn start(
        config: BookieConfig,
        sup: &Supervisor,
        metrics: &Metrics,
    ) -> Result<BookieHandle, CliError> {
        let config = BookieConfig { waits_for_refill: is_in_pod(), ..config };
        let start = || tidemill_bookie::start(config.clone(), sup, metrics);
        predecessor::after(sup, Self::NAME, start, |e| matches!(e, BookieError::Held(_)))
            .await
            .map_err(|e| start_failed(Self::NAME, &e.to_string(), e.code()))
    }

    async fn stop(handle: BookieHandle) {
        handle.stop().await;
    }

    fn describe(handle: &BookieHandle) -> String {
        format!("bookie {} on {}", handle.id(), handle.addr())
    }
}

fn is_in_pod() -> bool {
    // The kubelet sets this in every pod, so no pod template has to change, and none has a flag that 0.6.0 rejects.
    std::env::var_os("KUBERNETES_SERVICE_HOST").is_some()
}
