//! Decides whether a member can be restarted or removed now (operator rule 11).

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, authorize},
    api::{MemberAction as Action, QuorumStatus as Quorum},
    error::RequestError,
    metadata::{live_brokers, live_owner},
};
use tidemill_ledger::transport::DiskSpace;
use tidemill_meta_client::MetaTable;
use tidemill_proto::v1;
use tidemill_types::{
    BookieState, Member, MemberId, MemberRole,
    meta::{BookieStanding, ControlAnswer, ControlQuery},
    replicas::ReplicaCount,
};

use super::Control;

/// A voter that lacks more log entries than this has not caught up.
const MAX_LAG: u64 = 1_000;

#[derive(Default)]
struct Reasons(Vec<v1::MemberReason>);

impl Reasons {
    fn add(&mut self, code: &'static str, count: u64, message: impl Into<String>) {
        self.0.push(v1::MemberReason { code: code.to_owned(), count, message: message.into() });
    }

    /// Adds a reason unless `count` is 0.
    fn count(&mut self, code: &'static str, count: u64, what: &str) {
        if count > 0 {
            self.add(code, count, format!("{count} {what}"));
        }
    }
}

impl Control {
    /// Returns every reason why `action` is unsafe for a member now, and the metadata revision that was evaluated.
    ///
    /// # Errors
    /// The quorum is unavailable.
    pub fn check_member<'a>(
        &'a self,
        ctx: &'a RequestContext,
        id: MemberId,
        action: Action,
    ) -> BoxFuture<'a, Result<v1::CheckMemberResponse, RequestError>> {
        Box::pin(async move {
            authorize(ctx, Permission::Describe, Resource::Cluster)?;
            let what = "check a member";
            let (ControlAnswer::BookieStanding(standing), revision) =
                self.metadata.control_query(ctx, what, ControlQuery::BookieStanding(id)).await?
            else {
                return Err(RequestError::unexpected_response(what));
            };
            // The mirror must be at least as new as the ledgers that were counted.
            ctx.deadline.bound(self.metadata.mirror().at_least(revision)).await?;
            let quorum = self.admin.quorum_status(ctx).await?;
            // The quorum marks no bookie while most of them hang, so they are asked too.
            let is_bookie_restart = standing.is_some() && action == Action::Restart;
            let disks = if is_bookie_restart { self.admin.bookie_disks(ctx).await? } else { Vec::new() };
            let replicas = if is_bookie_restart {
                self.metadata.replicas(ctx).await?.0
            } else {
                ReplicaCount::default()
            };
            let mut reasons = Reasons::default();
            let table = self.metadata.mirror().table();
            match (table.member(id), standing) {
                (Some(m), Some(s)) if m.role == MemberRole::Bookie => {
                    bookie(m, &s, action, &table, &mut reasons);
                    if action == Action::Restart {
                        missing_replicas(m, &replicas, &mut reasons);
                        stalled_peers(m, &disks, &table, &mut reasons);
                        caught_up(&quorum, &table, &mut reasons);
                    }
                }
                (Some(m), _) if m.role == MemberRole::Broker => broker(m, action, &table, &mut reasons),
                _ => meta(id, action, &quorum, &mut reasons),
            }
            Ok(v1::CheckMemberResponse {
                safe: reasons.0.is_empty(),
                reasons: reasons.0,
                revision: revision.0,
            })
        })
    }
}

fn bookie(m: &Member, s: &BookieStanding, action: Action, table: &MetaTable, reasons: &mut Reasons) {
    if action == Action::Remove {
        if m.state != BookieState::Retired {
            reasons.add("NOT_RETIRED", 0, format!("{} is {:?}, not Retired", m.name, m.state));
            reasons.count("STILL_NAMED", s.named, "fragments and repairs refer to it");
        }
        return;
    }
    for peer in table.members_of(MemberRole::Bookie).filter(|p| p.id != m.id) {
        match peer.state {
            // What they held is counted below.
            BookieState::Lost | BookieState::Retired => {}
            _ if peer.session.is_none() => {
                reasons.add("MEMBER_DOWN", 1, format!("{} ({}) has no session", peer.name, peer.id));
            }
            BookieState::Limbo => {
                reasons.add("MEMBER_STATE", 1, format!("{} ({}) is in limbo", peer.name, peer.id));
            }
            _ => {}
        }
    }
}

/// The bookie's own replicas go away with the restart in any case.
fn missing_replicas(m: &Member, count: &ReplicaCount, reasons: &mut Reasons) {
    let elsewhere =
        count.absent.iter().filter(|absent| absent.bookie != m.id).map(|absent| absent.replicated);
    let elsewhere = elsewhere.sum::<u64>().min(count.under_replicated);
    reasons.count("UNDER_REPLICATED", count.incomplete, "ledgers are under-replicated");
    reasons.count("UNDER_REPLICATED", elsewhere, "ledgers use a bookie that is lost, in limbo or not live");
    reasons.count("UNCHECKED", count.unchecked, "ledgers are unchecked after a recovery");
}

/// A bookie whose disk hangs is no safe replica, although it has a session.
fn stalled_peers(m: &Member, disks: &[(MemberId, DiskSpace)], table: &MetaTable, reasons: &mut Reasons) {
    let says_so = |id: MemberId| disks.iter().any(|(bookie, disk)| *bookie == id && disk.is_stalled);
    for peer in table.members_of(MemberRole::Bookie).filter(|p| p.id != m.id && (p.stalled || says_so(p.id)))
    {
        reasons.add("MEMBER_STATE", 1, format!("{} ({}) has a stalled disk", peer.name, peer.id));
    }
}

/// Checks what writers are still resending, as each live broker last reported to the leader.
fn caught_up(quorum: &Quorum, table: &MetaTable, reasons: &mut Reasons) {
    let Some(leader) = quorum.leader() else {
        return reasons.add("QUORUM", 0, "the quorum has no leader");
    };
    let reported = |id: MemberId| leader.degraded.iter().find(|(b, _)| *b == id).map(|(_, n)| u64::from(*n));
    let mut degraded = 0;
    for b in live_brokers(table) {
        match reported(b.id) {
            Some(n) => degraded += n,
            None => {
                reasons.add(
                    "NOT_CAUGHT_UP",
                    0,
                    format!("{} has not reported its degraded ledgers yet", b.name),
                );
            }
        }
    }
    reasons.count("NOT_CAUGHT_UP", degraded, "open ledgers have fewer replicas than configured");
}

fn broker(m: &Member, action: Action, table: &MetaTable, reasons: &mut Reasons) {
    let others = || table.members_of(MemberRole::Broker).filter(|b| b.id != m.id);
    let live = others().filter(|b| b.session.is_some()).count();
    if action == Action::Restart {
        // One that was drained and went away is no longer counted on.
        for b in others().filter(|b| b.session.is_none() && b.state == BookieState::Rw) {
            reasons.add("MEMBER_DOWN", 1, format!("{} ({}) has no session", b.name, b.id));
        }
    } else if live == 0 {
        reasons.add("LAST_OF_ROLE", 0, "no other broker is live");
    }
    // Without another broker nobody could take them: a restart of the only one interrupts in any case.
    if live > 0 || action == Action::Remove {
        let owns = table.partitions().filter(|p| live_owner(p, table).is_some_and(|o| o.id == m.id)).count();
        let owns = u64::try_from(owns).unwrap_or(u64::MAX);
        reasons.count("OWNS_PARTITIONS", owns, "partitions are owned by it; drain it first");
    }
}

fn meta(id: MemberId, action: Action, q: &Quorum, reasons: &mut Reasons) {
    let Some(own) = q.statuses().find(|s| s.member == Some(id)) else {
        return reasons.add("UNKNOWN_MEMBER", 0, format!("{id} is not a member, or does not respond"));
    };
    if !q.voters.contains(&own.node) {
        return;
    }
    if action == Action::Remove {
        return reasons.add(
            "NOT_RETIRED",
            0,
            format!("node {} is a voter; remove it from the quorum first", own.node),
        );
    }
    // A single voter has nobody to wait for.
    if q.voters.len() == 1 {
        return;
    }
    let is_stalled = |node: u64| q.statuses().any(|s| s.node == node && s.disk.is_sick());
    let stay = q.reachable().into_iter().filter(|n| *n != own.node && !is_stalled(*n)).count();
    if stay < q.majority() {
        let why = format!(
            "{stay} of the other voters respond and have a working disk, {} are needed",
            q.majority()
        );
        reasons.add("QUORUM", u64::try_from(stay).unwrap_or(u64::MAX), why);
    }
    let Some(leader) = q.leader() else {
        return reasons.add("QUORUM", 0, "the quorum has no leader");
    };
    for s in q.statuses().filter(|s| s.node != own.node && q.voters.contains(&s.node)) {
        let behind = leader.applied.saturating_sub(s.applied);
        if behind > MAX_LAG {
            reasons.add("NOT_CAUGHT_UP", behind, format!("node {} lacks {behind} entries", s.node));
        }
    }
}
