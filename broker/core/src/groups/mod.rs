//! Consumer groups. Each partition of the offsets topic has a coordinator for the groups whose names hash to it.

mod backup;
pub(crate) mod classic;
mod commit;
mod configure;
mod declare;
mod describe;
mod find;
mod grants;
pub(crate) mod host;
pub(crate) mod lag;
mod list;
mod machine;
pub(crate) mod members;
pub(crate) mod offsets_topic;
mod partition_offsets;
mod records;
mod reset;
mod routed;
mod staging;
pub(crate) mod state;
mod subscribe;
mod usage;
mod view;
