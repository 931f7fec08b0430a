//! The raft log on disk: segmented, append-only, checksummed, fsynced before it answers.
//!
//! One thread does all writing, so votes, appends, truncations and purges reach the disk in the order in which raft asks
//! for them; several appends that wait share one fdatasync. Bytes: `docs/formats/raft-log.md`.

mod files;
mod format;
mod load;
mod payload;
mod reader;
#[cfg(feature = "test-util")]
mod recode;
mod store;
mod writer;

#[cfg(test)]
mod tests;

#[cfg(feature = "test-util")]
pub(crate) use self::files::{read_purged, read_vote_file, write_purged, write_vote};
#[cfg(feature = "test-util")]
pub use self::recode::log_file;
pub(crate) use self::{
    load::read_stored,
    payload::{decode_membership, encode_membership},
    store::{LogStore, VoteWrite},
};
