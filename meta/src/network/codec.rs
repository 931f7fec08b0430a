//! Payloads between members: a version byte, then the message in postcard.

use serde::{Serialize, de::DeserializeOwned};

/// Version of the payloads. Members of two neighbouring releases speak to each other.
const VERSION: u8 = 1;
/// Largest message: a group of replicated entries with room to spare.
pub(crate) const MAX_MESSAGE: usize = 32 << 20;

pub(crate) fn encode<T: Serialize>(value: &T) -> Result<Vec<u8>, String> {
    postcard::serialize_with_flavor(value, vec![VERSION]).map_err(|e| e.to_string())
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    match bytes.split_first() {
        Some((&VERSION, rest)) => match postcard::take_from_bytes(rest) {
            Ok((value, [])) => Ok(value),
            Ok(_) => Err("trailing bytes after a Raft message".to_owned()),
            Err(e) => Err(format!("a raft message cannot be read: {e}")),
        },
        Some((v, _)) => Err(format!("unsupported Raft message version {v}; expected {VERSION}")),
        None => Err("an empty raft message".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use openraft::{
        EntryPayload, Membership,
        raft::{AppendEntriesRequest, TransferLeaderRequest, VoteResponse},
    };

    use super::*;
    use crate::network::{appended::Appended, candidate::Candidate};
    use crate::types::{Entry, Peer, Proposal, SnapshotMeta, StoredMembership, TypeConfig, Vote, log_id};

    fn golden<T: Serialize + DeserializeOwned>(what: &str, value: &T, bytes: &str) {
        let encoded = encode(value).unwrap();
        let hex: String = encoded.iter().map(|b| format!("{b:02x}")).collect();
        assert_eq!(hex, bytes.replace(' ', ""), "{what}");
        let read: T = decode(&encoded).unwrap();
        assert_eq!(encode(&read).unwrap(), encoded, "{what}");
        assert!(decode::<T>(&encoded[..encoded.len() - 1]).is_err(), "{what}");
    }

    /// Members of two releases speak with each other, so these bytes stay. Table in docs/protocol/raft.md.
    #[test]
    fn golden_bytes() {
        let vote = Vote::new_committed(3, 300);
        let peer = Peer { address: "a:1".to_owned(), member: vec![7; 2] };
        let nodes: BTreeMap<u64, Peer> = [(5, peer)].into();
        let membership = Membership::new(vec![[5].into()], nodes).unwrap();
        let entry = |index, payload| Entry { log_id: log_id(3, index), payload };
        let append = AppendEntriesRequest::<TypeConfig> {
            vote,
            prev_log_id: Some(log_id(2, 8)),
            entries: vec![
                entry(9, EntryPayload::Blank),
                entry(10, EntryPayload::Normal(Proposal(vec![1, 0].into()))),
                entry(11, EntryPayload::Membership(membership.clone())),
            ],
            leader_commit: None,
        };
        let entries = "03 0309 00 030a 01 020100 030b 02 01 0105 01 05 03613a31 020707";
        golden("append", &append, &format!("01 03 01ac02 01 01 0208 {entries} 00"));
        golden("done", &Appended::Success, "01 00");
        golden("done in part", &Appended::PartialSuccess(Some(log_id(3, 9))), "01 01 01 0309");
        golden("conflict", &Appended::Conflict, "01 02");
        golden("higher vote", &Appended::HigherVote(vote), "01 03 03 01ac02 01");
        let candidate = Candidate { vote, last_log_id: Some(log_id(3, 9)), leadership_transfer: true };
        golden("candidate", &candidate, "01 03 01ac02 01 01 0309 01");
        golden("voted", &VoteResponse::<TypeConfig>::new(vote, None, true), "01 03 01ac02 01 01 00");
        let hand_over = TransferLeaderRequest::<TypeConfig>::new(vote, 5, Some(log_id(3, 9)));
        golden("hand over", &hand_over, "01 03 01ac02 01 05 01 0309");
        let head = super::super::snapshot::Head {
            vote,
            meta: SnapshotMeta {
                last_log_id: Some(log_id(3, 9)),
                last_membership: StoredMembership::new(Some(log_id(2, 1)), membership),
            },
            len: 128,
        };
        golden("snapshot", &head, "01 03 01ac02 01 01 0309 01 0201 01 0105 01 05 03613a31 020707 00 8001");
    }
}
