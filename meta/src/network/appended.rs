//! The response to appended entries, as members send it.

use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult};
use serde::{Deserialize, Serialize};

use crate::types::{LogId, TypeConfig, Vote};

/// Members of two releases exchange this, so the order of the variants stays.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Appended {
    /// The member has all entries of the request.
    Success,
    /// The member has the entries up to this one. No release sends it.
    PartialSuccess(Option<LogId>),
    /// The member lacks the entry before those of the request.
    Conflict,
    /// The member has seen this newer vote.
    HigherVote(Vote),
}

impl Appended {
    /// What the response says about `request`. `None` for a conflict before the first entry of the log, which cannot exist.
    pub(super) fn result(
        self,
        request: &AppendEntriesRequest<TypeConfig>,
    ) -> Option<AppendResult<TypeConfig>> {
        Some(match self {
            Self::Success => Ok(request.last_log_id()),
            Self::PartialSuccess(last) => Ok(last),
            Self::Conflict => Err(AppendError::Conflict { log_id: request.prev_log_id?, hint: None }),
            Self::HigherVote(vote) => Err(AppendError::HigherVote(vote)),
        })
    }
}

impl From<AppendResult<TypeConfig>> for Appended {
    fn from(result: AppendResult<TypeConfig>) -> Self {
        match result {
            Ok(_) => Self::Success,
            Err(AppendError::Conflict { .. }) => Self::Conflict,
            Err(AppendError::HigherVote(vote)) => Self::HigherVote(vote),
        }
    }
}

#[cfg(test)]
mod tests {
    use openraft::EntryPayload;

    use super::*;
    use crate::types::{Entry, log_id};

    #[test]
    fn the_leader_learns_the_result_that_the_follower_had() {
        let (vote, previous, last) = (Vote::new_committed(3, 1), log_id(2, 8), log_id(3, 9));
        let mut request = AppendEntriesRequest::<TypeConfig> {
            vote,
            prev_log_id: Some(previous),
            entries: vec![Entry { log_id: last, payload: EntryPayload::Blank }],
            leader_commit: None,
        };
        let conflict = AppendError::Conflict { log_id: previous, hint: None };
        for result in [Ok(Some(last)), Err(conflict), Err(AppendError::HigherVote(Vote::new(4, 2)))] {
            assert_eq!(Appended::from(result.clone()).result(&request), Some(result));
        }
        request.entries.clear();
        assert_eq!(Appended::Success.result(&request), Some(Ok(Some(previous))));
        request.prev_log_id = None;
        assert_eq!(Appended::Conflict.result(&request), None);
    }
}
