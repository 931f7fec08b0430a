//! `ChangeRouting`, and the bindings that other commands remove.

use std::sync::Arc;

use tidemill_metadata::State;
use tidemill_routing::{SUBSCRIPTION_ARGUMENT, owner_in, with_owner};
use tidemill_types::exchange::*;
use tidemill_types::meta::RoutingDone::{Changed, Created, Deleted, Unchanged};
use tidemill_types::meta::{
    Adoption, Command, ControlAction, ControlCommand, ControlReply, QUEUE_SESSION_KEY, QueueChange,
    Rejection, RoutingChange, RoutingDone, RoutingEvent,
};
use tidemill_types::restore::{ImportId, ImportScope, RestoreCommand};
use tidemill_types::{GroupConfig, GroupMode, SessionId, TopicId, Version};

use crate::harness::*;

fn x(name: &str) -> ExchangeName {
    ExchangeName::new(name).unwrap()
}

fn queue(name: &str) -> Destination {
    Destination::Queue(group_name(name))
}

fn topic() -> Destination {
    Destination::Topic(name("t"))
}

fn declare(name: &str, auto_delete: bool) -> RoutingChange {
    let config = ExchangeConfig { auto_delete, ..ExchangeConfig::default() };
    RoutingChange::DeclareExchange { name: x(name), config }
}

fn apply(name: &str, config: ExchangeConfig, holder: Option<u32>, adoption: Adoption) -> RoutingChange {
    RoutingChange::ApplyExchange { name: x(name), config, claim: holder.map(claim), adoption, version: None }
}

fn delete(name: &str, holder: Option<u32>, if_unused: bool) -> RoutingChange {
    RoutingChange::DeleteExchange { name: x(name), uid: holder.map(|n| claim(n).uid), if_unused }
}

fn binding(source: &str, destination: Destination, key: &str) -> Arc<Binding> {
    Arc::new(Binding { key: key.to_owned(), ..Binding::new(x(source), destination) })
}

fn bind(source: &str, destination: Destination, key: &str) -> RoutingChange {
    RoutingChange::Bind { binding: binding(source, destination, key), replaces: None }
}

fn apply_keys(holder: u32, keys: &[&str]) -> RoutingChange {
    let bindings = keys.iter().map(|key| binding("x", topic(), key)).collect();
    RoutingChange::ApplyBindings { destination: topic(), claim: claim(holder), bindings }
}

fn bind_queue(name: &str, topic: &str) -> RoutingChange {
    RoutingChange::BindQueue {
        binding: binding("x", queue(name), ""),
        replaces: None,
        topic: topic.to_owned(),
    }
}

fn apply_to_queue(name: &str, topic: &str) -> RoutingChange {
    let (bindings, topic) = (vec![binding("x", queue(name), "k")], topic.to_owned());
    RoutingChange::ApplyQueueBindings { destination: queue(name), claim: claim(1), bindings, topic }
}

fn results(c: &mut Cluster, changes: Vec<RoutingChange>) -> Vec<Result<RoutingDone, Rejection>> {
    let ControlReply::Routing { revision, results } = c.control(ControlAction::ChangeRouting(changes)) else {
        panic!("not the reply to a routing change")
    };
    assert_eq!(revision, c.state.revision());
    results
}

fn done(c: &mut Cluster, changes: Vec<RoutingChange>) -> Vec<RoutingDone> {
    results(c, changes).into_iter().map(Result::unwrap).collect()
}

fn refused(c: &mut Cluster, change: RoutingChange) -> Rejection {
    let before = records(&c.state);
    let rejection = results(c, vec![change]).remove(0).unwrap_err();
    assert_eq!(records(&c.state), before);
    rejection
}

/// Each exchange and binding as text, with `*` for a claim.
fn records(state: &State) -> Vec<String> {
    let mark = |is_claimed: bool| if is_claimed { "*" } else { "" };
    let text = |event: RoutingEvent| match event {
        RoutingEvent::Exchange(e) => format!("{}{}", e.name, mark(e.claim.is_some())),
        RoutingEvent::Binding(BindingRecord { binding: b, claim }) => {
            format!("{}>{}:{}{}", b.source, b.destination.name(), b.key, mark(claim.is_some()))
        }
        other => panic!("{other:?}"),
    };
    state.routing_events().map(text).collect()
}

fn create_queue(c: &mut Cluster, name: &str, is_temporary: bool) {
    let session = c.session(11);
    let mut config = GroupConfig { mode: GroupMode::Queue, ..GroupConfig::default() };
    config.settings.set(QUEUE_SESSION_KEY, is_temporary.then(|| session.0.to_string()));
    c.ok(session, Command::Queues(vec![QueueChange::Create { name: group_name(name), config, topic: None }]));
}

/// Every kind of change, with every field set once.
pub(crate) fn samples() -> Vec<RoutingChange> {
    let config = ExchangeConfig {
        kind: ExchangeKind::Headers,
        alternate: Some(x("rest")),
        delay_header: Some("delay".into()),
        internal: true,
        auto_delete: true,
        settings: [("a", "1")].into_iter().collect(),
    };
    let min = Some(NumberLimit { value: "1.5".into(), inclusive: true });
    let none_of = vec![
        ValueTest::Prefix("p".into()),
        ValueTest::Suffix("s".into()),
        ValueTest::Number { min, max: None },
    ];
    let mut condition = HeaderCondition::equals("h", b"v");
    condition.tests.extend([HeaderTest::Exists, HeaderTest::Absent, HeaderTest::IsNoneOf(none_of)]);
    let filtered = Binding {
        filter: HeaderFilter { any: true, conditions: vec![condition] },
        arguments: [("b", "2")].into_iter().collect(),
        ..Binding::new(x("h"), Destination::Exchange(x("x")))
    };
    vec![
        declare("x", false),
        declare("gone", false),
        apply("h", config, Some(1), Adoption::Take),
        RoutingChange::Bind { binding: Arc::new(filtered), replaces: None },
        bind("x", queue("missing"), "k"),
        apply_keys(2, &["a", "b"]),
        RoutingChange::ReleaseBindings { destination: topic(), uid: claim(2).uid },
        RoutingChange::Bind {
            binding: binding("x", topic(), "c"),
            replaces: Some(binding("x", topic(), "b")),
        },
        RoutingChange::Unbind(binding("x", topic(), "c")),
        apply_keys(2, &["a"]),
        RoutingChange::ReleaseExchange { name: x("x"), uid: claim(1).uid },
        delete("gone", None, true),
        bind_queue("missing", "t"),
        apply_to_queue("missing", "t"),
    ]
}

#[test]
fn exchanges_need_their_feature_level() {
    let mut c = Cluster::new();
    c.control(ControlAction::RaiseFeatureLevel { level: 12 });
    let action = ControlAction::ChangeRouting(vec![declare("x", false)]);
    let command = Command::Control(ControlCommand { epoch: None, action });
    assert_eq!(tidemill_metadata::needed_level(&command), 13);
    assert_eq!(c.no(SessionId::NONE, command), Rejection::FeatureLevel { needed: 13, level: 12 });
}

#[test]
fn a_consistent_hash_exchange_needs_its_feature_level_also_in_a_restore() {
    let config = ExchangeConfig { kind: ExchangeKind::ConsistentHash, ..ExchangeConfig::default() };
    let changes = vec![apply("x", config, None, Adoption::Fail), bind("x", topic(), "3")];
    let mut old = Cluster::new();
    old.control(ControlAction::RaiseFeatureLevel { level: 16 });
    done(&mut old, changes.clone());
    assert!(refused(&mut old, bind("x", topic(), "1000001")).to_string().contains("a weight"));
    let mut backup = State::decode(&old.state.snapshot().encode().unwrap()).unwrap();
    backup.prepare_restore("s3://b/p", Vec::new());
    let bytes = backup.snapshot().encode().unwrap();
    let id = ImportId::of(&bytes);

    let mut c = Cluster::empty();
    c.lead(Command::Init { cluster: CLUSTER });
    c.control(ControlAction::RaiseFeatureLevel { level: 15 });
    let create =
        Command::Control(ControlCommand { epoch: None, action: ControlAction::ChangeRouting(changes) });
    assert_eq!(tidemill_metadata::needed_level(&create), 16);
    let too_low = Rejection::FeatureLevel { needed: 16, level: 15 };
    assert_eq!(c.no(SessionId::NONE, create), too_low);
    c.lead(Command::Restore(RestoreCommand::Piece { id, index: 0, bytes }));
    let finish = Command::Restore(RestoreCommand::Finish { id, scope: ImportScope::Data });
    assert_eq!(c.no(SessionId::NONE, finish.clone()), too_low);
    c.control(ControlAction::RaiseFeatureLevel { level: 16 });
    c.lead(finish);
    assert_eq!(records(&c.state), ["x", "x>t:3"]);
}

#[test]
fn a_binding_needs_both_ends_and_valid_fields() {
    let mut c = Cluster::controlled();
    let missing = |what: &str| Rejection::NotFound { what: what.to_owned() };
    assert_eq!(refused(&mut c, bind("x", topic(), "")), missing("exchange x"));
    assert_eq!(done(&mut c, vec![declare("x", false), declare("x", true)]), [Created, Unchanged]);
    let configure = Command::ConfigureGroup { name: group_name("g"), version: None, config: group_config() };
    c.ok(c.session(11), configure);
    assert_eq!(refused(&mut c, bind("x", queue("g"), "")), missing("queue g"));
    assert_invalid(&refused(&mut c, bind("x", topic(), &"k".repeat(256))), "key");
    let filter = HeaderFilter { any: false, conditions: vec![HeaderCondition::equals("h", b"v")] };
    let binding = Arc::new(Binding { filter, ..Binding::new(x("x"), topic()) });
    assert_invalid(&refused(&mut c, RoutingChange::Bind { binding, replaces: None }), "filter");
}

#[test]
fn bindings_that_differ_only_in_arguments_are_distinct() {
    let mut c = Cluster::controlled();
    let with = |value: &str| {
        Arc::new(Binding { arguments: [("a", value)].into_iter().collect(), ..Binding::new(x("x"), topic()) })
    };
    let bind =
        |new: &str, old: Option<&str>| RoutingChange::Bind { binding: with(new), replaces: old.map(with) };
    let changes = vec![declare("x", true), bind("1", None), bind("2", None), bind("1", None)];
    assert_eq!(done(&mut c, changes), [Created, Created, Created, Unchanged]);
    let changes = vec![RoutingChange::Unbind(with("1")), RoutingChange::Unbind(with("1"))];
    assert_eq!(done(&mut c, changes), [Deleted, Unchanged]);
    // The exchange has a binding throughout, so it does not delete itself.
    assert_eq!(done(&mut c, vec![bind("3", Some("2")), bind("3", Some("2"))]), [Changed, Unchanged]);
    assert_conflict(&refused(&mut c, bind("4", Some("2"))), "no longer exists");
    assert_eq!(c.state.routing_counts(), (1, 1));
}

#[test]
fn every_way_to_delete_a_destination_removes_its_bindings() {
    let tombstone = crate::permit().tombstone_topic(name("t"), None, 1_000);
    let action = ControlAction::TombstoneTopics(vec![tombstone]);
    for (destination, command) in [
        (topic(), crate::permit().delete_topic(TopicId(1))),
        (topic(), Command::Control(ControlCommand { epoch: None, action })),
        (queue("q"), crate::permit().remove_group(group_name("q"), None)),
        (queue("q"), Command::Queues(vec![crate::permit().delete_queue(group_name("q"), 0, None, None)])),
        (
            queue("q"),
            Command::ConfigureGroup { name: group_name("q"), version: None, config: group_config() },
        ),
        (queue("reply"), Command::CloseSession),
    ] {
        let mut c = Cluster::controlled();
        create_queue(&mut c, "q", false);
        create_queue(&mut c, "reply", true);
        create_queue(&mut c, "other", false);
        let changes = vec![
            declare("kept", false),
            declare("auto", true),
            bind("kept", queue("other"), "k"),
            bind("kept", destination.clone(), "k"),
            bind("auto", destination, "k"),
        ];
        done(&mut c, changes);
        c.ok(c.session(11), command.clone());
        assert_eq!(records(&c.state), ["kept", "kept>other:k"], "{command:?}");
    }
}

#[test]
fn a_new_queue_with_an_old_name_has_no_bindings() {
    let mut c = Cluster::controlled();
    create_queue(&mut c, "q", false);
    done(&mut c, vec![declare("x", false), bind("x", queue("q"), "k")]);
    c.ok(c.session(11), crate::permit().remove_group(group_name("q"), None));
    create_queue(&mut c, "q", false);
    assert_eq!(records(&c.state), ["x"]);
}

fn subscription(source: &str, name: &str, key: &str) -> Arc<Binding> {
    let arguments = [(SUBSCRIPTION_ARGUMENT, "sqs")].into_iter().collect();
    Arc::new(Binding { arguments, ..Binding::clone(&binding(source, queue(name), key)) })
}

/// A cluster at this level whose queue `q` was deleted while it had a subscription and another binding.
fn with_deleted_subscriber(level: u32) -> Cluster {
    let mut c = Cluster::new();
    c.control(ControlAction::RaiseFeatureLevel { level });
    create_queue(&mut c, "q", false);
    let subscribe = RoutingChange::Bind { binding: subscription("x", "q", "s"), replaces: None };
    done(&mut c, vec![declare("x", false), bind("x", queue("q"), "k"), subscribe]);
    c.ok(c.session(11), crate::permit().remove_group(group_name("q"), None));
    c
}

#[test]
fn a_subscription_outlives_its_queue_from_level_17_and_can_then_be_replaced() {
    assert_eq!(records(&with_deleted_subscriber(16).state), ["x"]);
    let mut c = with_deleted_subscriber(17);
    assert_eq!(records(&State::decode(&c.state.snapshot().encode().unwrap()).unwrap()), ["x", "x>q:s"]);
    let (binding, replaces) = (subscription("x", "q", "new"), Some(subscription("x", "q", "s")));
    done(&mut c, vec![RoutingChange::Bind { binding, replaces }]);
    let other = RoutingChange::Bind { binding: subscription("x", "other", "s"), replaces: None };
    for change in [other, bind("x", queue("q"), "k")] {
        assert!(matches!(refused(&mut c, change), Rejection::NotFound { .. }));
    }
    create_queue(&mut c, "q", false);
    assert_eq!(records(&c.state), ["x", "x>q:new"]);
}

#[test]
fn a_subscription_does_not_pass_to_a_queue_that_is_stored_elsewhere() {
    let mut temporary = with_deleted_subscriber(17);
    create_queue(&mut temporary, "q", true);
    let mut reader = with_deleted_subscriber(17);
    let mut config = GroupConfig { mode: GroupMode::Queue, ..GroupConfig::default() };
    config.settings.set(tidemill_types::meta::QUEUE_TOPICS_KEY, Some("t".to_owned()));
    reader.ok(reader.session(11), Command::ConfigureGroup { name: group_name("q"), version: None, config });
    assert_eq!([records(&temporary.state), records(&reader.state)], [["x"], ["x"]]);
}

#[test]
fn a_chain_of_auto_delete_exchanges_goes_with_its_last_destination() {
    let mut c = Cluster::controlled();
    let mut changes = vec![declare("unbound", true), declare("0", false)];
    for i in 1..400 {
        let previous = Destination::Exchange(x(&(i - 1).to_string()));
        changes.extend([declare(&i.to_string(), true), bind(&i.to_string(), previous, "")]);
    }
    changes.push(bind("0", Destination::Exchange(x("0")), ""));
    done(&mut c, changes);
    assert_conflict(&refused(&mut c, delete("0", None, true)), "has bindings");
    assert_eq!(done(&mut c, vec![delete("0", None, false), delete("0", None, false)]), [Deleted, Unchanged]);
    assert_eq!(records(&c.state), ["unbound"]);
}

#[test]
fn deleting_an_exchange_is_one_event_however_many_bindings_it_has() {
    let mut c = Cluster::controlled();
    let bindings = (0..500).map(|i| bind("x", topic(), &i.to_string()));
    done(&mut c, [declare("x", false)].into_iter().chain(bindings).collect());
    let action = ControlAction::ChangeRouting(vec![delete("x", None, false)]);
    let applied = c.send(SessionId::NONE, Command::Control(ControlCommand { epoch: None, action }));
    assert_eq!((applied.changes.len(), c.state.routing_counts()), (1, (0, 0)));
}

#[test]
fn only_its_holder_changes_or_deletes_a_claimed_exchange() {
    let mut c = Cluster::controlled();
    let (plain, internal) =
        (ExchangeConfig::default, || ExchangeConfig { internal: true, ..ExchangeConfig::default() });
    let is_claimed = |rejection: Rejection| matches!(rejection, Rejection::Claimed { .. });
    done(&mut c, vec![declare("x", false)]);
    assert!(is_claimed(refused(&mut c, apply("x", plain(), Some(1), Adoption::Fail))));
    assert!(is_claimed(refused(&mut c, apply("x", internal(), Some(1), Adoption::IfMatches))));
    let adopt = apply("x", plain(), Some(1), Adoption::IfMatches);
    assert_eq!(done(&mut c, vec![adopt.clone(), adopt, declare("x", true)]), [Changed, Unchanged, Unchanged]);
    for change in
        [apply("x", plain(), Some(2), Adoption::Take), delete("x", None, false), delete("x", Some(2), false)]
    {
        assert!(is_claimed(refused(&mut c, change)));
    }
    let fanout = ExchangeConfig { kind: ExchangeKind::Fanout, ..plain() };
    assert_invalid(&refused(&mut c, apply("x", fanout, Some(1), Adoption::Take)), "kind");
    assert_eq!(done(&mut c, vec![apply("x", internal(), Some(1), Adoption::Fail)]), [Changed]);
    assert_eq!(c.state.exchange("x").map(|e| (e.version, e.config.internal)), Some((Version(3), true)));
    assert_eq!(done(&mut c, vec![delete("x", Some(1), false)]), [Deleted]);
}

#[test]
fn a_resource_removes_only_the_bindings_that_it_claimed() {
    let mut c = Cluster::controlled();
    done(&mut c, vec![declare("x", false), bind("x", topic(), "client"), apply_keys(2, &["other"])]);
    assert_eq!(
        done(&mut c, vec![apply_keys(1, &["a", "b"]), apply_keys(1, &["b", "a"])]),
        [Changed, Unchanged]
    );
    for change in [apply_keys(1, &["c", "other"]), RoutingChange::Unbind(binding("x", topic(), "a"))] {
        assert!(matches!(refused(&mut c, change), Rejection::Claimed { .. }));
    }
    assert_eq!(done(&mut c, vec![bind("x", topic(), "b"), apply_keys(1, &["b"])]), [Unchanged, Changed]);
    assert_eq!(records(&c.state), ["x", "x>t:b*", "x>t:client", "x>t:other*"]);
    let release = RoutingChange::ReleaseBindings { destination: topic(), uid: claim(1).uid };
    assert_eq!(
        done(&mut c, vec![release, apply_keys(1, &[]), apply_keys(2, &[])]),
        [Changed, Unchanged, Changed]
    );
    assert_eq!(records(&c.state), ["x", "x>t:b", "x>t:client"]);
}

#[test]
fn a_restore_has_the_exchanges_and_bindings_without_claims_and_temporary_queues() {
    let mut old = Cluster::controlled();
    create_queue(&mut old, "reply", true);
    let exchange = apply("x", ExchangeConfig::default(), Some(1), Adoption::Fail);
    done(&mut old, vec![exchange, apply_keys(2, &["a"]), bind("x", queue("reply"), "r")]);
    let mut backup = State::decode(&old.state.snapshot().encode().unwrap()).unwrap();
    assert_eq!(records(&backup), ["x*", "x>reply:r", "x>t:a*"]);
    backup.prepare_restore("s3://b/p", Vec::new());
    let bytes = backup.snapshot().encode().unwrap();
    let id = ImportId::of(&bytes);

    let mut c = Cluster::empty();
    c.lead(Command::Init { cluster: CLUSTER });
    c.control(ControlAction::RaiseFeatureLevel { level: 12 });
    c.lead(Command::Restore(RestoreCommand::Piece { id, index: 0, bytes }));
    let finish = Command::Restore(RestoreCommand::Finish { id, scope: ImportScope::Data });
    assert_eq!(c.no(SessionId::NONE, finish.clone()), Rejection::FeatureLevel { needed: 13, level: 12 });
    c.control(ControlAction::RaiseFeatureLevel { level: 13 });
    c.lead(finish);
    assert_eq!(records(&c.state), ["x", "x>t:a"]);
}

#[test]
fn of_a_bind_and_a_change_of_the_first_topic_the_later_one_fails() {
    let mut c = Cluster::controlled();
    let session = c.session(11);
    let configure = |topics: &str| {
        let settings = [("queue.topics", topics)].into_iter().collect();
        let config = GroupConfig { mode: GroupMode::Queue, settings, ..GroupConfig::default() };
        Command::ConfigureGroup { name: group_name("q"), version: None, config }
    };
    create_queue(&mut c, "q", false);
    assert_eq!(done(&mut c, vec![declare("x", false)]), [Created]);
    c.ok(session, configure("t,q"));
    assert_conflict(&refused(&mut c, bind_queue("q", "q")), "first topic");
    assert_conflict(&refused(&mut c, apply_to_queue("q", "q")), "first topic");
    assert_eq!(done(&mut c, vec![bind_queue("q", "t"), apply_to_queue("q", "t")]), [Created, Changed]);
    assert_invalid(&c.no(session, configure("q,t")), "queue.topics");
    c.ok(session, configure("t"));
}

#[test]
fn a_binding_exists_once_whoever_owns_it() {
    let mut c = Cluster::controlled();
    let owned = |key: &str, owner: &str| Arc::new(with_owner(&binding("x", topic(), key), Some(owner)));
    let bind_as = |owner: &str| RoutingChange::Bind { binding: owned("k", owner), replaces: None };
    let owners = |c: &Cluster| -> Vec<String> {
        let owner = |event| match event {
            RoutingEvent::Binding(record) => {
                Some(owner_in(&record.binding.arguments).unwrap_or("none").to_owned())
            }
            _ => None,
        };
        c.state.routing_events().filter_map(owner).collect()
    };
    let changes = vec![
        declare("x", true),
        bind("x", topic(), "k"),
        bind_as("a/1/1"),
        bind_as("a/1/2"),
        bind("x", topic(), "k"),
    ];
    assert_eq!(done(&mut c, changes), [Created, Created, Changed, Unchanged, Unchanged]);
    assert_eq!(owners(&c), ["a/1/1"]);

    // A binding with a further argument is another one.
    let arguments = [("z", "")].into_iter().collect();
    let other = Arc::new(Binding { arguments, ..Binding::clone(&binding("x", topic(), "k")) });
    let changes = vec![RoutingChange::Bind { binding: other.clone(), replaces: None }, bind_as("a/2/3")];
    assert_eq!(done(&mut c, changes), [Created, Changed]);
    assert_eq!(owners(&c), ["none", "a/2/3"]);

    // Only its claim takes a claimed binding over, and that is no change.
    let apply_as = |owner: &str| RoutingChange::ApplyBindings {
        destination: topic(),
        claim: claim(1),
        bindings: vec![owned("k", owner)],
    };
    let changes = vec![RoutingChange::Unbind(other), apply_as("b"), apply_as("c"), bind_as("d")];
    assert_eq!(done(&mut c, changes), [Deleted, Changed, Unchanged, Unchanged]);
    assert_eq!(
        (records(&c.state), owners(&c)),
        (vec!["x".to_owned(), "x>t:k*".to_owned()], vec!["c".to_owned()])
    );

    let changes = vec![
        RoutingChange::ReleaseBindings { destination: topic(), uid: claim(1).uid },
        RoutingChange::Bind { binding: owned("new", "e"), replaces: Some(binding("x", topic(), "k")) },
        RoutingChange::Unbind(binding("x", topic(), "new")),
    ];
    assert_eq!(done(&mut c, changes), [Changed, Changed, Deleted]);
    assert_eq!(records(&c.state), Vec::<String>::new());
}
