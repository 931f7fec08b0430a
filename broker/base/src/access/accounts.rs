//! This broker's copy of the user table, with what each user currently uses.
//!
//! The copy stays in use while the quorum is unreachable.

use std::{
    collections::HashMap,
    sync::{Arc, OnceLock},
    time::{Duration, SystemTime},
};

use futures::future::BoxFuture;
use parking_lot::{Mutex, RwLock};
use tidemill_auth::credential;
use tidemill_meta_client::MetaClient;
use tidemill_metadata::FollowedTable;
use tidemill_runtime::background::{Background, Next};
use tidemill_types::user::{Identity, StoredCredential, UserName, UserRecord};
use tokio::{sync::watch, time::Instant};

use super::{
    CredentialName,
    administrator::{STORED_ADMIN, stored_name},
    audit::Auditor,
    known_user::{ClusterView, KnownUser},
    metrics::AccessMetrics,
    owner::rule::{Owners, UserTable},
    principal::{CLOCK_CHECK, Caller, Kind, Method, Principal},
    quota::Usage,
    revocation::{Proved, Revocation},
    user_pages::{apply_everyone, read_users, read_users_at_upgrade},
};
use crate::{
    error::RequestError,
    follower::{Follower, Table},
};

/// Minimum time between two reads, however many unknown credentials arrive.
const MIN_INTERVAL: Duration = Duration::from_millis(100);
/// The agreed time is read this often while a previous token is valid, because it can jump while a timer runs.
const OVERLAP_CHECK: Duration = Duration::from_secs(1);

/// One user on this broker.
pub(super) struct Account {
    pub(super) name: UserName,
    pub(super) is_built_in: bool,
    /// Whether it is a stored user with the name of this broker's built-in administrator.
    is_stored_admin: bool,
    /// The user, and its [`user_id`].
    record: RwLock<(Arc<KnownUser>, Arc<str>)>,
    revoked: Mutex<Arc<Revocation>>,
    pub(super) usage: Usage,
    pub(super) auditor: Auditor,
}

/// [`credential::user_id`], as owners store it.
pub(crate) fn user_id(user: &UserRecord) -> String {
    format!("{:016x}", u64::from_be_bytes(credential::user_id(user)))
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
            && old.identities.iter().all(|identity| new.identities.contains(identity))
            && new.keeps_grants_of(&old);
        let credential = new.credential.clone();
        if old.signing_key == new.signing_key {
            self.record.write().0 = Arc::new(new);
        } else {
            *self.record.write() = with_id(new);
        }
        if keeps_access {
            self.revoke(|revoked| revoked.change(&old.credential, &credential));
        } else {
            self.revoke(Revocation::end_all);
        }
    }

    fn revoke(&self, end: impl FnOnce(&Revocation) -> Revocation) {
        let mut revoked = self.revoked.lock();
        *revoked = Arc::new(end(&revoked));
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
    revoked: Arc<Revocation>,
    secret: Option<Proved>,
    credential: Option<Arc<CredentialName>>,
}

impl Found {
    /// The same user, whose authentication also ends when `secret` stops working.
    pub(super) fn proved(self, secret: Proved) -> Self {
        let credential = CredentialName::of_secret(&self.record.credential, secret).map(Arc::new);
        Self { secret: Some(secret), credential, ..self }
    }

    /// The same user, for a caller with a credential that is no stored secret, or that has been verified before.
    pub(super) fn presented(self, credential: Option<Arc<CredentialName>>) -> Self {
        Self { credential, ..self }
    }

    /// The same user. It is `Ok` if one of its valid tokens has this digest.
    pub(super) fn with_token(self, digest: &[u8; 32]) -> Result<Self, Self> {
        let matches = |token: &StoredCredential| credential::equal(&token.digest.0, digest);
        if self.record.credential.token().is_some_and(matches) {
            Ok(self.proved(Proved::Token))
        } else if self.record.valid_previous().is_some_and(|(previous, _)| matches(&previous.token)) {
            Ok(self.proved(Proved::PreviousToken))
        } else {
            Err(self)
        }
    }

    /// Call it once the caller has proved that it is this user.
    pub(super) fn principal(self, method: Method, expires: Option<SystemTime>) -> Principal {
        let revoked = self.revoked.of(self.secret).clone();
        let Self { account, credential, .. } = self;
        Principal(Kind::User(Arc::new(Caller { account, method, credential, expires, revoked })), None)
    }
}

#[derive(Default)]
pub(super) struct KnownUsers {
    /// `None` until the table has been read.
    version: Option<u64>,
    by_name: HashMap<UserName, Arc<Account>>,
    by_digest: HashMap<[u8; 32], Arc<Account>>,
    by_identity: HashMap<Identity, Arc<Account>>,
    /// The users that have a previous token.
    rotated: Vec<Arc<Account>>,
    owners: Arc<Owners>,
}

pub(super) struct Accounts {
    /// The user of the administrator's token file.
    pub(super) built_in: Option<UserRecord>,
    pub(super) cluster: Arc<ClusterView>,
    users: Follower<StoredUsers>,
}

/// Turns the quorum's users into accounts.
pub(super) struct StoredUsers {
    built_in: Option<Arc<Account>>,
    metrics: AccessMetrics,
    cluster: Arc<ClusterView>,
    quorum: OnceLock<MetaClient>,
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
        let users = Follower::new(StoredUsers {
            built_in: built_in.clone().map(account),
            metrics,
            cluster: cluster.clone(),
            quorum: OnceLock::new(),
        });
        let accounts = Self { built_in, cluster, users };
        accounts.replace(None, Vec::new());
        accounts
    }

    /// Keeps the copy current until the broker stops.
    pub(super) fn follow(&self, background: &Background, quorum: MetaClient) -> BoxFuture<'_, ()> {
        self.users.run(background, self.users.table.quorum.get_or_init(|| quorum))
    }

    /// Ends the authentications with each previous token when it expires, until the broker stops. It needs no quorum.
    pub(super) fn end_overlaps(&self, background: &Background) -> BoxFuture<'_, ()> {
        let task = background.task("previous credentials").on_change(self.changes());
        task.run(move || std::future::ready(self.end_expired_overlaps()))
    }

    pub(super) fn end_expired_overlaps(&self) -> Next {
        // No user changes while the table is borrowed.
        let table = self.users.cached();
        let waits = table.rotated.iter().map(|account| {
            if let Some((_, left_ms)) = account.record().valid_previous() {
                return Duration::from_millis(left_ms).min(OVERLAP_CHECK);
            }
            account.revoke(Revocation::end_previous);
            CLOCK_CHECK
        });
        waits.min().map_or(Next::Idle, Next::After)
    }

    /// Finds a user. An unknown one is looked up in the quorum, so that a new credential works on every broker at once.
    pub(super) async fn find(&self, key: Key<'_>) -> Result<Option<Found>, RequestError> {
        if let Some(found) = self.cached(key) {
            return Ok(Some(found));
        }
        self.refresh().await.map(|()| self.cached(key))
    }

    pub(super) fn changes(&self) -> watch::Receiver<KnownUsers> {
        self.users.subscribe()
    }

    pub(super) fn owners(&self) -> Arc<Owners> {
        self.users.cached().owners.clone()
    }

    pub(super) fn connected_quorum(&self) -> Result<&MetaClient, RequestError> {
        self.users.table.quorum()
    }

    /// The user with this name and ID.
    pub(super) fn find_same(&self, name: &str, id: &str) -> Option<Found> {
        let account = self.users.cached().by_name.get(stored_name(name))?.clone();
        let revoked = account.revoked.lock().clone();
        let (record, current) = account.record_with_id();
        (*current == *id).then_some(Found { record, account, revoked, secret: None, credential: None })
    }

    pub(super) fn cached(&self, key: Key<'_>) -> Option<Found> {
        let table = self.users.cached();
        let account = match key {
            Key::Name(name) => table.by_name.get(name),
            Key::BuiltIn(name) => {
                self.users.table.built_in.as_ref().filter(|user| user.name.as_str() == name)
            }
            Key::TokenDigest(digest) => table.by_digest.get(digest),
            Key::Identity(identity) => table.by_identity.get(identity),
            Key::FirstIdentity(all) => all.iter().find_map(|identity| table.by_identity.get(identity)),
        }?;
        let revoked = account.revoked.lock().clone();
        let found = Found {
            record: account.record(),
            account: account.clone(),
            revoked,
            secret: None,
            credential: None,
        };
        match key {
            Key::TokenDigest(digest) => found.with_token(digest).ok(),
            _ => Some(found),
        }
    }

    /// Brings the copy up to the moment of this call. Concurrent callers share one read.
    pub(super) fn refresh(&self) -> BoxFuture<'_, Result<(), RequestError>> {
        self.users.refresh(Instant::now(), MIN_INTERVAL)
    }

    pub(super) fn replace(&self, version: Option<u64>, users: Vec<UserRecord>) {
        self.users.modify(|table| self.users.table.install(table, version, users, Arc::default()));
    }
}

impl Table for StoredUsers {
    type Copy = KnownUsers;
    const ID: FollowedTable = FollowedTable::Users;
    const NAME: &'static str = "users";
    /// It bounds how long a revoked user keeps its access.
    const INTERVAL: Duration = Duration::from_millis(400);
    const PAGE_TIMEOUT: Duration = Duration::from_secs(2);

    async fn update(&self, copy: &watch::Sender<KnownUsers>) -> Result<(), RequestError> {
        let quorum = self.quorum()?;
        let known = copy.borrow().version;
        let Some((version, users)) = read_users(quorum, known).await? else { return Ok(()) };
        let owners = copy.borrow().owners.clone();
        let at_upgrade = read_users_at_upgrade(quorum, &owners, &self.cluster).await?;
        copy.send_modify(|table| self.install(table, Some(version), users, at_upgrade));
        Ok(())
    }
}

impl StoredUsers {
    fn quorum(&self) -> Result<&MetaClient, RequestError> {
        self.quorum.get().ok_or_else(|| RequestError::not_ready("it is waiting for the metadata quorum"))
    }

    fn is_stored_admin(&self, stored: &UserRecord) -> bool {
        self.built_in.as_ref().is_some_and(|built_in| built_in.name == stored.name)
    }

    fn install(
        &self,
        table: &mut KnownUsers,
        version: Option<u64>,
        mut users: Vec<UserRecord>,
        at_upgrade: Arc<UserTable>,
    ) {
        // The built-in administrator inherits nothing, so no denial can lock it out.
        apply_everyone(&mut users);
        let mut old = std::mem::replace(table, KnownUsers { version, ..KnownUsers::default() }).by_name;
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
            if let Some(previous) = user.credential.previous() {
                table.by_digest.insert(previous.token.digest.0, account.clone());
                table.rotated.push(account.clone());
            }
            table.by_identity.extend(user.identities.iter().map(|i| (i.clone(), account.clone())));
            table.by_name.insert(user.name.clone(), account);
        }
        if let Some(account) = &self.built_in {
            table
                .by_digest
                .extend(account.record().credential.token().map(|c| (c.digest.0, account.clone())));
        }
        let users =
            table.by_name.iter().map(|(name, account)| (name.clone(), account.record_with_id())).collect();
        table.owners = Arc::new(Owners::new(UserTable { version: version.unwrap_or(0), users }, at_upgrade));
        old.values().for_each(|deleted| deleted.revoke(Revocation::end_all));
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
