use tidemill_transaction::{Marker, PartitionTransactions, Producer, Rules, Visibility};
use tidemill_types::Offset;

const PRODUCER: Producer = Producer { id: 7, epoch: 0 };

fn empty() -> PartitionTransactions {
    PartitionTransactions::new(Offset(0), Rules::default())
}

fn abort(number: u64) -> Marker {
    Marker { producer: PRODUCER, number, commit: false }
}

fn restored(state: &PartitionTransactions, as_of: i64) -> PartitionTransactions {
    let mut restored = empty();
    state.snapshot(Offset(as_of)).iter().for_each(|piece| restored.restore(piece).unwrap());
    restored
}

#[test]
fn the_last_stable_offset_and_snapshots_follow_only_what_is_durable() {
    let mut state = empty();
    state.push_batch(PRODUCER, Offset(3), 0);
    state.push_marker(abort(1), Offset(5), 0);
    state.advance(Offset(5));
    assert_eq!((state.first_unstable(), state.has_marker(abort(1))), (Some(Offset(3)), false));
    assert!(!state.admits(PRODUCER), "writes see the marker at once");
    assert_eq!(restored(&state, 5).first_unstable(), Some(Offset(3)));
    assert_eq!(restored(&state, 6).first_unstable(), None);
    state.advance(Offset(6));
    assert_eq!((state.first_unstable(), state.has_marker(abort(1))), (None, true));
}

#[test]
fn a_marker_is_skipped_only_if_nothing_depends_on_it() {
    let mut state = empty();
    state.push_batch(PRODUCER, Offset(3), 0);
    assert!(!state.skip_marker(abort(1), 0), "its batch is not durable yet");
    state.advance(Offset(4));
    assert!(!state.skip_marker(abort(1), 0), "the transaction is open");
    state.push_marker(abort(1), Offset(4), 0);
    assert!(!state.skip_marker(abort(1), 0), "the first marker may still be lost");
    state.advance(Offset(5));
    assert!(state.grant(PRODUCER, 2, 0) && state.skip_marker(abort(2), 0));
    assert!(state.has_marker(abort(2)) && !state.admits(PRODUCER));
    assert!(state.grant(PRODUCER, 2, 0) && !state.admits(PRODUCER), "a late guard is void");
}

#[test]
fn the_state_stays_bounded_however_many_transactions_abort() {
    let mut state = empty();
    for number in 1..=20_000_u32 {
        let first = 10 * i64::from(number);
        state.push_batch(PRODUCER, Offset(first), 0);
        state.push_marker(abort(number.into()), Offset(first + 4), 0);
        state.advance(Offset(first + 5));
    }
    assert!(state.snapshot(Offset(200_005)).concat().len() < 64 << 10);
    assert_eq!(restored(&state, 200_005), state);
    let of = |id, offset| state.aborted(Offset(offset), Offset(offset + 1)).visibility(id, Offset(offset));
    assert_eq!(
        (of(7, 200_000), of(7, 199_999), of(8, 200_000)),
        (Visibility::Aborted, Visibility::Committed, Visibility::Committed)
    );
    assert_eq!(of(7, 10), Visibility::SearchUntil(Offset(14)), "no forgotten transaction was longer");
}

#[test]
fn expiry_keeps_open_transactions() {
    let mut state = empty();
    state.push_marker(abort(1), Offset(0), 10);
    state.push_batch(PRODUCER, Offset(1), 10);
    state.advance(Offset(2));
    state.expire(1_000, Offset(1));
    assert!(state.has_marker(abort(1)) && state.admits(PRODUCER));
    state.push_marker(abort(2), Offset(2), 20);
    state.advance(Offset(3));
    state.expire(1_000, Offset(3));
    assert_eq!(state.snapshot(Offset(3)), [[1, 1, 0, 0, 4, 2]], "only the coverage is left");
}

#[test]
fn a_snapshot_keeps_its_bytes() {
    let mut state = empty();
    state.push_batch(PRODUCER, Offset(1), 5);
    state.push_marker(abort(9), Offset(2), 6);
    state.push_batch(Producer { id: 8, epoch: 1 }, Offset(3), 7);
    let items: [&[u8]; 5] = [&[1, 4], &[0, 0, 0, 0], &[1, 16, 2, 6, 14], &[2, 14, 9, 12], &[3, 14, 2, 4]];
    assert_eq!(state.snapshot(Offset(4)), [items.concat()]);
}
