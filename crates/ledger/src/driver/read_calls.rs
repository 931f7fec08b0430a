//! Asks one replica, and verifies its response.

use std::sync::Arc;

use bytes::Bytes;
use futures::{FutureExt, future::BoxFuture};
use tidemill_types::{EntryHeader, EntryRun, PackedRun, RunPiece, entry::HEADER_LEN};

use super::read::EntryHead;
use crate::{
    core::{ReadAnswer, Unknown},
    transport::{ReadItem, ReadSpec, Target, Transport},
};

/// A verified response, and the bytes that were received for it.
pub(super) type Received<T> = (ReadAnswer<T>, usize);
pub(super) type Call<T> = fn(Arc<dyn Transport>, Target, ReadSpec) -> BoxFuture<'static, Received<T>>;
/// Verifies a response. Returns `None` if its first entry is not intact.
type Check<T> = fn(ReadSpec, Vec<RunPiece>) -> Option<T>;

/// Reads whole entries.
pub(super) fn entries(
    transport: Arc<dyn Transport>,
    target: Target,
    spec: ReadSpec,
) -> BoxFuture<'static, Received<EntryRun>> {
    run(transport, target, spec, |spec, pieces| {
        Some(EntryRun::verify(spec.ledger, spec.first, spec.last, pieces)).filter(|run| !run.is_empty())
    })
}

/// Reads whole entries, or the blocks into which the bookie has packed them.
pub(super) fn packed(
    transport: Arc<dyn Transport>,
    target: Target,
    spec: ReadSpec,
) -> BoxFuture<'static, Received<PackedRun>> {
    run(transport, target, ReadSpec { blocks: true, ..spec }, |spec, pieces| {
        Some(PackedRun::verify(spec.ledger, spec.first, spec.last, pieces)).filter(|run| !run.is_empty())
    })
}

/// Only [`Transport::read`] can deny an entry, and only there does a bookie find damage and have it repaired. So it is asked whenever
/// there is no run with an intact first entry. A run ends before later damage, with which the reader's next request begins.
fn run<T: Send + 'static>(
    transport: Arc<dyn Transport>,
    target: Target,
    spec: ReadSpec,
    check: Check<T>,
) -> BoxFuture<'static, Received<T>> {
    async move {
        let mut rejected_bytes = 0;
        if spec.last > spec.first {
            match transport.read_run(target.clone(), spec).await.map(|pieces| verify(spec, pieces, check)) {
                Ok(intact @ (ReadAnswer::Found(_), _)) => return intact,
                Ok((_, bytes)) => rejected_bytes = bytes,
                Err(why) => return (ReadAnswer::Unknown(why), 0),
            }
        }
        let (answer, bytes) = match found(spec, transport.read(target, spec).await) {
            Ok(entries) => verify(spec, entries.into_iter().map(RunPiece::from).collect(), check),
            Err(answer) => (answer, 0),
        };
        (answer, rejected_bytes + bytes)
    }
    .boxed()
}

/// Reads headers and envelopes.
pub(super) fn heads(
    transport: Arc<dyn Transport>,
    target: Target,
    spec: ReadSpec,
) -> BoxFuture<'static, Received<Vec<EntryHead>>> {
    async move {
        let found = match found(spec, transport.read(target, spec).await) {
            Ok(found) => found,
            Err(answer) => return (answer, 0),
        };
        let head = |(bytes, entry): (&Bytes, i64)| {
            let header = EntryHeader::parse(bytes).ok()?;
            header.check_head(bytes).ok()?;
            let envelope = bytes.slice(HEADER_LEN..header.head_len());
            (header.ledger == spec.ledger && header.entry.0 == entry)
                .then_some(EntryHead { header, envelope })
        };
        let heads: Vec<EntryHead> = found.iter().zip(spec.first.0..=spec.last.0).map_while(head).collect();
        let answer =
            if heads.is_empty() { ReadAnswer::Unknown(Unknown::Corrupt) } else { ReadAnswer::Found(heads) };
        (answer, found.iter().map(Bytes::len).sum())
    }
    .boxed()
}

/// If the first entry fails the end-to-end check, the answer is unknown, whatever the bookie thinks.
fn verify<T>(spec: ReadSpec, pieces: Vec<RunPiece>, check: Check<T>) -> Received<T> {
    let bytes = pieces.iter().map(|piece| piece.bytes.len()).sum();
    (check(spec, pieces).map_or(ReadAnswer::Unknown(Unknown::Corrupt), ReadAnswer::Found), bytes)
}

/// The bytes of the consecutive entries that were found, at least one, or else the answer about the first entry.
fn found<T>(spec: ReadSpec, items: Vec<ReadItem>) -> Result<Vec<Bytes>, ReadAnswer<T>> {
    let mut found = Vec::with_capacity(items.len());
    for ((entry, answer), expected) in items.into_iter().zip(spec.first.0..=spec.last.0) {
        match answer {
            _ if entry.0 != expected => break,
            ReadAnswer::Found(bytes) => found.push(bytes),
            ReadAnswer::Negative(negative) if found.is_empty() => return Err(ReadAnswer::Negative(negative)),
            ReadAnswer::Unknown(why) if found.is_empty() => return Err(ReadAnswer::Unknown(why)),
            ReadAnswer::Negative(_) | ReadAnswer::Unknown(_) => break,
        }
    }
    if found.is_empty() { Err(ReadAnswer::Unknown(Unknown::Refused)) } else { Ok(found) }
}
