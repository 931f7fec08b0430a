//! The stored bytes, as `docs/formats/queue-state.md` describes them. They must never change.

use tidemill_queue::{Action, FormatError, Message, Move, Reason, Record, keys, stable_hash};
use tidemill_types::TopicId;

use crate::world::{PARTITION, World};

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[test]
fn every_kind_of_event_has_its_bytes() {
    let mut w = World::new(true, &[(keys::DEAD_LETTER_TOPIC, "d"), (keys::TTL, "60")]);
    let plain = Message { group: 9, ..Message::default() };
    w.send(&[
        plain,
        plain,
        plain,
        Message { priority: 2, delay_ms: Some(4), ttl_ms: Some(99), group: 8, ..plain },
    ]);
    let grants = w.receive(3);
    w.settle(grants[0], Action::Extend { lease_ms: Some(100) }).unwrap();
    w.settle(grants[1], Action::Release { delay_ms: Some(6), error: Some("e".into()), not_started: true })
        .unwrap();
    w.settle(grants[2], Action::Reject { error: None }).unwrap();
    let begun = Move { target: PARTITION, producer: 3, sequence: 4, offsets: vec![2] };
    w.run(|queue, _, now| queue.begin_move(begun.clone(), now));
    w.snapshot();
    w.run(|queue, _, now| queue.end_move(&begun, true, now));
    w.run(|queue, _, now| queue.mark(1, Reason::Redrive { topic: TopicId(5), queue: 6 }, now));
    w.pass(60);
    w.settle(grants[0], Action::Acknowledge).unwrap();
    w.run(|queue, _, now| queue.purge(4, now, crate::permit()));
    w.log.push(w.store.close(&w.name, PARTITION).unwrap().encode().unwrap());

    let found: Vec<String> = w.log.iter().map(|bytes| hex(bytes)).collect();
    assert_eq!(found.join("\n"), include_str!("format.hex").trim_end());
    for bytes in &w.log {
        assert_eq!(&Record::decode(bytes).unwrap().encode().unwrap(), bytes);
        assert!((0..bytes.len()).all(|len| Record::decode(&bytes[..len]).is_err()));
    }
    assert!(matches!(Record::decode(&[2]), Err(FormatError::Version(Some(2)))));
    assert_eq!(stable_hash(b"a"), 0xaf63_dc4c_8601_ec8c);
}
