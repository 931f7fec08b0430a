//! The work that every system does.

use std::time::Duration;

use crate::{args::Args, machine::process::Blow};

/// One piece.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Work {
    pub(crate) kind: Kind,
    pub(crate) record_bytes: u64,
    pub(crate) partitions: u32,
    pub(crate) batch_bytes: u64,
    pub(crate) linger: Duration,
    pub(crate) warmup: Duration,
    pub(crate) time: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// As fast as acknowledgements allow.
    Throughput,
    /// So many records a second beside other work.
    Beside(u64),
    /// So many records a second.
    Latency(u64),
    /// The same, on a topic that the steps of all rates share.
    Step(u64),
    /// So many records a second, with a reader.
    EndToEnd(u64),
    /// Reads from the start what the throughput work before it has written.
    CatchUp(Reading),
    /// So many records a second while the owner of some of the partitions is struck.
    Failover(Blow, u64),
}

/// How a reader finds the system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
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
/// Records in each topic of the round that measures transactions.
pub(crate) const TRANSACTION_RECORDS: u64 = 10_000;

impl Work {
    /// Records a second; 0 where it is not paced.
    pub(crate) fn rate(&self) -> u64 {
        match self.kind {
            Kind::Beside(rate)
            | Kind::Latency(rate)
            | Kind::Step(rate)
            | Kind::EndToEnd(rate)
            | Kind::Failover(_, rate) => rate,
            Kind::Throughput | Kind::CatchUp(_) => 0,
        }
    }

    /// What load clients call it.
    pub(crate) fn mode(&self) -> &'static str {
        match self.kind {
            Kind::Throughput | Kind::Beside(_) | Kind::Latency(_) | Kind::Step(_) | Kind::Failover(..) => {
                "produce"
            }
            Kind::EndToEnd(_) => "e2e",
            Kind::CatchUp(_) => "consume",
        }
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
            Kind::Latency(_) => "ack",
            Kind::Step(_) => return "steps".to_owned(),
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

/// Records of 100 bytes at full speed, to 8 partitions.
pub(crate) fn reference(args: &Args) -> Work {
    writing(args.time(), 100, 8)
}

/// The same batches at a fixed rate, with a linger of 1 ms. It is short, because a search takes several.
pub(crate) fn step(args: &Args, rate: u64) -> Work {
    let linger = Duration::from_millis(1);
    Work { kind: Kind::Step(rate), linger, ..writing(args.time() * 3 / 5, 100, 8) }
}

/// When the owner is struck, after the warm-up.
pub(crate) const STRUCK_AFTER: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reader_reads_the_topic_of_the_writer_before_it() {
        let [write, read, paced] = run_in(Duration::from_secs(6)).map(|work| work.topic());
        assert_eq!(write, read);
        assert_ne!(write, paced);
        assert_ne!(write, reference(&Args::of(&["--page"])).topic());
    }
}
