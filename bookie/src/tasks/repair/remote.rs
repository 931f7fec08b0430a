//! Reads of runs of entries from another bookie.

use std::time::Duration;

use bytes::Bytes;
use tidemill_ledger::{
    BookieTable,
    core::{ReadAnswer, Unknown},
    transport::{GrpcTransport, ReadSpec, Target, Transport},
};
use tidemill_types::{BookieId, ClusterId, Entry, EntryId, LedgerId};

use super::timeouts::Timeouts;

/// After this time, the next source is asked instead of retrying.
const RETRY_WITHIN: Duration = Duration::from_secs(20);
/// Tries before an unknown is taken for the answer: a bookie that restarts is back within these.
const TRIES: u32 = 3;
const PAUSE: Duration = Duration::from_millis(500);

/// What a source said.
pub(super) enum Said {
    /// Answers about a first part of the run, at least about its first entry, in order.
    Answers(Vec<(EntryId, ReadAnswer<Entry>)>),
    /// Nothing, whatever it is asked for.
    Nothing(Unknown),
}

/// Asks for `first..=last`, for at most `max_bytes` or one larger entry: what is read and not yet written is bounded by it.
pub(super) async fn read(
    (transport, timeouts): (&GrpcTransport, &Timeouts),
    (table, cluster): (&BookieTable, ClusterId),
    source: BookieId,
    ledger: LedgerId,
    (first, last): (EntryId, EntryId),
    max_bytes: u32,
) -> Said {
    let Some(info) = table.get(source) else { return Said::Nothing(Unknown::Closed) };
    let target =
        Target { cluster, bookie: source, incarnation: info.incarnation, endpoint: info.endpoint.clone() };
    let spec = ReadSpec { ledger, first, last, max_bytes, header_only: false, fence: false, blocks: false };
    let mut why = Unknown::TimedOut;
    let start = tokio::time::Instant::now();
    for n in (0..TRIES).take_while(|_| start.elapsed() < RETRY_WITHIN) {
        if n > 0 {
            tokio::time::sleep(PAUSE).await;
        }
        let call = transport.read(target.clone(), spec);
        let Some(items) = timeouts.run(info, call).await else { continue };
        let mut out = Vec::with_capacity(items.len());
        let mut next = first;
        for (entry, answer) in items {
            if entry != next {
                break;
            }
            match checked(answer) {
                ReadAnswer::Unknown(u) => {
                    why = u;
                    // A bad copy stays bad; anything else is worth another try.
                    if u == Unknown::Corrupt && out.is_empty() {
                        return Said::Answers(vec![(entry, ReadAnswer::Unknown(u))]);
                    }
                    break;
                }
                answer => out.push((entry, answer)),
            }
            next = next.next();
        }
        if !out.is_empty() {
            return Said::Answers(out);
        }
    }
    match why {
        Unknown::TimedOut | Unknown::Closed | Unknown::WrongIdentity | Unknown::NotReady => {
            Said::Nothing(why)
        }
        // About this entry; the next one may be there.
        _ => Said::Answers(vec![(first, ReadAnswer::Unknown(why))]),
    }
}

/// End to end: the digest is checked where the copy arrives, whatever the source said.
fn checked(answer: ReadAnswer<Bytes>) -> ReadAnswer<Entry> {
    match answer {
        ReadAnswer::Found(b) => {
            Entry::decode(b).map_or(ReadAnswer::Unknown(Unknown::Corrupt), ReadAnswer::Found)
        }
        ReadAnswer::Negative(n) => ReadAnswer::Negative(n),
        ReadAnswer::Unknown(u) => ReadAnswer::Unknown(u),
    }
}
