//! The bytes that released brokers send and expect. A rolling update depends on them.
//!
//! `transactions/wire_tests.rs` explains the encoding. A value with private fields is decoded from its bytes.

use std::time::Duration;

use serde::de::DeserializeOwned;
use tidemill_broker_base::{
    api::{AcquireRequest, DeleteConditions, Header, Record, ShareHolder},
    routing::{
        QueueHeader, Request, Scoped,
        test_support::{response, scoped_bytes},
    },
};
use tidemill_broker_topics::produce::Measured;
use tidemill_queue::{Action, Admission, ConsumerRoom, Length, SettleError, SkipReason};
use tidemill_types::{GroupName, Offset, PartitionId, SessionId, TopicId};

use super::{requests::*, wire::LastField};

/// Encoded as `8, 5`.
const PARTITION: PartitionId = PartitionId { topic: TopicId(8), index: 5 };
/// Encoded as `6, 7`.
const HOLDER: ShareHolder = ShareHolder { member: 6, session: 7 };
/// The bytes of [`records`].
const RECORDS: &[u8] = &[1, 1, 1, b'k', 1, 1, b'v', 1, 1, b'h', 1, 1, b'x', 20];
/// A `ReceivedMessage` with its `DeadLetter`.
const MESSAGE: &[u8] = &[
    1, b'i', 1, b'r', 1, b't', 5, 42, 1, 1, b'k', 1, b'v', 1, 1, b'h', 0, 20, 22, 3, 4, 1, 1, b'd', 1, 1,
    b'q', 1, b'u', 6, 44, 7, 1, b'y', 1, 1, b'e',
];
const STATS: &[u8] = &[1, 2, 3, 4, 5, 1, 12, 7, 8, 9];
const TALLY: &[u8] = &[11, 12, 13, 14, 15, 16, 17, 18, 19];

fn name(name: &str) -> GroupName {
    GroupName::new(name).unwrap()
}

fn records() -> Vec<Record> {
    let headers = vec![Header { key: "h".to_owned(), value: Some("x".into()) }];
    vec![Record { key: Some("k".into()), value: Some("v".into()), headers, timestamp_ms: 10 }]
}

fn parsed<T: DeserializeOwned>(bytes: &[u8]) -> T {
    postcard::from_bytes(bytes).unwrap()
}

/// The bytes of a request, after the version, the revision and the timeout.
fn after_header<R: Request>(scope: R::Scope, request: R) -> Vec<u8> {
    let (header, request) = (QueueHeader { revision: 9, timeout_ms: 300 }, Scoped(scope, request));
    let all = request.encode(Some(header)).unwrap();
    let rest = all.strip_prefix(&[1, 9, 0xac, 2]).unwrap();
    assert_eq!(scoped_bytes(request.0, request.1)[1..], *rest);
    rest.to_vec()
}

fn bytes(request: impl Request<Scope = ()>) -> Vec<u8> {
    after_header((), request)
}

/// The bytes of a request to a queue's coordinator, after the prefix that all of them share.
fn operation(request: impl Request<Scope = GroupName>) -> Vec<u8> {
    after_header(name("q"), request).strip_prefix(&[0, 1, b'q']).unwrap().to_vec()
}

#[test]
fn requests_for_messages_keep_their_bytes() {
    let receive = Receive {
        topic: TopicId(8),
        max_messages: 2,
        max_bytes: 3,
        wait_ms: 4,
        lease_ms: Some(5),
        attempt: 6,
        spread_groups: LastField(false),
    };
    assert_eq!(operation(receive), [0, 8, 2, 3, 4, 1, 5, 6]);
    assert_eq!(operation(Receive { spread_groups: LastField(true), ..receive }), [0, 8, 2, 3, 4, 1, 5, 6, 1]);
    assert!(!Receive::decode(&[8, 2, 3, 4, 1, 5, 6]).unwrap().spread_groups.0);
    let release = Action::Release { delay_ms: Some(4), error: Some("e".to_owned()), not_started: true };
    let settle = Settle {
        items: vec![(parsed(&[8, 5, 21, 6]), release)],
        visibility_rules: false,
        worker: LastField::default(),
    };
    let released = [1, 1, 8, 5, 21, 6, 1, 1, 4, 1, 1, b'e', 1, 0];
    assert_eq!(operation(settle.clone()), released);
    let named = operation(Settle { worker: LastField("w".to_owned()), ..settle });
    assert_eq!(named, [&released[..], &[1, b'w']].concat());
    assert_eq!(Settle::decode(&released[1..]).unwrap().worker.0, "");
    assert_eq!(Settle::decode(&named[1..]).unwrap().worker.0, "w");
    assert_eq!(
        operation(NoteStream { worker: "w".to_owned(), stream: 7, is_open: true }),
        [29, 1, b'w', 7, 1]
    );
    assert_eq!(operation(ReadWork), [28]);
    let items = vec![(parsed(&[8, 5, 21, 6]), Action::Acknowledge)];
    let settle_and_receive = SettleAndReceive { items, lease_ms: Some(4), attempt: 7 };
    assert_eq!(operation(settle_and_receive), [32, 1, 8, 5, 21, 6, 0, 1, 4, 7]);
    assert_eq!(operation(Peek(5)), [7, 5]);
    assert_eq!(operation(GiveBack(6)), [26, 6]);
    assert_eq!(operation(Put { id: 9, records: records() }), [&[11, 9], RECORDS].concat());

    let update = [3, 4, 1, 8, 5, 6, 21, 1, 7, 0, 2, 1, 10, 0, 1, 6, 8, 5, 21, 0, 1, 0];
    assert_eq!(operation(UpdateLink { id: 9, update: parsed(&update) }), [&[15, 9], &update[..]].concat());
    let windowed = [&update[..], &[1, 7]].concat();
    assert_eq!(
        operation(UpdateLink { id: 9, update: parsed(&windowed) }),
        [&[15, 9], &windowed[..]].concat()
    );
    let poll = parsed(&[3, 4, 1, 8, 5, 6, 21, 2]);
    assert_eq!(operation(PollLink { id: 9, poll }), [16, 9, 3, 4, 1, 8, 5, 6, 21, 2]);
}

#[test]
fn requests_to_manage_a_queue_keep_their_bytes() {
    assert_eq!(operation(Describe), [2]);
    assert_eq!(operation(Purge), [3]);
    assert_eq!(operation(Redrive { destination: Some(name("d")), max: 7 }), [4, 1, 1, b'd', 7]);
    let to_group = RedriveToGroup { group: name("g"), partitions: [PARTITION].into(), max: 7 };
    assert_eq!(operation(to_group), [30, 1, b'g', 1, 8, 5, 7]);
    assert_eq!(operation(Needed(PARTITION)), [5, 8, 5]);
    assert_eq!(operation(Forget), [6]);
    assert_eq!(operation(Account), [9]);
    assert_eq!(operation(Admit(TopicId(8))), [10, 8]);
    assert_eq!(operation(StoreRecord), [12]);
    assert_eq!(operation(Inspect { renew: true }), [13, 1]);
    let conditions = DeleteConditions { if_unused: true, if_empty: false };
    assert_eq!(operation(DeleteTemporary { id: 9, conditions }), [14, 9, 1, 0]);
    assert_eq!(operation(Measure), [17]);
    assert_eq!(operation(PurgeWaiting), [18]);
    assert_eq!(
        operation(Browse { from: parsed(&[1, 8, 5, 21]), max_messages: 2, max_bytes: 3 }),
        [19, 1, 8, 5, 21, 2, 3]
    );
    let redrive = RedriveChosen { positions: parsed(&[1, 8, 5, 21]), destination: Some(name("d")) };
    assert_eq!(operation(redrive), [20, 1, 8, 5, 21, 1, 1, b'd']);
    assert_eq!(operation(DeleteChosen(parsed(&[1, 8, 5, 21]))), [21, 1, 8, 5, 21]);
    assert_eq!(operation(CopyStarts(vec![(PARTITION, 21)])), [22, 1, 8, 5, 21]);
    assert_eq!(operation(ReadSettled(7)), [24, 7]);
    let settled = tidemill_queue::Runs::from_ranges([22..24, 25..26]);
    assert_eq!(operation(CopyProgress(vec![(PARTITION, 21, settled)])), [25, 1, 8, 5, 21, 2, 22, 2, 1, 1]);
    assert_eq!(operation(CountRefused(7)), [23, 7]);
    assert_eq!(operation(AwaitChange(Some(7))), [27, 1, 7]);
    let notices = vec![(PARTITION, Some(name("q"))), (PARTITION, None)];
    assert_eq!(bytes(TakeNotices { partition: PARTITION, notices }), [6, 8, 5, 2, 8, 5, 1, 1, b'q', 8, 5, 0]);
}

#[test]
fn requests_for_share_groups_keep_their_bytes() {
    assert_eq!(operation(OpenShare), [8, 0]);
    let (partitions, wait) = (vec![PARTITION], Duration::new(4, 9));
    let acquire =
        AcquireRequest { holder: HOLDER, number: 1, partitions, max_records: 2, max_bytes: 3, wait };
    assert_eq!(operation(AcquireShare(acquire)), [8, 1, 6, 7, 1, 1, 8, 5, 2, 3, 4, 9]);
    let actions =
        vec![(21..=22, Action::Reject { error: None }), (23..=23, Action::Extend { lease_ms: Some(4) })];
    assert_eq!(
        operation(SettleShare(HOLDER, vec![(PARTITION, actions)])),
        [8, 2, 6, 7, 1, 8, 5, 2, 21, 22, 2, 0, 23, 23, 3, 1, 4]
    );
    assert_eq!(operation(ReleaseShare(HOLDER)), [8, 3, 6, 7]);
    assert_eq!(operation(ReadShare), [8, 4]);
    assert_eq!(operation(ResetShare(vec![(PARTITION, 21)])), [8, 5, 1, 8, 5, 21]);
}

#[test]
fn requests_to_other_targets_keep_their_bytes() {
    let append =
        Append { partition: PARTITION, window_ms: 7, records: records(), origin: LastField::default() };
    assert_eq!(bytes(append.clone()), [&[1, 8, 5, 7], RECORDS].concat());
    let marked = Append { origin: LastField(1.into()), ..append };
    assert_eq!(bytes(marked), [&[1, 8, 5, 7], RECORDS, &[1]].concat());
    for (end, from_client) in [(&[][..], false), (&[1], true)] {
        assert_eq!(
            Append::decode(&[&[8, 5, 7], RECORDS, end].concat()).unwrap().origin.0.from_client,
            from_client
        );
    }
    assert_eq!(response::<Append>(&[1, 6, 2, 21, 1, 22, 0]), [(21, true), (22, false)]);
    assert_eq!(
        bytes(FindKeys { partition: PARTITION, window_ms: 7, keys: vec![3], is_implicit: LastField(false) }),
        [7, 8, 5, 7, 1, 3]
    );
    assert_eq!(response::<FindKeys>(&[1, 21, 2, 1, 22, 0]), [Some(22), None]);
    assert_eq!(bytes(GroupUsage(name("g"))), [2, 1, b'g']);
    assert_eq!(response::<GroupUsage>(&[1, 7, 1, 0]), (true, false));
    assert_eq!(bytes(CountDeadLetter { group: name("g"), topic: "t".into() }), [8, 1, b'g', 1, b't']);
    assert_eq!(bytes(GroupReach(name("g"))), [9, 1, b'g']);
    let reach = tidemill_broker_topics::groups::dead_letters::Reach::Partitions([PARTITION].into());
    assert_eq!(response::<GroupReach>(&[1, 24, 2, 1, 8, 5]), reach);
    assert_eq!(bytes(CatchUp(SessionId(3))), [3, 3]);
    response::<CatchUp>(&[1, 0]);
    let terms =
        tidemill_broker_topics::produce::MoveTerms { epoch: tidemill_types::Epoch(3), is_urgent: true };
    assert_eq!(bytes(WriteMove { partition: PARTITION, terms, batch: "b".into() }), [4, 8, 5, 3, 1, 1, b'b']);
    response::<WriteMove>(&[1, 0]);
    assert_eq!(bytes(CloseMove { partition: PARTITION, producer: 1, first: 2, last: 3 }), [5, 8, 5, 2, 4, 6]);
    assert!(response::<CloseMove>(&[1, 18, 1]));
}

#[test]
fn short_responses_keep_their_bytes() {
    response::<Forget>(&[1, 0]);
    response::<StoreRecord>(&[1, 0]);
    response::<CopyStarts>(&[1, 0]);
    response::<CopyProgress>(&[1, 0]);
    response::<ReadSettled>(&[1, 19, 1, 8, 5, 1, 22, 2, 1]);
    assert_eq!(response::<Settle>(&[1, 2, 2, 0, 1, 1]), [Ok(()), Err(SettleError::Gone)]);
    assert_eq!(response::<Purge>(&[1, 4, 9]), 9);
    assert_eq!(response::<PurgeWaiting>(&[1, 4, 9]), 9);
    assert_eq!(response::<Redrive>(&[1, 4, 9]), 9);
    let redriven = response::<RedriveToGroup>(&[1, 23, 9, 1, 2, 1, 1, b'r']);
    assert_eq!((redriven.moved, redriven.unfinished, redriven.refused), (9, true, 2));
    assert_eq!(response::<DeleteTemporary>(&[1, 4, 9]), 9);
    assert_eq!(response::<Needed>(&[1, 5, 1, 2, 3, 21]).1, 21);
    assert_eq!(response::<Admit>(&[1, 10, 1]), Admission::Undelayed);
    assert_eq!(response::<Put>(&[1, 11, 21, 2]), (21, 2));
    assert_eq!(response::<UpdateLink>(&[1, 13, 1, 7, 2, 9, 1]).available, 9);
    let (length, consumers) =
        (Length { messages: 2, bytes: 3 }, ConsumerRoom { credit: 4, expects_credit: true });
    assert_eq!(response::<Measure>(&[1, 15, 2, 3]), Measured { length, ..Measured::default() });
    assert_eq!(response::<Measure>(&[1, 15, 2, 3, 4, 1]), Measured { length, consumers });
    assert_eq!(response::<RedriveChosen>(&[1, 17, 2, 0, 1, 4]), [Ok(()), Err(SkipReason::NoDestination)]);
    assert_eq!(response::<DeleteChosen>(&[1, 17, 1, 1, 1]), [Err(SkipReason::Leased)]);
}

#[test]
fn responses_for_share_groups_keep_their_bytes() {
    response::<OpenShare>(&[1, 8, 0]);
    response::<ReleaseShare>(&[1, 8, 0]);
    response::<ResetShare>(&[1, 8, 0]);
    let batch = response::<AcquireShare>(&[1, 8, 1, 1, 8, 5, 21, 22, 3, 1, b'b']).remove(0);
    assert_eq!((batch.partition, batch.offsets, batch.deliveries), (PARTITION, 21..=22, 3));
    assert_eq!(response::<SettleShare>(&[1, 8, 2, 1, 1, 0]), [Err(SettleError::Expired)]);
    let offset = response::<ReadShare>(&[1, 8, 3, 1, 8, 5, 42, 1, 3]).remove(0);
    assert_eq!((offset.partition, offset.start, offset.lag), (PARTITION, Offset(21), Some(3)));
}

#[test]
fn responses_with_messages_keep_their_bytes() {
    let released = [&[1, 1, 1], MESSAGE, &[30, 0, 1]].concat();
    for received in [response::<Receive>(&released), response::<Peek>(&released)] {
        let message = &received.messages[0];
        assert_eq!((message.id.as_str(), message.receipt.as_str(), message.topic.as_str()), ("i", "r", "t"));
        assert_eq!((message.offset, message.sent_ms, message.first_received_ms), (Offset(21), 10, 11));
        assert_eq!((received.lease, received.read_error), (Duration::from_secs(30), None));
    }
    let (results, next) = response::<SettleAndReceive>(&[&[1, 26, 1, 0], &released[2..]].concat());
    assert_eq!((results, next.messages.len()), (vec![Ok(())], 1));
    // A read error only adds bytes to the end.
    let failed = response::<Receive>(&[&released[..], &[1, 1, b'x']].concat());
    assert_eq!(failed.read_error.as_deref(), Some("x"));

    response::<PollLink>(&[&[1, 14, 1, 1, 30, 1, 7, 6, 8, 5, 21, 1, 3], RECORDS].concat());
    let page = response::<Browse>(&[&[1, 16, 1, 1, b'p', 2, 1, 1, b'e'], MESSAGE, &[1, 1, b'n']].concat());
    assert_eq!((page.messages[0].position.as_str(), page.next.as_deref()), ("p", Some("n")));
}

#[test]
fn counts_keep_their_bytes() {
    let stats = response::<Describe>(&[&[1, 3], STATS].concat());
    assert_eq!(
        [stats.available, stats.in_flight, stats.delayed, stats.moving, stats.unread],
        [1, 2, 3, 4, 5]
    );
    assert_eq!([stats.acknowledged, stats.dead_lettered, stats.dropped], [7, 8, 9]);
    let accounts = response::<Account>(&[&[1, 9], STATS, TALLY, &[20, 21]].concat());
    assert_eq!((accounts.stats, accounts.blocked, accounts.overflowed), (stats, 20, 21));
    let inspected =
        response::<Inspect>(&[&[1, 12, 1, 1, b'k', 1, b'v'], STATS, TALLY, &[20, 21, 3]].concat());
    assert_eq!((inspected.accounts, inspected.consumers), (accounts, 3));
}
