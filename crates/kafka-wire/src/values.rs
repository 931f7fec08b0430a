//! The types of fields. `Option` is the nullable form of a type; a null in any other field is read as empty.

use bytes::Bytes;

use crate::{Code, DecodeError, Reader, Writer, reader::MAX_STRING};

/// A value with a wire encoding.
pub trait Wire {
    /// Decodes it in the reader's version.
    ///
    /// # Errors
    /// The bytes are not such a value.
    fn read(r: &mut Reader) -> Result<Self, DecodeError>
    where
        Self: Sized;

    /// Encodes it in the writer's version.
    fn write(&self, w: &mut Writer);
}

/// A topic id.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Uuid(pub u128);

/// A structure that may be null.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Nullable<T>(pub Option<T>);

impl<T: Wire> Wire for Nullable<T> {
    fn read(r: &mut Reader) -> Result<Self, DecodeError> {
        Ok(Self(if i8::read(r)? < 0 { None } else { Some(T::read(r)?) }))
    }

    fn write(&self, w: &mut Writer) {
        let Some(value) = &self.0 else { return (-1_i8).write(w) };
        1_i8.write(w);
        value.write(w);
    }
}

/// The record batches of one partition in a fetch response. Null is read as none, and never written.
///
/// Kafka cuts the last batch off at the size limit, and that part is left out. A batch with an impossible length ends the list
/// and has no bytes, so that it affects only its own partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Records(pub Vec<RecordBatch>);

/// A record batch whose offset and epoch are set while it is encoded, so that its stored bytes can be shared.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordBatch {
    /// The offset of its first record.
    pub base_offset: i64,
    /// The epoch of the partition's leader.
    pub leader_epoch: i32,
    /// The batch from its magic byte on.
    pub rest: Bytes,
}

impl RecordBatch {
    /// Bytes before the magic byte: base offset, length and leader epoch.
    pub const PREFIX: usize = 16;
    /// The smallest [`Self::rest`] in any format: an empty message of format 0.
    const MIN_REST: usize = 10;
}

macro_rules! integers {
    ($($ty:ty),*) => {$(
        impl Wire for $ty {
            fn read(r: &mut Reader) -> Result<Self, DecodeError> {
                r.fixed().map(Self::from_be_bytes)
            }

            fn write(&self, w: &mut Writer) {
                w.put(&self.to_be_bytes());
            }
        }
    )*};
}

integers!(i8, i16, u16, i32, i64);

/// A 64-bit floating-point number. Two are equal if their bits are.
#[derive(Clone, Copy, Debug, Default)]
pub struct Float(pub f64);

impl PartialEq for Float {
    fn eq(&self, other: &Self) -> bool {
        self.0.to_bits() == other.0.to_bits()
    }
}

impl Eq for Float {}

impl Wire for Float {
    fn read(r: &mut Reader) -> Result<Self, DecodeError> {
        r.fixed().map(f64::from_be_bytes).map(Self)
    }

    fn write(&self, w: &mut Writer) {
        w.put(&self.0.to_be_bytes());
    }
}

impl Wire for bool {
    fn read(r: &mut Reader) -> Result<Self, DecodeError> {
        Ok(i8::read(r)? != 0)
    }

    fn write(&self, w: &mut Writer) {
        i8::from(*self).write(w);
    }
}

impl Wire for Code {
    fn read(r: &mut Reader) -> Result<Self, DecodeError> {
        i16::read(r).map(Self)
    }

    fn write(&self, w: &mut Writer) {
        self.0.write(w);
    }
}

impl Wire for Uuid {
    fn read(r: &mut Reader) -> Result<Self, DecodeError> {
        r.fixed().map(u128::from_be_bytes).map(Self)
    }

    fn write(&self, w: &mut Writer) {
        w.put(&self.0.to_be_bytes());
    }
}

impl Wire for Option<String> {
    fn read(r: &mut Reader) -> Result<Self, DecodeError> {
        let len = r.length(true)?;
        r.name_len = len.unwrap_or(0);
        let Some(len) = len else { return Ok(None) };
        if len > MAX_STRING {
            return Err(DecodeError::Length);
        }
        // Kafka replaces invalid UTF-8 too. Its replacement is longer, and this one keeps the length that was checked.
        let mut text = String::with_capacity(len);
        for chunk in r.take(len)?.utf8_chunks() {
            text.push_str(chunk.valid());
            text.extend(chunk.invalid().iter().map(|_| '?'));
        }
        Ok(Some(text))
    }

    fn write(&self, w: &mut Writer) {
        match self {
            Some(text) => text.write(w),
            None => w.length(None, true),
        }
    }
}

impl Wire for String {
    fn read(r: &mut Reader) -> Result<Self, DecodeError> {
        Option::<Self>::read(r).map(Option::unwrap_or_default)
    }

    fn write(&self, w: &mut Writer) {
        let len = self.floor_char_boundary(MAX_STRING);
        w.length(Some(len), true);
        w.put(&self.as_bytes()[..len]);
    }
}

impl Wire for Bytes {
    fn read(r: &mut Reader) -> Result<Self, DecodeError> {
        let len = r.length(false)?;
        r.take(len.unwrap_or(0))
    }

    fn write(&self, w: &mut Writer) {
        w.length(Some(self.len()), false);
        w.share(self);
    }
}

impl<T: Wire> Wire for Option<Vec<T>> {
    fn read(r: &mut Reader) -> Result<Self, DecodeError> {
        let Some(count) = r.count()? else { return Ok(None) };
        let mut elements = Vec::with_capacity(count);
        for _ in 0..count {
            elements.push(T::read(r)?);
        }
        Ok(Some(elements))
    }

    fn write(&self, w: &mut Writer) {
        match self {
            Some(elements) => elements.write(w),
            None => w.length(None, false),
        }
    }
}

impl<T: Wire> Wire for Vec<T> {
    fn read(r: &mut Reader) -> Result<Self, DecodeError> {
        Option::<Self>::read(r).map(Option::unwrap_or_default)
    }

    fn write(&self, w: &mut Writer) {
        w.length(Some(self.len()), false);
        for element in self {
            element.write(w);
        }
    }
}

impl Wire for Records {
    fn read(r: &mut Reader) -> Result<Self, DecodeError> {
        let len = r.length(false)?.unwrap_or(0);
        let mut r = Reader::new(r.take(len)?, 0, false);
        let mut batches = Vec::new();
        while let (Ok(base_offset), Ok(len), Ok(leader_epoch)) =
            (i64::read(&mut r), i32::read(&mut r), i32::read(&mut r))
        {
            let len = usize::try_from(len).unwrap_or(0).saturating_sub(4);
            if len < RecordBatch::MIN_REST {
                batches.push(RecordBatch { base_offset, leader_epoch, rest: Bytes::new() });
                break;
            }
            let Ok(rest) = r.take(len) else { break };
            batches.push(RecordBatch { base_offset, leader_epoch, rest });
        }
        Ok(Self(batches))
    }

    fn write(&self, w: &mut Writer) {
        w.length(Some(self.0.iter().map(|batch| RecordBatch::PREFIX + batch.rest.len()).sum()), false);
        for batch in &self.0 {
            batch.base_offset.write(w);
            i32::try_from(4 + batch.rest.len()).unwrap_or(i32::MAX).write(w);
            batch.leader_epoch.write(w);
            w.share(&batch.rest);
        }
    }
}
