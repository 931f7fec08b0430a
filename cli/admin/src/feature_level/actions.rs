//! The changes that begin at a feature level and need an action in this cluster. `CHANGELOG.md` has them for all clusters.

use std::{collections::BTreeSet, time::Duration};

use tidemill_client::{Client, ClientError, v1};
use tidemill_routing::{LASTING_SUBSCRIPTIONS_LEVEL, SUBSCRIPTION_ARGUMENT, TERMS_LEVEL};
use tidemill_types::{
    NODES_LEVEL, TopicName,
    exchange::EXCHANGES_LEVEL,
    rebuild::REBUILD_LEVEL,
    user::{Grant, STORED_ADMIN_LEVEL, USERS_LEVEL, WILDCARDS_LEVEL},
};

/// The feature level from which a FIFO queue also deduplicates the messages of SNS topics.
const FIFO_TOPICS_LEVEL: u32 = 17;
/// The highest level that has an action. A cluster at this level needs no lookup.
const LAST_LEVEL: u32 = 17;
/// Raising the level can be what makes a cluster healthy, so a lookup that fails must not hold it up for long.
const LOOKUP_LIMIT: Duration = Duration::from_secs(20);
/// An SNS FIFO topic has this setting if it compares deduplication IDs only within a message group.
const PER_GROUP_SETTING: &str = "sns.attribute.FifoThroughputScope";

/// What an administrator has to know or do because of one level.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Action {
    /// The level at which the change begins.
    pub(super) level: u32,
    /// Who is affected, and what to do.
    pub(super) message: String,
}

impl Action {
    fn new(level: u32, change: &str) -> Self {
        Self { level, message: format!("from feature level {level}, {change}") }
    }
}

/// The parts of a cluster that the changes concern.
#[derive(Default)]
struct Contents {
    has_operator: bool,
    has_topics: bool,
    users: Vec<v1::User>,
    exchanges: Vec<v1::Exchange>,
    bindings: Vec<v1::ListedBinding>,
    queues: Vec<v1::Queue>,
}

/// The actions for all levels above `level`. A lookup that fails becomes an action too, so an empty list means that there is none.
pub(super) async fn above(client: &Client, level: u32) -> Vec<Action> {
    if level >= LAST_LEVEL {
        return Vec::new();
    }
    let (control, users, exchanges, queues) =
        (client.control(), client.users(), client.exchanges(), client.queues());
    let has_operator =
        async { Ok(control.get_operator_epoch(v1::GetOperatorEpochRequest::default()).await?.epoch > 0) };
    let has_topics =
        async { Ok(!control.list_topics(v1::ListTopicsRequest::default()).await?.topics.is_empty()) };
    let routes = level >= EXCHANGES_LEVEL;
    let found = tokio::join!(
        look_up("the operator", level < NODES_LEVEL, has_operator),
        look_up("the topics", true, has_topics),
        look_up("the users", level >= USERS_LEVEL, users.list()),
        look_up("the exchanges", routes, exchanges.list()),
        look_up("the bindings", routes, exchanges.bindings(v1::ListBindingsRequest::default())),
        look_up("the queues", routes, queues.list()),
    );
    let mut failures = Vec::new();
    let contents = Contents {
        has_operator: or_note(found.0, &mut failures),
        has_topics: or_note(found.1, &mut failures),
        users: or_note(found.2, &mut failures),
        exchanges: or_note(found.3, &mut failures),
        bindings: or_note(found.4, &mut failures),
        queues: or_note(found.5, &mut failures),
    };
    let mut actions = contents.actions(level);
    actions.extend(failures.into_iter().map(|message| Action { level: level + 1, message }));
    actions
}

async fn look_up<T: Default>(
    what: &str,
    is_needed: bool,
    request: impl Future<Output = Result<T, ClientError>>,
) -> Result<T, String> {
    if !is_needed {
        return Ok(T::default());
    }
    let why = match tokio::time::timeout(LOOKUP_LIMIT, request).await {
        Ok(Ok(found)) => return Ok(found),
        Ok(Err(error)) => error.to_string(),
        Err(_) => format!("no response in {} seconds", LOOKUP_LIMIT.as_secs()),
    };
    Err(format!("cannot check what a higher level changes for {what}, so see the changelog: {why}"))
}

fn or_note<T: Default>(found: Result<T, String>, failures: &mut Vec<String>) -> T {
    found.map_err(|failure| failures.push(failure)).unwrap_or_default()
}

impl Contents {
    fn actions(&self, level: u32) -> Vec<Action> {
        let mut actions = Vec::from_iter(self.operator());
        actions.extend(self.users.iter().filter_map(wider_grant));
        actions.extend(self.stored_admin());
        actions.extend(self.owned_routes());
        actions.extend(self.lasting_subscriptions());
        actions.extend(self.wider_deduplication());
        actions.extend(self.backup());
        actions.retain(|action| action.level > level);
        actions
    }

    fn operator(&self) -> Option<Action> {
        let change = "the cluster needs the operator of version 0.3.0 or later; upgrade the operator first";
        self.has_operator.then(|| Action::new(NODES_LEVEL, change))
    }

    fn stored_admin(&self) -> Option<Action> {
        let change = "the stored user \"admin\" can log in beside the built-in administrator, with its own grants; \
                      if it is no longer meant to, delete it";
        self.users.iter().any(|user| user.name == "admin").then(|| Action::new(STORED_ADMIN_LEVEL, change))
    }

    /// Only a stored user's grants can be revoked.
    fn owned_routes(&self) -> Option<Action> {
        let users: BTreeSet<&str> = self.users.iter().map(|user| user.name.as_str()).collect();
        let owners = (self.bindings.iter().map(|listed| &listed.owner))
            .chain(self.exchanges.iter().map(|exchange| &exchange.alternate_owner))
            .chain(self.queues.iter().map(|queue| &queue.owner));
        let count = owners.flatten().filter(|owner| users.contains(owner.user.as_str())).count();
        let change = format!(
            "revoking all grants of a user no longer stops its routes, of which this cluster has {count}; \
             to end a flow of messages, remove the route, which `tidemill user routes` lists"
        );
        (count > 0).then(|| Action::new(TERMS_LEVEL, &change))
    }

    /// The topic and the queue of each SNS subscription.
    fn subscriptions(&self) -> impl Iterator<Item = (&str, &str)> {
        let bindings = self.bindings.iter().filter_map(|listed| listed.binding.as_ref());
        bindings.filter(|binding| binding.arguments.contains_key(SUBSCRIPTION_ARGUMENT)).filter_map(
            |binding| Some((binding.source.as_str(), binding.destination.as_ref()?.name.as_str())),
        )
    }

    fn lasting_subscriptions(&self) -> Option<Action> {
        let count = self.subscriptions().count();
        let change = format!(
            "deleting a queue keeps its SNS subscriptions, of which this cluster has {count}; \
             unsubscribe as well, or a new queue with the same name gets their messages"
        );
        (count > 0).then(|| Action::new(LASTING_SUBSCRIPTIONS_LEVEL, &change))
    }

    fn wider_deduplication(&self) -> Vec<Action> {
        let per_group = |exchange: &&v1::Exchange| {
            exchange.config.as_ref().is_some_and(|config| config.settings.contains_key(PER_GROUP_SETTING))
        };
        let topics: BTreeSet<&str> =
            self.exchanges.iter().filter(per_group).map(|e| e.name.as_str()).collect();
        let subscribed: BTreeSet<&str> = self
            .subscriptions()
            .filter(|(topic, _)| topics.contains(topic))
            .map(|(_, queue)| queue)
            .collect();
        let is_affected = |queue: &&v1::Queue| {
            let is_per_group = queue.settings.get("queue.dedup.scope").is_some_and(|scope| scope == "group");
            queue.fifo && !is_per_group && subscribed.contains(queue.name.as_str())
        };
        let action = |queue: &v1::Queue| {
            let change = format!(
                "the queue {:?} drops a message of its SNS topic if another message group has used the same \
                 deduplication ID; to prevent that, give the queue DeduplicationScope=messageGroup",
                queue.name
            );
            Action::new(FIFO_TOPICS_LEVEL, &change)
        };
        self.queues.iter().filter(is_affected).map(action).collect()
    }

    fn backup(&self) -> Option<Action> {
        let change = "a restore of the quorum rebuilds new ledgers from the bookies, but needs a backup for those \
                      that exist now; run `tidemill admin metadata backup FOLDER` after you raise the level";
        self.has_topics.then(|| Action::new(REBUILD_LEVEL, change))
    }
}

fn wider_grant(user: &v1::User) -> Option<Action> {
    let prefix = TopicName::DEBEZIUM_PREFIX;
    let mut grants = user.grants.iter().filter_map(|text| Grant::parse(text).ok()).flatten();
    let grant = grants.find(|grant| grant.widens_to(prefix))?;
    let change = format!(
        "the grant {grant} of user {:?} also covers the topics {prefix}*; \
         to prevent that, add the denial all:topic:{prefix}*",
        user.name
    );
    Some(Action::new(WILDCARDS_LEVEL, &change))
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use tidemill_types::ErrorCode;

    use super::*;

    fn user(name: &str, grant: &str) -> v1::User {
        v1::User { name: name.into(), grants: vec![grant.into()], ..v1::User::default() }
    }

    fn map(keys: &[(&str, &str)]) -> HashMap<String, String> {
        keys.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    fn binding(source: &str, queue: &str, arguments: &[(&str, &str)], owner: &str) -> v1::ListedBinding {
        v1::ListedBinding {
            binding: Some(v1::Binding {
                source: source.into(),
                destination: Some(v1::Destination { kind: "queue".into(), name: queue.into() }),
                arguments: map(arguments),
                ..v1::Binding::default()
            }),
            owner: Some(v1::Owner { user: owner.into(), ..v1::Owner::default() }),
            ..v1::ListedBinding::default()
        }
    }

    fn assert_messages(contents: &Contents, level: u32, parts: &[&str]) {
        let actions = contents.actions(level);
        assert_eq!(actions.len(), parts.len(), "{actions:?}");
        for (action, part) in actions.iter().zip(parts) {
            assert!(action.message.contains(part) && action.level <= LAST_LEVEL, "{action:?}");
        }
    }

    #[test]
    fn a_user_whose_wildcard_will_cover_more_is_named() {
        let with = |grant| Contents { users: vec![user("app", grant)], ..Contents::default() };
        assert_messages(&with("read:topic:*"), 16, &["read:topic:* of user \"app\""]);
        for grant in
            ["read:topic:a*", "read:topic:__*", "read:group:*", "deny:read:topic:*", "manage:cluster"]
        {
            assert_messages(&with(grant), 16, &[]);
        }
    }

    #[test]
    fn only_the_levels_that_are_still_ahead_are_named() {
        let users = vec![user("admin", "read:topic:a")];
        let contents = Contents { has_operator: true, has_topics: true, users, ..Contents::default() };
        assert_messages(&contents, 15, &["upgrade the operator", "user \"admin\"", "metadata backup"]);
        assert_messages(&contents, 16, &["user \"admin\"", "metadata backup"]);
        assert_messages(&contents, 17, &[]);
        assert_messages(&Contents::default(), 8, &[]);
    }

    #[test]
    fn only_the_routes_of_stored_users_count() {
        let bindings = ["app", "system:operator", ""].map(|owner| binding("e", "q", &[], owner)).to_vec();
        let queue = v1::Queue { owner: bindings[0].owner.clone(), ..v1::Queue::default() };
        let users = vec![user("app", "read:topic:a")];
        let contents = Contents { users, bindings, queues: vec![queue], ..Contents::default() };
        assert_messages(&contents, 16, &["its routes, of which this cluster has 2"]);
    }

    #[test]
    fn a_queue_that_deduplicates_more_widely_than_its_topic_is_named() {
        let exchange = |name: &str, settings| v1::Exchange {
            name: name.into(),
            config: Some(v1::ExchangeConfig { settings: map(settings), ..v1::ExchangeConfig::default() }),
            ..v1::Exchange::default()
        };
        let queue = |name: &str, fifo, settings| v1::Queue {
            name: name.into(),
            fifo,
            settings: map(settings),
            ..v1::Queue::default()
        };
        let subscriptions =
            [("groups", "wide"), ("groups", "narrow"), ("groups", "plain"), ("whole", "other")];
        let contents = Contents {
            exchanges: vec![
                exchange("groups", &[(PER_GROUP_SETTING, "MessageGroup")]),
                exchange("whole", &[]),
            ],
            queues: vec![
                queue("wide", true, &[]),
                queue("narrow", true, &[("queue.dedup.scope", "group")]),
                queue("plain", false, &[]),
                queue("other", true, &[]),
            ],
            bindings: subscriptions
                .map(|(t, q)| binding(t, q, &[(SUBSCRIPTION_ARGUMENT, "sqs")], ""))
                .to_vec(),
            ..Contents::default()
        };
        assert_messages(&contents, 16, &["subscriptions, of which this cluster has 4", "the queue \"wide\""]);
    }

    #[tokio::test]
    async fn a_failed_lookup_is_reported_unless_it_is_not_needed() {
        let denied = || async { Err::<bool, _>(ClientError::new(ErrorCode::PermissionDenied, "no grant")) };
        let mut failures = Vec::new();
        assert!(!or_note(look_up("the users", false, denied()).await, &mut failures));
        assert!(!or_note(look_up("the users", true, denied()).await, &mut failures));
        assert!(matches!(&failures[..], [one] if one.contains("the users") && one.contains("no grant")));
    }
}
