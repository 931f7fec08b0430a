//! Calls on the control connection.

use bytes::Bytes;
use tidemill_proto::bookie::{
    Code, FenceRequest, GetInfoRequest, GetInfoResponse, Identity, ListLedgersRequest, ListLedgersResponse,
    ListRangesRequest, ListRangesResponse, ReadLacRequest, RecoveryAddRequest, WriteLacRequest,
    WriteLacsRequest, bookie_control_client::BookieControlClient,
};
use tidemill_types::{EntryId, EntryRange, LedgerId};
use tokio::sync::oneshot::Sender;
use tonic::transport::Channel;

use super::{DiskSpace, StoredLedger, Target, codes, crowd::Question, identity};
use crate::core::{AddAnswer, FenceAnswer, Unknown, repair::Held};

/// The largest page that a bookie lists.
const LEDGERS_PER_PAGE: u32 = 10_000;

pub(super) async fn fence(
    mut client: BookieControlClient<Channel>,
    target: Target,
    ledgers: Vec<LedgerId>,
) -> Vec<FenceAnswer> {
    let request =
        FenceRequest { identity: Some(identity(&target)), ledgers: ledgers.iter().map(|l| l.0).collect() };
    let mut out = match client.fence(request).await {
        Ok(r) => {
            let results = r.into_inner().results;
            ledgers
                .iter()
                .zip(results)
                .map(|(l, r)| {
                    if r.ledger == l.0 {
                        codes::lac(codes::code(r.code), r.lac)
                    } else {
                        FenceAnswer::Unknown(Unknown::Refused)
                    }
                })
                .collect()
        }
        Err(s) => vec![FenceAnswer::Unknown(codes::status(&s)); ledgers.len()],
    };
    out.resize(ledgers.len(), FenceAnswer::Unknown(Unknown::Refused));
    out
}

pub(super) async fn recovery_add(
    mut client: BookieControlClient<Channel>,
    target: Target,
    entries: Vec<Bytes>,
) -> Vec<AddAnswer> {
    let n = entries.len();
    let request = RecoveryAddRequest { identity: Some(identity(&target)), entries };
    let mut out = match client.recovery_add(request).await {
        Ok(r) => r.into_inner().codes.into_iter().map(|c| codes::add(codes::code(c), 0)).collect(),
        Err(s) => vec![AddAnswer::Unknown(codes::status(&s)); n],
    };
    out.resize(n, AddAnswer::Unknown(Unknown::Refused));
    out
}

pub(super) async fn read_lac(
    mut client: BookieControlClient<Channel>,
    target: Target,
    ledger: LedgerId,
) -> FenceAnswer {
    let request =
        ReadLacRequest { identity: Some(identity(&target)), ledger: ledger.0, ..ReadLacRequest::default() };
    match client.read_lac(request).await {
        Ok(r) => {
            let r = r.into_inner();
            codes::lac(codes::code(r.code), r.lac)
        }
        Err(s) => FenceAnswer::Unknown(codes::status(&s)),
    }
}

impl Question for WriteLacRequest {
    /// Whether it is durable.
    type Answer = bool;

    /// They are sent in rounds, and one call costs a bookie one sync for all of them.
    const UNBATCHED: usize = 0;

    async fn alone(self, channel: Channel) -> bool {
        let answer = BookieControlClient::new(channel).write_lac(self).await;
        answer.is_ok_and(|r| codes::code(r.into_inner().code) == Code::Ok)
    }

    async fn together(lacs: Vec<Self>, answers: Vec<Sender<bool>>, channel: Channel) {
        match BookieControlClient::new(channel).write_lacs(WriteLacsRequest { lacs }).await {
            Ok(answer) => {
                for (code, tx) in answer.into_inner().codes.into_iter().zip(answers) {
                    let _gone = tx.send(codes::code(code) == Code::Ok);
                }
            }
            Err(status) => {
                tracing::debug!(%status, "the bookie does not accept batched confirmations; sending them one by one");
            }
        }
    }
}

pub(super) async fn ranges(
    mut client: BookieControlClient<Channel>,
    target: Target,
    ledger: LedgerId,
    first: EntryId,
    last: EntryId,
) -> Held {
    let request = ListRangesRequest {
        identity: Some(identity(&target)),
        ledger: ledger.0,
        first: first.0,
        last: last.0,
    };
    client.list_ranges(request).await.map_or(Held::Unknown, |answer| held(&answer.into_inner()))
}

/// What an answer to `ListRanges` says.
#[must_use]
pub fn held(answer: &ListRangesResponse) -> Held {
    let ranges: Vec<EntryRange> =
        answer.ranges.iter().map(|r| EntryRange { first: EntryId(r.first), last: EntryId(r.last) }).collect();
    let in_order =
        ranges.iter().all(|r| r.first <= r.last) && ranges.is_sorted_by(|a, b| a.last.next() < b.first);
    match codes::code(answer.code) {
        Code::Ok if in_order => Held::Ranges { ranges, complete: true },
        Code::NoSuchLedger => Held::Ranges { ranges: Vec::new(), complete: true },
        // Limbo: what is there is certain, what is missing is not denied.
        Code::Unknown if in_order => Held::Ranges { ranges, complete: false },
        _ => Held::Unknown,
    }
}

pub(super) async fn list_ledgers(
    mut client: BookieControlClient<Channel>,
    target: Target,
    after: Option<LedgerId>,
) -> Result<Vec<StoredLedger>, Unknown> {
    let after = after.map_or(0, |ledger| ledger.0);
    let request = ListLedgersRequest { identity: Some(identity(&target)), after, limit: LEDGERS_PER_PAGE };
    let response = client.list_ledgers(request).await.map_err(|status| codes::status(&status))?;
    listed(&response.into_inner(), after)
}

/// A page that is out of order is refused, because the next one would start in the wrong place.
fn listed(page: &ListLedgersResponse, after: u64) -> Result<Vec<StoredLedger>, Unknown> {
    let ids = std::iter::once(after).chain(page.ledgers.iter().map(|held| held.ledger));
    match codes::code(page.code) {
        Code::Ok if ids.is_sorted_by(|a, b| a < b) => {}
        code => return Err(codes::unknown(code)),
    }
    let stored = page.ledgers.iter().map(|held| StoredLedger {
        ledger: LedgerId(held.ledger),
        is_fenced: held.fenced,
        lac: EntryId(held.lac),
        last_entry: EntryId(held.last_entry),
        entries: held.entries,
        stored_bytes: held.stored_bytes,
    });
    Ok(stored.collect())
}

pub(super) async fn disk_space(
    mut client: BookieControlClient<Channel>,
    target: Target,
) -> Option<DiskSpace> {
    let expected = identity(&target);
    let response = client.get_info(GetInfoRequest { identity: Some(expected.clone()) }).await;
    reported_space(&response.ok()?.into_inner(), &expected)
}

/// Any bookie responds to `GetInfo`, including one that took over the address. One that is starting reports a size of zero.
fn reported_space(info: &GetInfoResponse, expected: &Identity) -> Option<DiskSpace> {
    let is_expected = info.identity.as_ref()?.bookie == expected.bookie;
    (is_expected && info.total_bytes > 0).then_some(DiskSpace {
        total_bytes: info.total_bytes,
        free_bytes: info.free_bytes.min(info.total_bytes),
        writable_bytes: info.writable_bytes,
        has_headroom: info.has_headroom,
        spare_headroom_bytes: info.spare_headroom_bytes,
        damaged_segments: info.damaged_segments,
        damaged_entries: info.damaged_entries,
        is_stalled: info.is_stalled,
        is_log_behind: info.is_log_behind,
        is_erasure_overdue: info.is_erasure_overdue,
        sync_time: info.sync_time_ms.map(|ms| std::time::Duration::from_millis(ms.into())),
    })
}

#[cfg(test)]
mod tests {
    use tidemill_proto::bookie::{HeldLedger, Range};

    use super::*;

    #[test]
    fn only_a_successful_listing_in_order_counts() {
        let count = |code: Code, ids: &[u64]| {
            let ledgers = ids.iter().map(|&ledger| HeldLedger { ledger, ..HeldLedger::default() }).collect();
            listed(&ListLedgersResponse { code: code.into(), ledgers }, 5).map(|page| page.len())
        };
        assert_eq!([count(Code::Ok, &[6, 9]), count(Code::Ok, &[])], [Ok(2), Ok(0)]);
        assert_eq!(count(Code::NotReady, &[]), Err(Unknown::NotReady));
        assert_eq!([count(Code::Ok, &[5]), count(Code::Ok, &[9, 6])], [Err(Unknown::Undecided); 2]);
    }

    #[test]
    fn disk_space_counts_only_from_the_expected_bookie_once_it_serves() {
        let bookie = |n| Identity { bookie: vec![n; 16], ..Identity::default() };
        let space = |identity, total_bytes, free_bytes| {
            let info = GetInfoResponse { identity, total_bytes, free_bytes, ..GetInfoResponse::default() };
            reported_space(&info, &bookie(1)).map(|s| (s.total_bytes, s.free_bytes))
        };
        assert_eq!(space(Some(bookie(1)), 100, 40), Some((100, 40)));
        assert_eq!(space(Some(bookie(1)), 100, 101), Some((100, 100)));
        assert_eq!(space(Some(bookie(1)), 0, 0), None);
        assert_eq!(space(Some(bookie(2)), 100, 40), None);
        assert_eq!(space(None, 100, 40), None);
    }

    #[test]
    fn only_a_whole_answer_says_what_is_missing() {
        let answer = |code: Code, ranges: &[(i64, i64)]| {
            let ranges = ranges.iter().map(|&(first, last)| Range { first, last }).collect();
            held(&ListRangesResponse { code: code.into(), ranges })
        };
        let range = EntryRange { first: EntryId(0), last: EntryId(3) };
        let known = |complete| Held::Ranges { ranges: vec![range], complete };
        assert_eq!(answer(Code::Ok, &[(0, 3)]), known(true));
        // In limbo: what is there is certain, the rest may have been there (R15).
        assert_eq!(answer(Code::Unknown, &[(0, 3)]), known(false));
        assert_eq!(answer(Code::NoSuchLedger, &[]), Held::Ranges { ranges: Vec::new(), complete: true });
        for code in [Code::Overloaded, Code::WrongIdentity, Code::Invalid] {
            assert_eq!(answer(code, &[]), Held::Unknown, "{code:?}");
        }
        for wrong in [&[(3, 0)][..], &[(4, 5), (0, 1)], &[(0, 1), (2, 3)]] {
            assert_eq!(answer(Code::Ok, wrong), Held::Unknown, "{wrong:?}");
        }
    }
}
