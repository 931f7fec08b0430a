//! Receipts. One names a delivery but no broker, so it stays valid when the coordinator moves.

use tidemill_broker_base::access::{BINDING_BYTES, Principal};
use tidemill_queue::stable_hash;
use tidemill_types::{ClusterId, GroupName, PartitionId};

const VERSION: u8 = 1;
const CHECK_BYTES: usize = 4;
/// More than the encoding of any receipt.
const MAX_CHARS: usize = 128;

/// One delivery of one message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub(super) struct Receipt {
    pub(super) partition: PartitionId,
    pub(super) offset: u64,
    pub(super) token: u64,
}

/// Writes and reads the receipts of one queue. The checksum catches mistakes; it is not a signature.
pub(super) struct Receipts(u64);

impl Receipts {
    pub(super) fn of(cluster: ClusterId, queue: &GroupName) -> Self {
        Self(stable_hash(cluster.0.as_bytes()) ^ stable_hash(queue.as_str().as_bytes()))
    }

    fn check(&self, bytes: &[u8]) -> [u8; CHECK_BYTES] {
        let [a, b, c, d, ..] =
            (stable_hash(bytes) ^ self.0).wrapping_mul(0x9e37_79b9_7f4a_7c15).to_be_bytes();
        [a, b, c, d]
    }

    pub(super) fn encode(&self, receipt: &Receipt) -> String {
        let mut bytes = postcard::serialize_with_flavor(receipt, vec![VERSION]).unwrap_or_default();
        bytes.extend(self.check(&bytes));
        hex::encode(bytes)
    }

    pub(super) fn decode(&self, text: &str) -> Option<Receipt> {
        if text.len() > MAX_CHARS {
            return None;
        }
        let bytes = hex::decode(text).ok()?;
        let (fields, check) = bytes.split_last_chunk::<CHECK_BYTES>()?;
        match fields.split_first() {
            Some((&VERSION, rest)) if *check == self.check(fields) => postcard::from_bytes(rest).ok(),
            _ => None,
        }
    }
}

/// What follows a receipt that `principal` receives. Empty unless it is a user.
pub(super) fn binding(principal: &Principal, queue: &GroupName, receipt: &str) -> String {
    if !principal.is_user() {
        return String::new();
    }
    principal.binding(&format!("receipt of {queue}"), receipt.as_bytes()).map(hex::encode).unwrap_or_default()
}

/// The receipt without its [`binding`], unless another user received it.
pub(super) fn unbound<'a>(principal: &Principal, queue: &GroupName, text: &'a str) -> Option<&'a str> {
    if !principal.is_user() {
        return Some(text);
    }
    let (receipt, found) = text.split_at_checked(text.len().checked_sub(2 * BINDING_BYTES)?)?;
    tidemill_auth::credential::equal(binding(principal, queue, receipt).as_bytes(), found.as_bytes())
        .then_some(receipt)
}

#[cfg(test)]
mod tests {
    use tidemill_types::TopicId;

    use super::*;

    fn receipts(cluster: u128, queue: &str) -> Receipts {
        Receipts::of(ClusterId(uuid::Uuid::from_u128(cluster)), &GroupName::new(queue).unwrap())
    }

    #[test]
    fn a_receipt_is_valid_only_unchanged_and_for_its_own_queue() {
        let receipt =
            Receipt { partition: PartitionId { topic: TopicId(7), index: 2 }, offset: 300, token: 5 };
        let text = receipts(1, "a").encode(&receipt);
        assert!(text.starts_with("010702ac0205"), "{text}");
        assert_eq!(receipts(1, "a").decode(&text), Some(receipt));
        assert_eq!(receipts(1, "b").decode(&text), None);
        assert_eq!(receipts(2, "a").decode(&text), None);
        for i in 0..text.len() {
            let other = if &text[i..=i] == "0" { "1" } else { "0" };
            assert_eq!(receipts(1, "a").decode(&format!("{}{other}{}", &text[..i], &text[i + 1..])), None);
            assert_eq!(receipts(1, "a").decode(&text[..i]), None);
        }
        assert_eq!(receipts(1, "a").decode("éé"), None);
    }
}
