//! Ledgers in object storage: S3 and compatible stores, Google Cloud Storage, Azure Blob Storage and local folders.
//!
//! A [`Store`] is one cluster's prefix in a bucket. It writes ledgers through a [`LedgerWriter`], and holds manifests and
//! catalogs. A [`BlockCache`] reads ledgers back within a memory budget. `docs/formats/offload.md` describes the keys and the
//! objects. This crate does not decide what is uploaded or deleted.

mod backend;
mod bucket;
mod cache;
mod catalog;
mod config;
mod error;
mod format;
mod kept;
mod key;
mod location;
mod point;
mod stamp;
mod store;
mod verify;
mod write_check;
mod writer;

#[cfg(feature = "test-util")]
pub use backend::memory::{Faults, MemoryStore};
pub use bucket::{Operation, StoreStats};
pub use cache::{BlockCache, ObjectReader};
pub use catalog::{Catalog, CatalogKey};
pub use config::{Checksums, CredentialSource, StoreConfig};
pub use error::StoreError;
pub use format::{LedgerInfo, ObjectInfo, ObjectRef};
pub use kept::KeptPoint;
pub use key::{Listed, ObjectKey};
pub use location::Location;
pub use point::PointKey;
pub use stamp::Stamp;
pub use store::{Guard, Source, Store};
pub use writer::LedgerWriter;
