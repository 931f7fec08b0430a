//! Asks the bookies and the quorum's members.

use std::collections::{BTreeMap, HashMap};

use futures::future::join_all;
use tidemill_broker_base::{access::RequestContext, api::Problem, deadline::Deadline};
use tidemill_broker_topics::admin::status::quorum;
use tidemill_ledger::transport::DiskSpace;
use tidemill_meta_client::MetaStatus;
use tidemill_types::{
    BookieState, Member, MemberId, MemberRole,
    meta::{ControlAnswer, ControlQuery},
};

use super::{
    Diagnostics,
    check::{Purpose, QUORUM_TIMEOUT},
    members::{Asked, Bookie, LedgerCounts, MemberObservations, QuorumMember},
};

impl Diagnostics {
    /// Also returns the warnings of the quorum's leader. Without a leader these are the last known ones, so that an election
    /// does not clear them.
    pub(super) async fn observe_members(
        &self,
        ctx: &RequestContext,
        purpose: Purpose,
    ) -> (MemberObservations, Vec<Problem>) {
        let ctx = &ctx.with_deadline(ctx.deadline.at_most(QUORUM_TIMEOUT));
        let (statuses, disks, mut ledgers) =
            tokio::join!(self.quorum_statuses(), self.disks(ctx.deadline), async {
                match purpose {
                    Purpose::Request => self.catch_up_and_count(ctx).await,
                    Purpose::Metric => Asked::NotNeeded,
                }
            });
        let responses = || statuses.iter().filter_map(|(address, status)| Some((address, status.as_ref()?)));
        let leader = responses().map(|(_, s)| s).filter(|s| s.role == "leader").max_by_key(|s| s.term);
        let repair = leader.and_then(|leader| leader.repair);
        if purpose == Purpose::Metric && repair.is_some_and(|repair| repair.ledgers > 0) {
            ledgers = self.count_ledgers(&RequestContext::system(Deadline::within(QUORUM_TIMEOUT))).await;
        }
        if let Some(warnings) = leader.and_then(|leader| leader.warnings.clone()) {
            *self.warnings.lock() = warnings.into_iter().map(of_leader).collect();
        }
        // A member can be known under several addresses.
        let by_node: BTreeMap<u64, _> = responses().map(|(address, s)| (s.node, (address, s))).collect();
        let quorum_member = |(address, status): (&String, &MetaStatus)| QuorumMember {
            address: address.clone(),
            is_stalled: status.disk.is_sick(),
            is_log_behind: status.is_log_behind,
            total_bytes: status.total_bytes,
            free_bytes: status.free_bytes,
        };
        let bookie = |member: &Member| Bookie {
            name: member.name.clone(),
            state: member.state,
            has_session: member.session.is_some(),
            is_marked_stalled: member.stalled,
            disk: disks.get(&member.id).copied().unwrap_or(Asked::NotNeeded),
        };
        let unreachable = quorum(&statuses).into_iter().filter(|member| member.voter && !member.reachable);
        let table = self.metadata.mirror().table();
        let observed = MemberObservations {
            bookies: table.members_of(MemberRole::Bookie).map(AsRef::as_ref).map(bookie).collect(),
            quorum: by_node.into_values().map(quorum_member).collect(),
            unreachable_voters: unreachable.map(|member| member.address).collect(),
            repair,
            ledgers,
        };
        (observed, self.warnings.lock().clone())
    }

    async fn quorum_statuses(&self) -> Vec<(String, Option<MetaStatus>)> {
        let statuses = self.metadata.client().status_of_all_within(QUORUM_TIMEOUT).await;
        statuses.into_iter().map(|(address, status)| (address, status.ok())).collect()
    }

    /// Asks the bookies that have a session.
    async fn disks(&self, deadline: Deadline) -> HashMap<MemberId, Asked<DiskSpace>> {
        let live: Vec<MemberId> = {
            let table = self.metadata.mirror().table();
            table.members_of(MemberRole::Bookie).filter(|m| m.session.is_some()).map(|m| m.id).collect()
        };
        let ledgers = &self.ownership.logs().ledgers;
        let requests = live.into_iter().map(|id| async move {
            // The first request after a bookie's restart can meet the old connection.
            for _ in 0..2 {
                if let Ok(Some(disk)) = deadline.bound(ledgers.disk_space(id)).await {
                    return (id, Asked::Response(disk));
                }
            }
            (id, Asked::NoResponse)
        });
        join_all(requests).await.into_iter().collect()
    }

    /// First brings the mirror up to date, so that a check sees a loss that was declared just before it.
    async fn catch_up_and_count(&self, ctx: &RequestContext) -> Asked<LedgerCounts> {
        match self.query_and_catch_up(ctx, ControlQuery::Operator).await {
            Some(_) => self.count_ledgers(ctx).await,
            None => Asked::NoResponse,
        }
    }

    /// The leader visits every ledger for this, so it is asked only while a bookie is lost or draining.
    async fn count_ledgers(&self, ctx: &RequestContext) -> Asked<LedgerCounts> {
        let is_leaving = |m: &Member| matches!(m.state, BookieState::Lost | BookieState::Draining);
        if !self.metadata.mirror().table().members_of(MemberRole::Bookie).any(|m| is_leaving(m)) {
            return Asked::NotNeeded;
        }
        match self.metadata.replicas(ctx).await {
            Ok((count, _)) => Asked::Response(LedgerCounts {
                with_dead: if count.absent.is_empty() {
                    0
                } else {
                    count.under_replicated + count.unavailable_singles()
                },
                incomplete: count.incomplete.max(count.unchecked),
            }),
            Err(error) => {
                tracing::debug!(%error, "cannot count the replicas");
                Asked::NoResponse
            }
        }
    }

    async fn query_and_catch_up(&self, ctx: &RequestContext, query: ControlQuery) -> Option<ControlAnswer> {
        let response = self.metadata.control_query(ctx, "check the replicas", query).await;
        let (answer, revision) =
            response.inspect_err(|error| tracing::debug!(%error, "cannot check the replicas")).ok()?;
        ctx.deadline.bound(self.metadata.mirror().at_least(revision)).await.ok()?;
        Some(answer)
    }
}

fn of_leader((reason, message): (String, String)) -> Problem {
    Problem::new(reason.as_str().into(), message)
}
