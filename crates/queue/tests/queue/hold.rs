//! A queue that a restore holds.

use tidemill_queue::{Message, Options, Overflow, keys, visible_settings};
use tidemill_types::{Settings, hold::RESTORE_HOLD};

use crate::world::{RELEASE, World, offsets};

fn with_hold(settings: &[(&str, &str)]) -> Settings {
    settings.iter().copied().chain([(RESTORE_HOLD, "1")]).collect()
}

fn held(settings: &[(&str, &str)]) -> World {
    World { options: Options::stored(&with_hold(settings)), ..World::new(false, &[]) }
}

#[test]
fn limits_remove_nothing_until_the_release() {
    for (limit, left) in
        [((keys::MAX_LENGTH, "2"), 2), ((keys::MAX_LENGTH_BYTES, "10"), 1), ((keys::TTL, "5"), 0)]
    {
        let mut w = held(&[limit]);
        w.send(&[Message { bytes: 10, ..Message::default() }; 5]);
        for (is_held, expected) in [(true, 5), (false, left)] {
            w.options.held = is_held;
            w.pass(60_000);
            w.dispatch();
            assert_eq!(w.whole().length().messages, expected, "{limit:?}");
        }
    }
}

#[test]
fn a_message_still_expires_by_its_own_time_to_live() {
    let mut w = held(&[(keys::TTL, "5"), (keys::TTL_EXACT, "true")]);
    w.send(&[Message { ttl_ms: Some(50), ..Message::default() }, Message::default()]);
    w.pass(100);
    assert_eq!(offsets(&w.receive(5)), [1]);
}

#[test]
fn the_delivery_limit_moves_a_message_but_does_not_drop_it() {
    let limit = (keys::MAX_DELIVERIES, "1");
    for (settings, again, moving) in
        [(vec![limit], 1, 0), (vec![limit, (keys::DEAD_LETTER_TOPIC, "dead")], 0, 1)]
    {
        let mut w = held(&settings);
        w.send_plain(1);
        let grant = w.receive(1)[0];
        w.settle(grant, RELEASE).unwrap();
        assert_eq!((w.receive(1).len(), w.queue().pending(0, usize::MAX).len()), (again, moving));
    }
}

#[test]
fn an_unused_queue_expires_only_after_its_release() {
    let mut w = held(&[(keys::EXPIRES, "1000")]);
    let abandoned = [true, true, false, false].map(|is_held| {
        w.options.held = is_held;
        w.pass(5_000);
        let (options, now) = (w.options.clone(), w.now);
        w.whole().expire(&options, now)
    });
    assert_eq!(abandoned, [false, false, false, true]);
}

#[test]
fn the_limits_are_shown_but_refuse_no_send_and_the_hold_is_no_setting() {
    let own = [(keys::MAX_LENGTH, "1"), (keys::OVERFLOW, "reject-publish")];
    let (stored, visible): (Settings, Settings) = (with_hold(&own), own.into_iter().collect());
    let options = Options::stored(&stored);
    assert_eq!((options.on_overflow(), options.enforced_overflow()), (Some(Overflow::Reject), None));
    assert_eq!(visible_settings(&stored), visible);
    assert!(Options::parse(&stored).is_err());
}
