//! Virtual hosts, and the names under which the core stores their queues and exchanges.

use tidemill_broker_core::{
    api::{
        ApplicationName,
        exchanges::{namespace_prefix, scoped_name},
    },
    names::is_generated_queue_name,
};
use tidemill_types::Settings;

/// The setting with the name that a client has declared, if the stored name is sanitised.
pub(crate) const NAME_KEY: &str = ApplicationName::NAME_KEY;
/// The setting with the virtual host, unless that is `/`.
const VHOST_KEY: &str = ApplicationName::VIRTUAL_HOST_KEY;
/// Clients cannot create queues and exchanges whose names begin with this.
pub(crate) const RESERVED_PREFIX: &str = "amq.";
/// The names that the broker generates for queues begin with this.
pub(crate) const GENERATED_PREFIX: &str = "amq.gen-";
/// The pseudo-queue of direct reply-to. The names of the real reply queues begin with it and a dot.
pub(crate) const REPLY_TO: &str = "amq.rabbitmq.reply-to";

/// A virtual host. It is only a prefix of names, so every one exists.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct VirtualHost {
    namespace: String,
    prefix: String,
}

impl VirtualHost {
    /// The virtual host with this name. An empty name means `/`.
    pub(crate) fn new(name: &str) -> Self {
        let namespace = if name == "/" { "" } else { name };
        Self { namespace: namespace.to_owned(), prefix: namespace_prefix(namespace) }
    }

    /// The virtual host of the queue or exchange with this stored name and these settings.
    pub(crate) fn of(stored: &str, settings: &Settings) -> Self {
        let is_generated = is_generated_queue_name(stored);
        match settings.get(VHOST_KEY).map(Self::new) {
            Some(declared) if is_generated || stored.starts_with(&declared.prefix) => declared,
            _ => {
                Self::new(stored.split_once("--").filter(|_| !is_generated).map_or("", |(prefix, _)| prefix))
            }
        }
    }

    /// Its name for clients.
    pub(crate) fn name(&self) -> &str {
        if self.namespace.is_empty() { "/" } else { &self.namespace }
    }

    /// Its namespace in the core, which is empty for `/`.
    pub(crate) fn namespace(&self) -> &str {
        &self.namespace
    }

    /// What its stored names begin with.
    pub(crate) fn prefix(&self) -> &str {
        &self.prefix
    }

    /// The stored name of a queue. A generated name is the same in every virtual host.
    pub(crate) fn queue(&self, name: &str) -> String {
        if is_generated_queue_name(name) { name.to_owned() } else { self.exchange(name) }
    }

    /// The stored name of an exchange other than the default one.
    pub(crate) fn exchange(&self, name: &str) -> String {
        scoped_name(&self.namespace, name)
    }

    /// The name that its clients use for the queue or exchange with this stored name and these settings.
    pub(crate) fn client_name(&self, stored: &str, settings: &Settings) -> String {
        self.client_name_with(stored, &|| settings.get(NAME_KEY).map(str::to_owned))
    }

    /// As [`Self::client_name`]. It asks `declared` for the setting [`NAME_KEY`] only if the name may be sanitised.
    pub(crate) fn client_name_with(&self, stored: &str, declared: &dyn Fn() -> Option<String>) -> String {
        let has_hash = stored
            .rsplit_once('.')
            .is_some_and(|(_, hash)| hash.len() == 16 && hash.bytes().all(|digit| digit.is_ascii_hexdigit()));
        // Other protocols can change the setting.
        let declared = has_hash.then(declared).flatten().filter(|name| self.exchange(name) == stored);
        declared.unwrap_or_else(|| stored.strip_prefix(self.prefix.as_str()).unwrap_or(stored).to_owned())
    }

    /// The settings that keep this virtual host and `name`, which is empty if the broker generates it.
    pub(crate) fn settings_for(&self, name: &str) -> Settings {
        let is_sanitised =
            !name.is_empty() && self.exchange(name).strip_prefix(self.prefix.as_str()) != Some(name);
        let mut settings = Settings::default();
        settings.set(NAME_KEY, is_sanitised.then(|| name.to_owned()));
        settings.set(VHOST_KEY, (!self.namespace.is_empty()).then(|| self.namespace.clone()));
        settings
    }

    /// Names a queue or an exchange in a reply text, as RabbitMQ does.
    pub(crate) fn label(&self, kind: &str, name: &str) -> String {
        format!("{kind} '{name}' in vhost '{}'", self.name())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_virtual_host_is_a_prefix() {
        assert_eq!(VirtualHost::new("/").queue("jobs"), "jobs");
        assert_eq!(VirtualHost::new("").name(), "/");
        assert_eq!(VirtualHost::new("shop").queue("jobs"), "shop--jobs");
        assert_eq!(VirtualHost::of("shop--jobs", &Settings::default()).name(), "shop");
        assert!(VirtualHost::new("/").queue("shop--jobs").starts_with("shop-_jobs."));
    }

    #[test]
    fn the_settings_give_back_any_name_and_virtual_host() {
        for vhost in ["/", "shop", "/prod eu"].map(VirtualHost::new) {
            for name in ["jobs", "celery@host.pidbox", "Orders:Paid", "a--b", "a.0123456789abcdef"] {
                let (stored, settings) = (vhost.queue(name), vhost.settings_for(name));
                assert_eq!(VirtualHost::of(&stored, &settings), vhost, "{stored}");
                assert_eq!(vhost.client_name(&stored, &settings), name);
            }
        }
    }

    #[test]
    fn a_generated_name_has_no_prefix() {
        let (vhost, name) = (VirtualHost::new("shop"), format!("amq.gen-@7.x{:032x}", 1));
        assert_eq!(vhost.queue(&name), name);
        assert_eq!(VirtualHost::of(&name, &vhost.settings_for("")), vhost);
        assert_eq!(vhost.client_name(&name, &Settings::default()), name);
    }
}
