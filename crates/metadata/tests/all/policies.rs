//! Virtual hosts and their policies.

use tidemill_metadata::State;
use tidemill_types::SessionId;
use tidemill_types::meta::{
    Command, ControlAction, ControlCommand, ControlReply, Rejection, RoutingChange, RoutingEvent,
};
use tidemill_types::policy::*;
use tidemill_types::restore::{ImportId, ImportScope, RestoreCommand};

use crate::harness::*;

fn change(host: &str, action: HostAction) -> RoutingChange {
    let (managed_by, owner) = (Some("Cluster a/b".to_owned()), Some("user/id/3".to_owned()));
    RoutingChange::VirtualHost(Box::new(HostChange { host: host.to_owned(), action, managed_by, owner }))
}

fn put(name: &str, priority: i32) -> RoutingChange {
    let policy = Policy {
        kind: PolicyKind::Operator,
        name: name.to_owned(),
        pattern: "^q".to_owned(),
        apply_to: ApplyTo::Queues,
        priority,
        definition: [("max-length", "5")].into_iter().collect(),
    };
    change("shop", HostAction::PutPolicy(policy))
}

/// Every action. It leaves the virtual host `shop` with the policies `a` and `b`.
pub(crate) fn sample() -> Command {
    let config = VirtualHostConfig {
        description: "d".to_owned(),
        tags: vec!["t".to_owned()],
        default_queue_type: QueueType::Quorum,
    };
    let changes = vec![
        change("/", HostAction::Configure(config)),
        change("/", HostAction::Delete { with_operator_policies: true }),
        put("c", 0),
        put("b", -1),
        put("a", 1),
        change("shop", HostAction::DeletePolicy(PolicyKind::Operator, "c".to_owned())),
    ];
    Command::Control(ControlCommand { epoch: None, action: ControlAction::ChangeRouting(changes) })
}

/// Sets the policies of these changes in one step.
fn put_all(changes: Vec<RoutingChange>) -> Command {
    let policy = |change: RoutingChange| match change {
        RoutingChange::VirtualHost(change) => change.action.policies()[0].clone(),
        other => panic!("{other:?}"),
    };
    let all = change("shop", HostAction::PutPolicies(changes.into_iter().map(policy).collect()));
    Command::Control(ControlCommand { epoch: None, action: ControlAction::ChangeRouting(vec![all]) })
}

pub(crate) fn sample_set() -> Command {
    put_all(vec![put("c", 0), put("a", 1)])
}

pub(crate) fn at_level(level: u32) -> Cluster {
    let mut c = Cluster::empty();
    c.lead(Command::Init { cluster: CLUSTER });
    c.control(ControlAction::RaiseFeatureLevel { level });
    c
}

/// The name and the priority of each policy, with `*` if a manifest manages it.
fn policies(state: &State) -> Vec<String> {
    let mut all = Vec::new();
    for event in state.routing_events() {
        let RoutingEvent::VirtualHost(host) = event else { panic!("{event:?}") };
        for record in &host.policies {
            let mark = if record.managed_by.is_some() { "*" } else { "" };
            all.push(format!("{} {}{mark}", record.policy.name, record.policy.priority));
        }
    }
    all
}

#[test]
fn a_restore_needs_the_level_and_keeps_the_policies_of_the_new_cluster() {
    let mut old = at_level(16);
    old.lead(sample());
    let mut backup = State::decode(&old.state.snapshot().encode().unwrap()).unwrap();
    assert_eq!(policies(&backup), ["a 1*", "b -1*"]);
    backup.prepare_restore("s3://b/p", Vec::new());
    let bytes = backup.snapshot().encode().unwrap();
    let id = ImportId::of(&bytes);

    let (mut c, too_low) = (at_level(15), Rejection::FeatureLevel { needed: 16, level: 15 });
    assert_eq!(c.no(SessionId::NONE, sample()), too_low);
    c.lead(Command::Restore(RestoreCommand::Piece { id, index: 0, bytes }));
    let finish = Command::Restore(RestoreCommand::Finish { id, scope: ImportScope::Data });
    assert_eq!(c.no(SessionId::NONE, finish.clone()), too_low);
    c.control(ControlAction::RaiseFeatureLevel { level: 16 });
    c.control(ControlAction::ChangeRouting(vec![put("b", 7)]));
    c.lead(finish);
    assert_eq!(policies(&c.state), ["a 1", "b 7*"]);
}

#[test]
fn a_full_virtual_host_can_only_replace_its_policies() {
    let mut c = at_level(16);
    let changes = (0..=512).map(|n| put(&n.to_string(), 0)).chain([put("0", 1)]).collect();
    let ControlReply::Routing { results, .. } = c.control(ControlAction::ChangeRouting(changes)) else {
        panic!("not the reply to a routing change")
    };
    assert!(results[512].as_ref().unwrap_err().to_string().contains("at most 512 policies"));
    let stored = policies(&c.state);
    assert_eq!((stored.len(), stored[0].as_str()), (512, "0 1*"));
}

#[test]
fn a_set_of_policies_needs_its_level_and_is_stored_whole_or_not_at_all() {
    let mut c = at_level(16);
    assert_eq!(c.no(SessionId::NONE, sample_set()), Rejection::FeatureLevel { needed: 17, level: 16 });
    c.control(ControlAction::RaiseFeatureLevel { level: 17 });
    c.lead(put_all(vec![put("b", 0), put("", 0)]));
    c.lead(put_all((0..=512).map(|n| put(&n.to_string(), 0)).collect()));
    assert!(policies(&c.state).is_empty());
    c.lead(sample_set());
    assert_eq!(policies(&c.state), ["a 1*", "c 0*"]);
}
