//! Uploads one ledger as one object.

use std::collections::VecDeque;

use bytes::Bytes;
use tidemill_pack::{Packed, Packer};
use tidemill_types::{Entry, EntryId, entry::crc32c};
use tokio::task::JoinHandle;

use crate::{
    LedgerInfo, ObjectInfo, ObjectRef, Operation, Store, StoreError,
    backend::Upload,
    format::{Block, Footer, MAX_FOOTER_LEN, PACKED_LEDGER_MAGIC, TRAILER_LEN},
};

/// A block ends before the entry that would take it above this size.
const BLOCK_BYTES: usize = 1 << 20;
/// 64 requests per GiB. All parts but the last have exactly this size, which some stores require.
const PART_BYTES: usize = 16 << 20;

/// Uploads a ledger. It holds at most two parts of 16 MiB: one is sent while the next is filled.
///
/// After an error the writer is unusable: abort it and start a new attempt. Dropping it aborts the upload in the background.
pub struct LedgerWriter {
    store: Store,
    info: LedgerInfo,
    last_entry: EntryId,
    packer: Box<Packer>,
    blocks: Vec<Block>,
    /// The entries of the unfinished block, and the first one's id.
    block: Vec<u8>,
    block_first: EntryId,
    /// Finished bytes that are not sent yet.
    unsent: VecDeque<Bytes>,
    unsent_len: usize,
    size: u64,
    upload: Option<Box<dyn Upload>>,
    sending: Option<JoinHandle<Result<(), StoreError>>>,
    /// Set while a call runs, so that it stays set after an error or a cancellation.
    broken: bool,
}

impl LedgerWriter {
    pub(crate) fn new(store: Store, info: LedgerInfo) -> Self {
        Self {
            store,
            info,
            last_entry: EntryId::NONE,
            packer: Box::default(),
            blocks: Vec::new(),
            block: Vec::new(),
            block_first: EntryId::FIRST,
            unsent: VecDeque::from([Bytes::from_static(PACKED_LEDGER_MAGIC)]),
            unsent_len: PACKED_LEDGER_MAGIC.len(),
            size: PACKED_LEDGER_MAGIC.len() as u64,
            upload: None,
            sending: None,
            broken: false,
        }
    }

    /// Also packs compressed batches from now on. The cluster MUST have reached [`tidemill_types::block::SERIES_LEVEL`].
    pub fn allow_series(&mut self) {
        self.packer.allow_series();
    }

    /// Adds the next entry. Waits for the rate limit and for the previous part.
    ///
    /// # Errors
    /// The store's error, or [`StoreError::Invalid`] if the entry is not the next one of the ledger.
    pub async fn append(&mut self, entry: &Entry) -> Result<(), StoreError> {
        self.append_packed(Packed::Entry(entry.clone())).await
    }

    /// As [`Self::append`], also for entries that are packed already.
    ///
    /// # Errors
    /// As [`Self::append`].
    pub async fn append_packed(&mut self, item: Packed) -> Result<(), StoreError> {
        self.begin_call()?;
        let ((ledger, first, last), next) = (item.span(), self.last_entry.next());
        if ledger != self.info.ledger || first != next {
            return Err(StoreError::Invalid(format!(
                "expected entry {next} of ledger {}, but got entry {first} of ledger {ledger}",
                self.info.ledger
            )));
        }
        let mut finished = Vec::new();
        match item {
            Packed::Entry(entry) => self.packer.push(entry, &mut finished),
            block @ Packed::Block(_) => {
                self.packer.flush(&mut finished);
                finished.push(block);
            }
        }
        self.store_all(finished).await?;
        self.last_entry = last;
        self.broken = false;
        Ok(())
    }

    async fn store_all(&mut self, items: Vec<Packed>) -> Result<(), StoreError> {
        for item in items {
            if self.block.len() + item.bytes().len() > BLOCK_BYTES {
                self.end_block().await;
                self.send_full_parts().await?;
            }
            if matches!(item, Packed::Block(_)) {
                tracing::debug!(target: "tidemill_rare", "packed entries of an object");
            }
            if self.block.is_empty() {
                self.block_first = item.span().1;
            }
            self.block.extend_from_slice(item.bytes());
        }
        Ok(())
    }

    /// Completes the object, then reads its footer back and compares it and the object's size with what was written.
    ///
    /// # Errors
    /// The store's error, or [`StoreError::Corrupt`]. The object may exist, and must not be used.
    pub async fn finish(mut self) -> Result<ObjectRef, StoreError> {
        self.begin_call()?;
        let mut finished = Vec::new();
        self.packer.flush(&mut finished);
        self.store_all(finished).await?;
        self.end_block().await;
        let (store, key) = (self.store.clone(), self.info.key());
        let (bucket, cluster) = store.writable().await?;
        let info = ObjectInfo { cluster, ledger: self.info.clone(), last_entry: self.last_entry };
        let footer = Footer { info, blocks: std::mem::take(&mut self.blocks) };
        let mut tail = footer.encode();
        let footer_len = u32::try_from(tail.len()).ok().filter(|len| *len <= MAX_FOOTER_LEN);
        let footer_len =
            footer_len.ok_or_else(|| StoreError::Invalid(format!("{key} has too many blocks")))?;
        let size = self.size + u64::from(footer_len) + TRAILER_LEN;
        let object = ObjectRef { size, footer_len, footer_crc: crc32c(&[&tail]) };
        tail.extend(object.trailer(PACKED_LEDGER_MAGIC));
        self.push(tail.into());
        self.send_full_parts().await?;
        let written = if self.upload.is_none() {
            bucket.put(&key.to_string(), self.take(self.unsent_len)).await
        } else {
            self.send_part(self.unsent_len).await?;
            self.complete().await?
        };
        // The response may have been lost after the object was stored, so the object itself decides.
        match store.footer(key, object).await {
            Ok(found) if found == footer => {
                self.upload = None;
                Ok(object)
            }
            Ok(_) => Err(StoreError::corrupt(&key.to_string(), "it differs from what was written")),
            Err(error) => Err(written.err().unwrap_or(error)),
        }
    }

    /// Discards the uploaded parts. If that fails, the bucket's lifecycle rule removes them.
    pub async fn abort(mut self) {
        if let Some(aborting) = self.aborting() {
            aborting.await;
        }
    }

    fn aborting(&mut self) -> Option<impl Future<Output = ()> + use<>> {
        let (mut upload, sending) = (self.upload.take()?, self.sending.take());
        let (store, key) = (self.store.clone(), self.info.key());
        Some(async move {
            if let Some(sending) = sending {
                sending.abort();
                let _cancelled = sending.await;
            }
            if let Err(error) = store.stats().count(Operation::Delete, upload.abort().await) {
                tracing::warn!(%key, %error, "cannot abort a multipart upload");
            }
        })
    }

    fn begin_call(&mut self) -> Result<(), StoreError> {
        if std::mem::replace(&mut self.broken, true) {
            return Err(StoreError::Invalid(format!("the upload of {} has already failed", self.info.key())));
        }
        Ok(())
    }

    async fn end_block(&mut self) {
        if self.block.is_empty() {
            return;
        }
        let mut bytes = std::mem::take(&mut self.block);
        bytes.shrink_to_fit();
        self.store.throttle(bytes.len()).await;
        // An entry has at most 66 MiB.
        let len = u32::try_from(bytes.len()).unwrap_or(u32::MAX);
        self.blocks.push(Block {
            first_entry: self.block_first,
            start: self.size,
            len,
            crc: crc32c(&[&bytes]),
        });
        self.push(bytes.into());
    }

    fn push(&mut self, bytes: Bytes) {
        self.size += bytes.len() as u64;
        self.unsent_len += bytes.len();
        self.unsent.push_back(bytes);
    }

    fn take(&mut self, mut len: usize) -> Vec<Bytes> {
        self.unsent_len -= len;
        let mut taken = Vec::new();
        while len > 0
            && let Some(mut bytes) = self.unsent.pop_front()
        {
            if bytes.len() > len {
                self.unsent.push_front(bytes.split_off(len));
            }
            len -= bytes.len();
            taken.push(bytes);
        }
        taken
    }

    /// Always leaves something, so that the last part is not empty.
    async fn send_full_parts(&mut self) -> Result<(), StoreError> {
        while self.unsent_len > PART_BYTES {
            self.send_part(PART_BYTES).await?;
        }
        Ok(())
    }

    async fn send_part(&mut self, len: usize) -> Result<(), StoreError> {
        self.wait_for_part().await?;
        let (store, part) = (self.store.clone(), self.take(len));
        let upload = match &mut self.upload {
            Some(upload) => upload,
            none => {
                let (bucket, _) = store.writable().await?;
                let key = self.info.key().to_string();
                none.insert(store.stats().count(Operation::Put, bucket.backend.start_upload(&key).await)?)
            }
        };
        let sending = upload.put_part(part);
        self.sending = Some(tokio::spawn(async move { store.stats().count_upload(len, sending.await) }));
        Ok(())
    }

    async fn wait_for_part(&mut self) -> Result<(), StoreError> {
        let Some(sending) = &mut self.sending else { return Ok(()) };
        let sent = sending.await;
        self.sending = None;
        sent.map_err(|e| StoreError::Unavailable(e.to_string()))?
    }

    /// The outer error is that of the last part, and the inner one that of the completion.
    async fn complete(&mut self) -> Result<Result<(), StoreError>, StoreError> {
        self.wait_for_part().await?;
        let Some(upload) = &mut self.upload else { return Ok(Ok(())) };
        let completed = upload.complete().await;
        if completed.is_ok() {
            self.upload = None;
        }
        Ok(self.store.stats().count(Operation::Put, completed))
    }
}

impl Drop for LedgerWriter {
    fn drop(&mut self) {
        if let (Some(aborting), Ok(runtime)) = (self.aborting(), tokio::runtime::Handle::try_current()) {
            runtime.spawn(aborting);
        }
    }
}
