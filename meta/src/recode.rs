//! Reading and writing again what a member finds on its disk or hears from the others, for whoever tests that damaged bytes are refused and
//! never crash anybody.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use openraft::raft::{AppendEntriesRequest, TransferLeaderRequest, VoteResponse};
use serde::{Serialize, de::DeserializeOwned};
use tidemill_runtime::io::{Disk, File, SimDisk};
use tidemill_types::entry::crc32c;

pub use crate::log::log_file;
use crate::{
    identity::Identity,
    log::{read_purged, read_vote_file, write_purged, write_vote},
    machine::{SnapshotFile, read_head, write_head},
    network::{Head, decode, encode},
    types::TypeConfig,
};

/// What is read besides the log itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// Who the volume is.
    Identity,
    /// The vote.
    Vote,
    /// Up to where the log was purged.
    Purged,
    /// The head of a snapshot's file.
    Snapshot,
    /// Entries from a leader.
    Append,
    /// What a follower answers.
    Appended,
    /// A candidate that asks for a vote.
    Candidate,
    /// The answer to it.
    Voted,
    /// A leader that hands over.
    HandOver,
    /// What comes with the first piece of a snapshot.
    Install,
}

impl Format {
    /// All of them.
    pub const ALL: [Self; 10] = [
        Self::Identity,
        Self::Vote,
        Self::Purged,
        Self::Snapshot,
        Self::Append,
        Self::Appended,
        Self::Candidate,
        Self::Voted,
        Self::HandOver,
        Self::Install,
    ];
}

/// Makes the checksum right, so that what is behind it is reached.
pub fn seal(format: Format, data: &mut [u8]) {
    let at = match format {
        Format::Identity => 48,
        Format::Vote | Format::Purged => 32,
        Format::Snapshot => 52,
        _ => return,
    };
    let Some((head, rest)) = data.split_at_mut_checked(at) else { return };
    let Some((crc, behind)) = rest.split_first_chunk_mut::<4>() else { return };
    let covered = match format {
        Format::Snapshot => head.last_chunk().map_or(0, |len| u32::from_le_bytes(*len) as usize),
        _ => 0,
    };
    *crc = crc32c(&[&*head, &behind[..covered.min(behind.len())]]).to_le_bytes();
}

/// Reads the bytes and checks that what was read is written and read alike. False when they are refused.
///
/// # Errors
/// It is not.
pub fn read(format: Format, data: &[u8]) -> Result<bool, String> {
    match format {
        Format::Identity => {
            let Ok(identity) = Identity::decode(data) else { return Ok(false) };
            alike(&identity, &Identity::decode(&identity.encode())?)
        }
        Format::Vote => {
            let (disk, dir) = with_file("vote", data)?;
            let Ok(Some(vote)) = read_vote_file(&disk, &dir) else { return Ok(false) };
            write_vote(&disk, &dir, &vote).map_err(text)?;
            alike(&Some(vote), &read_vote_file(&disk, &dir).map_err(text)?)
        }
        Format::Purged => {
            let (disk, dir) = with_file("purged", data)?;
            let Ok(Some(upto)) = read_purged(&disk, &dir) else { return Ok(false) };
            write_purged(&disk, &dir, &upto).map_err(text)?;
            alike(&Some(upto), &read_purged(&disk, &dir).map_err(text)?)
        }
        Format::Snapshot => {
            let (disk, dir) = with_file("snapshot", data)?;
            let file = |name: &str| -> Result<SnapshotFile, String> {
                let path = dir.join(name);
                let file = disk.open(&path, tidemill_runtime::io::OpenMode::ReadWrite).map_err(text)?;
                let len = file.len().map_err(text)?;
                Ok(SnapshotFile { path, file, len })
            };
            let Ok((meta, _)) = read_head(&file("snapshot")?) else { return Ok(false) };
            let again = new_file(&disk, &dir.join("again"), &[])?;
            write_head(&*again, meta.last_log_id, &meta.last_membership).map_err(text)?;
            alike(&meta, &read_head(&file("again")?).map_err(text)?.0)
        }
        Format::Append => message::<AppendEntriesRequest<TypeConfig>>(data),
        Format::Appended => message::<crate::network::Appended>(data),
        Format::Candidate => message::<crate::network::Candidate>(data),
        Format::Voted => message::<VoteResponse<TypeConfig>>(data),
        Format::HandOver => message::<TransferLeaderRequest<TypeConfig>>(data),
        Format::Install => message::<Head>(data),
    }
}

fn message<T: Serialize + DeserializeOwned>(data: &[u8]) -> Result<bool, String> {
    let Ok(read) = decode::<T>(data) else { return Ok(false) };
    let bytes = encode(&read)?;
    alike(&bytes, &encode(&decode::<T>(&bytes)?)?)
}

fn alike<T: PartialEq + std::fmt::Debug>(first: &T, second: &T) -> Result<bool, String> {
    if first == second { Ok(true) } else { Err(format!("{first:?} was read, and then {second:?}")) }
}

fn text(e: impl std::fmt::Display) -> String {
    e.to_string()
}

/// A disk with one file in a folder.
fn with_file(name: &str, data: &[u8]) -> Result<(SimDisk, PathBuf), String> {
    let (disk, dir) = (SimDisk::new(1, 1 << 30), PathBuf::from("/member"));
    disk.create_dir(&dir).map_err(text)?;
    new_file(&disk, &dir.join(name), data)?;
    Ok((disk, dir))
}

fn new_file(disk: &SimDisk, path: &Path, data: &[u8]) -> Result<Arc<dyn File>, String> {
    let file = disk.create(path, 0).map_err(text)?;
    file.write_at(data, 0).map_err(text)?;
    Ok(file)
}
