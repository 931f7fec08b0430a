//! What a mirror leaves out or changes.

use std::{collections::BTreeSet, fmt};

use tidemill_types::Offset;

use crate::error::quoted;

/// A topic that matches a mirror's patterns, is not internal at the source, and is not copied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SkippedTopic {
    /// Its name at the source, which need not be valid here.
    pub name: String,
    /// Why it is not copied.
    pub why: String,
}

/// How the settings of a topic's copy differ from the source's.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SettingDifferences {
    /// The keys that are not copied: those that the source's topic sets itself, and those whose values are not understood.
    pub skipped: BTreeSet<String>,
    /// The keys that are copied with another value.
    pub changed: Vec<ChangedSetting>,
}

/// A setting whose value at the source is not allowed here, or has another meaning.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ChangedSetting {
    /// Its key.
    pub key: String,
    /// The source's value.
    pub source: String,
    /// The copy's value.
    pub here: String,
}

impl fmt::Display for ChangedSetting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} is {} at the source and {} here", self.key, quoted(&self.source), quoted(&self.here))
    }
}

/// A batch that cannot be copied, and has stopped its topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoppedBatch {
    /// The index of its partition.
    pub partition: u32,
    /// Its first offset that is not copied.
    pub offset: Offset,
}

impl StoppedBatch {
    /// The detail of the topic's state. The quorum stores only this text, so its beginning is a stored format.
    #[must_use]
    pub fn detail(self, why: &str) -> String {
        let Self { partition, offset } = self;
        format!(
            "partition {partition}: cannot store the batch at offset {offset}: {why}; `tidemill mirror skip` leaves it out"
        )
    }

    /// The inverse of [`Self::detail`].
    #[must_use]
    pub fn from_detail(detail: &str) -> Option<Self> {
        let (partition, rest) =
            detail.strip_prefix("partition ")?.split_once(": cannot store the batch at offset ")?;
        Some(Self {
            partition: partition.parse().ok()?,
            offset: Offset(rest.split_once(':')?.0.parse().ok()?),
        })
    }
}
