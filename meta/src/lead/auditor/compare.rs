//! The weekly comparison: all replicas of a CLOSED ledger say the same.
//!
//! Every member is asked for the head of every entry. A head holds position, length and the digest of the body, and has a
//! digest of its own; that a body fits its digest is what each bookie's scrub looks at. Small entries are read whole and in runs,
//! because a bookie needs a separate read for each head.

use std::{
    hash::{DefaultHasher, Hash, Hasher},
    sync::Arc,
};

use tidemill_ledger::{
    BookieTable,
    core::{ReadAnswer, repair::span},
    transport::{ReadSpec, Target, Transport},
};
use tidemill_types::{
    BookieId, BookieState, ClusterId, EntryHeader, EntryId, EntryRange, EntryRun, LedgerRecord,
};

use super::divergence::Divergence;

/// Entries that are compared at once.
const RUN: i64 = 10_000;
/// Bytes of one call.
const CALL_BYTES: u32 = 4 << 20;
/// Below this mean size of a ledger's entries, sending them whole costs less than reading each head.
const SMALL_ENTRY_BYTES: u64 = 2 << 10;
/// A call without an answer for so long has none.
const TIMEOUT: std::time::Duration = std::time::Duration::from_secs(30);

/// How a comparison ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Compared {
    /// Every member has every entry, and they are the same.
    Same {
        /// Copies that were looked at.
        copies: u64,
    },
    /// This member denies an entry that it should have.
    Lacks {
        /// Its uuid.
        bookie: BookieId,
        /// Its limbo count.
        limbo_count: u32,
    },
    /// Members have different entries for one id, in each of these fragments: an alarm, never a choice (R24).
    Differs(Vec<Divergence>),
    /// Somebody did not answer, or cannot read its copy.
    Unknown,
}

/// Compares all members of all fragments.
pub(super) async fn compare(
    transport: &dyn Transport,
    cluster: ClusterId,
    table: Arc<BookieTable>,
    record: &LedgerRecord,
) -> Compared {
    let (mut copies, mut divergences) = (0, Vec::new());
    for (i, f) in record.fragments.iter().enumerate() {
        let Some(all) = span(record, i) else { continue };
        match compare_fragment(transport, cluster, &table, record, &f.ensemble, all).await {
            Compared::Same { copies: more } => copies += more,
            Compared::Differs(more) => divergences.extend(more),
            failed if divergences.is_empty() => return failed,
            Compared::Lacks { .. } | Compared::Unknown => {}
        }
    }
    if divergences.is_empty() { Compared::Same { copies } } else { Compared::Differs(divergences) }
}

/// It reads on after a difference, because a bookie that agrees about one entry can have another one damaged.
async fn compare_fragment(
    transport: &dyn Transport,
    cluster: ClusterId,
    table: &BookieTable,
    record: &LedgerRecord,
    ensemble: &[BookieId],
    all: EntryRange,
) -> Compared {
    // The digest of each replica so far, or `None` once it could not be read.
    let mut digests = vec![Some(DefaultHasher::new()); ensemble.len()];
    let (mut copies, mut differs_at, mut first) = (0, None, all.first);
    while first <= all.last {
        let last = all.last.min(EntryId(first.0 + RUN - 1));
        let (mut replicas, mut failure) = (Vec::new(), None);
        for (bookie, digest) in ensemble.iter().zip(&mut digests) {
            let Some(hasher) = digest else { continue };
            match read_replica(transport, cluster, table, record, *bookie, (first, last)).await {
                Ok(prints) => {
                    copies += prints.len() as u64;
                    prints.hash(hasher);
                    replicas.push(prints);
                }
                Err(failed) => {
                    failure.get_or_insert(failed);
                    *digest = None;
                }
            }
        }
        differs_at = differs_at.or_else(|| first_difference(first, &replicas));
        if let (Some(failed), None) = (failure, differs_at) {
            return failed;
        }
        first = last.next();
    }
    let Some(entry) = differs_at else { return Compared::Same { copies } };
    let digests = digests.iter().map(|digest| digest.as_ref().map(Hasher::finish));
    Compared::Differs(vec![Divergence::new(entry, ensemble.iter().copied().zip(digests))])
}

/// Each replica has the digests of the entries from `first` on.
fn first_difference(first: EntryId, replicas: &[Vec<u64>]) -> Option<EntryId> {
    let (reference, others) = replicas.split_first()?;
    let differs_at = |other: &Vec<u64>| {
        (first.0..).zip(reference.iter().zip(other)).find(|(_, (a, b))| a != b).map(|(id, _)| EntryId(id))
    };
    others.iter().filter_map(differs_at).min()
}

/// Both digests of each of these entries on one bookie. The error is `Lacks` or `Unknown`.
async fn read_replica(
    transport: &dyn Transport,
    cluster: ClusterId,
    table: &BookieTable,
    record: &LedgerRecord,
    bookie: BookieId,
    (first, last): (EntryId, EntryId),
) -> Result<Vec<u64>, Compared> {
    let info = table.get(bookie).filter(|b| !matches!(b.state, BookieState::Lost | BookieState::Retired));
    let info = info.ok_or(Compared::Unknown)?;
    let target = Target { cluster, bookie, incarnation: info.incarnation, endpoint: info.endpoint.clone() };
    let mut out = Vec::new();
    let mut next = first;
    let spec = |first, header_only| ReadSpec {
        ledger: record.id,
        first,
        last,
        max_bytes: CALL_BYTES,
        header_only,
        fence: false,
        blocks: false,
    };
    while next <= last && has_small_entries(record) {
        let pieces =
            tokio::time::timeout(TIMEOUT, transport.read_run(target.clone(), spec(next, false))).await;
        let run = EntryRun::verify(
            record.id,
            next,
            last,
            pieces.map_err(|_| Compared::Unknown)?.map_err(|_| Compared::Unknown)?,
        );
        // A run does not say why it ends, so the heads decide about the rest.
        let Some(end) = run.end() else { break };
        out.extend(run.iter().map(|entry| fingerprint(entry.header())));
        next = end;
    }
    while next <= last {
        let items = tokio::time::timeout(TIMEOUT, transport.read(target.clone(), spec(next, true))).await;
        let before = next;
        for (entry, answer) in items.map_err(|_| Compared::Unknown)? {
            if entry != next {
                return Err(Compared::Unknown);
            }
            match answer {
                ReadAnswer::Found(head) => {
                    let h = EntryHeader::parse(&head).map_err(|_| Compared::Unknown)?;
                    h.check_head(&head).map_err(|_| Compared::Unknown)?;
                    if h.ledger != record.id || h.entry != entry {
                        return Err(Compared::Unknown);
                    }
                    out.push(fingerprint(&h));
                    next = next.next();
                }
                ReadAnswer::Negative(_) => {
                    return Err(Compared::Lacks { bookie, limbo_count: info.limbo_count });
                }
                ReadAnswer::Unknown(_) => return Err(Compared::Unknown),
            }
        }
        if next == before {
            return Err(Compared::Unknown);
        }
    }
    Ok(out)
}

fn has_small_entries(record: &LedgerRecord) -> bool {
    let entries = record.last_entry.map_or(0, |last| last.next().0.unsigned_abs());
    record.length.is_some_and(|length| length < entries.saturating_mul(SMALL_ENTRY_BYTES))
}

fn fingerprint(header: &EntryHeader) -> u64 {
    u64::from(header.head_crc) << 32 | u64::from(header.body_crc)
}

#[cfg(test)]
mod tests {
    use std::{
        collections::BTreeMap,
        sync::atomic::{AtomicUsize, Ordering},
    };

    use bytes::Bytes;
    use futures::future::{BoxFuture, FutureExt, ready};
    use tidemill_ledger::{
        BookieInfo,
        core::{AddAnswer, FenceAnswer, Negative, Unknown},
        transport::{AddStream, NoStream, ReadItem},
    };
    use tidemill_types::{
        Endpoint, Entry, Epoch, Fragment, FragmentSeq, Incarnation, LedgerId, LedgerState, MemberId,
        PartitionId, RunPiece, TopicId, Version,
    };
    use uuid::Uuid;

    use super::*;

    /// Answers reads alone, and counts the requests for heads. It sends a run only where it was given whole entries.
    struct Heads(BTreeMap<(BookieId, i64), Bytes>, AtomicUsize);

    impl Transport for Heads {
        fn read(&self, t: Target, spec: ReadSpec) -> BoxFuture<'static, Vec<ReadItem>> {
            self.1.fetch_add(1, Ordering::Relaxed);
            let mut out = Vec::new();
            // Two at a time, as a byte limit would have it.
            for e in (spec.first.0..=spec.last.0).take(2) {
                let found = self.0.get(&(t.bookie, e)).cloned();
                let ends = found.is_none();
                let no = ReadAnswer::Negative(Negative::NoSuchEntry);
                out.push((EntryId(e), found.map_or(no, ReadAnswer::Found)));
                if ends {
                    break;
                }
            }
            ready(out).boxed()
        }
        fn read_run(&self, t: Target, spec: ReadSpec) -> BoxFuture<'static, Result<Vec<RunPiece>, Unknown>> {
            let entries = (spec.first.0..=spec.last.0).take(3).map_while(|e| self.0.get(&(t.bookie, e)));
            ready(Ok(entries.cloned().map(RunPiece::from).collect())).boxed()
        }
        fn open_adds(&self, _: Target) -> BoxFuture<'static, Result<AddStream, NoStream>> {
            ready(Err(NoStream(Unknown::Closed))).boxed()
        }
        fn fence(&self, _: Target, ledgers: Vec<LedgerId>) -> BoxFuture<'static, Vec<FenceAnswer>> {
            ready(vec![FenceAnswer::Unknown(Unknown::Closed); ledgers.len()]).boxed()
        }
        fn recovery_add(&self, _: Target, entries: Vec<Bytes>) -> BoxFuture<'static, Vec<AddAnswer>> {
            ready(vec![AddAnswer::Unknown(Unknown::Closed); entries.len()]).boxed()
        }
        fn read_lac(&self, _: Target, _: LedgerId) -> BoxFuture<'static, FenceAnswer> {
            ready(FenceAnswer::Unknown(Unknown::Closed)).boxed()
        }
        fn write_lac(&self, _: Target, _: LedgerId, _: EntryId) -> BoxFuture<'static, bool> {
            ready(false).boxed()
        }
    }

    fn b(n: u128) -> BookieId {
        MemberId(Uuid::from_u128(n))
    }

    fn entry(e: i64, body: &'static [u8]) -> Entry {
        Entry::encode(LedgerId(1), EntryId(e), EntryId(-1), 0, b"env", &[Bytes::from_static(body)]).unwrap()
    }

    fn head(e: i64, body: &'static [u8]) -> Bytes {
        let entry = entry(e, body);
        entry.bytes().slice(..entry.header().head_len())
    }

    fn world() -> (Heads, Arc<BookieTable>, LedgerRecord) {
        let copies = (1..=3).flat_map(|n| (0..5).map(move |e| ((b(n), e), head(e, b"body")))).collect();
        let info = |n| BookieInfo {
            id: b(n),
            incarnation: Incarnation(1),
            endpoint: Endpoint { host: "h".into(), port: 1 },
            zone: String::new(),
            node: String::new(),
            state: BookieState::Rw,
            limbo_count: 3,
            restarting: false,
            live: true,
            free_bytes: 0,
        };
        let record = LedgerRecord {
            id: LedgerId(1),
            version: Version(1),
            partition: PartitionId { topic: TopicId(1), index: 0 },
            epoch: Epoch(1),
            ack_quorum: 2,
            state: LedgerState::Closed,
            last_entry: Some(EntryId(4)),
            length: Some(0),
            records: Some(0),
            fragments: vec![Fragment { first_entry: EntryId(0), ensemble: vec![b(1), b(2)], under: vec![] }],
            fragment_seq: FragmentSeq(0),
            unchecked: false,
            repair: None,
            created_ms: 0,
        };
        (Heads(copies, AtomicUsize::new(0)), Arc::new((1..=3).map(info).collect()), record)
    }

    async fn run(t: &Heads, table: &Arc<BookieTable>, record: &LedgerRecord) -> Compared {
        compare(t, ClusterId(Uuid::from_u128(9)), table.clone(), record).await
    }

    /// For each fragment that differs, the first such entry and the minority.
    fn differences(compared: Compared) -> Vec<(i64, Option<Vec<BookieId>>)> {
        let Compared::Differs(all) = compared else { panic!("{compared:?}") };
        all.iter().map(|divergence| (divergence.entry.0, divergence.minority())).collect()
    }

    #[tokio::test]
    async fn the_minority_is_named_wherever_it_is_in_the_ensemble() {
        for bad in 1..=3 {
            let (mut t, table, mut record) = world();
            record.fragments[0].ensemble.push(b(3));
            t.0.insert((b(bad), 3), head(3, b"evil"));
            assert_eq!(differences(run(&t, &table, &record).await), [(3, Some(vec![b(bad)]))]);

            let other = b(bad % 3 + 1);
            t.0.insert((other, 4), head(4, b"evil"));
            assert_eq!(differences(run(&t, &table, &record).await), [(3, None)], "two are damaged");

            let mut split = record.clone();
            split.fragments.push(Fragment { first_entry: EntryId(4), ..record.fragments[0].clone() });
            let expected = [(3, Some(vec![b(bad)])), (4, Some(vec![other]))];
            assert_eq!(differences(run(&t, &table, &split).await), expected);

            t.0.remove(&(other, 0));
            assert_eq!(differences(run(&t, &table, &record).await), [(3, None)], "one is incomplete");
        }
    }

    #[tokio::test]
    async fn small_entries_are_compared_in_runs() {
        let (mut t, table, mut record) = world();
        for ((_, e), bytes) in &mut t.0 {
            *bytes = entry(*e, b"body").bytes().clone();
        }
        assert_eq!(run(&t, &table, &record).await, Compared::Same { copies: 10 });
        t.0.insert((b(2), 3), entry(3, b"evil").bytes().clone());
        assert_eq!(differences(run(&t, &table, &record).await), [(3, None)]);
        assert_eq!(*t.1.get_mut(), 0);

        t.0.insert((b(2), 3), head(3, b"body"));
        assert_eq!(run(&t, &table, &record).await, Compared::Same { copies: 10 }, "a body is unreadable");
        assert_eq!(std::mem::take(t.1.get_mut()), 1);
        record.length = Some(5 * SMALL_ENTRY_BYTES);
        assert_eq!(run(&t, &table, &record).await, Compared::Same { copies: 10 });
        assert_eq!(*t.1.get_mut(), 6);

        record.length = Some(0);
        t.0.remove(&(b(2), 4));
        assert_eq!(run(&t, &table, &record).await, Compared::Lacks { bookie: b(2), limbo_count: 3 });
    }

    #[tokio::test]
    async fn equal_missing_and_different_copies_are_told_apart() {
        let (mut t, table, record) = world();
        assert_eq!(run(&t, &table, &record).await, Compared::Same { copies: 10 });
        t.0.insert((b(2), 3), head(3, b"evil"));
        assert_eq!(differences(run(&t, &table, &record).await), [(3, None)]);
        t.0.remove(&(b(2), 2));
        assert_eq!(run(&t, &table, &record).await, Compared::Lacks { bookie: b(2), limbo_count: 3 });
        let mut damaged = head(1, b"body").to_vec();
        damaged[33] ^= 1;
        t.0.insert((b(1), 1), damaged.into());
        assert_eq!(run(&t, &table, &record).await, Compared::Unknown, "a damaged copy is no other copy");
    }
}
