//! The other clients of an S3 bucket, for stores that refuse the usual form of a request. The library takes these options only
//! when a client is built.

use std::sync::{
    Arc, OnceLock,
    atomic::{AtomicBool, Ordering::Relaxed},
};

use object_store::{
    Error, ObjectStore,
    aws::{AmazonS3Builder, Checksum},
};

use super::failure::{is_refusal, needs_checksum};
use crate::Checksums;

type Client = Arc<dyn ObjectStore>;

pub(super) struct Fallbacks {
    /// It shares the credentials of the usual client.
    builder: AmazonS3Builder,
    checksums: Checksums,
    /// Set once the store has asked for checksums.
    with_checksums: OnceLock<Client>,
    without_bulk_delete: OnceLock<Client>,
    /// Single deletions have worked after a bulk deletion was refused.
    avoids_bulk_delete: AtomicBool,
}

fn build(cell: &OnceLock<Client>, builder: impl FnOnce() -> AmazonS3Builder) -> Option<&Client> {
    if let Some(client) = cell.get() {
        return Some(client);
    }
    let built = builder().build();
    let client = built.inspect_err(|error| tracing::warn!(%error, "cannot create another S3 client")).ok()?;
    Some(cell.get_or_init(|| Arc::new(client)))
}

impl Fallbacks {
    pub(super) fn new(builder: AmazonS3Builder, checksums: Checksums) -> Self {
        Self {
            builder,
            checksums,
            with_checksums: OnceLock::new(),
            without_bulk_delete: OnceLock::new(),
            avoids_bulk_delete: AtomicBool::new(false),
        }
    }

    /// The client for uploads, if it is not the usual one.
    pub(super) fn uploader(&self) -> Option<&Client> {
        self.with_checksums.get()
    }

    /// The client with which a failed upload may succeed. All later uploads use it.
    pub(super) fn uploader_after(&self, error: &Error) -> Option<&Client> {
        if self.checksums != Checksums::Auto || !needs_checksum(error) {
            return None;
        }
        build(&self.with_checksums, || {
            tracing::info!("the bucket requires checksums, so uploads now include them");
            self.builder.clone().with_checksum_algorithm(Checksum::SHA256)
        })
    }

    /// The client for deletions, if it is not the usual one.
    pub(super) fn deleter(&self) -> Option<&Client> {
        self.without_bulk_delete.get().filter(|_| self.avoids_bulk_delete.load(Relaxed))
    }

    /// The client with which a failed bulk deletion may succeed.
    pub(super) fn deleter_after(&self, error: &Error) -> Option<&Client> {
        if !is_refusal(error) {
            return None;
        }
        build(&self.without_bulk_delete, || self.builder.clone().with_disable_bulk_delete(true))
    }

    /// Makes all later deletions use the client of [`Self::deleter_after`].
    pub(super) fn avoid_bulk_delete(&self) {
        if !self.avoids_bulk_delete.swap(true, Relaxed) {
            tracing::info!("the store refuses bulk deletions, so objects are now deleted one by one");
        }
    }
}
