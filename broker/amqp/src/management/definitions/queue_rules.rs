//! What the arguments of a queue and the policies of its virtual host together make of its limits and its dead letters.

use std::{cmp::Reverse, sync::OnceLock};

use tidemill_amqp_wire::{Table, Value, methods::QueueDeclare};
use tidemill_broker_core::api::{
    QueueInfo,
    policies::{Pattern, Policy, PolicyKind, QueueType, Target},
    queue_keys,
};

use super::{file::QueueEntry, policy::is_lifted};
use crate::{VirtualHost, arguments::declared_queue, topology::with_default_type};

const KINDS: [PolicyKind; 2] = [PolicyKind::Operator, PolicyKind::Regular];
const LENGTH_LIMITS: [&str; 2] = ["max-length", "max-length-bytes"];

/// A queue of the file or of the cluster.
pub(super) struct Queue {
    pub(super) vhost: VirtualHost,
    /// The name that clients use.
    pub(super) name: String,
    queue_type: QueueType,
    arguments: Table,
}

impl Queue {
    fn new(vhost: VirtualHost, method: QueueDeclare) -> Self {
        let declared = method.arguments.get("x-queue-type").and_then(Value::as_str);
        let queue_type = declared.and_then(|name| QueueType::parse(name).ok()).unwrap_or_default();
        Self { vhost, name: method.queue, queue_type, arguments: method.arguments }
    }

    /// `None` for a stream, which has no dead letters.
    pub(super) fn of_entry(entry: &QueueEntry, default_type: QueueType) -> Option<Self> {
        let method = with_default_type(&entry.method, default_type).unwrap_or_else(|| entry.method.clone());
        let queue = Self::new(entry.vhost.clone(), method);
        (entry.queue_type != "stream" && queue.queue_type != QueueType::Stream).then_some(queue)
    }

    pub(super) fn of_stored(info: &QueueInfo) -> Self {
        let (vhost, mut method) = declared_queue(info);
        // Other protocols set it without an argument.
        let exchange = info.settings.get(queue_keys::DEAD_LETTER_EXCHANGE);
        if method.arguments.get("x-dead-letter-exchange").is_none()
            && let Some(name) = exchange.and_then(|stored| stored.strip_prefix(vhost.prefix()))
        {
            method.arguments.insert("x-dead-letter-exchange", name.into());
        }
        Self::new(vhost, method)
    }

    /// The argument that corresponds to a policy's key.
    fn argument(&self, key: &str) -> Option<&Value> {
        self.arguments.0.iter().find(|(name, _)| name.strip_prefix("x-") == Some(key)).map(|(_, value)| value)
    }
}

/// The policies of a virtual host in order of precedence. A pattern is compiled at its first use.
pub(super) struct Ranking<'a>(Vec<(&'a Policy, OnceLock<Option<Pattern>>)>);

impl<'a> Ranking<'a> {
    /// The `new` policies replace the `stored` ones with their kinds and names.
    pub(super) fn new(stored: &[&'a Policy], mut new: Vec<&'a Policy>) -> Self {
        new.extend(stored);
        new.sort_by_key(|policy| (policy.kind, policy.name.clone()));
        new.dedup_by(|later, earlier| later.kind == earlier.kind && later.name == earlier.name);
        new.sort_by_key(|policy| Reverse(policy.priority));
        Self(new.into_iter().map(|policy| (policy, OnceLock::new())).collect())
    }

    /// The policies of one kind that are not known to miss `queue`, each with whether it is known to match.
    fn candidates(&self, kind: PolicyKind, queue: &Queue) -> impl Iterator<Item = (&'a Policy, bool)> {
        self.0.iter().filter_map(move |(policy, pattern)| {
            if policy.kind != kind || !policy.covers(Target::Queue(queue.queue_type)) {
                return None;
            }
            let pattern = pattern.get_or_init(|| Pattern::for_names(&policy.pattern).ok());
            let matches = pattern.as_ref().and_then(|pattern| pattern.matches_name(&queue.name).ok());
            (matches != Some(false)).then_some((*policy, matches.is_some()))
        })
    }

    /// The policies that `queue` may have on RabbitMQ, where a pattern that is unreadable here can match any name.
    fn possible(&self, queue: &Queue) -> Vec<&'a Policy> {
        let mut found: Vec<&Policy> = Vec::new();
        for kind in KINDS {
            for (policy, is_certain) in self.candidates(kind, queue) {
                found.push(policy);
                if is_certain {
                    break;
                }
            }
        }
        found
    }

    pub(super) fn rules<'b>(&'b self, queue: &'b Queue) -> Rules<'b> {
        let first = |kind: PolicyKind| self.candidates(kind, queue).next();
        let certain = KINDS.into_iter().filter_map(first).filter(|(_, is_certain)| *is_certain);
        Rules { queue, policies: certain.map(|(policy, _)| policy).collect() }
    }
}

/// A queue with the policies that apply to it.
pub(super) struct Rules<'a> {
    queue: &'a Queue,
    /// The operator policy is first.
    policies: Vec<&'a Policy>,
}

impl<'a> Rules<'a> {
    /// The queue's own value of a key that is not a number, unless a policy would replace it.
    fn own(&self, key: &str) -> Option<&'a str> {
        let policy_wins = key == "overflow" && self.queue.queue_type == QueueType::Quorum;
        self.queue.argument(key).and_then(Value::as_str).filter(|_| !policy_wins)
    }

    /// The effective value of a key that is not a number.
    pub(super) fn text(&self, key: &str) -> Option<&'a str> {
        self.own(key)
            .or_else(|| self.policies.iter().copied().find_map(|policy| policy.definition.get(key)))
            .or_else(|| self.queue.argument(key).and_then(Value::as_str))
    }

    /// The keys by which the queue would give up messages as dead letters.
    fn limit_keys(&self) -> impl Iterator<Item = &'static str> {
        let refuses_overflow = self.text("overflow") == Some("reject-publish");
        let lengths = LENGTH_LIMITS.into_iter().filter(move |_| !refuses_overflow);
        ["message-ttl", "delivery-limit"].into_iter().chain(lengths)
    }

    fn has_any(&self, keys: &[&str]) -> bool {
        let own = |key: &str| self.queue.argument(key).and_then(Value::as_integer);
        keys.iter().any(|key| {
            own(key).is_some_and(|value| is_limit(key, &value.to_string()))
                || self.policies.iter().any(|policy| sets_limit(policy, key))
        })
    }

    /// Whether an argument or a policy makes the queue give up messages.
    pub(super) fn has_limit(&self) -> bool {
        self.has_any(&self.limit_keys().collect::<Vec<&str>>())
    }

    /// The policies that make the queue give up messages.
    pub(super) fn limiting_policies(&self) -> Vec<&'a Policy> {
        let is_limiting = |policy: &&Policy| self.limit_keys().any(|key| sets_limit(policy, key));
        self.policies.iter().copied().filter(is_limiting).collect()
    }

    /// Describes a safeguard that the `complete` set of policies may give the queue, and that it lacks.
    pub(super) fn missing_safeguard(&self, complete: &Ranking<'_>) -> Option<String> {
        let is_needed = |key: &str, value: &str| match key {
            "overflow" => value == "reject-publish" && self.has_any(&LENGTH_LIMITS),
            "dead-letter-routing-key" => self.text("dead-letter-exchange").is_some(),
            _ => true,
        };
        for policy in complete.possible(self.queue) {
            if self.policies.contains(&policy) {
                continue;
            }
            for key in ["dead-letter-exchange", "dead-letter-routing-key", "overflow"] {
                let Some(value) = policy.definition.get(key) else { continue };
                if self.own(key).is_none() && self.text(key) != Some(value) && is_needed(key, value) {
                    let label = format!("{} '{}'", policy.kind.as_str(), policy.name);
                    return Some(format!("{label}, which may set its {key}, was not imported"));
                }
            }
        }
        None
    }
}

fn is_limit(key: &str, value: &str) -> bool {
    value.parse::<u64>().is_ok() && !is_lifted(key, value)
}

fn sets_limit(policy: &Policy, key: &str) -> bool {
    policy.definition.get(key).is_some_and(|value| is_limit(key, value))
}
