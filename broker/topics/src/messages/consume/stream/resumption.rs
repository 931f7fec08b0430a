//! What a client carries from one stream to the next. No I/O happens here.
//!
//! The token and the grants are opaque to the client, and need no tag: the coordinator compares both with the membership, and the
//! progress is authorized like any other commit.

use std::collections::BTreeSet;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tidemill_broker_base::{
    api::{ResumedAssignment, Resumption},
    error::RequestError,
};
use tidemill_group::{Join, ResumeKey};

use crate::messages::consume::{MAX_PARTITIONS, member::begin_resumable, positions::Grant};

/// Leaves room for the ids that the stream adds, in languages whose numbers have 53 bits.
const MAX_ID: u64 = 1 << 52;
/// More than the longest member id takes with the other fields.
const MAX_TOKEN_BYTES: usize = 512;

/// It is encoded with postcard. Append new fields, because a client can take it to a broker of the previous release.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ResumeToken {
    pub(super) member: String,
    pub(super) key: u64,
    /// Zeros. A broker of 0.6.0 reads two more bytes.
    pub(super) unused: [u8; 2],
}

/// The state with which a resumable stream begins.
#[derive(Debug, Default)]
pub(super) struct Resumed {
    pub(super) assignments: Vec<(Grant, ResumedAssignment)>,
}

pub(super) fn encode(value: &impl Serialize) -> Result<Bytes, RequestError> {
    let bytes = postcard::to_vec(value).map_err(|e| RequestError::internal("encode a token", &e.to_string()));
    bytes.map(Bytes::from)
}

/// Validates what the client has presented, and makes `join` resume that membership, or else begin one that can be resumed.
pub(super) fn accept(given: Resumption, join: &mut Join) -> Result<Resumed, RequestError> {
    if given.stream == 0 {
        return Err(RequestError::missing("resumption.stream", "the number of the stream, from 1"));
    }
    RequestError::check_count("resumption.assignments", given.assignments.len(), 0, MAX_PARTITIONS)?;
    join.attempt = given.stream;
    if given.token.is_empty() {
        if !given.assignments.is_empty() {
            return Err(RequestError::missing("resumption.token", "a token when there are assignments"));
        }
        begin_resumable(join);
        return Ok(Resumed::default());
    }
    let token =
        (given.token.len() <= MAX_TOKEN_BYTES).then(|| postcard::from_bytes(&given.token).ok()).flatten();
    let Some(ResumeToken { member, key, .. }) = token else {
        let allowed = "the unchanged resume_token of a response";
        return Err(RequestError::invalid_because("resumption.token", "it is malformed", allowed));
    };
    (join.member, join.resume) = (member.into(), Some(ResumeKey::Known(key)));

    let (mut ids, mut partitions, mut assignments) = (BTreeSet::new(), BTreeSet::new(), Vec::new());
    for (i, assignment) in given.assignments.into_iter().enumerate() {
        let field = |name: &str| format!("resumption.assignments[{i}].{name}");
        let ResumedAssignment { id, processed, .. } = assignment;
        if !(1..=MAX_ID).contains(&id) || !ids.insert(id) {
            return Err(RequestError::invalid(
                &field("id"),
                id,
                "the id of an assignment, and each only once",
            ));
        }
        let grant: Option<Grant> = postcard::from_bytes(&assignment.grant).ok();
        let Some(grant) = grant.filter(|(partition, _)| partitions.insert(*partition)) else {
            let (why, allowed) = ("it is malformed or repeated", "one unchanged grant for each partition");
            return Err(RequestError::invalid_because(&field("grant"), why, allowed));
        };
        if processed.0 < 0 {
            return Err(RequestError::invalid(&field("processed"), processed, "0 or more"));
        }
        assignments.push((grant, assignment));
    }
    Ok(Resumed { assignments })
}
