//! Decides whether a route works, as a pure function of the users. `docs/protocol/exchanges.md` gives the reasons.

use std::{
    collections::{BTreeSet, HashMap},
    fmt,
    sync::Arc,
};

use tidemill_routing::{Basis, Owner, Terms};
use tidemill_types::{ErrorCode, user::UserName};

use super::{chain::Answers, need::Needs, remnant::is_remnant};
use crate::access::known_user::KnownUser;
use crate::{
    access::administrator::stored_name,
    error::{RequestError, quoted},
};

/// The terms of an owner about whom nothing more is known than that its request was allowed.
pub(super) const UNKNOWN_TERMS: Terms = Terms { source: Basis::Manage, destination: Basis::Manage };

/// Why a route moves no messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Stop {
    /// This broker's copy of the users is older than the route, so the owner may have the grants.
    Unknown,
    /// The owner was deleted below feature level 17, or wrote a policy whose dead letters leave its virtual host.
    Deleted {
        /// The owner's name.
        user: String,
    },
    /// The owner lacks a grant that the route needs.
    Lacks {
        /// The owner's name.
        user: String,
        /// The missing grant.
        grant: String,
    },
    /// The owner lacked a grant that the route needs when it was deleted.
    Lacked {
        /// The owner's name.
        user: String,
        /// The missing grant.
        grant: String,
    },
}

impl fmt::Display for Stop {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unknown => f.write_str("this broker has not read its owner's grants yet"),
            Self::Deleted { user } => write!(f, "its owner {} was deleted", quoted(user)),
            Self::Lacks { user, grant } => write!(f, "its owner {} lacks the grant {grant}", quoted(user)),
            Self::Lacked { user, grant } => {
                write!(f, "its owner {} lacked the grant {grant}, and was deleted", quoted(user))
            }
        }
    }
}

impl Stop {
    /// The error is retryable only for [`Self::Unknown`].
    pub fn error(&self, route: &dyn fmt::Display) -> RequestError {
        let code = if *self == Self::Unknown { ErrorCode::NotReady } else { ErrorCode::PermissionDenied };
        RequestError::new(code, format!("{route} is stopped: {self}"))
    }
}

/// The side of a route on which its owner would use access that it has lost on the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Side {
    /// The owner reads what the route delivers.
    Downstream,
    /// The owner writes what the route takes.
    Upstream,
}

/// Whether an owner with these grants can use a side of the route.
pub(crate) type Reaches<'a> = &'a mut dyn FnMut(Owner<'_>, &KnownUser, Side) -> bool;

/// One version of the users. Each has the grants that it inherits, and its ID.
#[derive(Default)]
pub(in crate::access) struct UserTable {
    pub(in crate::access) version: u64,
    pub(in crate::access) users: HashMap<UserName, (Arc<KnownUser>, Arc<str>)>,
}

impl UserTable {
    fn find(&self, owner: Owner<'_>) -> Option<&KnownUser> {
        let (user, id) = self.users.get(stored_name(owner.user))?;
        (owner.id == Some(&**id)).then_some(&**user)
    }
}

/// The users on whom routes depend.
#[derive(Default)]
pub struct Owners {
    current: UserTable,
    /// The remnants of deleted users in `current`, by their ID.
    remnants: HashMap<Arc<str>, Arc<KnownUser>>,
    /// The users when the feature level reached 17.
    pub(in crate::access) at_upgrade: Arc<UserTable>,
    pub(super) answers: Answers,
}

/// Fails unless the owner could set the route up again.
fn require_setup(owner: Owner<'_>, user: Option<&KnownUser>, needs: Needs<'_>) -> Result<(), Stop> {
    let name = || stored_name(owner.user).to_owned();
    let user = user.ok_or_else(|| Stop::Deleted { user: name() })?;
    needs.unmet(user).map_or(Ok(()), |need| Err(Stop::Lacks { user: name(), grant: need.grant() }))
}

impl Owners {
    pub(in crate::access) fn new(current: UserTable, at_upgrade: Arc<UserTable>) -> Self {
        let remnants = current.users.values().filter(|(user, _)| is_remnant(user));
        let remnants = remnants.map(|(user, id)| (id.clone(), user.clone())).collect();
        Self { current, remnants, at_upgrade, answers: Answers::default() }
    }

    /// The version of the user table.
    pub(crate) fn version(&self) -> u64 {
        self.current.version
    }

    /// The names of the remnants that have none of these IDs.
    pub(crate) fn remnants_except(&self, ids: &BTreeSet<String>) -> Vec<UserName> {
        let others = self.remnants.iter().filter(|&(id, _)| !ids.contains(&**id));
        let mut names: Vec<UserName> = others.map(|(_, remnant)| remnant.name.clone()).collect();
        names.sort();
        names
    }

    /// Whether a stored user has ever existed. No route can stop otherwise.
    pub fn has_users(&self) -> bool {
        self.current.version > 0
    }

    /// Whether the owner is known to have been deleted.
    pub fn is_deleted(&self, owner: &str) -> bool {
        let owner = Owner::parse(owner);
        owner.id.is_some() && self.current.version >= owner.version && self.current.find(owner).is_none()
    }

    /// Fails while the route would give its owner access that the owner has lost. A remnant stands in for a deleted owner.
    pub fn check(&self, owner: &str, needs: Needs<'_>, reaches: Reaches<'_>) -> Result<(), Stop> {
        self.with_user(owner, |owner, user| {
            if user.is_some() {
                return self.decide(owner, user, needs, reaches);
            }
            let remnant = owner.id.and_then(|id| self.remnants.get(id)).map(|remnant| &**remnant);
            match self.decide(owner, remnant, needs, reaches) {
                Err(Stop::Lacks { user, grant }) => Err(Stop::Lacked { user, grant }),
                decided => decided,
            }
        })
    }

    /// Fails unless the owner exists and has all these grants.
    pub fn check_grants(&self, owner: &str, needs: Needs<'_>) -> Result<(), Stop> {
        self.with_user(owner, |owner, user| require_setup(owner, user, needs))
    }

    /// An owner without an ID cannot lose access. A copy that is older than the route cannot tell whether it has.
    fn with_user(
        &self,
        owner: &str,
        decide: impl FnOnce(Owner<'_>, Option<&KnownUser>) -> Result<(), Stop>,
    ) -> Result<(), Stop> {
        let owner = Owner::parse(owner);
        if owner.id.is_none() {
            return Ok(());
        }
        let user = self.current.find(owner);
        if self.current.version >= owner.version {
            decide(owner, user)
        } else if user.is_some() {
            decide(owner, user).map_err(|_| Stop::Unknown)
        } else {
            Err(Stop::Unknown)
        }
    }

    fn decide(
        &self,
        owner: Owner<'_>,
        user: Option<&KnownUser>,
        needs: Needs<'_>,
        reaches: Reaches<'_>,
    ) -> Result<(), Stop> {
        let terms = match owner.terms {
            Some(terms) => terms,
            None if user.is_some_and(|user| needs.are_held(user) && needs.unmet(user).is_none()) => {
                return Ok(());
            }
            // It was stored without terms after the upgrade.
            None if owner.version > self.at_upgrade.version => UNKNOWN_TERMS,
            None => match self.at_upgrade.find(owner) {
                Some(then) if needs.unmet(then).is_none() => needs.terms(then),
                Some(_) if user.is_none() => return Ok(()),
                // It was stopped at the upgrade, which must not restart it.
                _ => return require_setup(owner, user, needs),
            },
        };
        let Some(user) = user else { return Ok(()) };
        for (end, basis, side) in [
            (needs.sources, terms.source, Side::Downstream),
            (needs.destinations, terms.destination, Side::Upstream),
        ] {
            if let Some(lost) = end.iter().find(|need| need.is_lost(basis, user))
                && reaches(owner, user, side)
            {
                return Err(Stop::Lacks { user: stored_name(owner.user).to_owned(), grant: lost.grant() });
            }
        }
        Ok(())
    }
}
