//! What RabbitMQ's tags and permissions allow.

use super::{HostPermission, NameMatcher, NameSet, RabbitAccess};
use crate::user::{Permission, ResourceKind};

/// The default exchange in a permission. Whoever may write to it can send to every queue.
const DEFAULT_EXCHANGE: &str = "amq.default";
/// RabbitMQ's generated queue names start with this.
const GENERATED: &str = "amq.gen-";
/// Such a name as RabbitMQ generates it. Those of Tidemill have other characters, which an expression does not expect.
const GENERATED_EXAMPLE: &str = "amq.gen-Aa0-Bb1_Cc2Dd3Ee4Ff5Gg";
/// Stands for every name of a virtual host.
const ALL: &str = "*";

impl RabbitAccess {
    fn has_tag(&self, wanted: [&str; 2]) -> bool {
        self.tags.iter().any(|tag| wanted.contains(&tag.as_str()))
    }

    fn sets_policies(&self) -> bool {
        self.has_tag(["policymaker", "administrator"])
    }

    /// Whether a tag allows the use of the management API.
    #[must_use]
    pub fn uses_management(&self) -> bool {
        self.sets_policies() || self.has_tag(["management", "monitoring"])
    }

    /// The permission in the virtual host of a stored name, and the rest of the name.
    ///
    /// No declared name is stored with a leading `__` or as a generated one, so those do not belong to the virtual host `/`.
    fn locate<'a>(&self, stored: &'a str) -> Option<(&HostPermission, &'a str)> {
        let (prefix, name) = stored.split_at(stored.find("--").map_or(0, |at| at + 2));
        let is_valid = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
        let is_declared = !name.is_empty() && !stored.starts_with("__") && name.bytes().all(is_valid);
        self.hosts.get(prefix).filter(|_| is_declared || name == ALL).map(|host| (host, name))
    }

    /// The permission that applies to the resource with this stored name.
    #[must_use]
    pub fn permission_for(&self, kind: ResourceKind, stored: &str) -> Option<&HostPermission> {
        let applies = matches!(kind, ResourceKind::Topic | ResourceKind::Group | ResourceKind::Exchange);
        self.locate(stored).filter(|_| applies).map(|(host, _)| host)
    }

    /// Whether it allows `permission` on the resource with this stored name.
    #[must_use]
    pub fn allows(
        &self,
        matcher: &dyn NameMatcher,
        permission: Permission,
        kind: ResourceKind,
        stored: &str,
    ) -> bool {
        let is_queue = matches!(kind, ResourceKind::Topic | ResourceKind::Group);
        let Some((host, name)) = self.locate(stored).filter(|_| is_queue || kind == ResourceKind::Exchange)
        else {
            return false;
        };
        let contains = |names: &NameSet| names.contains_stored(matcher, &host.host, stored, name);
        let sends = || is_queue && host.write.contains_declared(matcher, DEFAULT_EXCHANGE);
        let names = match permission.basic() {
            Permission::Describe if name == ALL => return self.sets_policies(),
            Permission::Describe => {
                return self.uses_management()
                    || [&host.configure, &host.write, &host.read].into_iter().any(contains)
                    || sends();
            }
            Permission::Write if is_queue => return sends(),
            Permission::Write => &host.write,
            Permission::Read => &host.read,
            Permission::Manage => &host.configure,
            _ => return false,
        };
        let closes = |topic: &super::TopicPermission| match permission {
            Permission::Write => !topic.write.contains_all(""),
            Permission::Read => !is_queue && !topic.read.contains_all(""),
            _ => false,
        };
        if name == ALL {
            let is_closed = self.topics.values().any(|topic| topic.host == host.host && closes(topic));
            return self.sets_policies() && names.contains_all("") && !is_closed;
        }
        contains(names) && !self.topics.get(stored).is_some_and(closes)
    }

    /// Whether the queue or exchange with this stored name may be the destination of the user's bindings.
    #[must_use]
    pub fn binds_to(&self, matcher: &dyn NameMatcher, stored: &str) -> bool {
        self.locate(stored).is_some_and(|(host, name)| {
            name != ALL && host.write.contains_stored(matcher, &host.host, stored, name)
        })
    }

    /// Whether the user may declare, bind and read queues with generated names in the virtual host of `stored`.
    #[must_use]
    pub fn uses_generated_queues(&self, matcher: &dyn NameMatcher, stored: &str) -> bool {
        let has_generated = |names: &NameSet| {
            names.contains_all(GENERATED)
                || (names.is_evaluated() && matcher.matches(&names.expression, GENERATED_EXAMPLE))
        };
        self.locate(stored).is_some_and(|(host, _)| {
            [&host.configure, &host.write, &host.read].into_iter().all(has_generated)
        })
    }

    /// Whether it surely allows everything that `earlier` allows.
    pub(in crate::user) fn covers(&self, earlier: &Self) -> bool {
        let keeps_host = |(prefix, old): (&String, &HostPermission)| {
            self.hosts.get(prefix).is_some_and(|new| {
                new.configure.covers(&old.configure)
                    && new.write.covers(&old.write)
                    && new.read.covers(&old.read)
            })
        };
        let closes_nothing = self.topics.iter().all(|(stored, new)| {
            earlier.topics.get(stored) == Some(new)
                || (new.write.contains_all("") && new.read.contains_all(""))
        });
        earlier.hosts.iter().all(keeps_host)
            && closes_nothing
            && (self.sets_policies() || !earlier.sets_policies())
            && (self.uses_management() || !earlier.uses_management())
    }
}
