//! Topics.

use std::collections::BTreeMap;

use tidemill_proto::v1::{self, topic_result::Outcome as Answer};
use tidemill_types::Subcode;

use crate::{
    plan::{Claim, ClusterGate, Refusal, Tombstone, TopicAction, TopicObserved, TopicSeen},
    topic::Adoption,
};

fn claim_of(c: &v1::TopicClaim) -> Claim {
    Claim { uid: c.uid.clone(), owner: c.owner.clone() }
}

/// A topic as the cluster tells it.
#[must_use]
pub fn seen(t: &v1::TopicState) -> TopicSeen {
    TopicSeen {
        id: t.id,
        partitions: t.partitions,
        config: t.config.clone().into_iter().collect(),
        claim: t.claim.as_ref().map(claim_of),
        tombstone: t
            .tombstone
            .as_ref()
            .map(|t| Tombstone { purge_at_ms: t.purge_at_ms, former: t.former.as_ref().map(claim_of) }),
        without_owner: t.partitions_without_owner,
    }
}

/// What an answer to a question for topics says of one of them; the defaults are those of the answer.
#[must_use]
pub fn observed(topic: Option<&v1::TopicState>, page: &v1::ListTopicsResponse) -> TopicObserved {
    TopicObserved {
        gate: ClusterGate::Open,
        topic: topic.map(seen),
        defaults: page.defaults.clone().into_iter().collect(),
        max_copies: u8::try_from(page.max_copies).ok().filter(|n| *n > 0),
    }
}

/// What the cluster is asked for.
#[derive(Clone, Debug, PartialEq)]
pub enum Request {
    /// `ApplyTopics`.
    Apply(v1::TopicWish),
    /// `DeleteTopics`.
    Delete(v1::TopicDeletion),
    /// `ReleaseClaims`.
    Release(v1::ClaimRelease),
}

/// An action as a request.
#[must_use]
pub fn request(action: TopicAction) -> Request {
    match action {
        TopicAction::Apply { wish, claim, adoption } => Request::Apply(v1::TopicWish {
            name: wish.name,
            partitions: wish.partitions,
            config: wish.config.into_iter().collect(),
            claim: Some(v1::TopicClaim { uid: claim.uid, owner: claim.owner }),
            adoption: match adoption {
                Adoption::Fail => v1::Adoption::Fail,
                Adoption::IfMatches => v1::Adoption::IfMatches,
                Adoption::Take => v1::Adoption::Take,
            }
            .into(),
        }),
        TopicAction::Delete { name, uid, purge_after_ms, if_empty } => {
            let policy = if if_empty { v1::DeletePolicy::IfEmpty } else { v1::DeletePolicy::Tombstone };
            Request::Delete(v1::TopicDeletion {
                name,
                claim_uid: uid,
                purge_after_ms,
                policy: policy.into(),
                protect_queue: Some(true),
            })
        }
        TopicAction::Release { name, uid } => Request::Release(v1::ClaimRelease { name, claim_uid: uid }),
    }
}

/// The request that undeletes a topic under `claim`, and keeps its partitions and settings.
#[must_use]
pub fn undelete(
    name: &str,
    topic: &TopicSeen,
    defaults: &BTreeMap<String, String>,
    claim: Claim,
) -> v1::TopicWish {
    v1::TopicWish {
        name: name.to_owned(),
        partitions: topic.partitions,
        config: topic.own_settings(defaults).into_iter().collect(),
        claim: Some(v1::TopicClaim { uid: claim.uid, owner: claim.owner }),
        adoption: v1::Adoption::Take.into(),
    }
}

/// The request that gives a queue's own topic these settings, and undeletes it if necessary. The topic stays unclaimed.
#[must_use]
pub fn reinstate(name: String, partitions: u32, config: BTreeMap<String, String>) -> v1::ApplyTopicsRequest {
    let (config, adoption) = (config.into_iter().collect(), v1::Adoption::Take.into());
    let topics = vec![v1::TopicWish { name, partitions, config, claim: None, adoption }];
    v1::ApplyTopicsRequest { topics, dry_run: false, wait_ms: 0 }
}

/// The request that deletes a topic, unless an object claims it or it is a queue's own.
#[must_use]
pub fn delete_unclaimed(name: String, purge_after_ms: i64) -> v1::DeleteTopicsRequest {
    let topics = vec![v1::TopicDeletion { name, purge_after_ms, ..v1::TopicDeletion::default() }];
    v1::DeleteTopicsRequest { topics, dry_run: false }
}

fn refusal(e: &v1::Error) -> Refusal {
    let (code, message) = (e.code.clone(), e.message.clone());
    Refusal { code, subcode: e.subcode.clone(), message, retryable: e.retryable, ..Refusal::default() }
}

/// What became of a wish: the topic, or why not.
///
/// # Errors
/// What the cluster refused; an answer without content is one that nobody gave.
pub fn applied(result: &v1::TopicResult) -> Result<&v1::TopicState, Box<Refusal>> {
    match &result.outcome {
        Some(Answer::Topic(state)) => Ok(state),
        Some(Answer::Refused(e)) => Err(Box::new(Refusal {
            field: result.field.clone(),
            allowed: result.allowed.clone(),
            held_by: result.held_by.as_ref().map(|c| c.owner.clone()),
            ..refusal(e)
        })),
        None => {
            let message = "the response is empty".to_owned();
            Err(Box::new(Refusal { message, ..Refusal::default() }))
        }
    }
}

/// What became of a deletion: done, which is also what is absent or somebody else's by now (rule 1), or why not.
///
/// # Errors
/// What the cluster refused.
pub fn deleted(result: &v1::DeletionResult) -> Result<(), Box<Refusal>> {
    match result.done() {
        v1::DeletionDone::Tombstoned
        | v1::DeletionDone::Already
        | v1::DeletionDone::Absent
        | v1::DeletionDone::NotHolder => Ok(()),
        v1::DeletionDone::Refused | v1::DeletionDone::Unspecified => {
            Err(Box::new(result.refused.as_ref().map(refusal).unwrap_or_default()))
        }
    }
}

/// Whether a deletion was refused because the topic is a queue's own.
#[must_use]
pub fn is_kept_for_queue(result: &v1::DeletionResult) -> bool {
    result.refused.as_ref().is_some_and(|e| e.subcode == Subcode::TOPIC_OF_QUEUE.wire())
}

/// Whether a deletion was refused because the topic or one of its queues has deletion protection.
#[must_use]
pub fn is_protected(result: &v1::DeletionResult) -> bool {
    result.refused.as_ref().is_some_and(|e| e.subcode == Subcode::DELETION_PROTECTED.wire())
}

#[cfg(test)]
mod tests {
    use tidemill_types::{ErrorCode, mirror::MIRROR_KEYS};

    use super::*;
    use crate::{Outcome, plan::refused};

    fn error(code: ErrorCode) -> v1::Error {
        v1::Error {
            code: code.wire().to_owned(),
            message: "why".into(),
            retryable: code.retryable(),
            ..v1::Error::default()
        }
    }

    fn of(outcome: Answer) -> v1::TopicResult {
        v1::TopicResult { outcome: Some(outcome), ..v1::TopicResult::default() }
    }

    #[test]
    fn an_undeleted_topic_keeps_its_own_settings() {
        let pairs = |pairs: &[(&str, &str)]| -> BTreeMap<String, String> {
            pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
        };
        let defaults = pairs(&[("copies", "3"), ("retention.ms", "1000")]);
        let config = pairs(&[("copies", "3"), ("retention.ms", "-1"), (MIRROR_KEYS[0], "mirroring")]);
        let topic = TopicSeen { config, partitions: 4, ..seen(&v1::TopicState::default()) };
        let request =
            undelete("orders", &topic, &defaults, Claim { uid: "u".into(), owner: "Topic a/b".into() });
        assert_eq!((request.partitions, request.adoption()), (4, v1::Adoption::Take));
        assert_eq!(request.config.into_iter().collect::<BTreeMap<_, _>>(), pairs(&[("retention.ms", "-1")]));
    }

    #[test]
    fn rule_8_the_loser_says_whom_it_lost_to() {
        let mut r = of(Answer::Refused(error(ErrorCode::TopicClaimed)));
        r.held_by = Some(v1::TopicClaim { uid: "u".into(), owner: "Topic other/orders".into() });
        let v = refused(&applied(&r).unwrap_err());
        assert_eq!((v.outcome, v.reason.as_str()), (Outcome::Rejected, "Conflict"));
        assert!(v.message.contains("Topic other/orders"));
    }

    #[test]
    fn refusals_name_the_field_and_failures_are_tried_again() {
        let mut r = of(Answer::Refused(error(ErrorCode::InvalidArgument)));
        (r.field, r.allowed) = ("partitions".into(), "8 or more".into());
        let v = refused(&applied(&r).unwrap_err());
        assert_eq!((v.outcome, v.reason.as_str()), (Outcome::Rejected, "InvalidSpec"));
        assert!(v.message.contains("partitions") && v.message.contains("8 or more"));
        for r in [of(Answer::Refused(error(ErrorCode::NotReady))), v1::TopicResult::default()] {
            assert_eq!(refused(&applied(&r).unwrap_err()).outcome, Outcome::Retrying);
        }
    }

    #[test]
    fn the_topic_of_a_queue_has_its_own_reason() {
        let subcode = Subcode::TOPIC_OF_QUEUE.wire().to_owned();
        let result = v1::DeletionResult {
            done: v1::DeletionDone::Refused.into(),
            refused: Some(v1::Error { subcode, ..error(ErrorCode::InvalidArgument) }),
            ..Default::default()
        };
        assert!(is_kept_for_queue(&result));
        let v = refused(&deleted(&result).unwrap_err());
        assert_eq!(
            (v.outcome, v.reason.as_str(), v.message.as_str()),
            (Outcome::Working, "UsedByQueue", "why")
        );
    }

    #[test]
    fn rule_1_absent_or_anothers_is_deleted() {
        let of =
            |done: v1::DeletionDone| deleted(&v1::DeletionResult { done: done.into(), ..Default::default() });
        for done in [
            v1::DeletionDone::Tombstoned,
            v1::DeletionDone::Already,
            v1::DeletionDone::Absent,
            v1::DeletionDone::NotHolder,
        ] {
            assert_eq!(of(done), Ok(()));
        }
        let none = of(v1::DeletionDone::Unspecified).unwrap_err();
        assert_eq!(refused(&none).outcome, Outcome::Retrying, "no answer is not done");
    }
}
