//! This broker's copy of the user table, with what each user currently uses.
//!
//! The copy stays in use while the quorum is unreachable.

use std::{
    collections::HashMap,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, SystemTime},
};

use parking_lot::{Mutex, RwLock};
use tidemill_auth::credential;
use tidemill_meta_client::MetaClient;
use tidemill_types::user::{Identity, UserName, UserRecord};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::{
    administrator::{STORED_ADMIN, allows_stored_admin, stored_name},
    audit::Auditor,
    known_user::{ClusterView, KnownUser},
    metrics::AccessMetrics,
    owner::rule::{Owners, UserTable},
    principal::{Caller, Kind, Method, Principal},
    quota::Usage,
    user_pages::{READ_TIMEOUT, apply_everyone, read_users, read_users_at_upgrade},
};
use crate::{deadline::Deadline, error::RequestError};

/// Time between two reads of the table's version. It bounds how long a revoked user keeps its access.
const POLL_INTERVAL: Duration = Duration::from_millis(400);
/// Minimum time between two reads, however many unknown credentials arrive.
const MIN_INTERVAL: Duration = Duration::from_millis(100);

/// One user on this broker.
pub(super) struct Account {
    pub(super) name: UserName,
    pub(super) is_built_in: bool,
    /// Whether it is a stored user with the name of this broker's built-in administrator.
    is_stored_admin: bool,
    /// The user, and its [`user_id`].
    record: RwLock<(Arc<KnownUser>, Arc<str>)>,
    /// Shared by all authentications since the user last lost any access.
    revoked: Mutex<CancellationToken>,
    pub(super) usage: Usage,
    pub(super) auditor: Auditor,
}

/// Distinguishes a user from earlier and later ones with its name. The signing key lasts as long as the user, and the ID does not
/// reveal it.
fn user_id(user: &UserRecord) -> String {
    let [a, b, c, d, e, f, g, h, ..] = credential::mac(&user.signing_key.0, b"user id");
    format!("{:016x}", u64::from_be_bytes([a, b, c, d, e, f, g, h]))
}

pub(super) fn with_id(user: KnownUser) -> (Arc<KnownUser>, Arc<str>) {
    let id = user_id(&user).into();
    (Arc::new(user), id)
}

impl Account {
    fn new(record: KnownUser, metrics: &AccessMetrics) -> Self {
        Self {
            name: record.name.clone(),
            is_built_in: false,
            is_stored_admin: false,
            record: RwLock::new(with_id(record)),
            revoked: Mutex::default(),
            usage: Usage::new(metrics),
            auditor: Auditor::new(metrics),
        }
    }

    pub(super) fn principal_name(&self) -> &str {
        if self.is_stored_admin { STORED_ADMIN } else { self.name.as_str() }
    }

    pub(super) fn record(&self) -> Arc<KnownUser> {
        self.record.read().0.clone()
    }

    pub(super) fn record_with_id(&self) -> (Arc<KnownUser>, Arc<str>) {
        self.record.read().clone()
    }

    pub(super) fn update(&self, new: UserRecord) {
        let old = self.record();
        if **old == new {
            return;
        }
        let new = old.changed_to(new);
        let keeps_access = old.signing_key == new.signing_key
            && new.credential.includes(&old.credential)
            && old.identities.iter().all(|identity| new.identities.contains(identity))
            && new.keeps_grants_of(&old);
        if old.signing_key == new.signing_key {
            self.record.write().0 = Arc::new(new);
        } else {
            *self.record.write() = with_id(new);
        }
        if !keeps_access {
            self.revoke();
        }
    }

    fn revoke(&self) {
        std::mem::take(&mut *self.revoked.lock()).cancel();
    }
}

/// How to find a user.
#[derive(Clone, Copy)]
pub(super) enum Key<'a> {
    /// The stored user with this name.
    Name(&'a str),
    /// The built-in administrator, if it has this name.
    BuiltIn(&'a str),
    TokenDigest(&'a [u8; 32]),
    Identity(&'a Identity),
    /// The first of these that a user has.
    FirstIdentity(&'a [Identity]),
}

/// A user as it was at one moment. A later revocation also ends the principal that is made from it.
pub(super) struct Found {
    pub(super) record: Arc<KnownUser>,
    account: Arc<Account>,
    revoked: CancellationToken,
}

impl Found {
    /// Call it once the caller has proved that it is this user.
    pub(super) fn principal(self, method: Method, expires: Option<SystemTime>) -> Principal {
        Principal(Kind::User(Arc::new(Caller {
            account: self.account,
            method,
            expires,
            revoked: self.revoked,
        })))
    }
}

#[derive(Default)]
struct Table {
    version: Option<u64>,
    by_name: HashMap<UserName, Arc<Account>>,
    by_digest: HashMap<[u8; 32], Arc<Account>>,
    by_identity: HashMap<Identity, Arc<Account>>,
    owners: Arc<Owners>,
}

pub(super) struct Accounts {
    /// The user of the administrator's token file.
    pub(super) built_in: Option<UserRecord>,
    built_in_account: Option<Arc<Account>>,
    /// Whether the copy leaves out a stored user with its name, because the feature level is too low.
    hides_stored_admin: AtomicBool,
    metrics: AccessMetrics,
    pub(super) cluster: Arc<ClusterView>,
    table: RwLock<Table>,
    pub(super) quorum: OnceLock<MetaClient>,
    /// When the last read began, and its result. It is locked during a read.
    last_read: tokio::sync::Mutex<Option<(Instant, Result<(), RequestError>)>>,
}

impl Accounts {
    pub(super) fn new(built_in: Option<UserRecord>, metrics: AccessMetrics) -> Self {
        let cluster = Arc::<ClusterView>::default();
        let account = |user| {
            Arc::new(Account {
                is_built_in: true,
                ..Account::new(KnownUser::new(user, cluster.clone()), &metrics)
            })
        };
        let accounts = Self {
            built_in_account: built_in.clone().map(account),
            built_in,
            hides_stored_admin: AtomicBool::new(false),
            metrics,
            cluster,
            table: RwLock::default(),
            quorum: OnceLock::new(),
            last_read: Default::default(),
        };
        accounts.replace(None, Vec::new());
        accounts
    }

    /// Keeps the copy current. It never returns.
    pub(super) async fn follow(&self, quorum: MetaClient) {
        self.quorum.get_or_init(|| quorum);
        let mut is_failing = false;
        loop {
            let result = self.refresh().await;
            if let Some(error) = result.as_ref().err().filter(|_| !is_failing) {
                tracing::warn!(%error, "cannot read the users; using the last known ones");
            }
            is_failing = result.is_err();
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Finds a user. An unknown one is looked up in the quorum, so that a new credential works on every broker at once.
    pub(super) async fn find(&self, key: Key<'_>) -> Result<Option<Found>, RequestError> {
        if let Some(found) = self.cached(key) {
            return Ok(Some(found));
        }
        Box::pin(self.refresh()).await.map(|()| self.cached(key))
    }

    /// The version of the copy, or `None` until it has been read.
    pub(super) fn version(&self) -> Option<u64> {
        self.table.read().version
    }

    pub(super) fn owners(&self) -> Arc<Owners> {
        self.table.read().owners.clone()
    }

    pub(super) fn connected_quorum(&self) -> Result<&MetaClient, RequestError> {
        self.quorum.get().ok_or_else(|| RequestError::not_ready("it is waiting for the metadata quorum"))
    }

    /// The user with this name and ID.
    pub(super) fn find_same(&self, name: &str, id: &str) -> Option<Found> {
        let account = self.table.read().by_name.get(stored_name(name))?.clone();
        let revoked = account.revoked.lock().clone();
        let (record, current) = account.record_with_id();
        (*current == *id).then_some(Found { record, account, revoked })
    }

    pub(super) fn cached(&self, key: Key<'_>) -> Option<Found> {
        let table = self.table.read();
        let account = match key {
            Key::Name(name) => table.by_name.get(name),
            Key::BuiltIn(name) => self.built_in_account.as_ref().filter(|user| user.name.as_str() == name),
            Key::TokenDigest(digest) => table.by_digest.get(digest),
            Key::Identity(identity) => table.by_identity.get(identity),
            Key::FirstIdentity(all) => all.iter().find_map(|identity| table.by_identity.get(identity)),
        }?;
        let revoked = account.revoked.lock().clone();
        Some(Found { record: account.record(), account: account.clone(), revoked })
    }

    /// Brings the copy up to the moment of this call. Concurrent callers share one read.
    pub(super) async fn refresh(&self) -> Result<(), RequestError> {
        let asked = Instant::now();
        let mut last = self.last_read.lock().await;
        if let Some((began, result)) = last.as_ref() {
            if *began > asked {
                return result.clone();
            }
            tokio::time::sleep_until(*began + MIN_INTERVAL).await;
        }
        let began = Instant::now();
        let result = self.read().await;
        *last = Some((began, result.clone()));
        result
    }

    async fn read(&self) -> Result<(), RequestError> {
        let quorum = self.connected_quorum()?;
        let is_level_reached = || allows_stored_admin(quorum, Deadline::within(READ_TIMEOUT));
        let is_outdated = self.hides_stored_admin.load(Ordering::Relaxed) && is_level_reached().await?;
        let known = self.version().filter(|_| !is_outdated);
        let Some((version, mut users)) = read_users(quorum, known).await? else { return Ok(()) };
        let at_upgrade = read_users_at_upgrade(quorum, &self.owners(), &self.cluster).await?;
        let hides = users.iter().any(|user| self.is_stored_admin(user)) && !is_level_reached().await?;
        users.retain(|user| !(hides && self.is_stored_admin(user)));
        self.hides_stored_admin.store(hides, Ordering::Relaxed);
        self.install(Some(version), users, at_upgrade);
        Ok(())
    }

    fn is_stored_admin(&self, stored: &UserRecord) -> bool {
        self.built_in.as_ref().is_some_and(|built_in| built_in.name == stored.name)
    }

    pub(super) fn replace(&self, version: Option<u64>, users: Vec<UserRecord>) {
        self.install(version, users, None);
    }

    fn install(&self, version: Option<u64>, mut users: Vec<UserRecord>, at_upgrade: Option<Arc<UserTable>>) {
        // The built-in administrator inherits nothing, so no denial can lock it out.
        apply_everyone(&mut users);
        let mut table = self.table.write();
        let mut old = std::mem::replace(&mut *table, Table { version, ..Table::default() }).by_name;
        for user in users {
            let account = match old.remove(&user.name) {
                Some(account) => {
                    account.update(user);
                    account
                }
                None => Arc::new(Account {
                    is_stored_admin: self.is_stored_admin(&user),
                    ..Account::new(KnownUser::new(user, self.cluster.clone()), &self.metrics)
                }),
            };
            let user = account.record();
            table.by_digest.extend(user.credential.token().map(|c| (c.digest.0, account.clone())));
            table.by_identity.extend(user.identities.iter().map(|i| (i.clone(), account.clone())));
            table.by_name.insert(user.name.clone(), account);
        }
        if let Some(account) = &self.built_in_account {
            table
                .by_digest
                .extend(account.record().credential.token().map(|c| (c.digest.0, account.clone())));
        }
        let users =
            table.by_name.iter().map(|(name, account)| (name.clone(), account.record_with_id())).collect();
        table.owners = Arc::new(Owners::new(UserTable { version: version.unwrap_or(0), users }, at_upgrade));
        old.values().for_each(|deleted| deleted.revoke());
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tidemill_types::user::{Grant, Quotas, Secret, UserCredentials};

    use super::*;

    fn user(version: u64, grant: &str) -> UserRecord {
        UserRecord {
            name: UserName::new("app").unwrap(),
            version,
            identities: Vec::new(),
            grants: Grant::parse(grant).unwrap(),
            quotas: Quotas::default(),
            credential: UserCredentials::None,
            signing_key: Secret([1; 32]),
            claim: None,
        }
    }

    #[tokio::test]
    async fn only_a_loss_of_access_ends_an_authentication() {
        let recreated = UserRecord { signing_key: Secret([2; 32]), ..user(2, "read:topic:a") };
        let with_everyone = |grant| {
            vec![user(1, "read:topic:a"), UserRecord { name: UserName::new("*").unwrap(), ..user(2, grant) }]
        };
        for (next, ends) in [
            (with_everyone("read:topic:b"), false),
            (with_everyone("deny:read:topic:*"), true),
            (vec![user(2, "read,write:topic:a*")], false),
            (vec![user(2, "write:topic:a")], true),
            (vec![recreated], true),
            (Vec::new(), true),
        ] {
            let accounts = Accounts::new(None, AccessMetrics::default());
            accounts.replace(Some(1), vec![user(1, "read:topic:a")]);
            let principal = accounts.cached(Key::Name("app")).unwrap().principal(Method::Token, None);
            accounts.replace(Some(2), next);
            assert_eq!(principal.ended().now_or_never().is_some(), ends);
            if let Some(found) = accounts.cached(Key::Name("app")) {
                assert!(found.principal(Method::Token, None).ended().now_or_never().is_none());
            }
        }
    }
}
