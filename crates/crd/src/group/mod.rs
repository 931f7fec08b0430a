//! Kind ConsumerGroup: a consumer group of a Cluster.
#![allow(unreachable_pub, reason = "the derive of the schema makes copies of the types")]
#![allow(clippy::duplicated_attributes, reason = "columns of one type")]

mod queue;
mod queue_state;
mod report;
mod spec;
mod status;
mod validate;

pub(crate) use queue::settings as queue_settings;
pub use queue::{DedupScope, Filter, GivenUp, HeaderMatch, Overflow};
pub use queue_state::current_queue_state;
pub use report::{GroupMemory, LagBucket, REPORT_MS, STEADY_MS, Steady};
pub use spec::{
    Assignment, ConsumerGroup, ConsumerGroupSpec, Consumption, Delivery, GroupDeletionPolicy, GroupLimits,
    GroupMode, MemberPartitions, QueueStorage, Reset, Strategy,
};
pub use status::{AssignmentStatus, ConsumerGroupStatus, LastReset};
pub(crate) use validate::parse_partition;
pub use validate::{parse_position, validate};
