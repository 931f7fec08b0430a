//! Why an engine does not start, and why one has stopped.

use std::{io, path::PathBuf};

use tidemill_types::{BookieId, ClusterId, ErrorCode, MemberId};

/// Why an engine does not start. Nothing was written, unless `Io` says otherwise.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// A call to the file system failed.
    #[error("{what} {path}: {source}", path = path.display())]
    Io {
        /// What was tried.
        what: &'static str,
        /// On which path.
        path: PathBuf,
        /// What the system said.
        source: io::Error,
    },
    /// Another process holds the lane.
    #[error("{path} is in use by another process: stop that process, or give this bookie another directory", path = path.display())]
    Locked {
        /// The lane folder.
        path: PathBuf,
    },
    /// A folder without a cookie that is not empty (R16).
    #[error(
        "{path} has no cookie but is not empty (found: {found}): mount the bookie's disk here, or, if the data is not needed, empty the directory to start a bookie with a new identity", path = path.display()
    )]
    NoCookie {
        /// The lane folder.
        path: PathBuf,
        /// Names found in it.
        found: String,
    },
    /// A cookie or control file that cannot be read.
    #[error("cannot decode {path} ({why}): restore the file, or empty its data directory, whose data then counts as lost", path = path.display())]
    BadFile {
        /// The file.
        path: PathBuf,
        /// Why.
        why: String,
    },
    /// The lanes belong to another cluster.
    #[error(
        "the disk belongs to cluster {found}, but this is cluster {expected}: mount the right disk, or empty the directory"
    )]
    OtherCluster {
        /// In the cookie.
        found: ClusterId,
        /// Of this process.
        expected: ClusterId,
    },
    /// The lanes belong to different bookies.
    #[error("{path} belongs to bookie {found}, but the other data directories belong to {expected}: mount only the disks of one bookie", path = path.display())]
    MixedBookies {
        /// The lane folder.
        path: PathBuf,
        /// Bookie in its cookie.
        found: BookieId,
        /// Bookie of the lanes before it.
        expected: BookieId,
    },
    /// A cookie beside the data of another lane. A boot would take that data over under a foreign identity.
    #[error(
        "the cookie in {path} is for disk {expected}, but the data next to it is from disk {found}: restore the matching cookie, or the matching control file and segments; nothing was changed", path = path.display()
    )]
    OtherLane {
        /// The lane folder.
        path: PathBuf,
        /// Lane of the control file or of a segment.
        found: MemberId,
        /// Lane of the cookie.
        expected: MemberId,
    },
    /// A whole segment in the place of another one. A boot would find nothing of its own in it, and write over it.
    #[error(
        "{path} is segment {number} of another disk or position (lane {lane}): restore the original file; nothing was changed",
        path = path.display()
    )]
    OtherSegment {
        /// The file.
        path: PathBuf,
        /// Lane in its header.
        lane: MemberId,
        /// Number in its header.
        number: u32,
    },
    /// A configuration that cannot work.
    #[error("{0}")]
    Config(String),
}

impl OpenError {
    /// The stable code that goes with it.
    #[must_use]
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Io { source, .. } if source.kind() == io::ErrorKind::StorageFull => ErrorCode::DiskFull,
            Self::Io { .. } => ErrorCode::BadDirectory,
            Self::Locked { .. }
            | Self::NoCookie { .. }
            | Self::MixedBookies { .. }
            | Self::OtherLane { .. }
            | Self::OtherSegment { .. } => ErrorCode::Conflict,
            Self::BadFile { .. } => ErrorCode::Corrupt,
            Self::OtherCluster { .. } => ErrorCode::WrongCluster,
            Self::Config(_) => ErrorCode::InvalidArgument,
        }
    }
}

impl OpenError {
    pub(crate) fn io(what: &'static str, path: impl Into<PathBuf>, source: io::Error) -> Self {
        Self::Io { what, path: path.into(), source }
    }
}

/// Why the engine stopped for good; the first reason is kept.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the storage engine stopped: {what} of {path} failed: {why}; no more writes are acknowledged. Check the disk and restart the bookie", path = path.display())]
pub struct Poison {
    /// What failed.
    pub what: &'static str,
    /// On which path.
    pub path: PathBuf,
    /// What the system said.
    pub why: String,
}
