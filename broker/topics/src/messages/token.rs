//! The commit token: a version byte, the postcard encodings of [`Token`] and of `Some` with its spans, and a tag.
//!
//! The tag is SHA-256 over the cluster id and the preceding bytes, cut to 16 bytes. It rejects tokens that were altered or
//! come from another cluster. The cluster id is not secret, so the tag is no access control: a token is authorized like any
//! other commit, and the coordinator checks it against the member's assignment.
//!
//! A user's token is followed by its binding to that user.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use tidemill_broker_base::{
    access::{BINDING_BYTES, Principal},
    error::RequestError,
};
use tidemill_types::{ClusterId, ErrorCode, GroupName, Offset, PartitionId};

const VERSION: u8 = 1;
const TAG_BYTES: usize = 16;
const PURPOSE: &str = "commit token";
/// Enough for the 10 000 partitions of a stream at 34 bytes each.
const MAX_BYTES: usize = 384 << 10;
/// The distance between the numbers of two responses. Commits of a part of a response use the numbers in between.
pub(super) const NUMBERS_PER_RESPONSE: u64 = 1 << 24;

/// What a group member has delivered and not yet seen committed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Token {
    pub(super) group: GroupName,
    pub(super) member: String,
    /// The member's epoch. The coordinator refuses partitions that were assigned later, or revoked since.
    pub(super) epoch: u64,
    /// Rises with the stream's responses, so that an old token cannot undo a newer one.
    pub(super) number: u64,
    pub(super) offsets: Vec<(PartitionId, Offset)>,
    /// The stream has given up a partition with uncommitted deliveries, so `offsets` does not cover all earlier responses.
    pub(super) incomplete: bool,
    /// For each of `offsets`: how many offsets before it belong to this response. Empty in a commit that the broker makes itself.
    #[serde(skip)]
    pub(super) spans: Vec<u64>,
}

impl Token {
    /// The token as `principal` receives it.
    pub(super) fn issue(&self, cluster: ClusterId, principal: &Principal) -> Result<Bytes, RequestError> {
        let bytes = self.encode(cluster)?;
        Ok(match principal.binding(PURPOSE, &bytes) {
            Some(binding) => [&bytes[..], &binding[..]].concat().into(),
            None => bytes,
        })
    }

    /// The inverse of [`Self::issue`].
    pub(super) fn accept(
        bytes: &[u8],
        cluster: ClusterId,
        principal: &Principal,
    ) -> Result<Self, RequestError> {
        let (body, found) = bytes.split_at(bytes.len().saturating_sub(BINDING_BYTES));
        let error = match principal.binding(PURPOSE, body) {
            Some(binding) if tidemill_auth::credential::equal(&binding, found) => {
                return Self::decode(body, cluster);
            }
            Some(_) => Self::decode(bytes, cluster).err(),
            None => match Self::decode(bytes, cluster) {
                Ok(token) => return Ok(token),
                Err(error) => Some(error),
            },
        };
        Err(error.filter(|_| Self::decode(body, cluster).is_err()).unwrap_or_else(|| {
            let allowed = "a token that the same user has received";
            RequestError::field(
                ErrorCode::PermissionDenied,
                "token",
                "it was issued to another user",
                allowed,
            )
        }))
    }

    fn encode(&self, cluster: ClusterId) -> Result<Bytes, RequestError> {
        let mut bytes = postcard::serialize_with_flavor(&(self, Some(&self.spans)), vec![VERSION])
            .map_err(|e| RequestError::internal("encode a token", &e.to_string()))?;
        let tag = tag(cluster, &bytes);
        bytes.extend_from_slice(&tag);
        Ok(bytes.into())
    }

    fn decode(bytes: &[u8], cluster: ClusterId) -> Result<Self, RequestError> {
        let allowed = "the unchanged token of a response to a consumer with a group";
        let invalid = |why: &str| RequestError::invalid_because("token", why, allowed);
        if bytes.is_empty() {
            return Err(RequestError::missing("token", allowed));
        }
        if bytes.len() > MAX_BYTES {
            return Err(invalid(&format!("it is longer than {MAX_BYTES} bytes")));
        }
        let body = match bytes.split_last_chunk::<TAG_BYTES>() {
            Some((body, found)) if *found == tag(cluster, body) => body,
            _ => return Err(invalid("it was altered or comes from another cluster")),
        };
        match body {
            [VERSION, token @ ..] => Self::parse(token).ok_or_else(|| invalid("it is malformed")),
            _ => Err(invalid("this version of Tidemill does not know its format")),
        }
    }

    fn parse(bytes: &[u8]) -> Option<Self> {
        let (token, spans): (Self, Option<Vec<u64>>) = postcard::from_bytes(bytes).ok()?;
        let spans = spans.filter(|spans| spans.len() == token.offsets.len())?;
        Some(Self { spans, ..token })
    }
}

fn tag(cluster: ClusterId, body: &[u8]) -> [u8; TAG_BYTES] {
    let digest = Sha256::new().chain_update(cluster.0.as_bytes()).chain_update(body).finalize();
    std::array::from_fn(|i| digest[i])
}

#[cfg(test)]
mod tests {
    use tidemill_types::TopicId;

    use super::*;

    const CLUSTER: ClusterId = ClusterId(uuid::Uuid::from_u128(1));

    fn token(partitions: usize) -> Token {
        let largest = (PartitionId { topic: TopicId(u64::MAX), index: 99_999 }, Offset(i64::MAX));
        let group = GroupName::new(&"g".repeat(249)).unwrap();
        let offsets = vec![largest; partitions];
        let spans = vec![u64::MAX; partitions];
        Token { group, member: "m".repeat(249), epoch: 3, number: 4, offsets, incomplete: true, spans }
    }

    #[test]
    fn the_format_is_fixed() {
        let token = Token {
            group: GroupName::new("g").unwrap(),
            member: "m".to_owned(),
            offsets: vec![(PartitionId { topic: TopicId(5), index: 6 }, Offset(7))],
            spans: vec![2],
            ..token(1)
        };
        let bytes = token.encode(CLUSTER).unwrap();
        assert_eq!(bytes[..bytes.len() - TAG_BYTES], [1, 1, b'g', 1, b'm', 3, 4, 1, 5, 6, 14, 1, 1, 1, 2]);
    }

    #[test]
    fn the_largest_token_round_trips() {
        let token = token(super::super::consume::MAX_PARTITIONS);
        assert_eq!(Token::decode(&token.encode(CLUSTER).unwrap(), CLUSTER), Ok(token));
    }

    #[test]
    fn every_change_is_rejected() {
        let good = token(2).encode(CLUSTER).unwrap();
        let rejected = |bytes: &[u8], cluster| {
            assert_eq!(Token::decode(bytes, cluster).unwrap_err().violation().unwrap().0, "token");
        };
        for i in 0..good.len() {
            let mut altered = good.to_vec();
            altered[i] ^= 1;
            rejected(&altered, CLUSTER);
            rejected(&good[..i], CLUSTER);
        }
        rejected(&good, ClusterId(uuid::Uuid::from_u128(2)));
        rejected(&token(20_000).encode(CLUSTER).unwrap(), CLUSTER);
    }
}
