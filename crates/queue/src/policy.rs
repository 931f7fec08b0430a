//! What the definition of a queue's policies does to its settings, with RabbitMQ's precedence.
//!
//! The result is stored beside the queue's own settings, so removing a policy brings those back.

use tidemill_types::{
    Settings,
    policy::QueueType,
    setting::{Deletion, Values},
};

use crate::{Options, Overflow, TABLE, keys, options::MAX_DELIVERIES};

/// RabbitMQ's default limit on the redeliveries of a quorum queue.
pub const QUORUM_DELIVERY_LIMIT: u32 = 20;
/// A shorter time to live gets a timer for each message. Otherwise messages expire up to a second late.
pub const EXACT_TTL_MS: u64 = 60_000;

/// The key of a policy that decides whether a dead letter without a route stays in its queue.
pub const STRATEGY: &str = "dead-letter-strategy";

const DECLARED_STRATEGY: &str = "declared.argument.x-dead-letter-strategy";
const DECLARED_TYPE: &str = "declared.argument.x-queue-type";
const DECLARED_DELIVERY_LIMIT: &str = "declared.argument.x-delivery-limit";

/// The type of the queue with these settings.
#[must_use]
pub fn queue_type(settings: &Settings) -> QueueType {
    settings.get(DECLARED_TYPE).and_then(|name| QueueType::parse(name).ok()).unwrap_or_default()
}

/// Whether a queue asks to keep the dead letters that have no route. As in RabbitMQ, its argument wins over the policies' `definition`.
#[must_use]
pub fn asks_at_least_once(settings: &Settings, definition: &Settings) -> bool {
    settings.get(DECLARED_STRATEGY).or(definition.get(STRATEGY)) == Some("at-least-once")
}

/// Whether a length limit turns messages into dead letters. Keeping those would lift the limit, so as in RabbitMQ it is not done.
#[must_use]
pub fn sheds_messages(options: &Options) -> bool {
    options.on_overflow().is_some_and(|overflow| overflow != Overflow::Reject)
}

/// The end of `at-least-once`, if a change has that effect. Each side has a queue's stored settings, and its policies' definition.
#[must_use]
pub fn strategy_deletion(old: (&Settings, &Settings), new: (&Settings, &Settings)) -> Option<Deletion> {
    let keeps = |(settings, definition): (&Settings, &Settings)| {
        let options = Options::stored(settings);
        let is_kept = asks_at_least_once(settings, definition) && !sheds_messages(&options);
        options.dead_letter_exchange.map(|_| is_kept)
    };
    let reason = "drops the dead letters that the exchange does not route".to_owned();
    (keeps(old)? && !keeps(new)?).then_some(Deletion { key: STRATEGY, reason })
}

/// The values that policies have put in place of a queue's own settings.
pub fn stored_overrides(settings: &Settings) -> impl Iterator<Item = (&str, &str)> {
    settings.iter().filter_map(|(key, value)| Some((key.strip_prefix(keys::OVERRIDE_PREFIX)?, value)))
}

/// Whether a policy has chosen the queue's dead-letter exchange.
#[must_use]
pub fn has_policy_route(settings: &Settings) -> bool {
    stored_overrides(settings).any(|(key, _)| key == keys::DEAD_LETTER_EXCHANGE)
}

/// The settings that replace a queue's `own`. The dead-letter exchange in `definition` must be a stored name.
fn overrides(own: &Settings, definition: &Settings, namespace: &str) -> Settings {
    let (mut found, queue_type) = (Settings::default(), queue_type(own));
    if queue_type == QueueType::Stream {
        return found;
    }
    // Of two limits, the lower one applies. The delivery limit has rules of its own.
    for setting in TABLE.iter().map(|row| &row.setting).filter(|setting| setting.key != keys::MAX_DELIVERIES)
    {
        let (Some(name), Values::Number(min, max)) = (setting.policy, setting.values) else { continue };
        let is_lower = |limit: &i64| {
            (min..=max).contains(limit) && own.parse::<i64>(setting.key).is_none_or(|own| *limit < own)
        };
        found.set(setting.key, definition.parse(name).filter(is_lower).map(|limit| limit.to_string()));
    }
    // Only applications that declare their queues create them again.
    if own.get(keys::DECLARED_DURABLE).is_none() {
        found.set(keys::EXPIRES, None);
    }
    if found.parse::<u64>(keys::TTL).is_some_and(|ms| ms < EXACT_TTL_MS) {
        found.set(keys::TTL_EXACT, Some(true.to_string()));
    }
    found.set(
        keys::MAX_DELIVERIES,
        definition.parse("delivery-limit").and_then(|limit| deliveries(own, limit)),
    );
    let text = |name: &str| definition.get(name).map(str::to_owned);
    if queue_type == QueueType::Quorum || own.get(keys::OVERFLOW).is_none() {
        found.set(keys::OVERFLOW, text("overflow"));
    }
    if own.get(keys::DEAD_LETTER_TOPIC).or(own.get(keys::DEAD_LETTER_EXCHANGE)).is_none()
        && let Some(exchange) = text("dead-letter-exchange")
    {
        found.set(keys::DEAD_LETTER_EXCHANGE, Some(exchange));
        found.set(keys::DEAD_LETTER_NAMESPACE, Some(namespace.to_owned()));
    }
    // The policy's author may have no grant on what a key selects outside the virtual host.
    let is_inside = own.get(keys::DEAD_LETTER_NAMESPACE).unwrap_or_default() == namespace;
    let exchange =
        own.get(keys::DEAD_LETTER_EXCHANGE).filter(|_| is_inside).or(found.get(keys::DEAD_LETTER_EXCHANGE));
    if exchange.is_some() && own.get(keys::DEAD_LETTER_KEY).is_none() {
        found.set(keys::DEAD_LETTER_KEY, text("dead-letter-routing-key"));
    }
    found
}

/// A policy replaces the default limit, and lowers any other. A negative limit, or one beyond what a queue counts, is none.
fn deliveries(own: &Settings, redeliveries: i64) -> Option<String> {
    let wanted =
        u32::try_from(redeliveries).ok().filter(|limit| *limit < MAX_DELIVERIES).map(|limit| limit + 1);
    let is_chosen =
        |limit: &u32| *limit != QUORUM_DELIVERY_LIMIT + 1 || own.get(DECLARED_DELIVERY_LIMIT).is_some();
    match own.parse(keys::MAX_DELIVERIES).filter(is_chosen) {
        Some(chosen) => wanted.filter(|wanted| *wanted < chosen).map(|wanted| wanted.to_string()),
        None => Some(wanted.map(|wanted| wanted.to_string()).unwrap_or_default()),
    }
}

/// The `stored` settings of a queue with the effect of `definition`, instead of that of any earlier one. The dead-letter exchange
/// in `definition` must be a stored name. If the queue uses it, `owner` owns the route.
#[must_use]
pub fn with_policy(
    stored: &Settings,
    definition: &Settings,
    namespace: &str,
    owner: Option<&str>,
) -> Settings {
    let mut new: Settings =
        stored.iter().filter(|(key, _)| !key.starts_with(keys::OVERRIDE_PREFIX)).collect();
    for (key, value) in overrides(&new, definition, namespace).iter() {
        new.set(&format!("{}{key}", keys::OVERRIDE_PREFIX), Some(value.to_owned()));
    }
    let has_route = has_policy_route(&new);
    if has_route || has_policy_route(stored) {
        new.set(keys::OWNER, owner.filter(|_| has_route).map(str::to_owned));
        // Each topic is still checked against the owner's grants.
        new.set(keys::DEAD_LETTER_REACH, has_route.then(|| "*".to_owned()));
    }
    new
}
