//! The open connections of all listeners, with their users and the queues that they receive from.

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    sync::{
        Arc, OnceLock, Weak,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tidemill_runtime::net::{ConnectionInfo, tls::Peer};
use tidemill_types::GroupName;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::{
    CredentialName, ListenerName, RequestContext, channels::ManagedConnection,
    recent_credentials::RecentCredentials,
};

/// How long a connection stays a queue's worker after its last receive. A worker may be busy with a message meanwhile.
const WORKER_IDLE: Duration = Duration::from_secs(15 * 60);
/// A connection that receives from more queues than this is a worker of the others only during a request.
const MAX_REMEMBERED_QUEUES: usize = 256;
/// A longer name of a client is cut.
const MAX_NAME_BYTES: usize = 128;
/// The user of a connection on which another broker has forwarded a request.
const BROKER: &str = "system:broker";

/// The open connections of one broker.
#[derive(Default)]
pub struct Clients {
    next: AtomicU64,
    open: Mutex<BTreeMap<u64, Arc<Client>>>,
}

/// One connection.
#[derive(Debug)]
pub struct Client {
    id: u64,
    listener: ListenerName,
    remote: Option<SocketAddr>,
    tls: bool,
    opened: Instant,
    is_broker: AtomicBool,
    name: OnceLock<String>,
    managed: OnceLock<Weak<dyn ManagedConnection>>,
    users: Mutex<BTreeMap<String, RecentCredentials>>,
    receives: Mutex<BTreeMap<Worker, Receives>>,
    /// The last group for which it has committed offsets without being a member.
    committed_for: Mutex<Option<GroupName>>,
    /// Cancelled once its client has been asked to move to a new connection.
    pub renewed: CancellationToken,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Worker {
    queue: GroupName,
    /// Tells a queue from an earlier one with its name.
    queue_id: u64,
    user: String,
    credential: Option<CredentialName>,
}

#[derive(Debug)]
struct Receives {
    running: usize,
    last: Instant,
}

/// One user of a connection. Brokers send it to each other, so the order of the fields is the format.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ClientReport {
    /// The name of the listener that accepted the connection.
    pub listener: String,
    /// The client's address.
    pub address: String,
    /// The user's name.
    pub user: String,
    /// Whether the connection is encrypted.
    pub tls: bool,
    /// How long the connection has been open.
    pub age_ms: u64,
    /// How long it has been idle, if that is known.
    pub idle_ms: Option<u64>,
    /// The client's own name. A broker's report carries it in a later field.
    #[serde(skip)]
    pub name: String,
    /// It is in a later field too.
    #[serde(skip)]
    pub credential: Option<CredentialName>,
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

impl Clients {
    pub fn open(&self, listener: ListenerName, info: &ConnectionInfo) -> Arc<Client> {
        let client = Arc::new(Client {
            id: self.next.fetch_add(1, Ordering::Relaxed),
            listener,
            remote: info.remote_addr,
            tls: info.peer != Peer::Plaintext,
            opened: Instant::now(),
            is_broker: AtomicBool::new(false),
            name: OnceLock::new(),
            managed: OnceLock::new(),
            users: Mutex::default(),
            receives: Mutex::default(),
            committed_for: Mutex::default(),
            renewed: CancellationToken::new(),
        });
        self.open.lock().insert(client.id, client.clone());
        client
    }

    pub fn close(&self, client: &Client) {
        self.open.lock().remove(&client.id);
    }

    fn all(&self) -> Vec<Arc<Client>> {
        self.open.lock().values().cloned().collect()
    }

    pub fn total(&self) -> usize {
        self.open.lock().len()
    }

    pub fn count(&self, listener: ListenerName) -> usize {
        self.open.lock().values().filter(|client| client.listener == listener).count()
    }

    /// The connections that can be inspected and closed: all, or those that have authenticated as `owner`.
    pub fn managed(&self, owner: Option<&str>) -> Vec<Arc<dyn ManagedConnection>> {
        let mut clients = self.all();
        clients.retain(|client| owner.is_none_or(|owner| client.users.lock().contains_key(owner)));
        clients.iter().filter_map(|client| client.managed.get()?.upgrade()).collect()
    }

    /// A row for each user and credential of each connection, and one for each connection that has no user yet.
    pub fn connections(&self) -> Vec<ClientReport> {
        let mut rows = Vec::new();
        for client in self.all() {
            let users = client.users.lock();
            if client.is_broker.load(Ordering::Relaxed) {
                rows.push(client.report(BROKER, None, None));
            } else if users.is_empty() {
                rows.push(client.report("", None, None));
            } else {
                for (user, credentials) in &*users {
                    rows.extend(credentials.in_use().map(|credential| client.report(user, credential, None)));
                }
            }
        }
        rows
    }

    /// The connections that receive from a queue.
    pub fn workers(&self, queue: &GroupName, queue_id: u64) -> Vec<ClientReport> {
        let mut rows = Vec::new();
        for client in self.all() {
            let mut all = client.receives.lock();
            all.retain(|_, receives| receives.idle() < WORKER_IDLE);
            for (worker, receives) in &*all {
                if worker.queue == *queue && worker.queue_id == queue_id {
                    rows.push(client.report(
                        &worker.user,
                        worker.credential.as_ref(),
                        Some(millis(receives.idle())),
                    ));
                }
            }
        }
        rows
    }
}

impl Receives {
    fn idle(&self) -> Duration {
        if self.running > 0 { Duration::ZERO } else { self.last.elapsed() }
    }
}

impl Client {
    /// Notes an authentication. Returns whether it is the first of that user with that credential.
    pub fn add_user(&self, name: &str, credential: Option<&CredentialName>) -> bool {
        let mut users = self.users.lock();
        if let Some(credentials) = users.get_mut(name) {
            return credentials.note(credential);
        }
        users.entry(name.to_owned()).or_default().note(credential)
    }

    /// Attaches the front's handle of the connection. Only the first call counts.
    pub fn set_managed(&self, connection: Weak<dyn ManagedConnection>) {
        self.managed.get_or_init(|| connection);
    }

    /// Keeps the first name that is not empty.
    pub fn set_name(&self, name: &str) {
        if !name.is_empty() {
            self.name.get_or_init(|| {
                let fits = |(at, c): &(usize, char)| at + c.len_utf8() <= MAX_NAME_BYTES;
                name.char_indices().take_while(fits).map(|(_, c)| c).collect()
            });
        }
    }

    /// Without TLS, only its requests tell another broker from a client.
    pub fn mark_as_broker(&self) {
        self.is_broker.store(true, Ordering::Relaxed);
    }

    /// When the connection was opened.
    pub fn opened(&self) -> Instant {
        self.opened
    }

    fn report(&self, user: &str, credential: Option<&CredentialName>, idle_ms: Option<u64>) -> ClientReport {
        ClientReport {
            listener: self.listener.0.to_owned(),
            address: self.remote.map(|address| address.to_string()).unwrap_or_default(),
            user: user.to_owned(),
            tls: self.tls,
            age_ms: millis(self.opened.elapsed()),
            idle_ms,
            name: self.name.get().cloned().unwrap_or_default(),
            credential: credential.cloned(),
        }
    }
}

/// Lists a connection as a worker of a queue.
#[derive(Debug)]
pub struct Receiving {
    listed: Option<(Arc<Client>, Worker)>,
    /// Whether the worker stays listed after this is dropped.
    polls: bool,
}

impl RequestContext {
    /// Whether the caller's connection has committed for `group` before, and for no other group since.
    pub fn has_committed_for(&self, group: &GroupName) -> bool {
        self.client.as_ref().is_some_and(|client| client.committed_for.lock().as_ref() == Some(group))
    }

    /// Notes that the caller has committed offsets for `group` without being a member.
    pub fn note_commit(&self, group: GroupName) {
        if let Some(client) = &self.client {
            *client.committed_for.lock() = Some(group);
        }
    }

    /// For one request for messages. The caller stays listed between its requests, until it disconnects.
    pub fn polls_queue(&self, queue: &GroupName, queue_id: u64) -> Receiving {
        self.receiving(queue, queue_id, true)
    }

    /// For a consumer to which messages are pushed. It is listed until the result is dropped.
    pub fn subscribes_to_queue(&self, queue: &GroupName, queue_id: u64) -> Receiving {
        self.receiving(queue, queue_id, false)
    }

    fn receiving(&self, queue: &GroupName, queue_id: u64, polls: bool) -> Receiving {
        let listed = self.client.clone().map(|client| {
            let (user, credential) = (self.principal.name().to_owned(), self.principal.credential().cloned());
            let worker = Worker { queue: queue.clone(), queue_id, user, credential };
            let new = Receives { running: 0, last: Instant::now() };
            client.receives.lock().entry(worker.clone()).or_insert(new).running += 1;
            (client, worker)
        });
        Receiving { listed, polls }
    }
}

impl Drop for Receiving {
    fn drop(&mut self) {
        let Some((client, worker)) = &self.listed else { return };
        let mut all = client.receives.lock();
        let stays = self.polls && all.len() <= MAX_REMEMBERED_QUEUES;
        let Some(receives) = all.get_mut(worker) else { return };
        receives.running -= 1;
        receives.last = Instant::now();
        if receives.running == 0 && !stays {
            all.remove(worker);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::deadline::Deadline;

    fn connect(clients: &Clients) -> (Arc<Client>, RequestContext) {
        let client = clients.open(ListenerName("test"), &ConnectionInfo::default());
        (client.clone(), RequestContext { client: Some(client), ..RequestContext::system(Deadline::NONE) })
    }

    #[tokio::test(start_paused = true)]
    async fn a_polling_worker_is_listed_until_it_is_idle_for_long_or_disconnects() {
        let (clients, jobs) = (Clients::default(), GroupName::new("jobs").unwrap());
        let idle =
            |id: u64| clients.workers(&jobs, id).iter().map(|w| w.idle_ms.unwrap()).collect::<Vec<_>>();
        let (client, ctx) = connect(&clients);
        let request = ctx.polls_queue(&jobs, 1);
        tokio::time::advance(WORKER_IDLE).await;
        assert_eq!(idle(1), [0]);
        assert!(idle(2).is_empty(), "a later queue with the same name");
        drop(request);
        tokio::time::advance(Duration::from_secs(3)).await;
        assert_eq!(idle(1), [3_000]);
        tokio::time::advance(WORKER_IDLE).await;
        assert!(idle(1).is_empty());
        drop(ctx.polls_queue(&jobs, 1));
        clients.close(&client);
        assert!(idle(1).is_empty());
    }

    #[test]
    fn a_subscriber_is_listed_until_its_last_consumer_ends() {
        let (clients, jobs) = (Clients::default(), GroupName::new("jobs").unwrap());
        let (_, ctx) = connect(&clients);
        let (first, second) = (ctx.subscribes_to_queue(&jobs, 1), ctx.subscribes_to_queue(&jobs, 1));
        drop(first);
        assert_eq!(clients.workers(&jobs, 1).len(), 1);
        drop(second);
        assert!(clients.workers(&jobs, 1).is_empty());
    }

    #[test]
    fn a_client_keeps_its_first_name_within_the_limit() {
        let clients = Clients::default();
        let (client, _) = connect(&clients);
        for name in ["", &"€".repeat(100), "later"] {
            client.set_name(name);
        }
        assert_eq!(clients.connections()[0].name, "€".repeat(42));
    }

    #[test]
    fn a_connection_has_a_row_for_each_user() {
        let clients = Clients::default();
        let users = || clients.connections().into_iter().map(|row| row.user).collect::<Vec<_>>();
        let (client, _) = connect(&clients);
        assert_eq!(users(), [""]);
        for name in ["bob", "alice", "bob"] {
            client.add_user(name, None);
        }
        assert_eq!(users(), ["alice", "bob"]);
        client.mark_as_broker();
        assert_eq!(users(), ["system:broker"]);
    }
}
