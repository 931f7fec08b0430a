//! A user as this broker knows it, with what it takes to decide on its requests.

use std::{
    cell::Cell,
    ops::Deref,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use parking_lot::Mutex;
use tidemill_meta_client::MetaMirror;
use tidemill_routing::{policy::host_namespace, scoped_name};
use tidemill_runtime::Clock;
use tidemill_types::user::{
    Grant, Permission, PreviousCredential, ResourceKind, UserRecord, is_allowed, rabbitmq::NameMatcher,
};

use super::{
    Expressions,
    declared_names::{RecentNames, recorded_names},
};

/// What the decisions for all users depend on.
#[derive(Default)]
pub(crate) struct ClusterView {
    pub(super) metadata: OnceLock<MetaMirror>,
    /// The agreed time. It is set before any user is read.
    pub(super) clock: OnceLock<Arc<dyn Clock>>,
    /// A user with a higher version has been set since the cluster reached feature level 17, which widened wildcards.
    pub(super) users_version_at_upgrade: AtomicU64,
}

pub struct KnownUser {
    record: UserRecord,
    expressions: Expressions,
    recent_names: Arc<Mutex<RecentNames>>,
    cluster: Arc<ClusterView>,
    /// Whether the log says that a wildcard has given it a topic which starts with `__`.
    has_logged_wildcard: AtomicBool,
}

impl Deref for KnownUser {
    type Target = UserRecord;

    fn deref(&self) -> &UserRecord {
        &self.record
    }
}

impl KnownUser {
    pub(super) fn new(record: UserRecord, cluster: Arc<ClusterView>) -> Self {
        Self {
            expressions: record.credential.rabbitmq().map(Expressions::of).unwrap_or_default(),
            record,
            recent_names: Arc::default(),
            cluster,
            has_logged_wildcard: AtomicBool::new(false),
        }
    }

    /// The same user after a change.
    pub(super) fn changed_to(&self, record: UserRecord) -> Self {
        Self { recent_names: self.recent_names.clone(), ..Self::new(record, self.cluster.clone()) }
    }

    /// The token that the last rotation kept, while it is valid, and for how many more ms it is.
    pub(super) fn valid_previous(&self) -> Option<(&PreviousCredential, u64)> {
        let previous = self.credential.previous()?;
        Some((previous, previous.remaining_ms(self.cluster.clock.get()?.realtime_and_jump())?))
    }

    /// `None` if no permission of this user depends on declared names.
    pub(super) fn recent_names(&self) -> Option<&Mutex<RecentNames>> {
        (!self.expressions.is_empty()).then_some(&*self.recent_names)
    }

    /// Whether a grant or a permission from RabbitMQ allows `permission` on the named resource, and no denial refuses it.
    /// The name of the cluster is ignored.
    pub(super) fn allows(&self, permission: Permission, kind: ResourceKind, name: &str) -> bool {
        if is_allowed(&self.grants, permission, kind, name) {
            if kind == ResourceKind::Topic && name.starts_with("__") {
                self.warn_if_widened(permission, name);
            }
            return true;
        }
        self.credential.rabbitmq().is_some_and(|access| access.allows(self, permission, kind, name))
            && !self.grants.iter().any(|grant| grant.denies(permission, kind, name))
    }

    /// Warns once if a wildcard that was granted before feature level 17 is all that allows access to a topic which starts with `__`.
    fn warn_if_widened(&self, permission: Permission, topic: &str) {
        let always_allows =
            |grant: &Grant| grant.allows(permission, ResourceKind::Topic, topic) && !grant.widens_to(topic);
        if self.grants.iter().any(always_allows) {
            return;
        }
        let is_from_before_upgrade =
            self.version <= self.cluster.users_version_at_upgrade.load(Ordering::Relaxed);
        if is_from_before_upgrade
            && permission.basic() != Permission::Describe
            && !self.has_logged_wildcard.swap(true, Ordering::Relaxed)
        {
            let user = self.name.as_str();
            tracing::warn!(
                user,
                ?topic,
                "since the upgrade, this user's grant on all topics also covers this topic"
            );
        }
    }

    /// Why a permission from RabbitMQ has not allowed a request although its expression may match.
    pub(super) fn explain_refusal(
        &self,
        permission: Permission,
        kind: ResourceKind,
        name: &str,
    ) -> Option<String> {
        let access = self.credential.rabbitmq()?;
        let observer = StepObserver { user: self, has_run_out: Cell::new(false) };
        if !access.allows(&observer, permission, kind, name) && observer.has_run_out.get() {
            return Some(
                "the regular expression of its permission needs too many steps for this name".to_owned(),
            );
        }
        let inactive = access.permission_for(kind, name)?.inactive();
        (!inactive.is_empty()).then(|| {
            format!("its permission matches nothing in {} until it is set again", inactive.join(", "))
        })
    }
}

impl NameMatcher for KnownUser {
    /// What an object records comes first, because a client can construct two names with one hash.
    fn declared_name(&self, host: &str, stored: &str) -> Option<String> {
        // Lists check access while they hold the table.
        let recorded =
            self.cluster.metadata.get().map(|view| recorded_names(&view.table_recursive(), stored));
        let mut names = recorded.unwrap_or_default();
        names.retain(|name| {
            scoped_name(host_namespace(host), name) == stored && !stored.ends_with(name.as_str())
        });
        names.dedup();
        match names.len() {
            0 => self.recent_names.lock().get(stored),
            1 => names.pop(),
            _ => None,
        }
    }

    fn matches(&self, expression: &str, name: &str) -> bool {
        self.expressions.matches(expression, name)
    }
}

struct StepObserver<'a> {
    user: &'a KnownUser,
    has_run_out: Cell<bool>,
}

impl NameMatcher for StepObserver<'_> {
    fn declared_name(&self, host: &str, stored: &str) -> Option<String> {
        self.user.declared_name(host, stored)
    }

    fn matches(&self, expression: &str, name: &str) -> bool {
        let result = self.user.expressions.evaluate(expression, name);
        self.has_run_out.set(self.has_run_out.get() || result.is_err());
        result == Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use tidemill_types::user::{
        Permission::{Read, Write},
        Quotas,
        ResourceKind::{Group, Topic},
        Secret, UserCredentials, UserName,
        rabbitmq::{HostPermission, NameSet, RabbitAccess},
    };

    use super::*;

    fn record(grant: &str) -> UserRecord {
        UserRecord {
            name: UserName::new("app").unwrap(),
            version: 1,
            identities: Vec::new(),
            grants: Grant::parse(grant).unwrap(),
            quotas: Quotas::default(),
            credential: UserCredentials::None,
            signing_key: Secret([1; 32]),
            claim: None,
        }
    }

    fn stored_by_older_version(expression: &str) -> NameSet {
        NameSet { expression: expression.into(), ..NameSet::default() }
    }

    fn reader(read: NameSet) -> KnownUser {
        let permission = HostPermission {
            host: "shop".into(),
            configure: NameSet::default(),
            write: NameSet::default(),
            read,
        };
        let mut user = record("deny:read:queue:shop--q0");
        user.credential.set_rabbitmq(RabbitAccess {
            hosts: [("shop--".into(), permission)].into(),
            ..RabbitAccess::default()
        });
        KnownUser::new(user, Arc::default())
    }

    #[test]
    fn a_permission_that_matched_nothing_stays_so_until_it_is_set_again() {
        let old = reader(stored_by_older_version(r"^q\d$"));
        assert!(!old.allows(Read, Group, "shop--q1"));
        assert!(
            old.explain_refusal(Read, Group, "shop--q1").unwrap().contains("in read until it is set again")
        );
        assert!(old.credential.rabbitmq().unwrap().lines()[0].ends_with("set again: read)"));
        assert!(!old.credential.rabbitmq().unwrap().lacks_wildcards());

        let new = reader(stored_by_older_version(r"^q\d$").evaluated());
        let allowed = ["shop--q1", "shop--qx", "shop--q0", "q1"].map(|name| new.allows(Read, Group, name));
        assert_eq!(allowed, [true, false, false, false]);
        assert_eq!(new.explain_refusal(Read, Group, "shop--qx"), None);
        assert!(new.credential.rabbitmq().unwrap().lacks_wildcards());
        assert!(new.keeps_grants_of(&old));
        assert!(!reader(stored_by_older_version(r"^q\D$").evaluated()).keeps_grants_of(&new));
    }

    #[test]
    fn a_sanitised_name_is_never_matched_in_its_stored_form() {
        let user = reader(stored_by_older_version(r"^(?!secret:)\w").evaluated());
        assert!(user.allows(Read, Group, "shop--job.0123456789abcdef"));
        for (name, is_allowed) in [("secret:a", false), ("public:a", true)] {
            let stored = scoped_name("shop", name);
            assert!(!user.allows(Read, Group, &stored), "{name}");
            user.recent_names.lock().insert(stored.clone(), name);
            assert_eq!(user.allows(Read, Group, &stored), is_allowed, "{name}");
        }
    }

    #[test]
    fn a_match_that_runs_out_of_steps_grants_nothing_and_says_so() {
        let user = reader(stored_by_older_version("^(?!(a|aa)*b)").evaluated());
        let name = format!("shop--{}", "a".repeat(40));
        assert!(user.allows(Read, Group, "shop--aa"));
        assert!(!user.allows(Read, Group, &name));
        assert!(user.explain_refusal(Read, Group, &name).unwrap().contains("too many steps"));
    }

    #[test]
    fn a_wildcard_covers_debeziums_topics() {
        let allows = |grant, topic| KnownUser::new(record(grant), Arc::default()).allows(Write, Topic, topic);
        assert!(allows("write:topic:*", "__debezium-heartbeat.a"));
        assert!(allows("write:topic:__debezium*", "__debezium-heartbeat.a"));
        assert!(allows("manage:cluster", "__debezium-heartbeat.a"));
        assert!(!allows("write:topic:*", "__consumer_offsets"));
    }
}
