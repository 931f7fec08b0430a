//! What a bookie is told.

use std::{net::SocketAddr, path::PathBuf, time::Duration};

use serde::{Deserialize, Serialize};
use tidemill_runtime::defaults;
use tidemill_types::{Endpoint, erasure::ErasureTime};

use crate::error::BookieError;

/// Configuration of one bookie. Keys are flat and kebab-case; an unknown key is an error. Every number starts from
/// [`tidemill_runtime::defaults`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields, default)]
pub struct BookieConfig {
    /// Data directories, one per disk. Two on the same disk work but are slower. Default: `tidemill-data/bookie`.
    pub data_dirs: Vec<PathBuf>,
    /// Address of the gRPC server. Port 0 picks a free port. Default: `127.0.0.1:7450`.
    pub listen: SocketAddr,
    /// The `host:port` that brokers and other bookies connect to. Default: the bound address.
    pub advertise: Option<String>,
    /// Name in logs, metrics and status output. It does not identify the bookie's data. Default: `bookie-0`.
    pub name: String,
    /// Failure zone. Replicas are spread over zones. Default: none.
    pub zone: String,
    /// The machine that it runs on. Replicas are spread over nodes. Default: the variable `NODE_NAME`.
    pub node: String,
    /// The `host:port` of each member of the metadata quorum. Default: `127.0.0.1:7450`.
    pub meta: Vec<String>,
    /// Size of a segment file, in bytes. Default: 256 MiB.
    pub segment_bytes: u64,
    /// Size of a disk's first segment, in bytes. It is rounded up to 1 MiB. Later segments and the reserve then grow with the disk's
    /// use. Default: 0, which gives both their full sizes from the start.
    pub first_segment_bytes: u64,
    /// Most data written with one disk sync, in bytes. A larger entry is synced alone. Default: 4 MiB.
    pub group_bytes: usize,
    /// Largest entry including its header, in bytes. Default: 8 MiB.
    pub max_entry_bytes: usize,
    /// Writes that may queue for one disk before more are rejected as overloaded, in bytes. Default: 64 MiB.
    pub add_queue_bytes: usize,
    /// Unacknowledged writes per connection before more are rejected as overloaded, in bytes. Default: 64 MiB.
    pub connection_add_bytes: usize,
    /// Read responses in flight per connection, in bytes. Default: 32 MiB.
    pub read_in_flight_bytes: usize,
    /// Concurrent control requests, such as fences, over all connections. Default: 4096.
    pub control_queue: usize,
    /// Cache for the indexes of sealed segments, in bytes. Default: 64 MiB.
    pub index_cache_bytes: usize,
    /// Cache for the newest entries of each disk, in bytes. Default: 16 MiB.
    pub recent_bytes: usize,
    /// Concurrent metadata reads that validate the first write to a ledger. Default: 32.
    pub first_touch_reads: usize,
    /// Usage of the fullest disk at which the bookie becomes read-only, in percent. Default: 95.
    pub disk_read_only_percent: u8,
    /// Disk usage below which a read-only bookie accepts writes again, in percent. Default: 90.
    pub disk_read_write_percent: u8,
    /// Disk usage at which no new segment is created, even for ledger recovery, in percent. Default: 98.
    pub disk_recovery_stop_percent: u8,
    /// Space reserved on each disk for fencing, deletion and ledger recovery when it is full, in bytes. At most
    /// one segment is reserved. Default: 32 MiB.
    pub disk_reserve_bytes: u64,
    /// A sealed segment with less live data than this is rewritten to free space, in percent. The share rises as a disk
    /// fills beyond 75%. Default: 50.
    pub rewrite_live_percent: u8,
    /// Rate limit for rewriting segments, in bytes per second. Sorting the smallest batches exceeds it to keep up with
    /// writes. Default: 32 MiB, and eight times as much while the bookie is read-only.
    pub rewrite_bytes_per_second: u64,
    /// Whether segments with small batches are sorted by ledger. Rewrites that free space run in any case. Default: true.
    pub sort_segments: bool,
    /// Whether rewrites pack small entries into blocks. Default: true.
    pub pack_entries: bool,
    /// Whether the files of removed segments are overwritten by new ones, which makes small syncs cheaper. Default: true.
    pub reuse_segments: bool,
    /// Rate limit for all re-replication to this bookie, in bytes per second. Default: 0, which is no limit.
    pub repair_bytes_per_second: u64,
    /// Rate limit for the replicas that move here to balance the bookies or to improve the spread, in bytes per second.
    /// Default: 32 MiB.
    pub balance_bytes_per_second: u64,
    /// Time between garbage collection passes, in milliseconds. A read-only bookie runs one at least every 15
    /// seconds. Default: 10 minutes.
    pub gc_pass_ms: u64,
    /// Time within which deleted records are erased, in milliseconds. Default: 30 days; 0 is none.
    pub erasure_time_ms: u64,
    /// Time between the starts of two scrubs, which verify all stored data, in milliseconds. Default: 7 days.
    pub scrub_interval_ms: u64,
    /// Rate limit for scrubbing, in bytes per second. Default: 16 MiB.
    pub scrub_bytes_per_second: u64,
    /// Whether the bookie stays unready until the replicas of a disk that it replaces are rebuilt. This is no setting: it is true in
    /// a pod, whose readiness lets the next one be evicted. On a machine, the rebuild may not begin for an hour.
    #[serde(skip)]
    pub waits_for_refill: bool,
    /// Whether the bookie refuses empty disks until the bookie that it would replace is declared lost. This is no setting: it is
    /// true on a machine, where a disk that is not mounted looks like an empty one.
    #[serde(skip)]
    pub may_lack_its_mount: bool,
}

impl Default for BookieConfig {
    fn default() -> Self {
        Self {
            data_dirs: vec![PathBuf::from("tidemill-data/bookie")],
            listen: SocketAddr::from(([127, 0, 0, 1], defaults::PORT_GRPC)),
            advertise: None,
            name: "bookie-0".to_owned(),
            zone: String::new(),
            node: String::new(),
            meta: vec![format!("127.0.0.1:{}", defaults::PORT_GRPC)],
            segment_bytes: defaults::SEGMENT_BYTES,
            first_segment_bytes: 0,
            group_bytes: defaults::GROUP_BYTES,
            max_entry_bytes: defaults::MAX_ENTRY_BYTES,
            add_queue_bytes: defaults::ADD_QUEUE_BYTES,
            connection_add_bytes: defaults::ADD_QUEUE_BYTES,
            read_in_flight_bytes: defaults::READ_IN_FLIGHT_BYTES,
            control_queue: defaults::CONTROL_QUEUE,
            index_cache_bytes: defaults::SEALED_INDEX_CACHE,
            recent_bytes: defaults::RECENT_BYTES,
            first_touch_reads: 32,
            disk_read_only_percent: defaults::DISK_READ_ONLY_PERCENT,
            disk_read_write_percent: defaults::DISK_READ_WRITE_PERCENT,
            disk_recovery_stop_percent: defaults::DISK_RECOVERY_STOP_PERCENT,
            disk_reserve_bytes: defaults::DISK_RESERVE_BYTES,
            rewrite_live_percent: defaults::REWRITE_LIVE_PERCENT,
            rewrite_bytes_per_second: defaults::REWRITE_BYTES_PER_SECOND,
            sort_segments: true,
            pack_entries: true,
            reuse_segments: true,
            repair_bytes_per_second: defaults::REPAIR_BYTES_PER_SECOND,
            balance_bytes_per_second: defaults::BALANCE_BYTES_PER_SECOND,
            gc_pass_ms: u64::try_from(defaults::GC_PASS.as_millis()).unwrap_or(600_000),
            erasure_time_ms: ErasureTime::DEFAULT_MS,
            scrub_interval_ms: u64::try_from(defaults::SCRUB_INTERVAL.as_millis()).unwrap_or(604_800_000),
            scrub_bytes_per_second: defaults::SCRUB_BYTES_PER_SECOND,
            waits_for_refill: false,
            may_lack_its_mount: false,
        }
    }
}

/// Room for what stands beside the largest entry in a message: others up to the length at which a message is closed, and
/// the fields around them.
const MESSAGE_EXTRA: usize = 2 << 20;

impl BookieConfig {
    /// `group-bytes`, or less where a segment would not hold two such groups with a largest entry each.
    pub(crate) fn fitting_group_bytes(&self) -> usize {
        let half = usize::try_from(self.segment_bytes / 2).unwrap_or(usize::MAX);
        self.group_bytes.min(half.saturating_sub(self.max_entry_bytes))
    }

    /// Largest gRPC message, bytes.
    pub(crate) fn max_message_bytes(&self) -> usize {
        self.max_entry_bytes + MESSAGE_EXTRA
    }

    /// Checks ranges and how the values fit together.
    ///
    /// # Errors
    /// [`BookieError::Config`] with the key and what is allowed.
    pub fn check(&self) -> Result<(), BookieError> {
        let refuse = |key: &'static str, why: String| Err(BookieError::Config { key, why });
        if self.data_dirs.is_empty() || self.data_dirs.len() > MAX_LANES {
            return refuse("data-dirs", format!("expected 1 to {MAX_LANES} directories, one per disk"));
        }
        for (i, dir) in self.data_dirs.iter().enumerate() {
            if self.data_dirs[..i].contains(dir) {
                return refuse("data-dirs", format!("{} is named twice", dir.display()));
            }
        }
        if self.meta.is_empty() {
            return refuse("meta", "expected at least one host:port of the metadata quorum".to_owned());
        }
        if !(1..=MAX_NAME).contains(&self.name.len()) {
            return refuse("name", format!("expected 1 to {MAX_NAME} bytes"));
        }
        if self.node.len() > MAX_NAME {
            return refuse("node", format!("expected at most {MAX_NAME} bytes"));
        }
        if let Some(text) = &self.advertise
            && parse_endpoint(text).is_none()
        {
            return refuse("advertise", format!("{text:?} is not host:port"));
        }
        if self.advertise.is_none() && self.listen.ip().is_unspecified() {
            return refuse(
                "advertise",
                format!(
                    "required, because other processes cannot connect to the listen address {}",
                    self.listen
                ),
            );
        }
        let (low, high, stop) =
            (self.disk_read_write_percent, self.disk_read_only_percent, self.disk_recovery_stop_percent);
        if !(low < high && high < stop && stop <= 100) {
            return refuse(
                "disk-read-only-percent",
                format!(
                    "expected disk-read-write-percent ({low}) < disk-read-only-percent ({high}) < disk-recovery-stop-percent ({stop}) <= 100"
                ),
            );
        }
        if self.disk_reserve_bytes < MIN_RESERVE {
            return refuse("disk-reserve-bytes", format!("expected at least {MIN_RESERVE} bytes"));
        }
        if self.rewrite_live_percent > 90 {
            return refuse("rewrite-live-percent", "expected 0 to 90".to_owned());
        }
        ErasureTime::check_ms(self.erasure_time_ms)
            .or_else(|why| refuse("erasure-time-ms", why.to_owned()))?;
        let entry = self.max_entry_bytes;
        if !(1 << 10..=MAX_ENTRY_CEILING).contains(&entry) {
            return refuse("max-entry-bytes", format!("expected 1024 to {MAX_ENTRY_CEILING} bytes"));
        }
        if self.add_queue_bytes < entry
            || self.connection_add_bytes < entry
            || self.read_in_flight_bytes < entry
        {
            return refuse(
                "add-queue-bytes",
                "add-queue-bytes, connection-add-bytes and read-in-flight-bytes must each be at least max-entry-bytes"
                    .to_owned(),
            );
        }
        let least = (entry as u64 + self.group_bytes.min(1 << 20) as u64).saturating_mul(2);
        if self.segment_bytes < least {
            return refuse(
                "segment-bytes",
                format!(
                    "{} is too small; expected at least {least}, which is 2 * (max-entry-bytes + min(group-bytes, 1 MiB))",
                    self.segment_bytes
                ),
            );
        }
        for (key, value) in [
            ("group-bytes", self.group_bytes as u64),
            ("control-queue", self.control_queue as u64),
            ("first-touch-reads", self.first_touch_reads as u64),
            ("rewrite-bytes-per-second", self.rewrite_bytes_per_second),
            ("balance-bytes-per-second", self.balance_bytes_per_second),
            ("gc-pass-ms", self.gc_pass_ms),
            ("scrub-interval-ms", self.scrub_interval_ms),
            ("scrub-bytes-per-second", self.scrub_bytes_per_second),
        ] {
            if value == 0 {
                return refuse(key, "expected a value above 0".to_owned());
            }
        }
        Ok(())
    }

    /// Time between two passes of garbage collection.
    #[must_use]
    pub fn gc_pass(&self) -> Duration {
        ErasureTime::limit(self.erasure(), Duration::from_millis(self.gc_pass_ms))
    }

    pub(crate) fn erasure(&self) -> Option<ErasureTime> {
        ErasureTime::from_ms(self.erasure_time_ms)
    }

    /// Time between the starts of two scrubs.
    #[must_use]
    pub fn scrub_interval(&self) -> Duration {
        Duration::from_millis(self.scrub_interval_ms)
    }

    /// What is told to others as the address, given the bound one.
    #[must_use]
    pub fn endpoint(&self, bound: SocketAddr) -> Endpoint {
        self.advertise
            .as_deref()
            .and_then(parse_endpoint)
            .unwrap_or_else(|| Endpoint { host: bound.ip().to_string(), port: bound.port() })
    }
}

/// Most lanes of a bookie.
const MAX_LANES: usize = 64;
/// Least reserve of a lane, bytes: some groups of fences and the index behind them.
const MIN_RESERVE: u64 = 64 << 10;
/// Longest name, bytes.
const MAX_NAME: usize = 253;
/// Ceiling of the largest entry, bytes: the format's own ceiling of a body, less room for the header.
const MAX_ENTRY_CEILING: usize = 64 << 20;

/// `host:port`, an IPv6 host in brackets. Port 0 stands for "as bound" nowhere, so it is refused.
fn parse_endpoint(text: &str) -> Option<Endpoint> {
    let (host, port) = text.rsplit_once(':')?;
    let host = host.strip_prefix('[').and_then(|h| h.strip_suffix(']')).unwrap_or(host);
    let port = port.parse().ok().filter(|&p| p != 0)?;
    (!host.is_empty()).then(|| Endpoint { host: host.to_owned(), port })
}

#[cfg(test)]
mod tests {
    use tidemill_runtime::config::Layers;

    use super::*;

    #[test]
    fn defaults_are_valid_and_survive_the_layers() {
        let d = BookieConfig::default();
        d.check().unwrap();
        let mut layers = Layers::new(&d).unwrap();
        layers.flag("data-dirs", "/a,/b").unwrap();
        layers.flag("advertise", "bookie-0.bookie:7450").unwrap();
        let c: BookieConfig = layers.build().unwrap();
        assert_eq!(c.data_dirs, [PathBuf::from("/a"), "/b".into()]);
        assert_eq!(
            c.endpoint("127.0.0.1:9".parse().unwrap()),
            Endpoint { host: "bookie-0.bookie".into(), port: 7450 }
        );
        assert!(layers.flag("data-dir", "/a").is_err());
    }

    #[test]
    fn values_that_do_not_fit_are_named() {
        let refused = |change: fn(&mut BookieConfig)| {
            let mut c = BookieConfig::default();
            change(&mut c);
            c.check().unwrap_err().to_string()
        };
        assert!(refused(|c| c.data_dirs.clear()).contains("data-dirs"));
        assert!(refused(|c| c.data_dirs = vec!["a".into(), "a".into()]).contains("named twice"));
        assert!(refused(|c| c.disk_read_write_percent = 96).contains("disk-read-only-percent"));
        assert!(refused(|c| c.segment_bytes = 1 << 20).contains("segment-bytes"));
        assert!(refused(|c| c.advertise = Some("nonsense".into())).contains("advertise"));
        assert!(refused(|c| c.listen = "0.0.0.0:1".parse().unwrap()).contains("advertise"));
        assert!(refused(|c| c.node = "n".repeat(254)).contains("node"));
        assert!(refused(|c| c.erasure_time_ms = 1_000).contains("erasure-time-ms"));
        assert!(refused(|c| c.gc_pass_ms = 0).contains("gc-pass-ms"));
        assert!(refused(|c| c.balance_bytes_per_second = 0).contains("balance-bytes-per-second"));
        assert!(refused(|c| c.disk_reserve_bytes = 4096).contains("disk-reserve-bytes"));
    }

    #[test]
    fn endpoints() {
        assert_eq!(parse_endpoint("[::1]:7").unwrap(), Endpoint { host: "::1".into(), port: 7 });
        assert!(
            parse_endpoint(":7").is_none()
                && parse_endpoint("a:0").is_none()
                && parse_endpoint("a").is_none()
        );
    }

    #[test]
    fn groups_give_way_to_small_segments() {
        let c = BookieConfig { segment_bytes: 20 << 20, ..BookieConfig::default() };
        c.check().unwrap();
        assert_eq!(c.fitting_group_bytes(), 2 << 20);
    }
}
