//! The records of the transactions topic, described in `docs/formats/transactions.md`. The last record of a key counts.

use serde::{Serialize, de::DeserializeOwned};

use crate::{Entry, TransactionalId};

/// The first byte of every key and value.
const VERSION: u8 = 1;

/// The state of one transactional id from here on.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Record {
    /// The key.
    pub id: TransactionalId,
    /// `None` forgets the id.
    pub entry: Option<Entry>,
}

/// Why stored bytes cannot be read or written.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid transaction state: {0}")]
pub struct FormatError(pub(crate) String);

/// A version byte, then postcard.
///
/// # Errors
/// The value cannot be serialised.
pub fn to_bytes(value: &impl Serialize) -> Result<Vec<u8>, FormatError> {
    postcard::serialize_with_flavor(value, vec![VERSION]).map_err(|e| FormatError(e.to_string()))
}

/// The reverse of [`to_bytes`].
///
/// # Errors
/// The version is unknown, or the bytes are not exactly one value.
pub fn from_bytes<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, FormatError> {
    match bytes.split_first() {
        Some((&VERSION, rest)) => match postcard::take_from_bytes(rest) {
            Ok((value, [])) => Ok(value),
            Ok((_, more)) => Err(FormatError(format!("{} bytes follow the value", more.len()))),
            Err(e) => Err(FormatError(e.to_string())),
        },
        Some((version, _)) => Err(FormatError(format!("version {version} is unknown"))),
        None => Err(FormatError("it is empty".into())),
    }
}

impl Record {
    /// Its key and value.
    ///
    /// # Errors
    /// As [`to_bytes`].
    pub fn encode(&self) -> Result<(Vec<u8>, Option<Vec<u8>>), FormatError> {
        Ok((to_bytes(&self.id)?, self.entry.as_ref().map(to_bytes).transpose()?))
    }

    /// Reads a key and a value.
    ///
    /// # Errors
    /// As [`from_bytes`].
    pub fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Self, FormatError> {
        Ok(Self { id: from_bytes(key)?, entry: value.map(from_bytes).transpose()? })
    }

    /// Its approximate size in bytes.
    #[must_use]
    pub fn size(&self) -> usize {
        let transaction = self.entry.as_ref().and_then(|entry| entry.transaction.as_ref());
        let participants =
            transaction.iter().flat_map(|t| &t.participants).map(|participant| match participant {
                crate::Participant::Partition(_) => 12,
                crate::Participant::Group(group) => 4 + group.as_str().len(),
            });
        256 + self.id.as_str().len() + participants.sum::<usize>()
    }
}
