//! Grants, and their text form `PERMISSION:KIND:NAME`.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::{InvalidUser, MAX_TEXT};

/// Internal topics start with this.
const INTERNAL_PREFIX: &str = "__";
const SYNTAX: &str =
    "PERMISSION:KIND:NAME, such as write:topic:orders or read:group:billing-*, or manage:cluster";

/// What a request does to a resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Permission {
    /// See it and read its metadata. Every other permission includes this one.
    Describe,
    /// Read records, or be a member of a group.
    Read,
    /// Write records, or use a transactional id.
    Write,
    /// Create, change or delete it.
    Manage,
}

impl Permission {
    /// All permissions.
    pub const ALL: [Self; 4] = [Self::Describe, Self::Read, Self::Write, Self::Manage];

    /// Its name in a grant.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Describe => "describe",
            Self::Read => "read",
            Self::Write => "write",
            Self::Manage => "manage",
        }
    }
}

/// The kind of resource that a grant applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum ResourceKind {
    /// Topics.
    Topic,
    /// Consumer groups, share groups and queues.
    Group,
    /// Transactional ids.
    Transaction,
    /// The cluster. `manage` allows everything, and `describe` allows describing everything.
    Cluster,
}

impl ResourceKind {
    /// All kinds.
    pub const ALL: [Self; 4] = [Self::Topic, Self::Group, Self::Transaction, Self::Cluster];

    /// Its name in a grant.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Topic => "topic",
            Self::Group => "group",
            Self::Transaction => "transaction",
            Self::Cluster => "cluster",
        }
    }
}

/// The names that a grant applies to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum NamePattern {
    /// One name.
    Exact(String),
    /// Every name with this prefix, which may be empty.
    Prefix(String),
}

impl NamePattern {
    /// Reads `orders` or `orders-*`.
    #[must_use]
    pub fn parse(text: &str) -> Self {
        text.strip_suffix('*').map_or_else(|| Self::Exact(text.to_owned()), |p| Self::Prefix(p.to_owned()))
    }

    /// The name or the prefix.
    #[must_use]
    pub fn text(&self) -> &str {
        let (Self::Exact(text) | Self::Prefix(text)) = self;
        text
    }

    fn matches(&self, name: &str) -> bool {
        match self {
            Self::Exact(exact) => name == exact,
            Self::Prefix(prefix) => name.starts_with(prefix.as_str()),
        }
    }
}

impl fmt::Display for NamePattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.text(), if matches!(self, Self::Prefix(_)) { "*" } else { "" })
    }
}

/// One permission on some resources.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Grant {
    /// The kind of resource.
    pub kind: ResourceKind,
    /// Which ones. For the cluster it is the empty prefix.
    pub pattern: NamePattern,
    /// What is allowed.
    pub permission: Permission,
}

impl Grant {
    /// A grant on the cluster.
    #[must_use]
    pub fn cluster(permission: Permission) -> Self {
        Self { kind: ResourceKind::Cluster, pattern: NamePattern::Prefix(String::new()), permission }
    }

    /// Reads `PERMISSION:KIND:NAME` or `PERMISSION:cluster`. A name that ends in `*` is a prefix.
    ///
    /// One text can stand for several grants: permissions may be separated by commas, `all` means read, write and manage, and
    /// the kind `queue` means the group and the topic of that name.
    ///
    /// # Errors
    /// The part that is not allowed.
    pub fn parse(text: &str) -> Result<Vec<Self>, InvalidUser> {
        let mut parts = text.splitn(3, ':');
        let (Some(permissions), Some(kind), name) = (parts.next(), parts.next(), parts.next()) else {
            return Err(InvalidUser::new("grant", text, SYNTAX));
        };
        let kinds = match (kind, ResourceKind::ALL.into_iter().find(|k| k.as_str() == kind)) {
            (_, Some(kind)) => vec![kind],
            ("queue", None) => vec![ResourceKind::Topic, ResourceKind::Group],
            _ => {
                let allowed = "the kind topic, group, queue, transaction or cluster";
                return Err(InvalidUser::new("grant", text, allowed));
            }
        };
        let is_cluster = kinds == [ResourceKind::Cluster];
        let pattern = match name {
            Some(name) => NamePattern::parse(name),
            None if is_cluster => NamePattern::Prefix(String::new()),
            None => return Err(InvalidUser::new("grant", text, SYNTAX)),
        };
        let mut grants = Vec::new();
        for word in permissions.split(',') {
            let permissions = match (word, Permission::ALL.into_iter().find(|p| p.as_str() == word)) {
                (_, Some(permission)) => vec![permission],
                ("all", None) if is_cluster => vec![Permission::Manage],
                ("all", None) => vec![Permission::Read, Permission::Write, Permission::Manage],
                _ => {
                    let allowed = "the permission describe, read, write, manage or all";
                    return Err(InvalidUser::new("grant", text, allowed));
                }
            };
            for permission in permissions {
                grants.extend(kinds.iter().map(|&kind| Self { kind, pattern: pattern.clone(), permission }));
            }
        }
        grants.iter().try_for_each(Self::check)?;
        grants.sort();
        grants.dedup();
        Ok(grants)
    }

    /// Checks the pattern, and that the permission applies to the kind.
    ///
    /// # Errors
    /// What is allowed instead.
    pub fn check(&self) -> Result<(), InvalidUser> {
        let name = self.pattern.text();
        let allowed = if self.kind == ResourceKind::Cluster {
            if [Permission::Describe, Permission::Manage].map(Self::cluster).contains(self) {
                return Ok(());
            }
            "describe:cluster or manage:cluster".to_owned()
        } else if name.len() > MAX_TEXT || self.pattern == NamePattern::Exact(String::new()) {
            format!("a name of 1 to {MAX_TEXT} bytes")
        } else if name.chars().any(|c| c == '*' || c.is_control()) {
            "a name without control characters, and with * only at its end".to_owned()
        } else {
            return Ok(());
        };
        let text = format!("{}:{}:{}", self.permission.as_str(), self.kind.as_str(), self.pattern);
        Err(InvalidUser::new("grant", &text, allowed))
    }

    /// Whether this grant allows `permission` on the named resource.
    ///
    /// Internal topics hold the state of all users, so only a pattern that itself starts with `__` matches them.
    #[must_use]
    pub fn allows(&self, permission: Permission, kind: ResourceKind, name: &str) -> bool {
        let includes = self.permission == permission || permission == Permission::Describe;
        if self.kind == ResourceKind::Cluster {
            return includes || self.permission == Permission::Manage;
        }
        let is_hidden = kind == ResourceKind::Topic
            && name.starts_with(INTERNAL_PREFIX)
            && !self.pattern.text().starts_with(INTERNAL_PREFIX);
        includes && self.kind == kind && self.pattern.matches(name) && !is_hidden
    }

    /// Whether this grant allows everything that `other` allows.
    #[must_use]
    pub fn covers(&self, other: &Self) -> bool {
        let is_wider = matches!(self.pattern, NamePattern::Prefix(_)) || self.pattern == other.pattern;
        is_wider && self.allows(other.permission, other.kind, other.pattern.text())
    }
}

impl fmt::Display for Grant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.permission.as_str(), self.kind.as_str())?;
        if self.kind == ResourceKind::Cluster { Ok(()) } else { write!(f, ":{}", self.pattern) }
    }
}
