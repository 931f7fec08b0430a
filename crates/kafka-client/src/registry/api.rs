//! Single requests to a registry, with retries and paging.

use std::{sync::Arc, time::Duration};

use futures::FutureExt;
use serde_json::Value;
use tidemill_auth::login::{RegistryClient, RegistryLogin};
use tidemill_memory::Charge;
use tidemill_types::schema::MAX_VERSIONS;
use tokio::sync::Semaphore;

use super::{
    Reply, Result,
    memory::{Part, ReaderMemory},
};

/// Requests in flight.
pub(super) const CONCURRENCY: usize = 8;
/// It fits the largest schema with escapes, and a long list of subjects.
const MAX_RESPONSE_BYTES: usize = 8 << 20;
/// Bytes of all pages of a list.
const MAX_LIST_BYTES: usize = 16 << 20;
/// The memory of a response, in multiples of its size: its text, and the parsed JSON.
const MEMORY_PER_BYTE: usize = 4;
/// A shorter list is taken to be complete.
const MIN_PAGE: usize = 100;
/// It doubles with every retry.
const FIRST_PAUSE: Duration = Duration::from_millis(100);

/// Connections to a registry.
pub struct Registry {
    client: RegistryClient,
    turns: Semaphore,
    pub(super) memory: Arc<ReaderMemory>,
}

/// A registry's response to one request.
pub struct Response {
    /// Its HTTP status.
    pub status: u16,
    /// Null unless it is JSON.
    pub body: Value,
    request: String,
    bytes: usize,
    pub(super) memory: Arc<Part>,
}

impl Response {
    /// The body of a success. The error leaves out the registry's message, which may repeat the credentials.
    pub fn success(self) -> Result<Value> {
        let hint = match self.status {
            200..300 if !self.body.is_null() => return Ok(self.body),
            200..300 => "the body is not JSON, so check the url",
            300..=399 => "redirects are not followed, so give the final url",
            401 => "check the credentials",
            403 => "check the user's permissions",
            404 => "check the url",
            _ => "see the registry's log",
        };
        let code =
            self.body["error_code"].as_u64().map(|code| format!(" (error {code})")).unwrap_or_default();
        Err(format!("{} returns status {}{code}; {hint}", self.request, self.status))
    }

    /// `None` if the object or the endpoint is missing, or hidden from this user.
    pub fn optional(self) -> Result<Option<Value>> {
        if matches!(self.status, 400 | 403..=405 | 422 | 501) { Ok(None) } else { self.success().map(Some) }
    }

    pub(super) fn items(self) -> Result<Vec<Value>> {
        let why = format!("{} does not return a list", self.request);
        if let Value::Array(items) = self.success()? { Ok(items) } else { Err(why) }
    }
}

impl Registry {
    /// Reads the login's files, and does not connect yet.
    ///
    /// # Errors
    /// The login or one of its files is invalid.
    pub async fn open(login: &RegistryLogin) -> Result<Self> {
        Ok(Self { client: login.open().await?, turns: Semaphore::new(CONCURRENCY), memory: Arc::default() })
    }

    /// As [`Self::open`], for a broker. What it reads is added to `charge` until it is dropped.
    pub async fn open_charged(login: &RegistryLogin, charge: Charge) -> Result<Self> {
        Ok(Self { memory: Arc::new(ReaderMemory::new(charge)), ..Self::open(login).await? })
    }

    /// The request must be safe to repeat.
    pub fn send(&self, method: &'static str, path: String, json: Option<String>) -> Reply<'_, Response> {
        Box::pin(async move {
            let (_turn, mut attempt) = (self.turns.acquire().await.map_err(|e| e.to_string())?, 0);
            loop {
                let memory = Arc::new(self.memory.part());
                let reserve = |bytes: usize| {
                    let memory = memory.clone();
                    async move { memory.reserve(bytes * MEMORY_PER_BYTE).await }.boxed()
                };
                let result =
                    self.client.send(method, &path, json.clone(), MAX_RESPONSE_BYTES, &reserve).await;
                let retries = match result {
                    Ok((429, _)) => 8,
                    Ok((500 | 502..=504, _)) => 3,
                    Ok(_) => 0,
                    Err(_) => 1,
                };
                if attempt >= retries {
                    let (status, body) = result?;
                    let (bytes, body) = (body.len(), serde_json::from_slice(&body).unwrap_or_default());
                    return Ok(Response { status, body, request: format!("{method} {path}"), bytes, memory });
                }
                tokio::time::sleep(FIRST_PAUSE * (1 << attempt)).await;
                attempt += 1;
            }
        })
    }

    /// Sends a `GET` request.
    pub fn get(&self, path: String) -> Reply<'_, Response> {
        self.send("GET", path, None)
    }

    /// A response with all pages of a list. `path` has a query.
    pub(super) fn list(&self, path: String) -> Reply<'_, Response> {
        Box::pin(async move {
            let mut first = self.get(path.clone()).await?;
            let Some(all) = first.body.as_array_mut() else { return Ok(first) };
            let mut more = all.len() >= MIN_PAGE;
            while more {
                if all.len() > MAX_VERSIONS || first.bytes > MAX_LIST_BYTES {
                    return Err(format!(
                        "GET {path} returns more than {MAX_VERSIONS} items or {MAX_LIST_BYTES} bytes"
                    ));
                }
                // The pages overlap by one item, which shows whether the list has shifted.
                let next = self.get(format!("{path}&offset={}", all.len() - 1)).await?;
                first.bytes += next.bytes;
                first.memory.count(next.bytes * MEMORY_PER_BYTE);
                let page = next.items()?;
                if page.len() > 1 && page.first() == all.last() {
                    all.extend(page.into_iter().skip(1));
                } else if page.first() == all.last() || page.contains(&all[0]) {
                    // The list has ended, or the registry ignores the offset.
                    more = false;
                } else {
                    return Err(format!("the list of GET {path} has changed between two pages; try again"));
                }
            }
            Ok(first)
        })
    }
}
