//! The status of the whole cluster.

use std::collections::{BTreeSet, HashMap};

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource},
    error::RequestError,
    metadata::live_owner,
};
use tidemill_meta_client::MetaStatus;
use tidemill_proto::v1::{ClusterStatusResponse, QuorumMember};
use tidemill_types::{
    LedgerRecord, MemberId,
    meta::{Answer, Query},
};

use super::{Admin, ledgers::PAGE, members};

impl Admin {
    /// Returns the cluster's members, its size, and the state of its replication and its quorum. It reads every ledger's metadata.
    /// The caller adds `offload`.
    ///
    /// # Errors
    /// The quorum is unavailable.
    pub fn cluster_status<'a>(
        &'a self,
        ctx: &'a RequestContext,
    ) -> BoxFuture<'a, Result<ClusterStatusResponse, RequestError>> {
        Box::pin(async move {
            self.metadata.admit_admin(ctx, Permission::Describe, Resource::Cluster).await?;
            let Answer::Cluster(info) = self.metadata.read(ctx, Query::Cluster).await? else {
                return Err(RequestError::unexpected_response("read the cluster"));
            };
            let mut load: HashMap<MemberId, u64> = HashMap::new();
            let visit = |r: LedgerRecord| {
                for bookie in r.fragments.iter().flat_map(|f| &f.ensemble).collect::<BTreeSet<_>>() {
                    *load.entry(*bookie).or_default() += 1;
                }
                true
            };
            self.scan_ledgers(ctx, None, |after| Query::Ledgers { after, limit: PAGE }, visit).await?;
            let (replicas, _) = self.metadata.replicas(ctx).await?;
            let reports = self.quorum_status(ctx).await?.members;
            let table = self.metadata.mirror().table();
            let mut partitions_without_owner = 0;
            for p in table.partitions() {
                match live_owner(p, &table) {
                    Some(owner) => *load.entry(owner.id).or_default() += 1,
                    None => partitions_without_owner += 1,
                }
            }
            let (topics, partitions, ledgers) = info.counts;
            Ok(ClusterStatusResponse {
                cluster: self.node.cluster_id().to_string(),
                members: table
                    .members()
                    .map(|m| members::member(m, load.get(&m.id).copied().unwrap_or(0)))
                    .collect(),
                topics,
                partitions,
                ledgers,
                under_replicated: replicas.under_replicated + replicas.unavailable_singles(),
                partitions_without_owner,
                quorum_time_ms: info.wall_ms,
                repair: reports.iter().find_map(|(_, s)| s.as_ref()?.repair).map(members::repair),
                drains: reports
                    .iter()
                    .find_map(|(_, s)| s.as_ref()?.placement.as_ref())
                    .map(|placement| placement.drains.iter().cloned().map(members::drain).collect())
                    .unwrap_or_default(),
                quorum: quorum(&reports),
                offload: None,
                stale: false,
            })
        })
    }
}

/// The voters, whether they respond or not, and everybody else who is known.
pub fn quorum(reports: &[(String, Option<MetaStatus>)]) -> Vec<QuorumMember> {
    let statuses = || reports.iter().filter_map(|(_, s)| s.as_ref());
    let informed = statuses().max_by_key(|s| (s.role == "leader", s.term, s.applied));
    let voters = informed.map_or(&[][..], |s| &s.voters);
    let unreachable = |address: &str, voter| QuorumMember {
        address: address.to_owned(),
        role: "unreachable".to_owned(),
        voter,
        ..QuorumMember::default()
    };
    let mut out: Vec<QuorumMember> = Vec::new();
    for (address, status) in reports {
        match status {
            Some(s) => out.push(QuorumMember {
                address: address.clone(),
                role: s.role.clone(),
                term: s.term,
                applied: s.applied,
                reachable: true,
                voter: voters.iter().any(|v| v.node == s.node),
            }),
            None if voters.iter().all(|v| v.address != *address) => out.push(unreachable(address, false)),
            None => {}
        }
    }
    let away = voters.iter().filter(|v| statuses().all(|s| s.node != v.node));
    out.extend(away.map(|v| unreachable(&v.address, true)));
    out.sort_by(|a, b| (&a.address, a.voter).cmp(&(&b.address, b.voter)));
    out
}

#[cfg(test)]
mod tests {
    use tidemill_meta_client::VoterInfo;

    use super::*;

    fn status(node: u64, role: &str, voters: &[(u64, &str)]) -> MetaStatus {
        let info = |(node, address): &(u64, &str)| VoterInfo {
            node: *node,
            address: (*address).to_owned(),
            member: None,
        };
        MetaStatus {
            node,
            member: None,
            cluster: None,
            role: role.to_owned(),
            term: u64::from(!voters.is_empty()),
            leader: None,
            last_log: 0,
            applied: 0,
            snapshot: 0,
            voters: voters.iter().map(info).collect(),
            version: String::new(),
            log_bytes: 0,
            snapshot_bytes: 0,
            feature_level: 1,
            degraded: Vec::new(),
            repair: None,
            placement: None,
            warnings: None,
            is_log_behind: false,
            disk: tidemill_types::disk::DiskCondition::Working,
            total_bytes: 0,
            free_bytes: 0,
        }
    }

    /// One leads, one is down, the disk of one was emptied, one learns, and one was removed long ago.
    #[test]
    fn voters_are_told_from_those_who_only_answer() {
        let voters = [(1, "a"), (2, "b"), (3, "c")];
        let reports = [
            ("a".to_owned(), Some(status(1, "leader", &voters))),
            ("b".to_owned(), None),
            ("c".to_owned(), Some(status(33, "uninitialized", &[]))),
            ("d".to_owned(), Some(status(4, "learner", &voters))),
            ("e".to_owned(), None),
        ];
        let shown = quorum(&reports);
        let shown: Vec<_> = shown.iter().map(|m| (&*m.address, &*m.role, m.reachable, m.voter)).collect();
        let wanted = [
            ("a", "leader", true, true),
            ("b", "unreachable", false, true),
            ("c", "uninitialized", true, false),
            ("c", "unreachable", false, true),
            ("d", "learner", true, false),
            ("e", "unreachable", false, false),
        ];
        assert_eq!(shown, wanted);
    }
}
