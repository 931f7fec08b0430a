//! What can go wrong in a run.

use std::time::Duration;

use tidemill_runtime::io::{CrashPlan, OpKind};

/// What interrupts a rewrite. No simulated time passes during one, so no other fault can.
#[derive(Clone, Copy, Debug)]
pub enum Interruption {
    /// The machine loses power, with torn sectors.
    PowerLoss {
        /// The operations of the disk that still succeed.
        after: u64,
        /// How long the machine stays down.
        down: Duration,
    },
    /// The disk fills up.
    Full {
        /// The bytes that stay free.
        left: u64,
        /// How long it stays full.
        time: Duration,
    },
}

/// A fault. Hosts by name.
#[derive(Clone, Debug)]
pub enum Fault {
    /// Nothing gets through between the two.
    Cut(String, String),
    /// Nothing gets through from the first to the second.
    CutOneWay(String, String),
    /// Messages between the two wait.
    Hold(String, String),
    /// The link works again; what was held comes.
    Repair(String, String),
    /// Messages between the two take up to so long: later ones overtake earlier ones.
    Late(String, String, Duration),
    /// The process ends without a word and comes back; what was written stays.
    Kill(String),
    /// The machine loses power; what was not synced goes as the plan says.
    PowerLoss(String, CrashPlan),
    /// The process is told to stop in order.
    Stop(String),
    /// The host is started again.
    Start(String),
    /// The process stands still: its clocks, and everything that it sends or gets.
    Pause(String),
    /// It goes on.
    Wake(String, Duration),
    /// The member that leads the quorum by then hears nothing of the others for so long.
    Depose(Duration),
    /// What the host sends takes so much longer.
    Lag(String, Duration),
    /// The host gives up its connections and makes new ones, while what it sent is still on its way.
    GiveUp(String),
    /// The n-th next operation of this kind fails.
    DiskError(String, OpKind, u64),
    /// Each operation of the disk takes so much longer.
    Slow(String, Duration),
    /// No sync of the disk returns for so long. Nothing ends that earlier.
    HangSyncs(String, Duration),
    /// No read from a bookie's disk returns for so long. Nothing ends that earlier.
    HangReads(String, Duration),
    /// Large packets from the first to the second are lost until [`Self::Repair`]. Needs a [`crate::network::Network`].
    LoseLargePackets(String, String),
    /// The process gets its input only once in this interval. Needs a [`crate::network::Network`].
    Starve(String, Duration),
    /// The disk is full but for so many bytes.
    Full(String, u64),
    /// Like [`Self::Full`], but neither [`Self::Room`] nor the end of the faults undoes it.
    Shrink(String, u64),
    /// There is room again.
    Room(String),
    /// A bit of a segment flips, at rest: chosen by the number.
    Flip(String, u64),
    /// The same among the blocks of a rewritten segment.
    FlipPacked(String, u64),
    /// This happens to the bookie in the middle of the next rewrite in which it packs.
    WhilePacking(String, Interruption),
    /// The disk is replaced by an empty one while the process is down.
    Wipe(String, u64),
    /// The wall clock jumps, ms.
    Jump(String, i64),
    /// The clock runs too fast by so many parts per million.
    Skew(String, i64),
    /// The wall clock alone runs too fast by so many parts per million.
    Drift(String, i64),
    /// The wall clock shows the true time again, and both clocks run at the right rate.
    CorrectClock(String),
    /// The object store behaves like this from now on.
    Bucket(tidemill_offload::Faults),
    /// Everything works again and every host runs, but the clients continue as during faults.
    Heal,
    /// As soon as the trace has such a line, these come, each so much later.
    Upon(&'static str, Vec<(Duration, Fault)>),
}
