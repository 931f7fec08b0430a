//! The arguments and results of the core's operations. They are plain data. A result that is only displayed has no type
//! here: it is its protobuf message.

mod admin;
mod application_name;
mod brokers;
mod browse_queue;
mod consumer;
mod control;
mod declare;
pub mod exchanges;
mod existing;
mod fetch;
pub mod fifo;
mod group_parts;
mod groups;
mod health;
mod json;
mod messages;
mod mirror_omissions;
mod mirror_source;
mod mirror_tools;
mod mirrors;
pub mod policies;
pub mod position;
mod produce;
mod progress;
mod publisher;
mod queue;
mod redrive;
pub mod redrive_task;
pub mod schema_records;
pub mod schemas;
mod share;
pub mod share_config;
mod share_holder;
mod statistics;
mod stream;
pub mod subjects;
mod transactions;
mod transform;
mod users;

pub use tidemill_kafka_client::{
    listing::{SkippedTopic, SourceGroup, SourceOffset, SourceTopic, SourceTopics},
    schema_import,
    settings::{ChangedSetting, SettingDifferences, SourceSetting},
};
pub use tidemill_partition_log::OffsetSpec;

pub use self::{
    admin::*, application_name::*, brokers::*, browse_queue::*, consumer::*, control::*, declare::*,
    existing::*, fetch::*, group_parts::*, groups::*, health::*, json::*, messages::*, mirror_omissions::*,
    mirror_source::*, mirror_tools::*, mirrors::*, produce::*, progress::*, publisher::*, queue::*,
    redrive::*, share::*, statistics::*, stream::*, transactions::*, transform::*, users::*,
};
