//! Declared topics, their claims, and the quorum's status.

use tidemill_broker_core::{
    RequestError,
    api::{AppliedTopic, DeletedTopic, DeletionSpec, QuorumStatus, TopicEvent, TopicSpec, TopicState},
};
use tidemill_meta_client::MetaStatus;
use tidemill_proto::v1::{self, DeletionDone, topic_event::Event, topic_result::Outcome};
use tidemill_types::{
    Claim, Revision,
    meta::{Adoption, TopicDone},
};

use super::{count, error, optional};

fn claim(c: &Claim) -> v1::TopicClaim {
    v1::TopicClaim { uid: c.uid.clone(), owner: c.owner.clone() }
}

pub(crate) fn adoption(wire: i32) -> Result<Adoption, RequestError> {
    match v1::Adoption::try_from(wire) {
        Ok(v1::Adoption::Unspecified | v1::Adoption::Fail) => Ok(Adoption::Fail),
        Ok(v1::Adoption::IfMatches) => Ok(Adoption::IfMatches),
        Ok(v1::Adoption::Take) => Ok(Adoption::Take),
        Err(_) => Err(RequestError::invalid("adoption", wire, "FAIL, IF_MATCHES, TAKE")),
    }
}

pub(crate) fn topic_spec(w: &v1::TopicWish) -> Result<TopicSpec, RequestError> {
    let adoption = adoption(w.adoption)?;
    let claim = w.claim.clone().map(|c| Claim { uid: c.uid, owner: c.owner });
    Ok(TopicSpec {
        name: w.name.clone(),
        partitions: w.partitions,
        config: w.config.clone(),
        claim,
        adoption,
    })
}

pub(crate) fn deletion_spec(d: &v1::TopicDeletion) -> Result<DeletionSpec, RequestError> {
    let only_if_empty = match v1::DeletePolicy::try_from(d.policy) {
        Ok(v1::DeletePolicy::Unspecified | v1::DeletePolicy::Tombstone) => false,
        Ok(v1::DeletePolicy::IfEmpty) => true,
        Err(_) => return Err(RequestError::invalid("policy", d.policy, "TOMBSTONE, IF_EMPTY")),
    };
    let claim_uid = optional(d.claim_uid.clone());
    Ok(DeletionSpec {
        name: d.name.clone(),
        claim_uid,
        purge_after_ms: d.purge_after_ms,
        only_if_empty,
        protect_queue: d.protect_queue,
    })
}

pub(crate) fn topic_state(s: TopicState) -> v1::TopicState {
    let control = s.control.as_ref();
    v1::TopicState {
        name: s.topic.name.to_string(),
        id: s.topic.id.0,
        partitions: s.topic.partitions,
        claim: control.and_then(|c| c.claim.as_ref()).map(claim),
        tombstone: control.and_then(|c| c.tombstone.as_ref()).map(|t| v1::TopicTombstone {
            deleted_ms: t.deleted_ms,
            purge_at_ms: t.purge_at_ms,
            former: t.former.as_ref().map(claim),
        }),
        created_ms: s.topic.created_ms,
        version: s.version(),
        partitions_without_owner: s.partitions_without_owner,
        brokers: s.brokers,
        has_default_retention: s.topic.config.retention_ms.is_none(),
        waits_for_queues: s.waits_for_queues,
        ownership: s.ownership,
        config: s.config,
    }
}

pub(crate) fn topic_result(result: Result<AppliedTopic, RequestError>) -> v1::TopicResult {
    match result {
        Ok(applied) => {
            let done = match applied.done {
                TopicDone::Created => v1::TopicDone::Created,
                TopicDone::Changed => v1::TopicDone::Changed,
                TopicDone::Unchanged => v1::TopicDone::Unchanged,
                TopicDone::Undeleted => v1::TopicDone::Undeleted,
            };
            let outcome = Some(Outcome::Topic(topic_state(applied.state)));
            v1::TopicResult {
                outcome,
                done: done.into(),
                changes: applied.changes,
                ..v1::TopicResult::default()
            }
        }
        Err(e) => {
            let (field, allowed) = e.violation().unwrap_or_default();
            v1::TopicResult {
                outcome: Some(Outcome::Refused(error::item(&e))),
                field: field.to_owned(),
                allowed: allowed.to_owned(),
                held_by: e
                    .details()
                    .held_by
                    .as_ref()
                    .map(|holder| holder.as_ref().map(claim).unwrap_or_default()),
                ..v1::TopicResult::default()
            }
        }
    }
}

pub(crate) fn deletion_result(result: Result<DeletedTopic, RequestError>) -> v1::DeletionResult {
    let with = |done: DeletionDone| v1::DeletionResult { done: done.into(), ..v1::DeletionResult::default() };
    match result {
        Ok(DeletedTopic::Deleted(s)) => {
            v1::DeletionResult { topic: Some(topic_state(s)), ..with(DeletionDone::Tombstoned) }
        }
        Ok(DeletedTopic::AlreadyDeleted(s)) => {
            v1::DeletionResult { topic: Some(topic_state(s)), ..with(DeletionDone::Already) }
        }
        Ok(DeletedTopic::Absent) => with(DeletionDone::Absent),
        Ok(DeletedTopic::NotHolder(c)) => {
            v1::DeletionResult { held_by: c.as_ref().map(claim), ..with(DeletionDone::NotHolder) }
        }
        Err(e) => v1::DeletionResult { refused: Some(error::item(&e)), ..with(DeletionDone::Refused) },
    }
}

pub(crate) fn topic_event((event, revision): (TopicEvent, Revision)) -> v1::TopicEvent {
    let event = match event {
        TopicEvent::Reload => Event::Reload(true),
        TopicEvent::Changed(state) => Event::Changed(topic_state(*state)),
        TopicEvent::Removed(id) => Event::RemovedId(id.0),
        TopicEvent::Synced => Event::Synced(true),
        TopicEvent::KeepAlive => Event::KeepAlive(true),
    };
    v1::TopicEvent { event: Some(event), revision: revision.0 }
}

pub(crate) fn quorum_status(q: &QuorumStatus) -> v1::QuorumStatusResponse {
    let member = |(address, status): &(String, Option<MetaStatus>)| match status {
        None => v1::QuorumVoter {
            address: address.clone(),
            role: "unreachable".to_owned(),
            ..v1::QuorumVoter::default()
        },
        Some(s) => v1::QuorumVoter {
            address: address.clone(),
            node: s.node,
            member: s.member.map(|m| m.to_string()).unwrap_or_default(),
            voter: q.voters.contains(&s.node),
            reachable: true,
            role: s.role.clone(),
            term: s.term,
            last_log: s.last_log,
            applied: s.applied,
            version: s.version.clone(),
            feature_level: s.feature_level,
        },
    };
    v1::QuorumStatusResponse {
        leader: q.leader().map_or(0, |l| l.node),
        reachable_voters: count(q.reachable().len()),
        majority: count(q.majority()),
        members: q.members.iter().map(member).collect(),
    }
}
