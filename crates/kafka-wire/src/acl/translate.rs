//! Translates a set of ACLs without widening it: a refused denial takes the ACLs with it that it would have narrowed.

use std::collections::{BTreeMap, BTreeSet};

use tidemill_types::user::{Grant, MAX_GRANTS, NamePattern, Permission, ResourceKind, UserName};

use super::{
    ALLOW, LITERAL, PREFIXED, Principal, WILDCARD, describe, grant, grant::kind, permission,
    principal::PREFIX,
};
use crate::{escape_group_id, messages::NewAcl};

/// Each refused denial is compared with each ACL. Beyond this many comparisons, no `ALLOW` is accepted.
const MAX_COMPARISONS: usize = 10_000_000;

/// What a set of ACLs becomes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Translation {
    /// The users with at least one accepted ACL, in order of name.
    pub users: Vec<AclUser>,
    /// The other ACLs, in their order.
    pub refused: Vec<Refused>,
}

/// A user and its accepted ACLs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AclUser {
    /// The user.
    pub principal: Principal,
    /// Its grants and denials, sorted.
    pub grants: Vec<Grant>,
}

/// An ACL that does not carry over.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refused {
    /// Its position in the set.
    pub index: usize,
    /// Why. Texts from the ACLs are escaped.
    pub reason: String,
}

/// Translates a whole set of ACLs. Store the denials of all users before any grant.
#[must_use]
pub fn translate(acls: &[NewAcl]) -> Translation {
    translate_with(acls, &Principal::parse)
}

/// As [`translate`], for a caller that knows the stored users. `user_of` returns the user of a principal, or why it cannot have ACLs.
#[must_use]
pub fn translate_with(acls: &[NewAcl], user_of: &dyn Fn(&str) -> Result<Principal, String>) -> Translation {
    let mut rules: Vec<Rule> = acls.iter().map(|acl| Ok((user_of(&acl.principal)?, grant(acl)?))).collect();
    refuse_large_users(&mut rules);
    let refused = acls.iter().zip(&rules).filter(|(acl, rule)| acl.permission != ALLOW && rule.is_err());
    let lost: Vec<_> =
        refused.filter_map(|(acl, _)| LostDenial::of(acl, user_of(&acl.principal).ok())).collect();
    let is_too_many = lost.len().saturating_mul(acls.len()) > MAX_COMPARISONS;
    for rule in &mut rules {
        let Some((user, grant)) = rule.as_ref().ok().filter(|(_, grant)| !grant.is_denial()) else {
            continue;
        };
        if is_too_many {
            *rule = Err(format!("it may allow too much without the {} refused denials", lost.len()));
        } else if let Some(denial) = lost.iter().find(|denial| denial.narrows(&user.name, grant)) {
            *rule = Err(format!("it would allow too much without the refused {}", describe(denial.acl)));
        }
    }
    let user = |(principal, grants): (&Principal, BTreeSet<&Grant>)| AclUser {
        principal: principal.clone(),
        grants: grants.into_iter().cloned().collect(),
    };
    let users = by_user(&rules).into_iter().map(user).collect();
    let refused = rules
        .into_iter()
        .enumerate()
        .filter_map(|(index, rule)| Some(Refused { index, reason: rule.err()? }));
    Translation { users, refused: refused.collect() }
}

type Rule = Result<(Principal, Grant), String>;

fn by_user(rules: &[Rule]) -> BTreeMap<&Principal, BTreeSet<&Grant>> {
    let mut users = BTreeMap::<_, BTreeSet<_>>::new();
    for (user, grant) in rules.iter().flatten() {
        users.entry(user).or_default().insert(grant);
    }
    users
}

fn refuse_large_users(rules: &mut [Rule]) {
    let large = by_user(rules).into_iter().filter(|(_, grants)| grants.len() > MAX_GRANTS);
    let large: BTreeMap<_, _> = large.map(|(user, grants)| (user.clone(), grants.len())).collect();
    for rule in rules {
        if let Some(count) = rule.as_ref().ok().and_then(|(user, _)| large.get(user)) {
            *rule = Err(format!(
                "its principal has {count} ACLs, and a user has at most {MAX_GRANTS}: use prefixes"
            ));
        }
    }
}

/// A refused denial.
struct LostDenial<'a> {
    acl: &'a NewAcl,
    /// `None` if the principal cannot have ACLs here.
    user: Option<UserName>,
    /// It is for `User:*`, or for a principal such as a group, which can include anybody.
    is_for_anybody: bool,
    kind: ResourceKind,
    pattern: NamePattern,
    permission: Permission,
}

impl<'a> LostDenial<'a> {
    /// `None` if it denies nothing that can be done here.
    fn of(acl: &'a NewAcl, user: Option<Principal>) -> Option<Self> {
        let kind = kind(acl.resource_type)?;
        let name = match kind {
            ResourceKind::Group => escape_group_id(&acl.resource_name),
            _ => acl.resource_name.clone(),
        };
        let pattern = match acl.pattern_type {
            LITERAL if name != WILDCARD => NamePattern::Exact(name),
            PREFIXED => NamePattern::Prefix(name),
            _ => NamePattern::Prefix(String::new()),
        };
        Some(Self {
            acl,
            user: user.map(|user| user.name),
            is_for_anybody: acl.principal.strip_prefix(PREFIX).is_none_or(|name| name == WILDCARD),
            kind,
            pattern,
            permission: permission(kind, acl.operation)?,
        })
    }

    fn narrows(&self, user: &UserName, grant: &Grant) -> bool {
        if !(self.is_for_anybody || user.is_everyone() || self.user.as_ref() == Some(user)) {
            return false;
        }
        let denies_all = self.permission == Permission::Full;
        if grant.kind != self.kind {
            // A grant on the cluster can allow creating any topic.
            return grant.allows(
                if denies_all { Permission::Create } else { self.permission },
                self.kind,
                "",
            );
        }
        (self.kind == ResourceKind::Cluster || self.pattern.overlaps(&grant.pattern))
            && (denies_all || grant.allows(self.permission, self.kind, grant.pattern.text()))
    }
}
