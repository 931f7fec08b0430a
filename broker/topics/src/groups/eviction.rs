//! Chooses the idle groups that make room when the memory for groups runs out. Pure.

use std::{collections::BTreeMap, sync::Arc};

use tidemill_types::GroupName;

/// Groups are evicted when less than this part of a limit is free, so that a new group is not refused first.
const HEADROOM_DIVISOR: usize = 32;

/// A group that may be evicted.
pub(super) struct IdleGroup {
    pub(super) used_ms: i64,
    pub(super) name: GroupName,
    pub(super) bytes: usize,
    /// The part of `bytes` that each user has added.
    pub(super) charges: Vec<(Arc<str>, usize)>,
}

/// The bytes that should be freed, in all and for each user at its own limit.
#[derive(Default, PartialEq, Eq)]
pub(super) struct Shortage {
    pub(super) total: usize,
    pub(super) users: BTreeMap<Arc<str>, usize>,
}

/// The bytes to free of `used`, so that `limit` leaves its headroom.
pub(super) fn excess(used: usize, limit: usize) -> usize {
    used.saturating_sub(limit - limit / HEADROOM_DIVISOR)
}

/// The oldest groups that cover the shortage. A user at its own limit loses only its own groups.
pub(super) fn choose(mut idle: Vec<&IdleGroup>, mut shortage: Shortage) -> Vec<&IdleGroup> {
    idle.sort_by(|a, b| (a.used_ms, &a.name).cmp(&(b.used_ms, &b.name)));
    idle.retain(|group| {
        let is_short = |user: &Arc<str>| shortage.users.get(user).is_some_and(|bytes| *bytes > 0);
        let is_of_short_users =
            !group.charges.is_empty() && group.charges.iter().all(|(user, _)| is_short(user));
        if shortage.total == 0 && !is_of_short_users {
            return false;
        }
        shortage.total = shortage.total.saturating_sub(group.bytes);
        for (user, charge) in &group.charges {
            if let Some(bytes) = shortage.users.get_mut(user) {
                *bytes = bytes.saturating_sub(*charge);
            }
        }
        true
    });
    idle
}
