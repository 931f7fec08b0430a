//! One operation per file.

mod commit;
mod copy;
mod declare;
mod delete;
mod fetch;
mod heartbeat;
mod join;
mod leave;
mod notes;
pub(crate) mod pause;
mod poll;
mod report;
mod reset;
mod resume;
mod start;
mod stream;
mod tick;
mod transaction;
mod zones;

pub use copy::NotCopied;
pub use poll::{NO_TOPICS, Poll, PollAction};
pub(crate) use report::Reports;
pub(crate) use resume::Held;
pub use start::Start;
pub use stream::StreamId;
pub use transaction::Enrolment;
pub(crate) use transaction::Guards;
pub use zones::{MAX_ZONE_BYTES, OwnerZones};
