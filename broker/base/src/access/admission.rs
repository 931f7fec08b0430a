//! Keeps a broker that checks no credentials from serving a cluster that requires them.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use tidemill_meta_client::MetaClient;
use tidemill_metadata::FollowedTable;
use tidemill_runtime::background::{Background, Next};
use tidemill_types::{
    ErrorCode,
    meta::{CLIENT_ACCESS_LEVEL, ClientAccess, NotOpen, Stance},
};

use super::{Access, user_pages::read_users};
use crate::{config::AuthMode, error::RequestError};

/// Between two reads while the quorum announces no changes.
const INTERVAL: Duration = Duration::from_secs(10);
/// Keeps a line of the log within what collectors accept.
const NAMES_PER_LINE: usize = 50;

impl Access {
    /// Stores this broker's choice if it has one, and returns what the quorum then has.
    ///
    /// # Errors
    /// The broker must not serve, or the quorum did not respond.
    pub async fn admit(&self, quorum: &MetaClient) -> Result<ClientAccess, RequestError> {
        let failed = |error| RequestError::quorum("check whether credentials are required", &error);
        let stored = quorum.client_access().await.map_err(failed)?;
        let admitted = stored.admit(self.stance);
        *self.refusal.lock() = admitted.err();
        let needed = admitted.map_err(not_open)?;
        let is_unchosen = needed == ClientAccess::Unrecorded && self.stance == Stance::Exposed;
        self.is_open_by_default.store(is_unchosen && self.mode == AuthMode::Off, Ordering::Relaxed);
        if needed == stored || quorum.cluster_level().await.map_err(failed)? < CLIENT_ACCESS_LEVEL {
            return Ok(stored);
        }
        if needed == ClientAccess::Closed {
            report_unmanaged_users(quorum).await?;
        }
        quorum.change_client_access(Some(stored), needed).await.map_err(failed)?;
        Ok(needed)
    }

    /// For a broker that began to serve while the quorum had `Unrecorded`. Returns once a choice is stored that fits it.
    pub async fn await_choice(self: Arc<Self>, quorum: MetaClient, background: Background) {
        let version = quorum.table_version(FollowedTable::ClientAccess);
        let task = background.task("client access").on_change(version.clone()).every(INTERVAL);
        let round = || async {
            let is_announced = version.borrow().is_some();
            let stored = self.admit(&quorum).await;
            stored.map(|stored| match stored {
                ClientAccess::Unrecorded if is_announced => Next::Idle,
                ClientAccess::Unrecorded => Next::Interval,
                _ => Next::Done,
            })
        };
        task.run(round).await;
    }

    /// Why this broker waits, if that is because it must not open the cluster.
    pub fn refusal(&self) -> Option<RequestError> {
        self.refusal.lock().map(not_open)
    }

    /// Whether anybody on the network has full access, although nobody has asked for that.
    pub fn is_open_by_default(&self) -> bool {
        self.is_open_by_default.load(Ordering::Relaxed)
    }
}

fn not_open(why: NotOpen) -> RequestError {
    RequestError::new(ErrorCode::NotReady, format!("{why}; for the brokers, {}", why.help("--auth required")))
}

async fn report_unmanaged_users(quorum: &MetaClient) -> Result<(), RequestError> {
    let (_, users) = read_users(quorum, None).await?.unwrap_or_default();
    let names: Vec<&str> = users.iter().filter(|u| u.claim.is_none()).map(|u| u.name.as_str()).collect();
    for names in names.chunks(NAMES_PER_LINE) {
        tracing::warn!(
            users = names.join(","),
            "the cluster now requires credentials; review these users, because no manifest manages them and anybody \
             may have created them while it was open"
        );
    }
    Ok(())
}
