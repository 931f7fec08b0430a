//! Reads each ledger from the bookies while they have it, and from its object otherwise.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use futures::{FutureExt, future::BoxFuture};
use parking_lot::Mutex;
use tidemill_ledger::{EntryHead, LedgerReader, ReadError};
use tidemill_offload::ObjectReader;
use tidemill_types::{EntryId, EntryRun, LedgerId, LedgerRecord, PackedRun, PartitionId};

use super::{Tier, TierError, lookup::Location};
use crate::source::{BookieSource, LedgerSource, ReadHandle, Window};

pub(crate) struct TieredSource {
    pub(crate) bookies: BookieSource,
    pub(crate) tier: Arc<Tier>,
}

impl LedgerSource for TieredSource {
    fn open_up_to(&self, record: LedgerRecord, last: EntryId) -> Arc<dyn ReadHandle> {
        if self.tier.bucket.is_none() && !record.is_tier_only() {
            return self.bookies.open_up_to(record, last);
        }
        // A rebuild adds gaps while brokers run, with or without a bucket.
        if record.is_gap()
            || self.tier.bucket.as_ref().is_some_and(|bucket| bucket.config.lost_ledgers.contains(&record.id))
        {
            return Arc::new(super::lost::LostLedger::new(
                self.tier.clone(),
                record.partition,
                record.id,
                last,
            ));
        }
        Arc::new(Handle {
            tier: self.tier.clone(),
            partition: record.partition,
            ledger: record.id,
            last,
            tier_only: AtomicBool::new(record.is_tier_only()),
            bookies: self.bookies.0.reader_up_to(record, last),
            object: Mutex::default(),
            failure_logged: AtomicBool::new(false),
        })
    }
}

struct Handle {
    tier: Arc<Tier>,
    partition: PartitionId,
    ledger: LedgerId,
    last: EntryId,
    bookies: LedgerReader,
    /// The bookies are known not to have it. This never changes back.
    tier_only: AtomicBool,
    object: Mutex<Option<Arc<Object>>>,
    /// Consumers retry, so only the first failed read of the object is logged.
    failure_logged: AtomicBool,
}

struct Object {
    reader: ObjectReader,
    /// The object of the next ledger, until its prefetch has started.
    next: Mutex<Option<ObjectReader>>,
}

impl Object {
    async fn read_heads(&self, from: EntryId, to: EntryId) -> Result<Vec<EntryHead>, TierError> {
        let heads = self.reader.read_heads(from, to).await?;
        Ok(heads.into_iter().map(|(header, envelope)| EntryHead { header, envelope }).collect())
    }

    /// Prefetches the next ledger if a read of `from..=to` is near the end of this one.
    fn prefetch_next(&self, from: EntryId, to: EntryId) {
        // A read of a single entry is a lookup, after which nobody continues into the next ledger.
        if to > from
            && self.reader.is_near_end(from)
            && let Some(next) = self.next.lock().take()
        {
            next.prefetch();
        }
    }
}

impl Handle {
    /// O6: no answer of a bookie is final before the metadata was read again, and a missing object never means lost records.
    async fn read_either<T, B, O>(
        &self,
        from: EntryId,
        from_bookies: B,
        from_object: impl Fn(Arc<Object>) -> O,
    ) -> Result<T, ReadError>
    where
        B: Future<Output = Result<T, ReadError>>,
        O: Future<Output = Result<T, TierError>>,
    {
        let ledger = self.ledger;
        if from < EntryId::FIRST || from > self.last {
            return Err(ReadError::OutOfRange { ledger, entry: from, last: self.last });
        }
        let mut bookie_error = None;
        if !self.tier_only.load(Ordering::Relaxed) {
            match from_bookies.await {
                Ok(read) => return Ok(read),
                Err(error) => bookie_error = Some(error),
            }
        }
        let _wait = self.tier.waits.begin(self.partition);
        let known = self.object.lock().clone();
        let failed = match known {
            Some(object) => match from_object(object).await {
                Ok(read) => return Ok(read),
                Err(error) => Some(error),
            },
            None => None,
        };
        let result = match (self.find_object().await, failed) {
            (Ok(None), _) => return Err(bookie_error.unwrap_or(ReadError::Unknown { ledger, entry: from })),
            // The next read uses the location that was just found.
            (Ok(Some(_)), Some(error)) | (Err(error), _) => Err(error),
            (Ok(Some(object)), None) => from_object(object).await,
        };
        result.map_err(|error| match error {
            TierError::Changed => ReadError::Deleted(ledger),
            TierError::Meta(error) => ReadError::Meta(error),
            error => {
                self.tier.counters.read_failures.fetch_add(1, Ordering::Relaxed);
                if !self.failure_logged.swap(true, Ordering::Relaxed) {
                    tracing::warn!(partition = %self.partition, %ledger, %error, "cannot read an offloaded ledger");
                }
                ReadError::Store { ledger, why: error.to_string() }
            }
        })
    }

    /// Reads the metadata. `None` if the ledger is not offloaded.
    async fn find_object(&self) -> Result<Option<Arc<Object>>, TierError> {
        let (segment, tier_only, next) = match self.tier.locate(self.partition, self.ledger).await? {
            Location::Gone => return Err(TierError::Changed),
            Location::Bookies => return Ok(None),
            // A manifest has no entries. Reading it as an empty ledger would skip its records.
            Location::Object { segment, .. } if segment.manifest.is_some() => {
                return Err(TierError::Manifest(segment.object.id, "it was opened as a ledger".to_owned()));
            }
            Location::Object { segment, tier_only, next } => (segment, tier_only, next),
        };
        let bucket = self.tier.bucket()?;
        let object = Arc::new(Object {
            reader: bucket.reader(self.partition, &segment),
            next: Mutex::new(next.map(|next| bucket.reader(self.partition, &next))),
        });
        *self.object.lock() = Some(object.clone());
        self.tier_only.fetch_or(tier_only, Ordering::Relaxed);
        Ok(Some(object))
    }
}

impl ReadHandle for Handle {
    fn ledger(&self) -> LedgerId {
        self.ledger
    }

    fn last_entry(&self) -> EntryId {
        self.last
    }

    fn read_range(
        &self,
        from: EntryId,
        to: EntryId,
        max_bytes: usize,
    ) -> BoxFuture<'_, Result<EntryRun, ReadError>> {
        let to = to.max(from).min(self.last);
        let from_object = move |object: Arc<Object>| async move {
            let entries = object.reader.read_range(from, to, max_bytes).await?;
            object.prefetch_next(from, to);
            Ok(entries)
        };
        self.read_either(from, self.bookies.read_range(from, to, max_bytes), from_object).boxed()
    }

    fn read_packed(
        &self,
        from: EntryId,
        to: EntryId,
        max_bytes: usize,
    ) -> BoxFuture<'_, Result<PackedRun, ReadError>> {
        let to = to.max(from).min(self.last);
        let from_object = move |object: Arc<Object>| async move {
            let run = object.reader.read_packed(from, to, max_bytes).await?;
            object.prefetch_next(from, to);
            Ok(run)
        };
        self.read_either(from, self.bookies.read_packed(from, to, max_bytes), from_object).boxed()
    }

    fn read_heads(&self, from: EntryId, to: EntryId) -> BoxFuture<'_, Result<Vec<EntryHead>, ReadError>> {
        let to = to.max(from).min(self.last);
        let from_object = move |object: Arc<Object>| async move { object.read_heads(from, to).await };
        self.read_either(from, self.bookies.read_heads(from, to), from_object).boxed()
    }

    fn read_window(
        &self,
        from: EntryId,
        to: EntryId,
        max_bytes: usize,
    ) -> BoxFuture<'_, Result<Window, ReadError>> {
        let to = to.max(from).min(self.last);
        // The bodies are in the block that is cached for the headers, and a range read would download further blocks.
        let from_object =
            move |object: Arc<Object>| async move { object.read_heads(from, to).await.map(Window::Heads) };
        self.read_either(from, self.bookies.read_window(from, to, max_bytes), from_object).boxed()
    }
}
