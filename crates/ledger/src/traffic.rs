//! Counts the bytes that stay in this process's zone, and those that leave it.

use std::{fmt::Debug, sync::Arc};

use crate::{core::ReadAnswer, transport::ReadItem};

/// Where another member is, as seen from this one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Locality {
    /// In the same zone.
    SameZone,
    /// In another zone.
    CrossZone,
    /// At least one of the two has no zone.
    Unknown,
}

impl Locality {
    /// Compares the names of two zones. An empty name is unknown.
    #[must_use]
    pub fn between(own: &str, other: &str) -> Self {
        if own.is_empty() || other.is_empty() {
            Self::Unknown
        } else if own == other {
            Self::SameZone
        } else {
            Self::CrossZone
        }
    }
}

/// Why entries are exchanged with a bookie.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Traffic {
    /// A writer sends them to each replica.
    Write,
    /// A reader receives them from one replica.
    Read,
    /// A recovery reads them from all replicas, and writes them back.
    Recovery,
}

/// Receives the size of the entries that are exchanged with bookies. It is called on the data path and must not block.
pub trait TrafficMeter: Debug + Send + Sync + 'static {
    /// Adds `bytes` of encoded entries.
    fn count(&self, traffic: Traffic, locality: Locality, bytes: usize);
}

/// Counts one kind of traffic with one bookie.
pub(crate) struct BookieMeter {
    pub(crate) meter: Option<Arc<dyn TrafficMeter>>,
    pub(crate) traffic: Traffic,
    pub(crate) locality: Locality,
}

impl BookieMeter {
    pub(crate) fn add(&self, bytes: usize) {
        if let Some(meter) = &self.meter {
            meter.count(self.traffic, self.locality, bytes);
        }
    }

    pub(crate) fn add_response(&self, items: &[ReadItem]) {
        let size = |(_, answer): &ReadItem| match answer {
            ReadAnswer::Found(bytes) => bytes.len(),
            ReadAnswer::Negative(_) | ReadAnswer::Unknown(_) => 0,
        };
        self.add(items.iter().map(size).sum());
    }
}
