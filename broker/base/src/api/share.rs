//! Share groups: queues whose workers are members, and which lease and settle records by offset.

use std::{collections::BTreeSet, ops::RangeInclusive, time::Duration};

use bytes::Bytes;
use serde::{Deserialize, Serialize};
pub use tidemill_queue::{Action as ShareAction, SettleError as ShareSettleError};
pub use tidemill_queue::{MAX_SETTLED_RUNS, Runs};
use tidemill_types::{Offset, PartitionId, Settings, StartAt, TopicName};

use super::queue::QueueTopic;

/// A member of a share group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShareMember {
    /// Chosen by the member: 1 to 128 bytes.
    pub id: String,
    /// The name of its client.
    pub client: String,
    /// Its network address.
    pub host: String,
    /// The topics that it subscribes to, at most 256. In a heartbeat, `None` means that they have not changed.
    pub topics: Option<BTreeSet<TopicName>>,
}

/// What a member may read: every partition of its topics.
#[derive(Clone, Debug)]
pub struct ShareAssignment {
    /// The group's epoch, which is above 0.
    pub epoch: u32,
    /// Those of its topics that exist.
    pub topics: Vec<QueueTopic>,
}

/// A share group as its coordinator knows it.
#[derive(Clone, Debug)]
pub struct ShareGroup {
    /// It grows when a member joins or changes its subscription.
    pub epoch: u32,
    /// In order of ID.
    pub members: Vec<ShareMember>,
    /// The topics of its queue that exist.
    pub topics: Vec<QueueTopic>,
}

/// The configuration of a share group, which can be set before the group exists.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareConfig {
    /// Where it starts in a topic that is new to it.
    pub start_at: StartAt,
    /// The settings of its queue.
    pub settings: Settings,
}

/// Who holds leases. Only the member settles them, and they end early when its session does.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct ShareHolder {
    /// A hash of the member's ID.
    pub member: u32,
    /// Tells the sessions of one member apart.
    pub session: u32,
}

/// Asks for leases on records.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct AcquireRequest {
    /// Who asks.
    pub holder: ShareHolder,
    /// Counts the requests of the session.
    pub number: u32,
    /// Where to look. Partitions that the group does not read have no records.
    pub partitions: Vec<PartitionId>,
    /// Cut to 10 000.
    pub max_records: u32,
    /// Cut to 2 MiB. The first record is always returned.
    pub max_bytes: u32,
    /// How long to wait for the first record. Cut to 10 seconds.
    pub wait: Duration,
}

/// Leased records with consecutive offsets and the same number of deliveries.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct AcquiredBatch {
    /// Their partition.
    pub partition: PartitionId,
    /// Their offsets.
    pub offsets: RangeInclusive<u64>,
    /// Their deliveries, including this one.
    pub deliveries: u32,
    /// One record batch with exactly these records.
    pub bytes: Bytes,
}

/// What a member does with the records of one partition, by ascending ranges of offsets that do not overlap.
pub type ShareSettlements = (PartitionId, Vec<(RangeInclusive<u64>, ShareAction)>);

/// The offsets after a queue's first message in one partition that it will not deliver.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SettledOffsets {
    /// The partition.
    pub partition: PartitionId,
    /// The offsets.
    pub runs: Runs,
    /// False if there are more than were asked for.
    pub is_complete: bool,
}

/// A share group's progress in one partition.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct ShareOffset {
    /// The partition.
    pub partition: PartitionId,
    /// The first record that is not settled.
    pub start: Offset,
    /// The records that are not settled. `None` if the partition's owner did not respond.
    pub lag: Option<u64>,
}
