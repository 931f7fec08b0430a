//! Consistent-hash exchanges.

use tidemill_routing::{Envelope, Hop};
use tidemill_types::exchange::ExchangeKind;

use crate::support::{World, binding, queue};

const WEIGHTS: [(&str, &str); 4] = [("a", "1"), ("b", "1"), ("c", "2"), ("d", "6")];

fn world(weights: impl IntoIterator<Item = (&'static str, &'static str)>) -> World {
    let mut w = World::with(ExchangeKind::ConsistentHash);
    for (name, weight) in weights {
        w.bind(binding("x", queue(name), weight));
    }
    w
}

/// The queue of each of 10,000 keys.
fn choices(w: &World) -> String {
    (0..10_000).map(|key| w.reached(&[&key.to_string()], &[])).collect()
}

#[test]
fn the_choice_never_changes_and_follows_the_weights() {
    let chosen = choices(&world(WEIGHTS));
    assert_eq!(&chosen[..60], "dbaddccdddcbddbdcadddcdadcddbacdddddbddbacdbdcdcdddddddbdcbd");
    assert_eq!(chosen, choices(&world(WEIGHTS.into_iter().rev())));
    for (name, expected) in [('a', 1_000), ('b', 1_000), ('c', 2_000), ('d', 6_000)] {
        assert!(chosen.matches(name).count().abs_diff(expected) < 150, "{name}");
    }
    assert_eq!(choices(&world([])), "");
}

#[test]
fn a_change_moves_only_the_keys_of_its_destination() {
    let mut w = world(WEIGHTS);
    let before = choices(&w);
    w.bind(binding("x", queue("b"), "6"));
    let heavier = choices(&w);
    assert!(heavier.matches('b').count().abs_diff(4_000) < 150);
    assert!(before.chars().zip(heavier.chars()).all(|(old, new)| old == new || new == 'b'));
    w.unbind(binding("x", queue("b"), "1"));
    assert_eq!(choices(&w), heavier);
    w.unbind(binding("x", queue("b"), "6"));
    assert!(before.chars().zip(choices(&w).chars()).all(|(old, new)| (old == new) != (old == 'b')));
}

#[test]
fn a_stopped_binding_is_like_a_removed_one() {
    let (all, rest) = (world(WEIGHTS), world(WEIGHTS.into_iter().take(2)));
    for key in (0..200).map(|key| key.to_string()) {
        let envelope = Envelope { keys: &[key.as_bytes()], ..Envelope::default() };
        let routes = all.0.route_where(
            all.0.exchange("x").unwrap(),
            &envelope,
            &mut |hop| matches!(hop, Hop::Binding(b) if b.key == "1"),
        );
        assert_eq!(routes, rest.routes(&[&key], &[]));
    }
}
