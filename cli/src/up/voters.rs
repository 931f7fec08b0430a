//! Every member of the quorum that runs here votes: one whose disk was emptied, and one that is new on this directory.
//!
//! One step at a time, each decided anew from what the members say. The identity of an emptied disk leaves before the new one
//! comes: the old one can never answer again, and a majority that counts it is harder to reach. A new member gets the whole
//! log as a learner first, and votes when it has caught up; the quorum sees to that.

use std::time::Duration;

use tidemill_cli_common::error::CliError;
use tidemill_meta_client::{MemberChange, MetaClient, MetaError, MetaStatus, VoterInfo};
use tidemill_runtime::Supervisor;
use tidemill_types::ErrorCode;

use super::wait::{all_statuses, unless_stopped};

const AGAIN: Duration = Duration::from_millis(100);

/// Changes the quorum until every member at `addresses` votes and nobody else does.
pub(super) async fn settle(
    client: &MetaClient,
    addresses: &[String],
    mut statuses: Vec<MetaStatus>,
    sup: &Supervisor,
) -> Result<(), CliError> {
    loop {
        let here: Vec<_> = addresses.iter().map(String::as_str).zip(&statuses).collect();
        let Some(change) = next(&here)? else { return Ok(()) };
        tracing::info!(?change, "changing the quorum's membership");
        match client.change_members(&change).await {
            Ok(()) => {}
            Err(MetaError::Refused { code, why }) => {
                return Err(CliError::new("change the quorum's membership", why, code));
            }
            Err(e) => {
                // No leader yet, or the answer was lost: what is true now decides the next step.
                sup.health().waits_for("quorum", &e.to_string());
                unless_stopped(sup, tokio::time::sleep(AGAIN)).await?;
            }
        }
        statuses = all_statuses(client, addresses, sup).await?;
    }
}

/// The next change of the quorum, from what each member at its address says; `None` when all is well.
fn next(here: &[(&str, &MetaStatus)]) -> Result<Option<MemberChange>, CliError> {
    let voters = voters(here);
    let lives = |v: &VoterInfo| here.iter().any(|(_, s)| s.node == v.node);
    let lost: Vec<&VoterInfo> = voters.iter().filter(|v| !lives(v)).collect();
    if let Some(away) = lost.iter().find(|v| here.iter().all(|(address, _)| *address != v.address)) {
        let why = format!(
            "it has {} voters, and the one at {} is not among the {} members that run here",
            voters.len(),
            away.address,
            here.len()
        );
        return Err(CliError::new("the metadata quorum", why, ErrorCode::Conflict)
            .help(format!("start all of them: --metas {}", voters.len())));
    }
    if let Some(old) = lost.first() {
        let left = voters.len() - lost.len();
        if left * 2 <= voters.len() {
            let why = format!(
                "only {left} of its {} voters still have their data, which is not a majority",
                voters.len()
            );
            return Err(CliError::new("the metadata quorum", why, ErrorCode::Conflict)
                .help("restore the directories of the other meta members, or move the surviving one out of --data-dir, remove the other meta directories and pass its new path to --restore-metadata; nothing was changed"));
        }
        return Ok(Some(MemberChange::Remove(old.node)));
    }
    for (address, s) in here {
        match voters.iter().find(|v| v.node == s.node) {
            None => return Ok(Some(MemberChange::Add((*address).to_owned()))),
            Some(v) if v.address != *address => {
                return Ok(Some(MemberChange::Readdress { node: s.node, address: (*address).to_owned() }));
            }
            Some(_) => {}
        }
    }
    Ok(None)
}

/// The voters as the leader has them, else as the member with the newest word.
fn voters<'a>(here: &[(&str, &'a MetaStatus)]) -> &'a [VoterInfo] {
    let known = here.iter().map(|(_, s)| *s).filter(|s| s.cluster.is_some());
    known.max_by_key(|s| (s.role == "leader", s.term, s.applied)).map_or(&[], |s| &s.voters)
}

#[cfg(test)]
mod tests {
    use tidemill_types::ClusterId;

    use super::*;

    fn status(node: u64, voters: &[(u64, &str)]) -> MetaStatus {
        let info = |(node, address): &(u64, &str)| VoterInfo {
            node: *node,
            address: (*address).to_owned(),
            member: None,
        };
        MetaStatus {
            node,
            member: None,
            cluster: (!voters.is_empty()).then(|| ClusterId(uuid::Uuid::from_u128(1))),
            role: if voters.is_empty() { "uninitialized" } else { "follower" }.to_owned(),
            term: 1,
            leader: None,
            last_log: 1,
            applied: 1,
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

    /// What is done with members at a, b, c: node ids, and whether they know the quorum.
    fn decide(members: &[(u64, bool)], voters: &[(u64, &str)]) -> Result<Option<MemberChange>, CliError> {
        let all: Vec<MetaStatus> =
            members.iter().map(|(node, knows)| status(*node, if *knows { voters } else { &[] })).collect();
        let here: Vec<_> = ["a", "b", "c"].into_iter().zip(&all).collect();
        next(&here)
    }

    const THREE: [(u64, &str); 3] = [(1, "a"), (2, "b"), (3, "c")];

    #[test]
    fn an_emptied_member_leaves_under_its_old_identity_and_joins_under_the_new_one() {
        assert_eq!(decide(&[(1, true), (2, true), (3, true)], &THREE).unwrap(), None);
        let emptied = [(1, true), (22, false), (3, true)];
        assert_eq!(decide(&emptied, &THREE).unwrap(), Some(MemberChange::Remove(2)));
        let left = [THREE[0], THREE[2]];
        assert_eq!(decide(&emptied, &left).unwrap(), Some(MemberChange::Add("b".into())));
        let all = [THREE[0], (22, "b"), THREE[2]];
        assert_eq!(decide(&emptied, &all).unwrap(), None);
    }

    #[test]
    fn one_becomes_three() {
        let members = [(1, true), (2, false), (3, false)];
        assert_eq!(decide(&members, &THREE[..1]).unwrap(), Some(MemberChange::Add("b".into())));
        assert_eq!(decide(&members, &THREE[..2]).unwrap(), Some(MemberChange::Add("c".into())));
    }

    #[test]
    fn a_member_with_another_port_is_told_to_the_others() {
        let moved = [(1, "a"), (2, "x"), (3, "c")];
        let readdress = MemberChange::Readdress { node: 2, address: "b".into() };
        assert_eq!(decide(&[(1, true), (2, true), (3, true)], &moved).unwrap(), Some(readdress));
    }

    #[test]
    fn what_a_person_has_to_decide_is_refused() {
        let e = decide(&[(1, true)], &THREE).unwrap_err();
        assert!(e.why.contains("3 voters") && e.help.unwrap().contains("--metas 3"), "{}", e.why);
        let e = decide(&[(1, true), (22, false), (33, false)], &THREE).unwrap_err();
        assert!(e.why.contains("is not a majority"), "{}", e.why);
    }
}
