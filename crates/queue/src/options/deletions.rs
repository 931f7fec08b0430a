//! Finds the changes of a queue's settings that remove messages sooner. The table names the function for each setting.

use tidemill_types::{
    Settings, TopicName,
    setting::{Deletion, is_lower, size_in_words},
    units::format_millis,
};

use super::{Options, TABLE, keys};
use crate::{
    Overflow,
    policy::{strategy_deletion, with_policy},
};

/// The changes from `old` to `new` that remove messages of the queue `name` sooner, or delete the queue.
#[must_use]
pub fn deletions(name: &str, old: &Options, new: &Options) -> Vec<Deletion> {
    let [old, new] = [old, new].map(|options| {
        let mut options = options.clone();
        if options.topics.is_empty() {
            options.topics.extend(TopicName::new(name).ok());
        }
        options
    });
    TABLE.iter().filter_map(|row| row.deletes.between(row.setting.key, &old, &new)).collect()
}

/// As [`deletions`], for a queue's own settings and the joint `definition` of the policies that match it now.
#[must_use]
pub fn deletions_under(definition: &Settings, name: &str, old: &Settings, new: &Settings) -> Vec<Deletion> {
    let [old, new] = [old, new].map(|own| match own.get(keys::TOPICS) {
        // Policies do not apply to a queue on other topics.
        Some(topics) if topics != name => own.clone(),
        _ => {
            let namespace = own.get(keys::DEAD_LETTER_NAMESPACE).unwrap_or_default();
            with_policy(own, definition, namespace, None)
        }
    });
    let mut found = deletions(name, &Options::stored(&old), &Options::stored(&new));
    found.extend(strategy_deletion((&old, definition), (&new, definition)));
    found
}

/// What the `stored` settings of a queue remove, now or later, beyond what its own settings with the `named` keys do. That includes
/// the effect of policies.
#[must_use]
pub fn deleting_settings(name: &str, stored: &Settings, named: &[&str]) -> Vec<Deletion> {
    let chosen: Settings = stored
        .iter()
        .filter(|(key, _)| {
            [keys::TOPICS, keys::DECLARED_DURABLE, keys::SUBSCRIBED, keys::REFUSES_OVERFLOW].contains(key)
                || named.contains(key)
        })
        .collect();
    deletions(name, &Options::stored(&chosen), &Options::stored(stored))
}

/// Whether a request that names these keys, and changes the stored settings from `old` to `new`, confirms those of a held queue.
/// It must name each one that removes messages. Those of `old` count too, because a later change could bring them back into effect.
#[must_use]
pub fn confirms(name: &str, old: &Settings, new: &Settings, named: &[&str]) -> bool {
    let is_named = |limit: &Deletion| {
        named.iter().any(|key| super::Row::find(key).is_some_and(|row| row.setting.key == limit.key))
    };
    deleting_settings(name, new, named).is_empty() && deleting_settings(name, old, &[]).iter().all(is_named)
}

fn drops_head(options: &Options) -> bool {
    options.on_overflow() == Some(Overflow::DropHead)
}

pub(super) fn topics(old: &Options, new: &Options) -> Option<String> {
    let removed: Vec<&str> =
        old.topics.iter().filter(|topic| !new.topics.contains(topic)).map(TopicName::as_str).collect();
    (!removed.is_empty()).then(|| format!("stops delivering the records of topic {}", removed.join(", ")))
}

pub(super) fn max_deliveries(old: &Options, new: &Options) -> Option<String> {
    let limit = new.max_deliveries.filter(|_| new.drops_given_up && !new.has_dead_letters())?;
    is_lower(Some(limit), old.max_deliveries)
        .then(|| format!("drops a message after delivery number {limit}"))
}

pub(super) fn ttl(old: &Options, new: &Options) -> Option<String> {
    let ms = new.ttl_ms.filter(|_| is_lower(new.ttl_ms, old.ttl_ms))?;
    Some(format!("removes new messages when they have waited for {}", format_millis(ms)))
}

fn without_dead_letters(had_target: bool, new: &Options) -> Option<String> {
    (had_target && !new.has_dead_letters() && (new.drops_given_up || drops_head(new)))
        .then(|| "drops the messages that are given up instead of making them dead letters".to_owned())
}

pub(super) fn dead_letter_topic(old: &Options, new: &Options) -> Option<String> {
    // A topic keeps every dead letter. An exchange may route none of them, and need not even exist.
    let is_replaced = old.dead_letter_topic.is_some() && new.dead_letter_topic.is_none();
    without_dead_letters(is_replaced, new).or_else(|| {
        (is_replaced && new.drops_given_up)
            .then(|| "drops the dead letters that the exchange does not route".to_owned())
    })
}

pub(super) fn dead_letter_exchange(old: &Options, new: &Options) -> Option<String> {
    without_dead_letters(old.dead_letter_exchange.is_some(), new)
}

pub(super) fn given_up(old: &Options, new: &Options) -> Option<String> {
    (new.drops_given_up && !old.drops_given_up && new.dead_letter_topic.is_none())
        .then(|| "drops the messages that are given up instead of keeping them".to_owned())
}

/// It counts without a time to live of the queue too, because a message can have its own.
pub(super) fn dead_letter_expired(old: &Options, new: &Options) -> Option<String> {
    // Otherwise the removal of the destination is reported.
    let is_reported = without_dead_letters(true, new).is_some();
    (old.dead_letters_expired() && !new.dead_letters_expired() && !is_reported)
        .then(|| "drops expired messages instead of making them dead letters".to_owned())
}

pub(super) fn max_length(old: &Options, new: &Options) -> Option<String> {
    let limit = new.max_length.filter(|_| drops_head(new) && is_lower(new.max_length, old.max_length))?;
    Some(format!("removes the oldest messages when more than {limit} are waiting"))
}

pub(super) fn max_length_bytes(old: &Options, new: &Options) -> Option<String> {
    let is_stricter = drops_head(new) && is_lower(new.max_length_bytes, old.max_length_bytes);
    let bytes = new.max_length_bytes.filter(|_| is_stricter)?;
    Some(format!("removes the oldest messages when more than {} are waiting", size_in_words(bytes)))
}

pub(super) fn overflow(old: &Options, new: &Options) -> Option<String> {
    (drops_head(new) && old.has_length_limit() && !drops_head(old)).then(|| {
        "removes the oldest messages at the length limit instead of turning new ones away".to_owned()
    })
}

fn skipped(what: &str) -> String {
    format!("skips records that the queue takes now, because of their {what}")
}

pub(super) fn filter_key(old: &Options, new: &Options) -> Option<String> {
    (!new.filter.takes_keys_of(&old.filter)).then(|| skipped("keys"))
}

/// Whether fewer records meet the conditions on headers only because all of them must hold now.
fn needs_all_headers(old: &Options, new: &Options) -> bool {
    let mut with_any = new.filter.clone();
    with_any.set_any_header(true);
    old.filter.is_any_header()
        && !new.filter.takes_headers_of(&old.filter)
        && with_any.takes_headers_of(&old.filter)
}

pub(super) fn filter_header(old: &Options, new: &Options) -> Option<String> {
    (!new.filter.takes_headers_of(&old.filter) && !needs_all_headers(old, new)).then(|| skipped("headers"))
}

pub(super) fn filter_match(old: &Options, new: &Options) -> Option<String> {
    needs_all_headers(old, new).then(|| skipped("headers"))
}

pub(super) fn auto_delete(old: &Options, new: &Options) -> Option<String> {
    (new.auto_delete && !old.auto_delete)
        .then(|| "deletes the queue with its messages when its last consumer leaves".to_owned())
}

pub(super) fn expires(old: &Options, new: &Options) -> Option<String> {
    let ms = new.expires_ms.filter(|_| is_lower(new.expires_ms, old.expires_ms))?;
    Some(format!("deletes the queue with its messages when it is unused for {}", format_millis(ms)))
}

pub(super) fn allow_compacted(old: &Options, new: &Options) -> Option<String> {
    (new.allow_compacted && !old.allow_compacted)
        .then(|| "lets compaction delete waiting messages that share a key".to_owned())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn pairs(text: &str) -> impl Iterator<Item = (&str, &str)> {
        text.split(' ').filter_map(|pair| pair.split_once('='))
    }

    /// The keys that are reported when `given` changes the settings `stored` of the queue `q`, all without `queue.`.
    fn reported(policy: &str, stored: &str, given: &str) -> String {
        let old: Settings = pairs(stored).map(|(key, value)| (format!("queue.{key}"), value)).collect();
        let mut new = old.clone();
        for (key, value) in pairs(given) {
            new.set(&format!("queue.{key}"), Some(value.to_owned()).filter(|value| !value.is_empty()));
        }
        assert!(Options::parse(&old).is_ok() && Options::parse(&new).is_ok(), "{stored} -> {given}");
        let found = deletions_under(&pairs(policy).collect(), "q", &old, &new);
        found.iter().map(|deletion| deletion.key.trim_start_matches("queue.")).collect::<Vec<_>>().join(" ")
    }

    const CHANGES: &[(&str, &str, &str)] = &[
        ("", "topics=q,t", ""),
        ("", "topics=t", "topics"),
        ("topics=t", "topics=", "topics"),
        ("topics=t,u", "topics=u,t", ""),
        ("", "lease.ms=1 delay.ms=5 max.priority=0 dedup.content=true ttl.exact=true", ""),
        ("deletion.protection=true", "deletion.protection=false", ""),
        ("", "max.deliveries=1", ""),
        ("given.up=drop", "max.deliveries=1", "max.deliveries"),
        ("", "given.up=drop", "given.up"),
        ("dead.letter.topic=d", "given.up=drop", ""),
        ("max.deliveries=1", "max.deliveries=2", ""),
        ("dead.letter.topic=d", "max.deliveries=1", ""),
        ("", "dead.letter.topic=d", ""),
        ("dead.letter.topic=d", "dead.letter.topic=", ""),
        ("dead.letter.topic=d max.length=5", "dead.letter.topic=", "dead.letter.topic"),
        ("dead.letter.topic=d given.up=drop", "dead.letter.topic=", "dead.letter.topic"),
        ("dead.letter.topic=d", "dead.letter.topic= dead.letter.exchange=x", ""),
        (
            "dead.letter.topic=d given.up=drop",
            "dead.letter.topic= dead.letter.exchange=x",
            "dead.letter.topic",
        ),
        ("dead.letter.exchange=x", "dead.letter.exchange=", "dead.letter.expired"),
        ("dead.letter.exchange=x given.up=drop", "dead.letter.exchange=", "dead.letter.exchange"),
        ("dead.letter.exchange=x", "dead.letter.exchange= dead.letter.topic=d", "dead.letter.expired"),
        ("dead.letter.topic=d dead.letter.expired=true", "dead.letter.expired=", "dead.letter.expired"),
        ("dead.letter.expired=true", "dead.letter.expired=false", ""),
        ("", "ttl.ms=5", "ttl.ms"),
        ("ttl.ms=5", "ttl.ms=4", "ttl.ms"),
        ("ttl.ms=5", "ttl.ms=6", ""),
        ("ttl.ms=5", "ttl.ms=", ""),
        ("", "max.length=5", "max.length"),
        ("max.length.bytes=5", "max.length.bytes=4", "max.length.bytes"),
        ("max.length=5", "max.length=6", ""),
        ("", "max.length=5 overflow=reject-publish", ""),
        ("max.length=5 overflow=reject-publish", "overflow=", "overflow"),
        ("max.length=5 overflow=reject-publish", "overflow=reject-publish-dlx", ""),
        ("overflow=reject-publish", "overflow=drop-head", ""),
        ("", "filter.key=a", "filter.key"),
        ("", "filter.key=#", ""),
        ("filter.key=a", "filter.key=", ""),
        ("filter.key=a", "filter.key=a,b", ""),
        ("filter.key=a.b", "filter.key=a.*", ""),
        ("filter.key=a.*", "filter.key=a.#", ""),
        ("filter.key=a.#", "filter.key=a.*", "filter.key"),
        ("filter.key=a,b", "filter.key=a", "filter.key"),
        ("", "filter.header.a=1", "filter.header.NAME"),
        ("filter.header.a=1", "filter.header.a=2", "filter.header.NAME"),
        ("filter.header.a=1", "filter.header.b=1", "filter.header.NAME"),
        ("filter.header.a=1", "filter.header.b=1 filter.match=any", ""),
        ("filter.header.a=1 filter.header.b=1", "filter.header.b=", ""),
        ("filter.header.a=1 filter.header.b=1 filter.match=any", "filter.header.b=", "filter.header.NAME"),
        ("filter.header.a=1 filter.header.b=1 filter.match=any", "filter.match=", "filter.match"),
        ("filter.header.a=1 filter.match=any", "filter.match=all", ""),
        ("", "auto.delete=true", "auto.delete"),
        ("", "expires.ms=1000", "expires.ms"),
        ("expires.ms=1000", "expires.ms=", ""),
        ("", "allow.compacted=true", "allow.compacted"),
    ];

    #[test]
    fn only_changes_that_remove_messages_sooner_are_reported() {
        for (stored, given, keys) in CHANGES {
            assert_eq!(reported("", stored, given), *keys, "{stored} -> {given}");
        }
    }

    #[test]
    fn every_setting_that_can_delete_has_an_example() {
        let tested: BTreeSet<String> = CHANGES.iter().map(|(.., key)| format!("queue.{key}")).collect();
        for row in TABLE.iter().filter(|row| row.deletes.change().is_some()) {
            assert!(tested.contains(row.setting.key), "{}", row.setting.key);
        }
    }

    #[test]
    fn a_request_confirms_only_if_it_names_every_setting_that_removes_messages() {
        for (policy, stored, given, expected) in [
            ("", "max.length=10", "deletion.protection=true", false),
            ("", "max.length=10", "overflow=reject-publish", false),
            ("", "max.length=10", "max.length=10", true),
            ("", "max.length=10 ttl.ms=5", "max.length=20", false),
            ("", "topics=t max.deliveries=3 dead.letter.topic=d", "lease.ms=5", true),
            ("max-length=5", "max.length=10", "max.length=20", false),
        ] {
            let own = |text| pairs(text).map(|(key, value)| (format!("queue.{key}"), value));
            let (old, given): (Settings, Settings) = (own(stored).collect(), own(given).collect());
            let mut new = old.clone();
            given.iter().for_each(|(key, value)| new.set(key, Some(value.to_owned())));
            let [old, new] = [old, new].map(|own| with_policy(&own, &pairs(policy).collect(), "", None));
            let named: Vec<&str> = given.iter().map(|(key, _)| key).collect();
            assert_eq!(confirms("q", &old, &new, &named), expected, "{stored} -> {named:?}");
        }
    }

    #[test]
    fn the_values_of_policies_count() {
        for (policy, stored, given, keys) in [
            ("message-ttl=5", "ttl.ms=100", "ttl.ms=50", ""),
            ("max-length=5", "overflow=reject-publish", "overflow=", "overflow"),
            ("overflow=reject-publish", "", "max.length=5", ""),
            (
                "dead-letter-exchange=x",
                "dead.letter.topic=d given.up=drop",
                "dead.letter.topic=",
                "dead.letter.topic",
            ),
            (
                "dead-letter-exchange=x dead-letter-strategy=at-least-once",
                "",
                "max.length=5 overflow=reject-publish-dlx",
                "dead-letter-strategy",
            ),
            ("dead-letter-exchange=x", "given.up=drop", "topics=q,t", "dead.letter.exchange"),
        ] {
            assert_eq!(reported(policy, stored, given), keys, "{policy}: {stored} -> {given}");
        }
    }
}
