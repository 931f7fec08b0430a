//! The requests that brokers exchange about transactions, encoded with postcard. Brokers of different versions read them, so
//! add variants at the end and change none.

use bytes::Bytes;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tidemill_group::{Committed, MemberId};
use tidemill_transaction::{Flow, Marker, Participant, Producer, TransactionalId, log};
use tidemill_types::{ErrorCode, GroupName, PartitionId};

use crate::{
    api::{EndTransaction, InitTransactions},
    error::RequestError,
};

/// `calls.rs` and `operations.rs` have a type for each variant, which names the type of its response.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Request {
    /// For the transaction coordinator in a partition of the transactions topic.
    Coordinator(PartitionId, Operation),
    /// `TransactionList` of the receiving broker's coordinators.
    List,
    /// `Vec<bool>`: whether each participant has made the marker durable.
    Markers(Marker, Vec<Participant>),
    /// `()`, from the group's coordinator.
    Stage(Stage),
    /// `Vec<ProducerDescription>`, from the partition's owner.
    Producers(PartitionId),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Operation {
    /// `Producer`.
    Init(InitTransactions),
    /// `u64`, the transaction's number.
    Add(TransactionalId, Producer, Vec<Participant>),
    /// `u64`, the transaction's number. A partition knows only the producer id.
    Enrol(Option<TransactionalId>, Producer, Participant, Flow),
    /// `Producer`.
    End(EndTransaction),
    /// `TransactionOutcome`.
    Outcome(TransactionalId, Producer),
    /// `TransactionDescription`.
    Describe(TransactionalId),
    /// `bool`: whether a transaction was open.
    Abort(TransactionalId),
    /// `bool`.
    OwesMarker(Producer, Participant),
}

/// Offsets for a transaction, whose partitions exist.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Stage {
    pub(super) id: TransactionalId,
    pub(super) producer: Producer,
    pub(super) group: GroupName,
    pub(super) member: Option<(MemberId, u64)>,
    pub(super) member_optional: bool,
    pub(super) offsets: Vec<(PartitionId, Committed)>,
    pub(super) flow: Flow,
}

pub(super) fn encode(message: &impl Serialize) -> Result<Bytes, RequestError> {
    let bytes = log::to_bytes(message);
    bytes.map(Bytes::from).map_err(|e| RequestError::internal("encode a transaction message", &e.to_string()))
}

pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, RequestError> {
    log::from_bytes(bytes).map_err(|e| {
        RequestError::new(
            ErrorCode::InvalidArgument,
            format!("cannot decode a broker's transaction message: {e}"),
        )
    })
}
