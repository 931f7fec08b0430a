//! The bytes that released brokers send and expect. A rolling update depends on them.
//!
//! A message is the format version 1, and then postcard: an enum starts with the index of its variant, a string or a list with
//! its length, and an option with 0 or 1. A signed number that is not negative is doubled.

use tidemill_broker_base::{
    api::{
        AbortReason, Decision, EndTransaction, Flow, InitTransactions, Producer, ProducerDescription,
        TransactionDescription, TransactionOutcome, TransactionState, TransactionalId,
    },
    routing::{
        Request,
        test_support::{bytes, response, scoped_bytes},
    },
};
use tidemill_group::Committed;
use tidemill_transaction::{Marker, Participant};
use tidemill_types::{GroupName, Offset, PartitionId, TopicId};

use super::{
    calls::{List, Markers, Producers, Stage},
    operations::{Abort, Add, Describe, End, Enrol, Initialize, Outcome, OwesMarker},
};

/// Encoded as `18, 4`.
const PRODUCER: Producer = Producer { id: 9, epoch: 2 };
/// Encoded as `8, 5`.
const PARTITION: PartitionId = PartitionId { topic: TopicId(8), index: 5 };

fn id() -> TransactionalId {
    TransactionalId::new("t").unwrap()
}

fn group() -> GroupName {
    GroupName::new("g").unwrap()
}

/// The bytes of a request to a coordinator, after the prefix that all of them share.
fn operation(request: impl Request<Scope = PartitionId>) -> Vec<u8> {
    let all = scoped_bytes(PartitionId { topic: TopicId(7), index: 3 }, request);
    assert_eq!(all[..4], [1, 0, 7, 3]);
    all[4..].to_vec()
}

#[test]
fn requests_to_a_coordinator_keep_their_bytes() {
    let init =
        InitTransactions { id: id(), flow: Flow::Explicit, timeout_ms: Some(300), current: Some(PRODUCER) };
    assert_eq!(operation(Initialize(init)), [0, 1, b't', 1, 1, 0xac, 2, 1, 18, 4]);

    let add = Add(id(), PRODUCER, vec![Participant::Partition(PARTITION), Participant::Group(group())]);
    assert_eq!(operation(add), [1, 1, b't', 18, 4, 2, 0, 8, 5, 1, 1, b'g']);

    let enrol = Enrol(Some(id()), PRODUCER, Participant::Partition(PARTITION), Flow::Implicit);
    assert_eq!(operation(enrol), [2, 1, 1, b't', 18, 4, 0, 8, 5, 0]);

    let end = |decision, wait_for_markers| EndTransaction {
        id: id(),
        producer: PRODUCER,
        decision,
        wait_for_markers,
        flow: Flow::Implicit,
    };
    assert_eq!(operation(End(end(Decision::Commit, false))), [3, 1, b't', 18, 4, 1, 0, 0]);
    assert_eq!(operation(End(end(Decision::Abort, true))), [3, 1, b't', 18, 4, 0, 1, 0]);

    assert_eq!(operation(Outcome(id(), PRODUCER)), [4, 1, b't', 18, 4]);
    assert_eq!(operation(Describe(id())), [5, 1, b't']);
    assert_eq!(operation(Abort(id())), [6, 1, b't']);
    assert_eq!(operation(OwesMarker(PRODUCER, Participant::Group(group()))), [7, 18, 4, 1, 1, b'g']);
}

#[test]
fn other_requests_keep_their_bytes() {
    assert_eq!(bytes(List), [1, 1]);

    let marker = Marker { producer: PRODUCER, number: 6, commit: true };
    assert_eq!(
        bytes(Markers(marker, vec![Participant::Partition(PARTITION)])),
        [1, 2, 18, 4, 6, 1, 1, 0, 8, 5]
    );

    let committed =
        Committed { offset: 21, epoch: 3, metadata: "x".to_owned(), commit_ms: 10, ..Committed::default() };
    let stage = Stage {
        id: id(),
        producer: PRODUCER,
        group: group(),
        member: Some(("m".into(), 6)),
        member_optional: true,
        offsets: vec![(PARTITION, committed)],
        flow: Flow::Implicit,
    };
    assert_eq!(
        bytes(stage),
        [1, 3, 1, b't', 18, 4, 1, b'g', 1, 1, b'm', 6, 1, 1, 8, 5, 42, 3, 1, b'x', 20, 0]
    );

    assert_eq!(bytes(Producers(PARTITION)), [1, 4, 8, 5]);
}

#[test]
fn short_responses_keep_their_bytes() {
    assert_eq!(response::<Initialize>(&[1, 18, 4]), PRODUCER);
    assert_eq!(response::<Add>(&[1, 6]), 6);
    assert_eq!(response::<Enrol>(&[1, 6]), 6);
    assert_eq!(response::<End>(&[1, 18, 4]), PRODUCER);
    assert_eq!(response::<Outcome>(&[1, 1]), TransactionOutcome::Committed);
    let timed_out = TransactionOutcome::Aborted(AbortReason::TimedOut);
    assert_eq!(response::<Outcome>(&[1, 2, 1]), timed_out);
    assert!(response::<Abort>(&[1, 1]));
    assert!(!response::<OwesMarker>(&[1, 0]));
    assert_eq!(response::<Markers>(&[1, 2, 1, 0]), [true, false]);
    response::<Stage>(&[1]);
}

#[test]
fn descriptions_keep_their_bytes() {
    let description = TransactionDescription {
        id: id(),
        producer: PRODUCER,
        flow: Flow::Explicit,
        state: TransactionState::PrepareCommit,
        timeout_ms: 100,
        started_ms: Some(10),
        updated_ms: 11,
        partitions: vec![("o".to_owned(), 5)],
        groups: vec![group()],
        coordinator: "b:1".to_owned(),
    };
    let encoded: &[u8] =
        &[1, b't', 18, 4, 1, 2, 100, 1, 20, 22, 1, 1, b'o', 5, 1, 1, b'g', 3, b'b', b':', b'1'];
    let one: [&[u8]; 2] = [&[1], encoded];
    assert_eq!(response::<Describe>(&one.concat()), description);

    let all: [&[u8]; 3] = [&[1, 1], encoded, &[1, 3]];
    let list = response::<List>(&all.concat());
    assert_eq!((list.transactions, list.missing), (vec![description], vec![3]));

    let producer = ProducerDescription {
        producer: PRODUCER,
        last_sequence: 5,
        last_append_ms: 11,
        transaction_start: Some(Offset(21)),
    };
    assert_eq!(response::<Producers>(&[1, 1, 18, 4, 10, 22, 1, 42]), [producer]);
}
