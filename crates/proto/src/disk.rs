//! Conversions of a member's disk condition.

use tidemill_types::disk::DiskCondition;

use crate::meta;

impl From<DiskCondition> for meta::DiskCondition {
    fn from(condition: DiskCondition) -> Self {
        match condition {
            DiskCondition::Working => Self::Working,
            DiskCondition::Slow => Self::Slow,
            DiskCondition::Stalled => Self::Stalled,
            DiskCondition::Recovering => Self::Recovering,
        }
    }
}

impl From<meta::DiskCondition> for DiskCondition {
    fn from(condition: meta::DiskCondition) -> Self {
        match condition {
            meta::DiskCondition::Working => Self::Working,
            meta::DiskCondition::Slow => Self::Slow,
            meta::DiskCondition::Stalled => Self::Stalled,
            meta::DiskCondition::Recovering => Self::Recovering,
        }
    }
}
