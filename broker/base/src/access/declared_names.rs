//! Finds the name that a client has declared for a queue or an exchange whose stored name is sanitised.

use std::collections::{HashMap, VecDeque};

use tidemill_meta_client::MetaTable;
use tidemill_routing::{may_be_sanitised, policy::NAME_KEY, scoped_name};
use tidemill_types::{GroupName, Settings, TopicName};

use super::{RequestContext, principal::Kind};

/// More than one user has in its concurrent requests.
const MAX_RECENT: usize = 1024;
/// The longest name in AMQP.
const MAX_NAME_BYTES: usize = 255;
/// [`NAME_KEY`] in the configuration of a stream's topic.
const STREAM_NAME_KEY: &str = "annotation.stream.amqp.name";

/// The declared names in the settings of the objects with this stored name. Users can change them, so they need a check.
pub(super) fn recorded_names(table: &MetaTable, stored: &str) -> Vec<String> {
    let setting = |settings: &Settings, key: &str| settings.get(key).map(str::to_owned);
    let queue =
        GroupName::new(stored).ok().and_then(|name| table.group(&name).or(table.temporary_queue(&name)));
    let topic = TopicName::new(stored).ok().and_then(|name| table.topic_by_name(&name));
    let exchange = table.routing().exchange(stored);
    let names = [
        queue.and_then(|queue| setting(&queue.config.settings, NAME_KEY)),
        topic.and_then(|topic| setting(&topic.config.settings, STREAM_NAME_KEY)),
        exchange.and_then(|exchange| setting(&exchange.record().config.settings, NAME_KEY)),
    ];
    names.into_iter().flatten().collect()
}

/// The names in a user's latest requests, for objects that do not exist or that this broker does not know yet.
#[derive(Default)]
pub(super) struct RecentNames {
    by_stored: HashMap<String, String>,
    /// The stored names, oldest first.
    order: VecDeque<String>,
}

impl RecentNames {
    pub(super) fn get(&self, stored: &str) -> Option<String> {
        self.by_stored.get(stored).cloned()
    }

    pub(super) fn insert(&mut self, stored: String, declared: &str) {
        if self.by_stored.insert(stored.clone(), declared.to_owned()).is_none() {
            self.order.push_back(stored);
        }
        if self.order.len() > MAX_RECENT
            && let Some(oldest) = self.order.pop_front()
        {
            self.by_stored.remove(&oldest);
        }
    }
}

impl RequestContext {
    /// Tells the access checks that the caller uses `name` in a namespace. RabbitMQ's permissions apply to that name, and the
    /// stored one does not reveal it.
    pub fn note_declared_name(&self, namespace: &str, name: &str) {
        let Kind::User(caller) = &self.principal.0 else { return };
        if !(1..=MAX_NAME_BYTES).contains(&name.len()) || !may_be_sanitised(name) {
            return;
        }
        if let Some(recent) = caller.account.record().recent_names() {
            recent.lock().insert(scoped_name(namespace, name), name);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_latest_names_are_kept() {
        let mut recent = RecentNames::default();
        for number in 0..=MAX_RECENT {
            recent.insert(number.to_string(), "a:b");
            recent.insert(number.to_string(), "a:b");
        }
        assert_eq!(recent.get("0"), None);
        assert_eq!(recent.get("1").as_deref(), Some("a:b"));
        assert_eq!(recent.by_stored.len(), MAX_RECENT);
    }
}
