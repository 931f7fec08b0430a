//! The work that every system does.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::args::Args;

/// One piece.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Work {
    pub(crate) kind: Kind,
    pub(crate) record_bytes: u64,
    pub(crate) partitions: u32,
    pub(crate) batch_bytes: u64,
    pub(crate) linger: Duration,
    pub(crate) warmup: Duration,
    pub(crate) time: Duration,
}

/// What befalls the owner of partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Blow {
    /// `kill -9`: its sockets close.
    Kill,
    /// SIGSTOP: it says nothing any more, and the kernel goes on answering for it.
    Freeze,
}

impl Blow {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Kill => "kill -9",
            Self::Freeze => "SIGSTOP",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Kind {
    /// As fast as acknowledgements allow.
    Throughput,
    /// So many records a second beside other work.
    Beside(u64),
    /// So many records a second.
    Latency(Load, u64),
    /// The same, with a reader.
    EndToEnd(u64),
    /// Reads from the start what the throughput work before it has written.
    CatchUp(Reading),
    /// So many records a second while the owner of some of the partitions is struck.
    Failover(Blow, u64),
}

/// Where a rate comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Load {
    /// [`TRICKLE`].
    Trickle,
    /// The same beside an empty loop of the lowest priority on each core: the least that a writer loses to a neighbour that takes all
    /// processor time, as a reader does, however far that one is set back.
    BesideLoops,
    /// Half of the highest rate of the weakest peer.
    HalfOfWeakest,
    /// So many percent of our highest rate.
    OfOurs(u8),
}

/// How a reader finds the system.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Reading {
    /// The page cache has nothing of its files.
    Disk,
    /// The same was read just before.
    Cache,
    /// As from the disk, while a [`TRICKLE`] is written to another topic.
    BesideWriter,
}

/// Records a second at which each travels alone.
pub(crate) const TRICKLE: u64 = 1_000;
/// Bytes of undecided records that a client may hold, the same for all that can be told.
pub(crate) const MEMORY: u64 = 32 << 20;
/// Batches of a partition, or requests of a connection, in flight.
pub(crate) const IN_FLIGHT: u32 = 5;

impl Work {
    /// Its name in tables, and of its topic.
    pub(crate) fn name(&self) -> String {
        let size = match self.record_bytes {
            n if n >= 1 << 10 => format!("{} KiB", n >> 10),
            n => format!("{n} B"),
        };
        let partitions = match self.partitions {
            1 => "1 partition".to_owned(),
            n => format!("{n} partitions"),
        };
        match self.kind {
            Kind::Throughput => format!("write {size}, {partitions}"),
            Kind::Beside(_) => "writer beside".to_owned(),
            Kind::CatchUp(Reading::Disk) => format!("read {size} from disk"),
            Kind::CatchUp(Reading::Cache) => format!("read {size} from cache"),
            Kind::CatchUp(Reading::BesideWriter) => format!("read {size} from disk beside a writer"),
            Kind::Latency(Load::Trickle, rate) => format!("acknowledge {rate}/s, {size}"),
            Kind::Latency(Load::BesideLoops, rate) => format!("acknowledge {rate}/s beside busy loops"),
            Kind::Latency(Load::HalfOfWeakest, rate) => format!("acknowledge {rate}/s, half of the weakest"),
            Kind::Latency(Load::OfOurs(share), rate) => format!("acknowledge {rate}/s, {share} % of ours"),
            Kind::EndToEnd(rate) => format!("end to end {rate}/s, {size}"),
            Kind::Failover(blow, _) => format!("failover after {} of an owner", blow.name()),
        }
    }

    /// Records a second; 0 where it is not paced.
    pub(crate) fn rate(&self) -> u64 {
        match self.kind {
            Kind::Beside(rate) | Kind::Latency(_, rate) | Kind::EndToEnd(rate) | Kind::Failover(_, rate) => {
                rate
            }
            Kind::Throughput | Kind::CatchUp(_) => 0,
        }
    }

    /// The same in bytes of values.
    pub(crate) fn bytes_per_second(&self) -> u64 {
        self.rate() * self.record_bytes
    }

    /// What load clients call it.
    pub(crate) fn mode(&self) -> &'static str {
        match self.kind {
            Kind::Throughput | Kind::Beside(_) | Kind::Latency(..) | Kind::Failover(..) => "produce",
            Kind::EndToEnd(_) => "e2e",
            Kind::CatchUp(_) => "consume",
        }
    }

    pub(crate) fn is_for_peers(&self) -> bool {
        !matches!(self.kind, Kind::Latency(Load::OfOurs(_) | Load::BesideLoops, _))
    }

    /// What is written meanwhile, until it is stopped.
    pub(crate) fn writer_beside(&self) -> Option<Self> {
        (self.kind == Kind::CatchUp(Reading::BesideWriter)).then(|| Self {
            kind: Kind::Beside(TRICKLE),
            linger: Duration::ZERO,
            time: self.time * 3,
            ..*self
        })
    }

    /// Characters that every system allows.
    pub(crate) fn topic(&self) -> String {
        let kind = match self.kind {
            // The reader reads what the writer wrote.
            Kind::Throughput | Kind::CatchUp(_) => "write",
            Kind::Beside(_) => "beside",
            Kind::Latency(Load::Trickle, _) => "ack",
            Kind::Latency(Load::BesideLoops, _) => "loops",
            Kind::Latency(..) => "paced",
            Kind::EndToEnd(_) => "e2e",
            Kind::Failover(..) => "failover",
        };
        format!("{kind}-{}-{}-{}", self.rate(), self.record_bytes, self.partitions)
    }
}

/// As fast as it goes; the base of all other work.
fn writing(time: Duration, record_bytes: u64, partitions: u32) -> Work {
    Work {
        kind: Kind::Throughput,
        record_bytes,
        partitions,
        batch_bytes: 256 << 10,
        linger: Duration::from_millis(5),
        warmup: time / 3,
        time,
    }
}

/// Each record is sent at once.
pub(crate) fn at_once(kind: Kind, time: Duration) -> Work {
    Work { kind, linger: Duration::ZERO, ..writing(time, 100, 8) }
}

/// For a system that was just started. A Java virtual machine compiles what has run often: full batches do that for the code of
/// each record, and only many small requests do it for the code of each request; readers have their own of both.
pub(crate) fn run_in(time: Duration) -> [Work; 3] {
    // No measured work has so many partitions, so the topic is another one.
    let full = writing(time / 3, 100, 6);
    let read = Work { kind: Kind::CatchUp(Reading::Cache), time: time / 6, ..full };
    [full, read, at_once(Kind::EndToEnd(2 * TRICKLE), time / 2)].map(|w| Work { warmup: Duration::ZERO, ..w })
}

/// The work whose rate the paced one is measured by.
pub(crate) fn reference(args: &Args) -> Work {
    writing(args.time(), 100, 8)
}

/// Latencies at shares of the highest rates, which are those of the weakest peer and our own.
pub(crate) fn paced(args: &Args, weakest: Option<f64>, ours: Option<f64>) -> Vec<Work> {
    let at = |(load, highest, share): (Load, Option<f64>, f64)| {
        let kind = Kind::Latency(load, round(highest? * share));
        let work = Work { kind, linger: Duration::from_millis(1), ..reference(args) };
        (work.rate() > 0 && args.wants(&work.name())).then_some(work)
    };
    let loads =
        [(Load::HalfOfWeakest, weakest, 0.5), (Load::OfOurs(50), ours, 0.5), (Load::OfOurs(80), ours, 0.8)];
    loads.into_iter().filter_map(at).collect()
}

/// Down to two digits: the name of the work is the same for rates that are as good as equal.
fn round(rate: f64) -> u64 {
    let unit = 10_f64.powf((rate.max(1.0).log10().floor() - 1.0).max(0.0));
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "a rate is positive and far below 2^53"
    )]
    let units = (rate / unit) as u64;
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a power of ten")]
    let unit = unit as u64;
    units * unit
}

/// When the owner is struck, after the warm-up.
pub(crate) const STRUCK_AFTER: Duration = Duration::from_secs(2);

/// A round's work in its order: the light one first, since a disk is slow for a while after a full load.
pub(crate) fn all(args: &Args, paced: &[Work]) -> Vec<Work> {
    let write = |record_bytes, partitions| writing(args.time(), record_bytes, partitions);
    let read = |reading| Work { kind: Kind::CatchUp(reading), ..reference(args) };
    // The client waits for late answers beyond its time.
    let failover = |blow| at_once(Kind::Failover(blow, TRICKLE), args.time() + STRUCK_AFTER);
    let mut all = [
        Kind::EndToEnd(TRICKLE),
        Kind::Latency(Load::Trickle, TRICKLE),
        Kind::Latency(Load::BesideLoops, TRICKLE),
    ]
    .map(|k| at_once(k, args.time()))
    .to_vec();
    all.extend_from_slice(paced);
    all.push(reference(args));
    all.extend([Reading::Disk, Reading::Cache, Reading::BesideWriter].map(read));
    all.push(write(1 << 10, 8));
    if !args.quick {
        all.extend([write(64 << 10, 8), write(100, 1), write(100, 64), write(100, 1_000)]);
    }
    all.extend([Blow::Kill, Blow::Freeze].map(failover));
    let reads = all.iter().any(|w| matches!(w.kind, Kind::CatchUp(_)) && args.wants(&w.name()));
    all.retain(|w| args.wants(&w.name()) || reads && [reference(args), read(Reading::Disk)].contains(w));
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_unique_and_topics_are_plain() {
        let args = Args::of(&[]);
        let all = all(&args, &paced(&args, Some(2e3), Some(2e3)));
        let mut names: Vec<_> = all.iter().map(Work::name).collect();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), all.len());
        assert!(all.iter().all(|w| w.topic().chars().all(|c| c.is_ascii_alphanumeric() || c == '-')));
    }

    #[test]
    fn rates_follow_what_was_measured() {
        let rates = |flags: &[&str], weakest| -> Vec<_> {
            let all = paced(&Args::of(flags), weakest, Some(2_531_000.0));
            all.iter().map(|w| (w.rate(), w.is_for_peers())).collect()
        };
        assert_eq!(rates(&[], Some(66_123.0)), [(33_000, true), (1_200_000, false), (2_000_000, false)]);
        assert_eq!(rates(&["--skip=80 %"], None), [(1_200_000, false)]);
        assert_eq!(rates(&["--only=failover"], Some(1e6)), []);
    }

    #[test]
    fn a_reader_reads_what_the_last_writer_wrote() {
        for flags in [&[][..], &["--quick"], &["--only=cache"]] {
            let all = all(&Args::of(flags), &[]);
            let at = all.iter().position(|w| w.kind == Kind::CatchUp(Reading::Cache)).unwrap();
            assert_eq!(all[at - 1].kind, Kind::CatchUp(Reading::Disk));
            assert_eq!((all[at - 2].kind, all[at - 2].topic()), (Kind::Throughput, all[at].topic()));
        }
    }
}
