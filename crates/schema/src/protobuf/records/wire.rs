//! Reads the Protobuf wire format without a schema.

use prost::encoding::WireType;

use crate::DataError;
use crate::limits::MAX_RECORD_DEPTH;

/// Why bytes are not Protobuf. It is small, so that results stay in registers.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub(super) enum Malformed {
    #[error("the data ends in the middle of a value")]
    Truncated,
    #[error("a varint is too long")]
    Varint,
    #[error("found the field number 0, which Protobuf does not allow")]
    FieldZero,
    #[error("found a wire type that Protobuf does not have")]
    WireType,
    #[error("found the end of a group that was not started")]
    GroupEnd,
    #[error("values are nested more than {MAX_RECORD_DEPTH} levels deep")]
    Depth,
}

impl From<Malformed> for DataError {
    #[cold]
    fn from(malformed: Malformed) -> Self {
        Self::new(malformed.to_string())
    }
}

type Result<T> = std::result::Result<T, Malformed>;

/// The bytes that are left to read.
#[derive(Clone, Copy)]
pub(super) struct Reader<'a>(pub(super) &'a [u8]);

impl<'a> Reader<'a> {
    #[inline]
    pub(super) fn varint(&mut self) -> Result<u64> {
        if let [byte @ ..0x80, rest @ ..] = self.0 {
            self.0 = rest;
            return Ok(u64::from(*byte));
        }
        let mut value = 0;
        for (index, &byte) in self.0.iter().enumerate() {
            if index == 9 && byte > 1 {
                return Err(Malformed::Varint);
            }
            value |= u64::from(byte & 0x7f) << (7 * index);
            if byte < 0x80 {
                self.0 = &self.0[index + 1..];
                return Ok(value);
            }
        }
        Err(Malformed::Truncated)
    }

    /// A tag or a length, for which Google's libraries read at most five bytes.
    #[inline]
    fn short_varint(&mut self) -> Result<u32> {
        let before = self.0.len();
        u32::try_from(self.varint()?).ok().filter(|_| before - self.0.len() <= 5).ok_or(Malformed::Varint)
    }

    /// The number and wire type of the next field. The fields end with the data, or with the end tag of `group`.
    #[inline]
    pub(super) fn tag(&mut self, group: Option<u32>) -> Result<Option<(u32, WireType)>> {
        if self.0.is_empty() && group.is_none() {
            return Ok(None);
        }
        let tag = self.short_varint()?;
        let number = tag >> 3;
        if number == 0 {
            return Err(Malformed::FieldZero);
        }
        let wire_type = match tag & 7 {
            0 => WireType::Varint,
            1 => WireType::SixtyFourBit,
            2 => WireType::LengthDelimited,
            3 => WireType::StartGroup,
            4 if group == Some(number) => return Ok(None),
            4 => return Err(Malformed::GroupEnd),
            5 => WireType::ThirtyTwoBit,
            _ => return Err(Malformed::WireType),
        };
        Ok(Some((number, wire_type)))
    }

    /// The bytes of the value after a tag, without its length or end tag.
    #[inline]
    pub(super) fn value(&mut self, number: u32, wire_type: WireType, depth: usize) -> Result<&'a [u8]> {
        let length = match wire_type {
            WireType::Varint => {
                let mut after = *self;
                after.varint()?;
                self.0.len() - after.0.len()
            }
            WireType::SixtyFourBit => 8,
            WireType::ThirtyTwoBit => 4,
            WireType::LengthDelimited => self.short_varint()? as usize,
            WireType::StartGroup => return self.group(number, depth),
            WireType::EndGroup => return Err(Malformed::GroupEnd),
        };
        self.0.split_off(..length).ok_or(Malformed::Truncated)
    }

    #[cold]
    fn group(&mut self, group: u32, depth: usize) -> Result<&'a [u8]> {
        if depth >= MAX_RECORD_DEPTH {
            return Err(Malformed::Depth);
        }
        let start = self.0;
        let mut length = 0;
        while let Some((number, wire_type)) = self.tag(Some(group))? {
            self.value(number, wire_type, depth + 1)?;
            length = start.len() - self.0.len();
        }
        Ok(&start[..length])
    }
}

/// The bits of a number that [`Reader::value`] has returned. No bytes stand for zero.
pub(super) fn bits(wire_type: WireType, value: &[u8]) -> u64 {
    let (width, mask) = if wire_type == WireType::Varint { (7, 0x7f) } else { (8, 0xff) };
    value.iter().rev().fold(0, |bits, byte| bits << width | u64::from(byte & mask))
}

#[inline]
pub(super) fn text(value: &[u8]) -> super::Result<&str> {
    str::from_utf8(value).map_err(|_| DataError::new("the string is not valid UTF-8"))
}
