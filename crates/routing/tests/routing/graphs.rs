//! Messages that pass several exchanges, and the table's lists.

use tidemill_routing::Envelope;
use tidemill_types::{
    exchange::{Binding, Destination, ExchangeConfig, ExchangeKind},
    meta::RoutingEvent,
};

use crate::support::*;

fn onward(source: &str, to: &str, key: &str) -> Binding {
    binding(source, Destination::Exchange(x(to)), key)
}

fn with_alternate(alternate: &str) -> ExchangeConfig {
    ExchangeConfig { alternate: Some(x(alternate)), ..ExchangeConfig::default() }
}

#[test]
fn a_cycle_visits_each_exchange_once_and_the_nearest_binding_counts() {
    let mut w = World::with(ExchangeKind::Fanout);
    w.declare("y", of_kind(ExchangeKind::Fanout));
    for (source, to) in [("x", "y"), ("y", "x"), ("y", "y")] {
        w.bind(onward(source, to, ""));
    }
    for (source, name) in [("x", "b"), ("y", "a"), ("y", "b")] {
        let arguments = [("via", source)].into_iter().collect();
        w.bind(Binding { arguments, ..binding(source, queue(name), "") });
    }
    let routes = w.routes(&[""], &[]);
    let found: Vec<_> =
        routes.iter().map(|r| (r.binding.destination.name(), r.binding.arguments.get("via"))).collect();
    assert_eq!(found, [("a", Some("y")), ("b", Some("x"))]);
}

#[test]
fn an_exchange_uses_its_alternate_only_without_a_matching_binding() {
    let mut w = World::default();
    w.declare("x", with_alternate("rest"));
    w.declare("empty", ExchangeConfig::default());
    w.bind(binding("x", queue("known"), "k"));
    w.bind(onward("x", "empty", "e"));
    assert_eq!(w.reached(&["other"], &[]), "");
    w.declare("rest", with_alternate("x"));
    w.bind(binding("rest", queue("unknown"), "other"));
    assert_eq!(["k", "other", "e", "circle"].map(|key| w.reached(&[key], &[])), ["known", "unknown", "", ""]);

    let keys = ["other".as_bytes()];
    let explained = w.0.explain(w.0.exchange("x").unwrap(), &Envelope { keys: &keys, ..Envelope::default() });
    let visits: Vec<_> = explained
        .visits
        .iter()
        .map(|v| (v.exchange.as_str(), v.matched.len(), v.alternate.clone()))
        .collect();
    assert_eq!(visits, [("x", 0, Some(x("rest"))), ("rest", 1, None)]);
    assert_eq!(explained.routes, w.routes(&["other"], &[]));
}

#[test]
fn only_the_copies_that_pass_a_delaying_exchange_are_delayed() {
    let mut w = World::with(ExchangeKind::Fanout);
    w.declare("late", ExchangeConfig { delay_header: Some("wait".into()), ..of_kind(ExchangeKind::Fanout) });
    w.bind(onward("x", "late", ""));
    w.bind(binding("x", queue("a"), ""));
    w.bind(binding("late", queue("b"), ""));
    let delays =
        |value: &str| w.routes(&[], &[("wait", value)]).iter().map(|r| r.delay_ms).collect::<Vec<_>>();
    assert_eq!(["500", "2.5", "-500", "soon"].map(delays), [[0, 500], [0, 2], [0, 0], [0, 0]]);
}

#[test]
fn bindings_are_listed_by_destination_and_end_with_their_exchange() {
    let mut w = World::with(ExchangeKind::Direct);
    for (name, key) in [("a", "1"), ("b", "2"), ("b", "3"), ("c", "4")] {
        w.bind(binding("x", queue(name), key));
    }
    let keys = |to: Option<&Destination>, after: Option<&Binding>| -> String {
        w.0.exchange("x").unwrap().bindings(to, after).map(|found| found.binding.key.clone()).collect()
    };
    let (b, first, second) = (queue("b"), binding("x", queue("a"), "0"), binding("x", queue("b"), "2"));
    assert_eq!([keys(None, None), keys(None, Some(&second))], ["1234", "34"]);
    assert_eq!([None, Some(&first), Some(&second)].map(|after| keys(Some(&b), after)), ["23", "23", "3"]);

    let removed = w.0.apply(&RoutingEvent::ExchangeRemoved(x("x")));
    assert_eq!((removed.map(|exchange| exchange.binding_count()), w.0.counts()), (Some(4), (0, 0)));
    w.declare("x", of_kind(ExchangeKind::Fanout));
    assert_eq!(w.reached(&["1"], &[]), "");
}
