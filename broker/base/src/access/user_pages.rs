//! Reads whole tables of users from the metadata quorum.

use std::sync::{Arc, atomic::Ordering};

use tidemill_meta_client::MetaClient;
use tidemill_types::{
    meta::{ControlAnswer, ControlQuery},
    user::{UserName, UserRecord},
};

use super::{
    accounts::{StoredUsers, with_id},
    known_user::{ClusterView, KnownUser},
    owner::rule::{Owners, UserTable},
};
use crate::{
    error::RequestError,
    follower::{Page, read_pages},
};

/// Builds the query for the page after a user, which is empty if the table has this version.
type PageQuery = fn(Option<UserName>, Option<u64>) -> ControlQuery;

async fn read_all(
    quorum: &MetaClient,
    query: PageQuery,
    known: Option<u64>,
) -> Result<Option<(u64, Vec<UserRecord>)>, RequestError> {
    let mut users: Vec<UserRecord> = Vec::new();
    let mut version = None;
    let apply = |answer: ControlAnswer| {
        let ControlAnswer::Users(page) = answer else { return Page::Unexpected };
        // If the table changes between two pages, the older version makes the next update read it again.
        version.get_or_insert(page.version);
        users.extend(page.users);
        let after = users.last().map(|user| user.name.clone());
        if page.more { Page::Next(query(after, None)) } else { Page::Last }
    };
    read_pages::<StoredUsers>(quorum, query(None, known), apply).await?;
    Ok(version.filter(|_| version != known).map(|version| (version, users)))
}

/// The version and the users of the current table, or `None` if it has the version `known`.
pub(super) async fn read_users(
    quorum: &MetaClient,
    known: Option<u64>,
) -> Result<Option<(u64, Vec<UserRecord>)>, RequestError> {
    read_all(quorum, |after, unless_version| ControlQuery::Users { after, unless_version }, known).await
}

/// The users when the feature level reached 17. Call it after [`read_users`], so that no change since the upgrade is seen
/// without them. `known` has the result of the last call.
pub(super) async fn read_users_at_upgrade(
    quorum: &MetaClient,
    known: &Owners,
    cluster: &Arc<ClusterView>,
) -> Result<Arc<UserTable>, RequestError> {
    // Only a restore changes them.
    let query: PageQuery = |after, unless_version| ControlQuery::UsersAtUpgrade { after, unless_version };
    let Some((version, users)) = read_all(quorum, query, Some(known.at_upgrade.version)).await? else {
        return Ok(known.at_upgrade.clone());
    };
    cluster.users_version_at_upgrade.store(version, Ordering::Relaxed);
    Ok(Arc::new(table_of(version, users, cluster)))
}

/// Removes the user `*`, and gives its grants and denials to all others.
pub(super) fn apply_everyone(users: &mut Vec<UserRecord>) {
    if let Some(at) = users.iter().position(|user| user.name.is_everyone()) {
        let everyone = users.swap_remove(at);
        for user in users {
            user.inherit(&everyone);
        }
    }
}

pub(super) fn table_of(version: u64, mut users: Vec<UserRecord>, cluster: &Arc<ClusterView>) -> UserTable {
    apply_everyone(&mut users);
    UserTable {
        version,
        users: users
            .into_iter()
            .map(|user| (user.name.clone(), with_id(KnownUser::new(user, cluster.clone()))))
            .collect(),
    }
}
