//! A broker's copy of one of the quorum's tables whose rows the watch does not carry.
//!
//! The copy is read when the quorum announces a new version, and polled while it announces none. It stays in use while the quorum
//! is unreachable.

#[cfg(test)]
mod tests;

use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tidemill_meta_client::MetaClient;
use tidemill_metadata::FollowedTable;
use tidemill_runtime::background::{Background, Next};
use tidemill_types::meta::{ControlAnswer, ControlQuery};
use tokio::{sync::watch, time::Instant};

use crate::{deadline::Deadline, error::RequestError};

/// What differs between the tables.
pub trait Table: Send + Sync {
    /// What the broker keeps of the table.
    type Copy: Default + Send + Sync;
    /// The table's name in the quorum's announcements.
    const ID: FollowedTable;
    /// Its name in errors, and that of its background task.
    const NAME: &'static str;
    /// The time between polls, which is also the least time between the reads that announcements cause.
    const INTERVAL: Duration = Duration::from_secs(1);
    /// The longest wait for one page.
    const PAGE_TIMEOUT: Duration = Duration::from_secs(20);

    /// Reads the table with [`read_pages`], and changes `copy` if it differs. Calls never overlap, but can be cancelled.
    fn update(
        &self,
        copy: &watch::Sender<Self::Copy>,
    ) -> impl Future<Output = Result<(), RequestError>> + Send;
}

/// What follows a page.
pub enum Page {
    /// The query for the next page.
    Next(ControlQuery),
    /// This page was the last.
    Last,
    /// The response is not a page of this table.
    Unexpected,
}

/// Sends `query` and the queries that `apply` returns, until the last page.
pub async fn read_pages<T: Table>(
    quorum: &MetaClient,
    mut query: ControlQuery,
    mut apply: impl FnMut(ControlAnswer) -> Page + Send,
) -> Result<(), RequestError> {
    let action = format!("read the {}", T::NAME);
    loop {
        let read = Deadline::within(T::PAGE_TIMEOUT).bound(quorum.control_query(query)).await;
        let read = read.map_err(|_| RequestError::not_ready(&format!("it cannot {action}")))?;
        match apply(read.map_err(|error| RequestError::quorum(&action, &error))?.0) {
            Page::Next(next) => query = next,
            Page::Last => return Ok(()),
            Page::Unexpected => return Err(RequestError::unexpected_response(&action)),
        }
    }
}

/// The latest read of a table.
#[derive(Default)]
struct Read {
    began: Option<Instant>,
    error: Option<RequestError>,
}

/// Keeps the copy of a [`Table`] current.
pub struct Follower<T: Table> {
    pub(crate) table: T,
    copy: watch::Sender<T::Copy>,
    /// When the latest successful read began.
    current_at: Mutex<Option<Instant>>,
    /// It is locked during a read, so that an older result never replaces a newer one.
    last_read: tokio::sync::Mutex<Read>,
}

impl<T: Table> Follower<T> {
    /// Starts with an empty copy.
    pub fn new(table: T) -> Self {
        Self { table, copy: Default::default(), current_at: Mutex::default(), last_read: Default::default() }
    }

    /// The table as it was last read. It cannot show that something is absent. Hold it briefly, because updates wait for it.
    pub fn cached(&self) -> watch::Ref<'_, T::Copy> {
        self.copy.borrow()
    }

    /// Wakes whenever the copy has changed.
    pub fn subscribe(&self) -> watch::Receiver<T::Copy> {
        self.copy.subscribe()
    }

    /// Changes the copy without the quorum.
    pub(crate) fn modify(&self, change: impl FnOnce(&mut T::Copy)) {
        self.copy.send_modify(change);
    }

    /// Whether the copy has every change that was acknowledged before `since`.
    pub(crate) fn is_current(&self, since: Instant) -> bool {
        *self.current_at.lock() > Some(since)
    }

    /// Makes the copy current as of `since`. Callers share any read that began after that, and start one no sooner than
    /// `spacing` after the previous one.
    pub(crate) fn refresh(
        &self,
        since: Instant,
        spacing: Duration,
    ) -> BoxFuture<'_, Result<(), RequestError>> {
        Box::pin(async move {
            while !self.is_current(since) {
                let mut last = self.last_read.lock().await;
                if self.is_current(since) {
                    break;
                }
                if let Some(error) = last.error.as_ref().filter(|_| last.began > Some(since)) {
                    return Err(error.clone());
                }
                let now = Instant::now();
                if let Some(start) = last.began.map(|began| began + spacing).filter(|start| *start > now) {
                    drop(last);
                    tokio::time::sleep_until(start).await;
                    continue;
                }
                *last = Read { began: Some(now), error: None };
                self.table.update(&self.copy).await.inspect_err(|error| last.error = Some(error.clone()))?;
                *self.current_at.lock() = Some(now);
                break;
            }
            Ok(())
        })
    }

    /// Follows the table until the broker stops.
    pub fn run<'a>(&'a self, background: &Background, quorum: &MetaClient) -> BoxFuture<'a, ()> {
        self.follow(background, quorum.table_version(T::ID))
    }

    fn follow<'a>(
        &'a self,
        background: &Background,
        version: watch::Receiver<Option<u64>>,
    ) -> BoxFuture<'a, ()> {
        let task = background.task(T::NAME).on_change(version.clone());
        task.every(T::INTERVAL).min_pause(T::INTERVAL).run(move || {
            let next = if version.borrow().is_some() { Next::Idle } else { Next::Interval };
            async move { self.refresh(Instant::now(), Duration::ZERO).await.map(|()| next) }
        })
    }
}
