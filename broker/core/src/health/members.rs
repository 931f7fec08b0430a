//! What the bookies and the quorum's members show about themselves and about the replicas. It does no I/O.

use std::time::Duration;

use tidemill_broker_base::api::HealthReason as Reason;
use tidemill_ledger::transport::DiskSpace;
use tidemill_meta_client::RepairStatus;
use tidemill_types::{BookieState, tenant::rounded_size, usage::Usage};

use super::finding::{Finding, Subject};

/// The share of its disks that a bookie can still fill when health warns. It is what a large disk has left at 80%, but a small one
/// refuses records earlier, to keep its headroom.
const WARNING_ROOM_PERCENT: u128 = 15;
const STALLED: &str = "has a disk that has stalled and has not recovered yet";
pub(super) const LOG_BEHIND: &str =
    "has log or audit lines that wait to be written, or has dropped some in the last five minutes";

/// The outcome of a request that a check sends only if it needs to.
#[derive(Clone, Copy, Debug)]
pub(super) enum Asked<T> {
    NotNeeded,
    NoResponse,
    Response(T),
}

/// The quorum's count of its ledgers.
#[derive(Clone, Copy, Debug)]
pub(super) struct LedgerCounts {
    /// Those that use a bookie that is lost, in limbo or not working.
    pub(super) with_dead: u64,
    /// Those that lack entries on a bookie, or are unchecked after a recovery.
    pub(super) incomplete: u64,
}

pub(super) struct Bookie {
    pub(super) name: String,
    pub(super) state: BookieState,
    pub(super) has_session: bool,
    /// The quorum's mark, which it does not set while most bookies hang.
    pub(super) is_marked_stalled: bool,
    pub(super) disk: Asked<DiskSpace>,
}

/// A member of the quorum that has responded.
pub(super) struct QuorumMember {
    pub(super) address: String,
    pub(super) is_stalled: bool,
    pub(super) is_log_behind: bool,
    pub(super) total_bytes: u64,
    pub(super) free_bytes: u64,
}

pub(super) struct MemberObservations {
    pub(super) bookies: Vec<Bookie>,
    pub(super) quorum: Vec<QuorumMember>,
    /// By their addresses.
    pub(super) unreachable_voters: Vec<String>,
    /// `None` if no leader has reported it.
    pub(super) repair: Option<RepairStatus>,
    /// The count of all ledgers, which is needed while a bookie is lost or draining.
    pub(super) ledgers: Asked<LedgerCounts>,
}

impl MemberObservations {
    pub(super) fn findings(&self) -> Vec<Finding> {
        let mut findings = Vec::new();
        for address in &self.unreachable_voters {
            let voter = Subject::QuorumMember(address.clone());
            findings.push(Finding::new(Reason::ReducedRedundancy, voter, "is unreachable"));
        }
        findings.extend(self.bookies.iter().flat_map(Bookie::findings));
        findings.extend(self.quorum.iter().flat_map(QuorumMember::findings));
        findings.extend(self.missing_replicas());
        if let Some(repair) = self.repair.filter(|repair| repair.divergent > 0) {
            let text = format!("the replicas of {} ledgers differ", repair.divergent);
            findings.push(Finding::new(Reason::ReducedRedundancy, Subject::InText, text));
        }
        findings
    }

    pub(super) fn has_filling_bookie(&self) -> bool {
        self.bookies.iter().flat_map(Bookie::findings).any(|finding| finding.reason == Reason::DiskFilling)
    }

    fn missing_replicas(&self) -> Option<Finding> {
        let has = |state| self.bookies.iter().any(|bookie| bookie.state == state);
        let under_replicated = |ledgers: u64| {
            let text = format!("{ledgers} ledgers are under-replicated");
            Finding::new(Reason::ReducedRedundancy, Subject::InText, text)
        };
        let (repair, ledgers) = match (self.repair, self.ledgers) {
            // These replicas do not come back by themselves, and the auditor may not have seen the loss yet.
            (_, Asked::Response(counted)) if has(BookieState::Lost) && counted.with_dead > 0 => {
                return Some(under_replicated(counted.with_dead));
            }
            (None, _) | (_, Asked::NoResponse) => {
                let text = "the quorum's leader does not report whether replicas are missing";
                return Some(Finding::new(Reason::RedundancyUnknown, Subject::InText, text));
            }
            // The repairs of a drain move replicas that still exist.
            (Some(repair), Asked::Response(counted)) if has(BookieState::Draining) => {
                (repair, counted.incomplete.min(repair.ledgers))
            }
            (Some(repair), _) => (repair, repair.ledgers),
        };
        let waited = Duration::from_millis(repair.waiting_ms.unwrap_or(0));
        (ledgers > 0).then(|| under_replicated(ledgers).lasting(waited))
    }
}

impl Bookie {
    fn findings(&self) -> Vec<Finding> {
        let mut found = Vec::new();
        let mut add = |reason, text: &str| {
            found.push(Finding::new(reason, Subject::Bookie(self.name.clone()), text));
        };
        match (self.state, self.has_session, self.disk) {
            // What they held is counted by its ledgers.
            (BookieState::Lost | BookieState::Retired, ..) => return Vec::new(),
            (_, false, _) => add(Reason::ReducedRedundancy, "is down"),
            (BookieState::Ro, ..) => add(Reason::ReducedRedundancy, "is read-only"),
            (BookieState::Limbo, ..) => add(Reason::ReducedRedundancy, "is in state limbo"),
            // A session outlasts its process, so the disk may have been wiped a moment ago.
            (BookieState::Rw | BookieState::Draining, true, Asked::NoResponse) => {
                add(Reason::RedundancyUnknown, "does not respond, so its replicas may be missing");
            }
            (BookieState::Rw | BookieState::Draining, true, _) => {}
        }
        if self.is_marked_stalled || matches!(self.disk, Asked::Response(disk) if disk.is_stalled) {
            add(Reason::DiskStalled, STALLED);
        }
        let Asked::Response(disk) = self.disk else { return found };
        if disk.damaged_segments > 0 {
            let segments = disk.damaged_segments;
            add(
                Reason::DataDamaged,
                &format!("cannot rebuild the damaged metadata of {segments} of its segments"),
            );
        }
        if disk.damaged_entries > 0 {
            add(
                Reason::DataDamaged,
                &format!("has {} damaged entries that await repair", disk.damaged_entries),
            );
        }
        if let Some(text) = bookie_filling(disk) {
            add(Reason::DiskFilling, &text);
        }
        if disk.is_log_behind {
            add(Reason::LogBehind, LOG_BEHIND);
        }
        if disk.is_erasure_overdue {
            add(Reason::ErasureOverdue, super::erasure::OVERDUE);
        }
        found
    }
}

impl QuorumMember {
    fn findings(&self) -> Vec<Finding> {
        let finding =
            |reason, text: &str| Finding::new(reason, Subject::QuorumMember(self.address.clone()), text);
        let mut found = Vec::new();
        found.extend(self.is_stalled.then(|| finding(Reason::DiskStalled, STALLED)));
        found.extend(
            filling(self.total_bytes, self.free_bytes).map(|text| finding(Reason::DiskFilling, &text)),
        );
        found.extend(self.is_log_behind.then(|| finding(Reason::LogBehind, LOG_BEHIND)));
        found
    }
}

fn bookie_filling(disk: DiskSpace) -> Option<String> {
    filling(disk.total_bytes, disk.free_bytes).or_else(|| {
        let left = disk.writable_bytes?;
        let (shown, total) = (rounded_size(left), rounded_size(disk.total_bytes));
        (u128::from(left) * 100 <= u128::from(disk.total_bytes) * WARNING_ROOM_PERCENT)
            .then(|| format!("has room for only {shown} of records on its disks of {total}"))
    })
}

fn filling(total_bytes: u64, free_bytes: u64) -> Option<String> {
    let usage = Usage::bytes("disk space", total_bytes.saturating_sub(free_bytes), total_bytes);
    usage.is_near_limit().then(|| usage.to_string())
}
