//! What the driver asks of bookies. gRPC implements it; tests put bookies of the model's kind behind it.

mod grpc;

use bytes::Bytes;
use futures::{future::BoxFuture, stream::BoxStream};
use tidemill_types::{BookieId, ClusterId, Endpoint, EntryId, Incarnation, LedgerId, RunPiece};
use tokio::sync::mpsc;

pub use self::grpc::{GrpcTransport, held, read_item};
use crate::core::{AddAnswer, FenceAnswer, ReadAnswer, Unknown, repair::Held};

/// Whom a request means (R26) and where it listens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    /// The cluster.
    pub cluster: ClusterId,
    /// The expected uuid.
    pub bookie: BookieId,
    /// The expected process.
    pub incarnation: Incarnation,
    /// Its address.
    pub endpoint: Endpoint,
}

/// An add on the wire.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WireAdd {
    /// Unique on the stream; stands for the attempt (R10).
    pub request_id: u64,
    /// The encoded entry.
    pub entry: Bytes,
    /// Whether it may use the headroom of a full disk.
    pub essential: bool,
}

/// One message of a stream of adds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AddBatch {
    /// Adds of any ledgers.
    pub adds: Vec<WireAdd>,
    /// Explicit LACs, which share the sync of the adds and get no response.
    pub lacs: Vec<(LedgerId, EntryId)>,
}

/// The response to an add.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WireAck {
    /// Of the add.
    pub request_id: u64,
    /// What.
    pub answer: AddAnswer,
}

/// An open stream of adds. The end of `acks` is the end of the stream.
pub struct AddStream {
    /// The process that answered the opening.
    pub incarnation: Incarnation,
    /// The size of the largest entry that it accepts, if it says so.
    pub max_entry_bytes: Option<usize>,
    /// Batches of adds of any ledgers; waits when the connection is full.
    pub adds: mpsc::Sender<AddBatch>,
    /// Batches of answers, in any order.
    pub acks: BoxStream<'static, Vec<WireAck>>,
}

/// Entries to read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadSpec {
    /// The ledger.
    pub ledger: LedgerId,
    /// First entry.
    pub first: EntryId,
    /// Last entry, inclusive.
    pub last: EntryId,
    /// Stop after so many bytes (at least one entry).
    pub max_bytes: u32,
    /// Header and envelope only.
    pub header_only: bool,
    /// With the fence flag: each entry is answered.
    pub fence: bool,
    /// [`Transport::read_run`] may return a packed block in place of its entries.
    pub blocks: bool,
}

/// The answer about one entry; bytes are not checked yet.
pub type ReadItem = (EntryId, ReadAnswer<Bytes>);

/// A ledger in a bookie's listing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoredLedger {
    /// The ledger.
    pub ledger: LedgerId,
    /// Whether its fence is durable.
    pub is_fenced: bool,
    /// The highest LAC that the bookie knows.
    pub lac: EntryId,
    /// The highest stored entry.
    pub last_entry: EntryId,
    /// The number of intact entries.
    pub entries: u64,
    /// What they take on its disk.
    pub stored_bytes: u64,
}

/// The space on the file systems of a bookie's data directories, and the damage found there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskSpace {
    /// Their size, which is above zero.
    pub total_bytes: u64,
    /// What the bookie can still write, at most `total_bytes`.
    pub free_bytes: u64,
    /// What it can store before it refuses records. The previous release does not report it.
    pub writable_bytes: Option<u64>,
    /// Whether it accepts essential adds, even if it is read-only.
    pub has_headroom: bool,
    /// The part of its headroom that is not kept for commits and acknowledgements.
    pub spare_headroom_bytes: u64,
    /// The segments whose metadata is damaged and not repaired.
    pub damaged_segments: u64,
    /// The entries that are corrupt and not repaired yet.
    pub damaged_entries: u64,
    /// Whether a disk has stalled and has not recovered yet.
    pub is_stalled: bool,
    /// Whether its process cannot write its logs fast enough.
    pub is_log_behind: bool,
    /// Whether it has kept deleted entries for more than its half of the erasure time.
    pub is_erasure_overdue: bool,
    /// How long the latest periodic sync of its disks took.
    pub sync_time: Option<std::time::Duration>,
}

/// Why there is no stream. Always an unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("no stream: {0:?}")]
pub struct NoStream(pub Unknown);

/// Calls to bookies.
///
/// # Contract
/// - An explicit negative MUST be passed on only when the bookie of `target` said it; every failure on the way is
///   [`Unknown`] (1.1).
/// - Every future MUST be cancel-safe in the sense that dropping it only loses the answer.
pub trait Transport: Send + Sync + 'static {
    /// Opens the stream of adds on the data connection.
    fn open_adds(&self, target: Target) -> BoxFuture<'static, Result<AddStream, NoStream>>;

    /// Opens a further stream of adds, on a connection of its own that ends with the stream.
    fn open_further_adds(&self, target: Target) -> BoxFuture<'static, Result<AddStream, NoStream>> {
        self.open_adds(target)
    }

    /// Reads entries, apart from the adds. Answers come in order of entries; the first is about `first`.
    fn read(&self, target: Target, spec: ReadSpec) -> BoxFuture<'static, Vec<ReadItem>>;

    /// Reads whole entries from `spec.first` on into a few buffers, which even the bookie may not have verified. No buffer means
    /// that the caller must use [`Self::read`]: the bookie cannot send the first entry, or the read is left to a batch. If the first
    /// entry fails its checksum, [`Self::read`] makes the bookie check it.
    fn read_run(
        &self,
        _target: Target,
        _spec: ReadSpec,
    ) -> BoxFuture<'static, Result<Vec<RunPiece>, Unknown>> {
        Box::pin(std::future::ready(Ok(Vec::new())))
    }

    /// Fences ledgers on the control connection; one answer each, same order.
    fn fence(&self, target: Target, ledgers: Vec<LedgerId>) -> BoxFuture<'static, Vec<FenceAnswer>>;

    /// Recovery adds on the control connection; one answer each, same order.
    fn recovery_add(&self, target: Target, entries: Vec<Bytes>) -> BoxFuture<'static, Vec<AddAnswer>>;

    /// The bookie's LAC of a ledger, without fencing.
    fn read_lac(&self, target: Target, ledger: LedgerId) -> BoxFuture<'static, FenceAnswer>;

    /// Tells a bookie the LAC of a ledger without an entry; true once it is durable there.
    fn write_lac(&self, target: Target, ledger: LedgerId, lac: EntryId) -> BoxFuture<'static, bool>;

    /// Which entries between `first` and `last` the bookie holds. A transport that cannot ask knows nothing.
    fn ranges(
        &self,
        target: Target,
        ledger: LedgerId,
        first: EntryId,
        last: EntryId,
    ) -> BoxFuture<'static, Held> {
        let _ = (target, ledger, first, last);
        Box::pin(std::future::ready(Held::Unknown))
    }

    /// The next page of the bookie's ledgers, in order of ID. An empty page is the last.
    fn list_ledgers(
        &self,
        _target: Target,
        _after: Option<LedgerId>,
    ) -> BoxFuture<'static, Result<Vec<StoredLedger>, Unknown>> {
        Box::pin(std::future::ready(Err(Unknown::Refused)))
    }

    /// The bookie's disk space, or `None` if it does not report any.
    fn disk_space(&self, _target: Target) -> BoxFuture<'static, Option<DiskSpace>> {
        Box::pin(std::future::ready(None))
    }

    /// Sends echo requests with these many bytes of padding, each after the previous response, on a connection of their own. The
    /// stream has an item for each response, and ends at the first failure. A transport without packets loses none.
    fn echo(&self, _target: Target, sizes: &'static [usize]) -> BoxStream<'static, ()> {
        Box::pin(futures::stream::iter(std::iter::repeat_n((), sizes.len())))
    }

    /// Closes the connections to all other bookies, once their requests have finished.
    fn retain_connections(&self, _is_needed: &dyn Fn(BookieId) -> bool) {}
}
