//! Reads whole tables of users from the metadata quorum.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use tidemill_meta_client::MetaClient;
use tidemill_routing::TERMS_LEVEL;
use tidemill_types::{
    meta::{Answer, ControlAnswer, ControlQuery, Query},
    user::{UserName, UserRecord},
};

use super::{
    accounts::with_id,
    known_user::{ClusterView, KnownUser},
    owner::rule::{Owners, UserTable},
};
use crate::{deadline::Deadline, error::RequestError};

/// Timeout for one page.
pub(super) const READ_TIMEOUT: Duration = Duration::from_secs(2);
const ACTION: &str = "read the users";

/// Builds the query for the page after a user, which is empty if the table has this version.
type PageQuery = fn(Option<UserName>, Option<u64>) -> ControlQuery;

async fn read(quorum: &MetaClient, query: Query) -> Result<Answer, RequestError> {
    let answer = Deadline::within(READ_TIMEOUT).bound(quorum.read(&query)).await;
    let answer = answer.map_err(|_| RequestError::not_ready("it cannot read the users"))?;
    Ok(answer.map_err(|e| RequestError::quorum(ACTION, &e))?.0)
}

async fn read_pages(
    quorum: &MetaClient,
    query: PageQuery,
    known: Option<u64>,
) -> Result<Option<(u64, Vec<UserRecord>)>, RequestError> {
    let mut users: Vec<UserRecord> = Vec::new();
    let mut first_version = None;
    loop {
        let after = users.last().map(|user| user.name.clone());
        let unless_version = known.filter(|_| after.is_none());
        let answer = read(quorum, Query::Control(query(after, unless_version))).await?;
        let Answer::Control(ControlAnswer::Users(page)) = answer else {
            return Err(RequestError::unexpected_response(ACTION));
        };
        // If the table changes between two pages, the older version makes the next poll read it again.
        let version = *first_version.get_or_insert(page.version);
        if Some(version) == known {
            return Ok(None);
        }
        users.extend(page.users);
        if !page.more {
            return Ok(Some((version, users)));
        }
    }
}

/// The version and the users of the current table, or `None` if it has the version `known`.
pub(super) async fn read_users(
    quorum: &MetaClient,
    known: Option<u64>,
) -> Result<Option<(u64, Vec<UserRecord>)>, RequestError> {
    read_pages(quorum, |after, unless_version| ControlQuery::Users { after, unless_version }, known).await
}

/// The users when the feature level reached 17, or `None` below it. Call it after [`read_users`], so that no change since the
/// upgrade is seen without them. `known` has the result of the last call.
pub(super) async fn read_users_at_upgrade(
    quorum: &MetaClient,
    known: &Owners,
    cluster: &Arc<ClusterView>,
) -> Result<Option<Arc<UserTable>>, RequestError> {
    let known = known.at_upgrade.clone();
    if known.is_none() {
        match read(quorum, Query::Cluster).await? {
            Answer::Cluster(info) => {
                cluster.note_level(info.feature_level);
                if info.feature_level < TERMS_LEVEL {
                    return Ok(None);
                }
            }
            _ => return Err(RequestError::unexpected_response(ACTION)),
        }
    }
    // Only a restore changes them.
    let query: PageQuery = |after, unless_version| ControlQuery::UsersAtUpgrade { after, unless_version };
    let changed = read_pages(quorum, query, known.as_ref().map(|table| table.version)).await?;
    if let Some((version, _)) = &changed {
        cluster.users_version_at_upgrade.store(*version, Ordering::Relaxed);
    }
    Ok(changed.map(|(version, users)| Arc::new(table_of(version, users, cluster))).or(known))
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
