//! Reads the primitives of a message from a frame.

use bytes::{Buf, Bytes};

/// Maximum number of array elements in one request, over all its arrays.
pub const MAX_ELEMENTS: usize = 200_000;
/// The same for a response. The metadata of a large cluster has about seven for each partition.
const MAX_RESPONSE_ELEMENTS: usize = 10 * MAX_ELEMENTS;
/// Maximum length of a string, in bytes. Versions without compact lengths cannot express more.
pub(crate) const MAX_STRING: usize = 32_767;

/// No topic or group has a longer name, in bytes.
const MAX_NAME: usize = 249;
/// A longer name counts once for each element of the array that follows it, up to this many bytes in one message. A handler
/// copies a topic's name for each of its partitions.
const MAX_REPEATED_BYTES: usize = 8 << 20;

/// Why a frame is not a valid message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// A field or a length reaches past the end of the frame.
    #[error("the message ends inside a field")]
    Truncated,
    /// A length is below -1 or above its limit.
    #[error("a field has an invalid length")]
    Length,
    /// See [`MAX_ELEMENTS`].
    #[error("the message has more than {MAX_ELEMENTS} array elements")]
    TooManyElements,
    /// See [`Reader::limit_elements`].
    #[error(
        "the message has more than {0} array elements, which is the limit for this broker's memory-bytes"
    )]
    OverLimit(usize),
    /// A name is too long for a topic or a group, and many array elements belong to it.
    #[error("the message has too many array elements for a name of more than {MAX_NAME} bytes")]
    LongName,
}

/// A position in a frame.
#[derive(Debug)]
pub struct Reader {
    rest: Bytes,
    pub(crate) version: i16,
    pub(crate) flexible: bool,
    elements: usize,
    elements_left: usize,
    max_elements: usize,
    /// The length of the latest string of the current structure, until an array follows it.
    pub(crate) name_len: usize,
    repeated_bytes: usize,
}

impl Reader {
    pub(crate) fn new(frame: Bytes, version: i16, flexible: bool) -> Self {
        Self {
            rest: frame,
            version,
            flexible,
            elements: 0,
            elements_left: MAX_ELEMENTS,
            max_elements: MAX_ELEMENTS,
            name_len: 0,
            repeated_bytes: 0,
        }
    }

    pub(crate) fn of_response(frame: Bytes, version: i16, flexible: bool) -> Self {
        let most = MAX_RESPONSE_ELEMENTS;
        Self { elements_left: most, max_elements: most, ..Self::new(frame, version, flexible) }
    }

    /// Allows fewer than [`MAX_ELEMENTS`] array elements.
    pub fn limit_elements(&mut self, max: usize) {
        self.max_elements = max;
    }

    /// The number of array elements that have been read.
    #[must_use]
    pub fn elements(&self) -> usize {
        self.elements
    }

    pub(crate) fn fixed<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        let bytes = *self.rest.first_chunk().ok_or(DecodeError::Truncated)?;
        self.rest.advance(N);
        Ok(bytes)
    }

    pub(crate) fn take(&mut self, len: usize) -> Result<Bytes, DecodeError> {
        if len > self.rest.len() {
            return Err(DecodeError::Truncated);
        }
        Ok(self.rest.split_to(len))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    fn varint(&mut self) -> Result<usize, DecodeError> {
        let mut value = 0_u64;
        for shift in [0, 7, 14, 21, 28] {
            let [byte] = self.fixed()?;
            value |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return u32::try_from(value).map(|v| v as usize).map_err(|_| DecodeError::Length);
            }
        }
        Err(DecodeError::Length)
    }

    /// The length of a string if `short`, otherwise of bytes or an array. `None` is null.
    pub(crate) fn length(&mut self, short: bool) -> Result<Option<usize>, DecodeError> {
        if self.flexible {
            return Ok(self.varint()?.checked_sub(1));
        }
        let len =
            if short { i16::from_be_bytes(self.fixed()?).into() } else { i32::from_be_bytes(self.fixed()?) };
        if len == -1 { Ok(None) } else { usize::try_from(len).map(Some).map_err(|_| DecodeError::Length) }
    }

    /// The number of elements of an array, each of which takes at least one byte. `None` is null.
    pub(crate) fn count(&mut self) -> Result<Option<usize>, DecodeError> {
        let Some(count) = self.length(false)? else { return Ok(None) };
        if count > self.rest.len() {
            return Err(DecodeError::Truncated);
        }
        self.elements_left = self.elements_left.checked_sub(count).ok_or(DecodeError::TooManyElements)?;
        self.elements += count;
        if self.elements > self.max_elements {
            return Err(DecodeError::OverLimit(self.max_elements));
        }
        let name_len = std::mem::take(&mut self.name_len);
        if name_len > MAX_NAME {
            self.repeated_bytes = self.repeated_bytes.saturating_add(count.saturating_mul(name_len));
            if self.repeated_bytes > MAX_REPEATED_BYTES {
                return Err(DecodeError::LongName);
            }
        }
        Ok(Some(count))
    }

    /// Reads the tagged fields that end a structure. `field` gets each tag with a reader of its value.
    pub(crate) fn tagged(
        &mut self,
        field: &mut dyn FnMut(usize, &mut Self) -> Result<(), DecodeError>,
    ) -> Result<(), DecodeError> {
        self.name_len = 0;
        if !self.flexible {
            return Ok(());
        }
        for _ in 0..self.varint()? {
            let (tag, len) = (self.varint()?, self.varint()?);
            let value = self.take(len)?;
            let rest = std::mem::replace(&mut self.rest, value);
            field(tag, self)?;
            self.rest = rest;
        }
        Ok(())
    }
}
