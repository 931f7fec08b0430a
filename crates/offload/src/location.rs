//! Where a store is: a bucket with a prefix, or a folder.

use std::{
    fmt,
    path::{Component, PathBuf},
    str::FromStr,
};

use crate::StoreError;

const MAX_LEN: usize = 768;
const EXPECTED: &str = "expected s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or a folder";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Service {
    S3,
    Gcs,
    Azure,
    #[cfg(feature = "test-util")]
    Memory,
}

impl Service {
    const ALL: &'static [(Self, &'static str)] = &[
        (Self::S3, "s3"),
        (Self::Gcs, "gs"),
        (Self::Azure, "az"),
        #[cfg(feature = "test-util")]
        (Self::Memory, "memory"),
    ];

    /// The services that text may name. A development build has the store in memory too, but only a test can create one.
    fn nameable() -> impl Iterator<Item = &'static (Self, &'static str)> {
        Self::ALL.iter().filter(|(service, _)| match service {
            Self::S3 | Self::Gcs | Self::Azure => true,
            #[cfg(feature = "test-util")]
            Self::Memory => crate::backend::memory::has_stores(),
        })
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Place {
    /// The prefix has no slash at either end, and may be empty.
    Bucket { service: Service, name: String, prefix: String },
    /// An absolute path.
    Folder(PathBuf),
}

/// The parsed form of `s3://bucket/prefix`, `gs://bucket/prefix`, `az://container/prefix`, `file:///path` or a folder's path.
/// Its text is normalised, and a folder's path is absolute.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Location(pub(crate) Place);

impl Location {
    /// Whether the two are the same, or one is inside the other.
    #[must_use]
    pub fn overlaps(&self, other: &Self) -> bool {
        let text = |location: &Self| format!("{}/", location.to_string().trim_end_matches('/'));
        let (a, b) = (text(self), text(other));
        a.starts_with(&b) || b.starts_with(&a)
    }
}

impl FromStr for Location {
    type Err = StoreError;

    fn from_str(text: &str) -> Result<Self, StoreError> {
        if text.is_empty() || text.len() > MAX_LEN {
            return Err(StoreError::Config(format!("{EXPECTED}, of 1 to {MAX_LEN} bytes")));
        }
        // The text is not repeated in these errors, because a URL with a query or a user name may hold a secret.
        let refuse = |why: &str| StoreError::Config(why.to_owned());
        let (scheme, rest) = match text.split_once("://") {
            None if Service::nameable().any(|(_, scheme)| text.starts_with(&format!("{scheme}:"))) => {
                return Err(refuse(EXPECTED));
            }
            None => return folder(text),
            Some(("file", path)) if path.starts_with('/') => return folder(path),
            Some(("http" | "https", _)) => {
                return Err(refuse(&format!("{EXPECTED}; give the URL of a server as offload-endpoint")));
            }
            Some(parts) => parts,
        };
        let &(service, _) =
            Service::nameable().find(|(_, s)| *s == scheme).ok_or_else(|| refuse(EXPECTED))?;
        let (name, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        let plain = |part: &str| {
            !matches!(part, "" | "." | "..")
                && part.bytes().all(|b| b.is_ascii_alphanumeric() || b"._-=".contains(&b))
        };
        if !plain(name) {
            return Err(refuse("the bucket name must consist of letters, digits, '.', '_' and '-'"));
        }
        let prefix = prefix.trim_matches('/');
        if !prefix.is_empty() && !prefix.split('/').all(plain) {
            return Err(refuse(
                "each part of the prefix must consist of letters, digits, '.', '_', '-' and '=', and must not be '.' or '..'",
            ));
        }
        Ok(Self(Place::Bucket { service, name: name.to_owned(), prefix: prefix.to_owned() }))
    }
}

fn folder(path: &str) -> Result<Location, StoreError> {
    let absolute =
        std::path::absolute(path).map_err(|e| StoreError::Config(format!("folder {path:?}: {e}")))?;
    let mut normal = PathBuf::new();
    for part in absolute.components() {
        match part {
            Component::ParentDir => drop(normal.pop()),
            part => normal.push(part),
        }
    }
    Ok(Location(Place::Folder(normal)))
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Place::Folder(path) => path.display().fmt(f),
            Place::Bucket { service, name, prefix } => {
                let scheme = Service::ALL.iter().find(|(s, _)| s == service).map_or("", |(_, scheme)| scheme);
                write!(f, "{scheme}://{name}{}{prefix}", if prefix.is_empty() { "" } else { "/" })
            }
        }
    }
}
