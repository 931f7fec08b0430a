//! A batch that a mirror cannot copy.

use tidemill_types::Offset;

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
