//! What the record codecs of all formats share: their error, and the checks of their limits.

use std::fmt;

use tidemill_types::schema_framing::FramingError;

use crate::limits::{BASE_STEPS, MAX_OUTPUT_BYTES, MAX_RECORD_DEPTH, STEPS_PER_BYTE, printable};

/// Why a record does not fit a schema. Both parts are escaped and of limited length.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DataError {
    /// The field, such as `items[2].sku`. It is empty for the record as a whole.
    pub path: String,
    /// What is wrong with it.
    pub problem: String,
}

impl DataError {
    #[cold]
    pub(crate) fn new(problem: impl AsRef<str>) -> Self {
        Self::at("", problem)
    }

    pub(crate) fn at(path: impl AsRef<str>, problem: impl AsRef<str>) -> Self {
        Self { path: printable(path.as_ref()), problem: printable(problem.as_ref()) }
    }

    /// Puts a field or a map's key before the path, so that a valid record costs no path at all.
    #[cold]
    pub(crate) fn in_field(mut self, name: &str) -> Self {
        let dot = if self.path.is_empty() || self.path.starts_with('[') { "" } else { "." };
        self.path = printable(&format!("{}{dot}{}", printable(name), self.path));
        self
    }

    /// Puts a position in a list before the path.
    #[cold]
    pub(crate) fn in_item(self, index: usize) -> Self {
        self.in_field(&format!("[{index}]"))
    }
}

impl fmt::Display for DataError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.path.is_empty() {
            write!(f, "{}: ", self.path)?;
        }
        f.write_str(&self.problem)
    }
}

impl std::error::Error for DataError {}

impl From<FramingError> for DataError {
    fn from(error: FramingError) -> Self {
        Self::new(error.to_string())
    }
}

pub(crate) const TOO_MUCH_WORK: &str = "the record takes too much work for its size with this schema";

/// The work that one record may cause. A step is about as much as visiting one value.
pub(crate) struct Budget(usize);

impl Budget {
    pub(crate) fn new(input_bytes: usize) -> Self {
        Self(input_bytes.saturating_mul(STEPS_PER_BYTE).saturating_add(BASE_STEPS))
    }

    pub(crate) fn steps_left(&mut self) -> &mut usize {
        &mut self.0
    }

    /// After one failure, every further step fails too.
    #[inline]
    pub(crate) fn spend(&mut self, steps: usize) -> Result<(), DataError> {
        let left = self.0.checked_sub(steps);
        self.0 = left.unwrap_or(0);
        match left {
            Some(_) => Ok(()),
            None => Err(DataError::new(TOO_MUCH_WORK)),
        }
    }
}

/// The depth of a value inside one at `depth`.
#[inline]
pub(crate) fn deeper(depth: usize) -> Result<usize, DataError> {
    if depth >= MAX_RECORD_DEPTH {
        return Err(DataError::new(format!("values are nested more than {MAX_RECORD_DEPTH} levels deep")));
    }
    Ok(depth + 1)
}

/// Checks the size of what a conversion has written so far.
pub(crate) fn check_output(bytes: usize) -> Result<(), DataError> {
    if bytes > MAX_OUTPUT_BYTES {
        return Err(DataError::new(format!("the converted record has more than {MAX_OUTPUT_BYTES} bytes")));
    }
    Ok(())
}
