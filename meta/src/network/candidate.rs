//! The request for a vote, as members send it.

use openraft::raft::VoteRequest;
use serde::{Deserialize, Serialize};

use crate::types::{LogId, TypeConfig, Vote};

/// Members of two releases exchange this, so the fields stay.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Candidate {
    pub(super) vote: Vote,
    pub(super) last_log_id: Option<LogId>,
    /// Whether the leader of the term before asked for this election.
    pub(super) leadership_transfer: bool,
}

impl Candidate {
    /// The request for a member whose vote is `own`. A term has one leader, so the term tells whether the transfer comes from the
    /// leader that the member follows. Only then does it end that leader's lease.
    pub(super) fn request(self, own: Vote) -> VoteRequest<TypeConfig> {
        let is_next_term = self.vote.leader_id.term.checked_sub(1) == Some(own.leader_id.term);
        let leadership_transfer_from = (self.leadership_transfer && is_next_term).then_some(own);
        VoteRequest { vote: self.vote, last_log_id: self.last_log_id, leadership_transfer_from }
    }
}

impl From<VoteRequest<TypeConfig>> for Candidate {
    fn from(request: VoteRequest<TypeConfig>) -> Self {
        let VoteRequest { vote, last_log_id, leadership_transfer_from } = request;
        Self { vote, last_log_id, leadership_transfer: leadership_transfer_from.is_some() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::log_id;

    #[test]
    fn a_transfer_counts_only_for_the_followers_of_its_leader() {
        let leader = Vote::new_committed(3, 1);
        let ordinary = VoteRequest::<TypeConfig>::new(Vote::new(4, 2), Some(log_id(3, 9)));
        let transfer = VoteRequest { leadership_transfer_from: Some(leader), ..ordinary.clone() };
        let received = |sent: &VoteRequest<TypeConfig>, own| Candidate::from(sent.clone()).request(own);
        assert_eq!(received(&ordinary, leader), ordinary);
        assert_eq!(received(&transfer, leader), transfer);
        for term in [2, 4, 5] {
            assert_eq!(received(&transfer, Vote::new_committed(term, 7)), ordinary);
        }
    }
}
