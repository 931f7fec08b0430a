//! An in-memory store with fault injection. It uses tokio's clock and a seeded generator, so a simulation stays deterministic.

use std::{
    collections::BTreeMap,
    ops::Range,
    sync::{Arc, Weak},
    time::{Duration, SystemTime},
};

use bytes::Bytes;
use futures::{FutureExt, StreamExt, TryFutureExt, stream::BoxStream};
use parking_lot::Mutex;
use tidemill_types::ClusterId;

use super::{Backend, Fetched, Item, Response, Upload};
use crate::{
    Location, ObjectKey, Operation, Store, StoreError,
    location::{Place, Service},
};

static STORES: Mutex<BTreeMap<String, Weak<Mutex<State>>>> = Mutex::new(BTreeMap::new());

/// What goes wrong. Rates are per thousand requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Faults {
    /// Every request fails.
    pub down: bool,
    /// Added to every request.
    pub latency: Duration,
    /// The request fails without an effect, as when the store throttles.
    pub fail_permille: u32,
    /// A write or deletion takes effect, but the caller gets an error.
    pub lose_response_permille: u32,
    /// A download has one bit flipped.
    pub corrupt_permille: u32,
    /// A download ends early.
    pub truncate_permille: u32,
    /// Seeds the choice of requests.
    pub seed: u64,
}

#[derive(Default)]
struct State {
    objects: BTreeMap<String, (Bytes, i64)>,
    faults: Faults,
    requests: [u64; 4],
}

impl State {
    /// SplitMix64.
    fn random(&mut self, below: usize) -> usize {
        self.faults.seed = self.faults.seed.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.faults.seed;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        usize::try_from((z ^ (z >> 31)) % below.max(1) as u64).unwrap_or(0)
    }

    fn happens(&mut self, permille: u32) -> bool {
        permille > 0 && self.random(1_000) < permille as usize
    }

    fn insert(&mut self, key: String, bytes: Bytes) {
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        self.objects.insert(key, (bytes, i64::try_from(now.as_millis()).unwrap_or(i64::MAX)));
    }
}

/// A bucket in memory. While a clone exists, the location `memory://NAME` refers to it.
#[derive(Clone)]
pub struct MemoryStore {
    name: String,
    state: Arc<Mutex<State>>,
}

/// Whether this process has ever created a store.
pub(crate) fn has_stores() -> bool {
    !STORES.lock().is_empty()
}

pub(super) fn connect(name: &str, prefix: &str) -> Result<Arc<dyn Backend>, StoreError> {
    let state = STORES.lock().get(name).and_then(Weak::upgrade);
    let state = state.ok_or_else(|| StoreError::NoBucket(format!("no in-memory store is named {name}")))?;
    let prefix = if prefix.is_empty() { String::new() } else { format!("{prefix}/") };
    Ok(Arc::new(Client { state, prefix }))
}

impl MemoryStore {
    /// An empty bucket. The name must differ from those of other tests in the process.
    #[must_use]
    pub fn named(name: &str) -> Self {
        let state = Arc::default();
        let mut stores = STORES.lock();
        stores.retain(|_, store| store.strong_count() > 0);
        stores.insert(name.to_owned(), Arc::downgrade(&state));
        Self { name: name.to_owned(), state }
    }

    /// `memory://NAME`.
    #[must_use]
    pub fn location(&self) -> Location {
        Location(Place::Bucket { service: Service::Memory, name: self.name.clone(), prefix: String::new() })
    }

    /// The whole bucket as the store of `cluster`, without a rate limit.
    #[must_use]
    pub fn store(&self, cluster: ClusterId) -> Store {
        let client = Client { state: self.state.clone(), prefix: String::new() };
        Store::on(self.location(), Arc::new(client), cluster)
    }

    /// Replaces the faults.
    pub fn set_faults(&self, faults: Faults) {
        self.state.lock().faults = faults;
    }

    /// The ledgers and manifests at the top of the bucket.
    #[must_use]
    pub fn keys(&self) -> Vec<ObjectKey> {
        self.state.lock().objects.keys().filter_map(|key| ObjectKey::parse(key)).collect()
    }

    /// Every object by name.
    #[must_use]
    pub fn objects(&self) -> BTreeMap<String, Bytes> {
        self.state.lock().objects.iter().map(|(key, (bytes, _))| (key.clone(), bytes.clone())).collect()
    }

    /// Overwrites an object, for example with a damaged copy.
    pub fn replace(&self, name: &str, bytes: Bytes) {
        self.state.lock().insert(name.to_owned(), bytes);
    }

    /// The number of requests of one kind so far.
    #[must_use]
    pub fn requests(&self, operation: Operation) -> u64 {
        self.state.lock().requests[operation as usize]
    }
}

#[derive(Clone)]
struct Client {
    state: Arc<Mutex<State>>,
    prefix: String,
}

impl Client {
    fn name(&self, key: &str) -> String {
        format!("{}{key}", self.prefix)
    }

    fn request<T: Send + 'static>(
        &self,
        operation: Operation,
        effect: impl FnOnce(&mut State) -> Result<T, StoreError> + Send + 'static,
    ) -> Response<'static, T> {
        let state = self.state.clone();
        async move {
            let latency = state.lock().faults.latency;
            if !latency.is_zero() {
                tokio::time::sleep(latency).await;
            }
            let mut state = state.lock();
            state.requests[operation as usize] += 1;
            let faults = state.faults;
            if faults.down || state.happens(faults.fail_permille) {
                return Err(StoreError::Unavailable("injected failure".to_owned()));
            }
            let result = effect(&mut state);
            if matches!(operation, Operation::Put | Operation::Delete)
                && state.happens(faults.lose_response_permille)
            {
                return Err(StoreError::Unavailable("injected loss of the response".to_owned()));
            }
            result
        }
        .boxed()
    }
}

impl Backend for Client {
    fn put<'a>(&'a self, key: &'a str, parts: Vec<Bytes>) -> Response<'a, ()> {
        let name = self.name(key);
        self.request(Operation::Put, move |state| {
            state.insert(name, parts.concat().into());
            Ok(())
        })
    }

    fn create<'a>(&'a self, key: &'a str, bytes: Bytes) -> Response<'a, ()> {
        let name = self.name(key);
        self.request(Operation::Put, move |state| {
            if !state.objects.contains_key(&name) {
                state.insert(name, bytes);
            }
            Ok(())
        })
    }

    fn start_upload<'a>(&'a self, key: &'a str) -> Response<'a, Box<dyn Upload>> {
        let upload = Multipart { client: self.clone(), key: key.to_owned(), parts: Vec::new() };
        self.request(Operation::Put, |_| Ok(Box::new(upload) as Box<dyn Upload>))
    }

    fn get<'a>(&'a self, key: &'a str, range: Option<Range<u64>>) -> Response<'a, Fetched> {
        let name = self.name(key);
        self.request(Operation::Get, move |state| {
            let (object, _) = state.objects.get(&name).ok_or_else(|| StoreError::NotFound(name.clone()))?;
            let size = object.len() as u64;
            let within = |position: u64| usize::try_from(position.min(size)).unwrap_or(usize::MAX);
            let mut bytes = range.map_or(object.clone(), |r| object.slice(within(r.start)..within(r.end)));
            if state.happens(state.faults.truncate_permille) {
                bytes.truncate(state.random(bytes.len()));
            }
            if !bytes.is_empty() && state.happens(state.faults.corrupt_permille) {
                let mut copy = bytes.to_vec();
                copy[state.random(bytes.len())] ^= 1;
                bytes = copy.into();
            }
            Ok(Fetched { bytes, size })
        })
    }

    fn list(&self, folder: &str) -> BoxStream<'static, Result<Item, StoreError>> {
        let (folder, prefix_len) = (self.name(&format!("{folder}/")), self.prefix.len());
        let listed = self.request(Operation::List, move |state| {
            let under = state.objects.iter().filter(|(name, _)| name.starts_with(&folder));
            let items = under.map(|(name, (bytes, modified_ms))| {
                Ok(Item {
                    key: name[prefix_len..].to_owned(),
                    size: bytes.len() as u64,
                    modified_ms: *modified_ms,
                })
            });
            Ok(futures::stream::iter(items.collect::<Vec<_>>()))
        });
        listed.try_flatten_stream().boxed()
    }

    fn delete(&self, keys: Vec<String>) -> Response<'_, ()> {
        let names: Vec<_> = keys.iter().map(|key| self.name(key)).collect();
        self.request(Operation::Delete, move |state| {
            for name in &names {
                state.objects.remove(name);
            }
            Ok(())
        })
    }
}

struct Multipart {
    client: Client,
    key: String,
    parts: Vec<Bytes>,
}

impl Upload for Multipart {
    fn put_part(&mut self, parts: Vec<Bytes>) -> Response<'static, ()> {
        self.parts.extend(parts);
        self.client.request(Operation::Put, |_| Ok(()))
    }

    fn complete(&mut self) -> Response<'_, ()> {
        self.client.put(&self.key, std::mem::take(&mut self.parts))
    }

    fn abort(&mut self) -> Response<'_, ()> {
        self.client.request(Operation::Delete, |_| Ok(()))
    }
}
