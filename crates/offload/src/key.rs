//! The names of objects under a cluster's prefix.

use std::fmt;

use tidemill_types::{LedgerId, PartitionId, TopicId, entry::crc32c};
use uuid::Uuid;

pub(crate) const DATA: &str = "data";

/// An object of a partition. Each key is written at most once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ObjectKey {
    /// The entries of a ledger.
    Ledger {
        /// The ledger's partition.
        partition: PartitionId,
        /// The ledger.
        ledger: LedgerId,
        /// Identifies one upload of the ledger.
        attempt: Uuid,
    },
    /// A list of offloaded ledgers that are no longer in the metadata.
    Manifest {
        /// The partition.
        partition: PartitionId,
        /// Identifies this version of the list.
        id: Uuid,
    },
}

/// An object in a listing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Listed {
    /// Its key.
    pub key: ObjectKey,
    /// Its size in bytes.
    pub size: u64,
    /// When it was written, by the store's clock, in milliseconds since the Unix epoch.
    pub modified_ms: i64,
}

/// The hash spreads partitions over the key ranges by which S3 scales.
pub(crate) fn folder_of(partition: PartitionId) -> String {
    let name = format!("{}-{}", partition.topic, partition.index);
    format!("{DATA}/{:02x}/{name}", crc32c(&[name.as_bytes()]) & 0xff)
}

impl ObjectKey {
    /// The partition that the object belongs to.
    #[must_use]
    pub fn partition(&self) -> PartitionId {
        match self {
            Self::Ledger { partition, .. } | Self::Manifest { partition, .. } => *partition,
        }
    }

    /// `None` for any name that Tidemill does not write, so that foreign objects are never listed or deleted.
    pub(crate) fn parse(path: &str) -> Option<Self> {
        let [DATA, _, partition, name] = path.split('/').collect::<Vec<_>>()[..] else { return None };
        let (topic, index) = partition.split_once('-')?;
        let partition = PartitionId { topic: TopicId(topic.parse().ok()?), index: index.parse().ok()? };
        let key = match name.strip_suffix(".ledger") {
            Some(name) => {
                let (ledger, attempt) = name.split_once('-')?;
                Self::Ledger {
                    partition,
                    ledger: LedgerId(ledger.parse().ok()?),
                    attempt: attempt.parse().ok()?,
                }
            }
            None => Self::Manifest { partition, id: name.strip_suffix(".manifest")?.parse().ok()? },
        };
        (key.to_string() == path).then_some(key)
    }
}

impl fmt::Display for ObjectKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let folder = folder_of(self.partition());
        match self {
            Self::Ledger { ledger, attempt, .. } => write!(f, "{folder}/{:020}-{attempt}.ledger", ledger.0),
            Self::Manifest { id, .. } => write!(f, "{folder}/{id}.manifest"),
        }
    }
}
