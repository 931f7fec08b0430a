//! The stored virtual hosts, with their policies ready for matching.

use std::{
    cmp::Reverse,
    collections::BTreeMap,
    sync::{Arc, Once, OnceLock},
};

use tidemill_pattern::PatternError;
use tidemill_types::{
    Settings,
    policy::{Policy, PolicyKind, PolicyRecord, Target, VirtualHostRecord},
};

use super::{Pattern, Resolved, host_namespace, host_prefix};
use crate::{namespace::prefix_of, scoped_name};

/// The setting with the name that a client has declared, if the stored name is sanitised.
pub const NAME_KEY: &str = "amqp.name";
/// The setting with the virtual host, unless that is the default one.
pub const VIRTUAL_HOST_KEY: &str = "amqp.vhost";

#[derive(Debug)]
struct Compiled {
    /// It is compiled at its first use, because most that follow the metadata never match a name.
    pattern: OnceLock<Result<Pattern, PatternError>>,
    warning: Once,
}

impl Compiled {
    fn new() -> Arc<Self> {
        Arc::new(Self { pattern: OnceLock::new(), warning: Once::new() })
    }

    /// `None` if it is unknown whether the policy's pattern matches.
    fn matches(&self, policy: &Policy, name: &str) -> Option<bool> {
        let result = match self.pattern.get_or_init(|| Pattern::for_names(&policy.pattern)) {
            Ok(pattern) => pattern.matches_name(name).map_err(|error| error.to_string()),
            Err(error) => Err(error.to_string()),
        };
        if let Err(error) = &result {
            self.warning.call_once(|| {
                let message =
                    "cannot match a policy's pattern, so neither it nor a policy of lower priority applies";
                tracing::warn!(policy = ?policy.name, ?name, %error, "{message}");
            });
        }
        result.ok()
    }
}

#[derive(Debug)]
struct Host {
    record: Arc<VirtualHostRecord>,
    /// In order of precedence.
    policies: Vec<(Arc<PolicyRecord>, Arc<Compiled>)>,
}

impl Host {
    fn resolve(&self, name: &str, target: Target) -> Resolved {
        let first = |kind: PolicyKind| {
            for (record, compiled) in &self.policies {
                let policy = &record.policy;
                // An unknown result ends the search: this policy may exempt the name from a limit that deletes messages.
                if policy.kind == kind && policy.covers(target) && compiled.matches(policy, name)? {
                    return Some(record.clone());
                }
            }
            None
        };
        let namespace = host_namespace(&self.record.name).to_owned();
        Resolved { namespace, regular: first(PolicyKind::Regular), operator: first(PolicyKind::Operator) }
    }
}

/// The virtual hosts as of one moment. A clone is cheap, and does not follow later changes.
#[derive(Clone, Debug, Default)]
pub struct VirtualHosts(Arc<BTreeMap<String, Arc<Host>>>);

impl VirtualHosts {
    /// Replaces or removes the virtual host with this name.
    pub fn set(&mut self, name: &str, record: Option<Arc<VirtualHostRecord>>) {
        let (hosts, prefix) = (Arc::make_mut(&mut self.0), host_prefix(name));
        let old = hosts.remove(&prefix);
        let Some(record) = record else { return };
        let known = old.iter().flat_map(|old| &old.policies);
        let known: BTreeMap<_, _> =
            known.map(|(old, compiled)| (&old.policy.pattern, compiled.clone())).collect();
        let compiled =
            |new: &PolicyRecord| known.get(&new.policy.pattern).cloned().unwrap_or_else(Compiled::new);
        let mut policies: Vec<_> = record.policies.iter().map(|new| (new.clone(), compiled(new))).collect();
        // The sort is stable, so equal priorities stay in order of name.
        policies.sort_by_key(|(record, _)| Reverse(record.policy.priority));
        hosts.insert(prefix, Arc::new(Host { record, policies }));
    }

    /// Whether one is a clone of the other, and neither has changed since.
    #[must_use]
    pub fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// The virtual host with this name, or one with the same prefix.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&Arc<VirtualHostRecord>> {
        self.0.get(&host_prefix(name)).map(|host| &host.record)
    }

    /// All of them.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<VirtualHostRecord>> {
        self.0.values().map(|host| &host.record)
    }

    /// The policies of the object that the clients of a virtual host call `name`.
    #[must_use]
    pub fn resolve_in(&self, host: &str, name: &str, target: Target) -> Resolved {
        self.0.get(&host_prefix(host)).map(|host| host.resolve(name, target)).unwrap_or_default()
    }

    /// The policies of the object with this stored name and these settings.
    #[must_use]
    pub fn resolve(&self, stored: &str, settings: &Settings, target: Target) -> Resolved {
        let prefix = prefix_of(stored);
        let Some(host) = self.0.get(prefix) else { return Resolved::default() };
        // Users can change the setting.
        let declared = settings
            .get(NAME_KEY)
            .filter(|name| scoped_name(host_namespace(&host.record.name), name) == stored);
        host.resolve(declared.unwrap_or(&stored[prefix.len()..]), target)
    }
}
