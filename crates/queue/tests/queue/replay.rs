//! A replay of the log, from its start or from a snapshot, gives the state that wrote it.

use proptest::prelude::*;
use tidemill_queue::{Action, Grant, Message, Move, Reason, keys};
use tidemill_types::TopicId;

use crate::world::{LEASE_MS, PARTITION, World, offsets};

fn step(w: &mut World, held: &mut Vec<Grant>, (kind, n): (u8, u8)) {
    let number = u64::from(n);
    let sometimes = |bit: u8, ms: u64| (n & bit != 0).then_some(ms);
    let grant = held.get(usize::from(n) % held.len().max(1)).copied();
    match (kind, grant) {
        (0..=3, _) => {
            let (delay_ms, ttl_ms) = (sometimes(8, 3_000), sometimes(16, 40_000));
            let message =
                Message { priority: n % 2, delay_ms, ttl_ms, group: 1 + number % 3, ..Message::default() };
            w.send(&vec![message; 1 + usize::from(n >> 6)]);
        }
        (4..=6, _) => held.extend(w.receive(1 + usize::from(n % 3))),
        (7, _) => w.pass(number * 100),
        (8..=11, Some(grant)) => {
            let action = match kind {
                8 => Action::Acknowledge,
                9 => Action::Release {
                    delay_ms: sometimes(1, 900),
                    error: Some("e".into()),
                    not_started: n & 2 != 0,
                },
                10 => Action::Reject { error: None },
                _ => Action::Extend { lease_ms: Some(number % 3 * 5_000) },
            };
            let _outcome =
                if n & 4 == 0 { w.settle(grant, action) } else { w.settle_leniently(grant, action) };
        }
        (12, _) => w.run(|queue, _, now| match queue.current_move().cloned() {
            Some(begun) => queue.end_move(&begun, n % 4 != 0, now),
            None => {
                let offsets = queue.pending(0, 2).iter().map(|message| message.offset).collect();
                queue.begin_move(Move { target: PARTITION, producer: 1, sequence: 0, offsets }, now);
            }
        }),
        (13, _) if n < 64 => w.run(|queue, _, now| queue.trim((number % 8).min(queue.cursor()), now)),
        (13, _) if n < 160 => {
            w.run(|queue, _, now| {
                queue.mark(number % 16, Reason::Redrive { topic: TopicId(1), queue: 2 }, now)
            });
        }
        (13, _) => w.run(|queue, _, now| queue.cancel_move(number % 16, now)),
        (14, _) => {
            let at = w.snapshot();
            // What precedes a snapshot is deleted later, and not always all of it.
            w.log.drain(..at * usize::from(n) / 255);
        }
        _ => {}
    }
}

/// Finishes everything, and returns what was delivered.
fn drain(mut w: World) -> Vec<(u64, u32)> {
    w.options.ttl_ms = None;
    w.pass(LEASE_MS);
    let mut delivered = Vec::new();
    while !w.queue().is_empty() {
        w.run(|queue, _, now| {
            if let Some(begun) = queue.current_move().cloned() {
                queue.end_move(&begun, true, now);
            }
            queue.discard(&queue.pending(0, usize::MAX).iter().map(|m| m.offset).collect::<Vec<_>>(), now);
        });
        let grants = w.receive(usize::MAX);
        assert!(!grants.is_empty() || w.queue().is_empty() || w.queue().has_pending(), "a message is stuck");
        for grant in grants {
            delivered.push((grant.offset, grant.deliveries));
            w.settle(grant, Action::Acknowledge).unwrap();
        }
    }
    let counts = w.queue().counts();
    assert_eq!((counts.accounted(), counts.tally.accepted), (w.end, w.end));
    assert_eq!(counts.tally.explained(), counts.totals.dropped);
    delivered
}

proptest! {
    #[test]
    fn a_replay_gives_the_same_state_and_the_same_future(
        fifo: bool,
        dead_letter_expired: bool,
        steps in prop::collection::vec((0..15u8, any::<u8>()), 0..80),
    ) {
        let flag = dead_letter_expired.to_string();
        let settings = [
            (keys::MAX_DELIVERIES, "2"),
            (keys::DEAD_LETTER_TOPIC, "dead"),
            (keys::TTL, "50000"),
            (keys::DEAD_LETTER_EXPIRED, flag.as_str()),
        ];
        let (mut w, mut held) = (World::new(fifo, &settings), Vec::new());
        w.run(|queue, _, now| queue.store_tally(now));
        for one in steps {
            step(&mut w, &mut held, one);
            prop_assert_eq!(w.queue().counts().accounted(), w.end);
        }
        w.pass(0);
        let mut replayed = w.clone();
        replayed.fail_over();
        prop_assert_eq!(replayed.store.snapshot(None, usize::MAX), w.store.snapshot(None, usize::MAX));
        prop_assert_eq!(replayed.queue().counts(), w.queue().counts());
        if !fifo {
            prop_assert_eq!(offsets(&replayed.clone().receive(5)), offsets(&w.clone().receive(5)));
        }
        let (mut replayed, mut original) = (drain(replayed), drain(w));
        if fifo {
            // The order among the groups that have come back is not stored.
            replayed.sort_unstable();
            original.sort_unstable();
        }
        prop_assert_eq!(replayed, original);
    }
}
