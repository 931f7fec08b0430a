//! Replaces an imported password hash with SCRAM keys, once a login has shown the password.

use std::{collections::HashSet, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tidemill_auth::password;
use tidemill_meta_client::MetaClient;
use tidemill_runtime::work;
use tidemill_types::{
    meta::{ControlAction, ControlAnswer, ControlCommand, ControlQuery},
    user::UserName,
};

use crate::{deadline::Deadline, error::RequestError};

const ACTION: &str = "replace an imported password hash";
const TIMEOUT: Duration = Duration::from_secs(10);

/// The replacements that are in progress on one broker.
#[derive(Default)]
pub(super) struct Rehashes {
    users: Mutex<HashSet<UserName>>,
    /// They run one at a time, because all applications may log in at once after a migration.
    turn: tokio::sync::Mutex<()>,
}

impl Rehashes {
    /// Starts a replacement in the background, so that the login does not depend on the quorum.
    pub(super) fn start(self: Arc<Self>, quorum: MetaClient, user: UserName, given: String) {
        if !self.users.lock().insert(user.clone()) {
            return;
        }
        tokio::spawn(async move {
            let _turn = self.turn.lock().await;
            let result = Deadline::within(TIMEOUT).bound(replace(&quorum, &user, given)).await;
            if let Err(error) = result.unwrap_or_else(|_| Err(RequestError::deadline_unknown())) {
                tracing::warn!(%user, %error, "the imported password hash stays until the next login");
            }
            self.users.lock().remove(&user);
        });
    }
}

async fn replace(quorum: &MetaClient, name: &UserName, given: String) -> Result<(), RequestError> {
    // The broker's own copy includes the grants of the user `*`, which must not be stored with this one.
    let answer = quorum.control_query(ControlQuery::User(name.clone())).await;
    let (ControlAnswer::User(user), _) = answer.map_err(|e| RequestError::quorum(ACTION, &e))? else {
        return Err(RequestError::unexpected_response(ACTION));
    };
    let Some(mut user) = user else { return Ok(()) };
    let changed =
        work::blocking(move || password::replace_imported(&mut user.credential, &given).then_some(user))
            .await
            .map_err(|error| RequestError::not_ready(&format!("it cannot hash the password: {error}")))?;
    let Some(user) = changed else { return Ok(()) };
    // The record's version keeps this from undoing a concurrent change.
    let reply = quorum.control(ControlCommand { epoch: None, action: ControlAction::PutUser(user) }).await;
    let reply = reply.map_err(|e| RequestError::quorum(ACTION, &e))?;
    reply.map(drop).map_err(|rejection| RequestError::rejected(ACTION, &rejection))
}
