//! What stays of a deleted user who had stopped routes: its ID and its grants, which keep those routes stopped.
//!
//! A remnant is an ordinary record in the user table, so snapshots, backups and restores carry it. It has no credential and no
//! identity, so nobody can log in as it, and its claim makes brokers refuse to change it.

use tidemill_types::{
    Claim,
    user::{Quotas, UserCredentials, UserName, UserRecord},
};

use crate::access::accounts::user_id;

/// The name of a remnant is this prefix and its own ID, which nobody can choose for a new user.
const PREFIX: &str = "deleted.";

/// The record to store before `user` is deleted. It has the same ID, because it has the same signing key.
#[must_use]
pub fn remnant_of(user: &UserRecord) -> UserRecord {
    let id = user_id(user);
    #[expect(clippy::expect_used, reason = "the prefix and 16 hexadecimal digits are a valid name")]
    let name = UserName::new(&format!("{PREFIX}{id}")).expect("a valid user name");
    let mut credential = UserCredentials::None;
    if let Some(access) = user.credential.rabbitmq() {
        credential.set_rabbitmq(access.clone());
    }
    UserRecord {
        name,
        version: 0,
        identities: Vec::new(),
        grants: user.grants.clone(),
        quotas: Quotas::default(),
        credential,
        signing_key: user.signing_key.clone(),
        claim: Some(Claim { uid: id, owner: format!("the stopped routes of deleted user {}", user.name) }),
    }
}

/// Whether the record is a remnant rather than a user.
pub(crate) fn is_remnant(record: &UserRecord) -> bool {
    record.name.as_str().strip_prefix(PREFIX).is_some_and(|id| id == user_id(record))
}
