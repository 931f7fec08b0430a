//! RabbitMQ's arguments and policy keys that keep messages from being lost, and the warnings of a queue that lacks a protection
//! which it has asked for.
//!
//! They are read from the declaration and the policies when they are needed, so they also apply to queues of earlier releases.

use tidemill_broker_base::{api::QueueInfo, names::without_secret};
use tidemill_queue::{
    keys,
    policy::{STRATEGY, asks_at_least_once, has_policy_route, queue_type, sheds_messages},
};
use tidemill_types::{
    BookieState, GroupName, MemberRole, Replication, Settings, policy::QueueType, unenforced,
};

use super::{
    Catalog,
    definition::Definition,
    policy::{resolve, with_policies},
};

/// The arguments and policy keys that ask for a number of replicas. They take effect when a queue or stream is created.
const REPLICA_ARGUMENTS: [&str; 3] =
    ["x-quorum-initial-group-size", "x-quorum-target-group-size", "x-initial-cluster-size"];
const REPLICA_KEYS: [&str; 2] = [TARGET_SIZE, "initial-cluster-size"];
/// The policy key that also raises the replicas of existing queues.
const TARGET_SIZE: &str = "target-group-size";
/// The number of mirrors of a classic queue. RabbitMQ 4 ignores it too, so it only causes a warning.
const MIRRORS: &str = "ha-params";

/// Whether a policy with this definition can give a queue a [warning](Catalog::warnings).
pub fn asks_for_protection(definition: &Settings) -> bool {
    REPLICA_KEYS.into_iter().chain([STRATEGY, MIRRORS]).any(|key| definition.get(key).is_some())
}

fn argument<'a>(settings: &'a Settings, name: &str) -> Option<&'a str> {
    settings.get(&format!("{}{name}", keys::DECLARED_ARGUMENT))
}

/// The highest number of replicas that the arguments or the policies' `definition` ask for, or 0.
fn requested_replicas(settings: &Settings, definition: &Settings) -> u64 {
    let arguments = REPLICA_ARGUMENTS.into_iter().map(|name| argument(settings, name));
    let all = arguments.chain(REPLICA_KEYS.into_iter().map(|key| definition.get(key)));
    all.filter_map(|text| text?.parse::<u64>().ok()).max().unwrap_or(0)
}

/// The replication for `requested` replicas on this many bookies, if it is above the default. As in RabbitMQ, there are no more
/// replicas than servers, and a majority acknowledges.
fn raised_replication(requested: u64, bookies: usize) -> Option<Replication> {
    let copies = u8::try_from(requested.min(bookies as u64)).unwrap_or(u8::MAX).min(Replication::MAX_COPIES);
    (copies > Replication::default().copies).then_some(Replication { copies, ack_quorum: copies / 2 + 1 })
}

fn topic_keys(Replication { copies, ack_quorum }: Replication) -> Vec<(String, String)> {
    vec![("copies".to_owned(), copies.to_string()), ("ackQuorum".to_owned(), ack_quorum.to_string())]
}

impl Catalog {
    fn writable_bookies(&self) -> usize {
        let table = self.metadata.mirror().table();
        table.members_of(MemberRole::Bookie).filter(|bookie| bookie.state == BookieState::Rw).count()
    }

    /// Whether a dead letter that its exchange routes nowhere stays in the queue instead of being dropped.
    pub(crate) fn keeps_dead_letters(&self, queue: &Definition) -> bool {
        let (hosts, name, settings) = (self.virtual_hosts(), queue.name(), &queue.record.config.settings);
        let definition = resolve(&hosts, name, settings).applied().definition;
        // The queue follows the deletion of its policy a moment later, and then delivers these messages again.
        let is_route_ending =
            has_policy_route(settings) && !has_policy_route(&with_policies(&hosts, name, settings));
        is_route_ending || (asks_at_least_once(settings, &definition) && !sheds_messages(&queue.options))
    }

    /// The keys that give the topic of a new queue or stream the replicas which its `settings` or policies ask for.
    pub(crate) fn replica_config(&self, name: &GroupName, settings: &Settings) -> Vec<(String, String)> {
        let definition = resolve(&self.virtual_hosts(), name, settings).applied().definition;
        let requested = requested_replicas(settings, &definition);
        raised_replication(requested, self.writable_bookies()).map(topic_keys).unwrap_or_default()
    }

    /// The keys that raise the topic of the stored queue `name` to the target size of its policies. There are none if it has that
    /// size, or a manifest manages it.
    pub(crate) fn target_config(&self, name: &GroupName) -> Vec<(String, String)> {
        self.target_replication(name).map(topic_keys).unwrap_or_default()
    }

    fn target_replication(&self, name: &GroupName) -> Option<Replication> {
        // Most clusters have no bookies to spare, and need not match the policies again.
        let bookies =
            Some(self.writable_bookies()).filter(|n| *n > usize::from(Replication::default().copies))?;
        let queue = self.stored_definition(name).ok()?;
        let definition =
            resolve(&self.virtual_hosts(), name, &queue.record.config.settings).applied().definition;
        let target =
            self.node.config().clamp(raised_replication(definition.parse::<u64>(TARGET_SIZE)?, bookies)?);
        let (id, table) = (queue.topics.first()?.id, self.metadata.mirror().table());
        let current = table.topic(id)?.config.replication;
        let is_claimed = table.topic_control(id).is_some_and(|control| control.claim.is_some());
        let raised = Replication { ack_quorum: target.ack_quorum.max(current.ack_quorum), ..target };
        (target.copies > current.copies && !is_claimed).then_some(raised)
    }

    /// One sentence for each protection that a queue or stream has asked for and does not have.
    #[must_use]
    pub fn warnings(&self, queue: &QueueInfo) -> Vec<String> {
        let (settings, definition) = (&queue.settings, &queue.policies.definition);
        let mut warnings = unenforced::warnings(settings);
        if asks_at_least_once(settings, definition) {
            if !queue.options.has_dead_letters() {
                warnings.push(format!("{STRATEGY} has no effect: the queue has no dead-letter exchange"));
            } else if sheds_messages(&queue.options) {
                warnings.push(format!(
                    "{STRATEGY} has no effect: with a length limit, overflow must be reject-publish"
                ));
            }
        }
        let requested = requested_replicas(settings, definition).max(definition.parse(MIRRORS).unwrap_or(0));
        let replicas = queue.topics.first().and_then(|topic| {
            let asked = self.metadata.mirror().table().topic(topic.id)?.config.replication;
            Some(self.metadata.available_replicas(asked))
        });
        if let Some(replicas) = replicas.filter(|replicas| u64::from(*replicas) < requested) {
            warnings.push(format!(
                "it asks for {requested} replicas and has {replicas}: add bookies if needed, and run `tidemill topic alter --replicas`"
            ));
        }
        let is_temporary =
            || GroupName::new(&queue.name).is_ok_and(|name| self.temporary_definition(&name).is_some());
        if (queue_type(settings) == QueueType::Quorum || requested > 1) && is_temporary() {
            warnings.push("it is not replicated: a temporary queue is lost with its broker".to_owned());
        }
        warnings
    }

    /// Logs the [warnings](Self::warnings) of a queue that a request has created or changed, except those that it had `before`.
    pub fn log_warnings(&self, queue: &QueueInfo, before: Option<&QueueInfo>) {
        let known = before.map(|before| self.warnings(before)).unwrap_or_default();
        for warning in self.warnings(queue).into_iter().filter(|warning| !known.contains(warning)) {
            tracing::warn!(queue = %without_secret(&queue.name), %warning, "a queue lacks a protection that it asks for");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(key: &str, value: &str) -> Settings {
        [(key, value)].into_iter().collect()
    }

    #[test]
    fn replicas_are_only_raised_and_only_as_far_as_there_are_bookies() {
        let raised =
            |requested, bookies| raised_replication(requested, bookies).map(|r| (r.copies, r.ack_quorum));
        assert_eq!([raised(1, 9), raised(3, 9), raised(5, 3)], [None; 3]);
        assert_eq!(
            [raised(5, 9), raised(5, 4), raised(u64::MAX, 300)],
            [Some((5, 3)), Some((4, 3)), Some((7, 4))]
        );
        let declared = settings("declared.argument.x-quorum-initial-group-size", "3");
        assert_eq!(requested_replicas(&declared, &settings("target-group-size", "5")), 5);
    }

    #[test]
    fn the_strategy_of_a_declaration_wins_over_that_of_a_policy() {
        let policy = settings(STRATEGY, "at-least-once");
        assert!(asks_at_least_once(&Settings::default(), &policy));
        assert!(!asks_at_least_once(
            &settings("declared.argument.x-dead-letter-strategy", "at-most-once"),
            &policy
        ));
    }
}
