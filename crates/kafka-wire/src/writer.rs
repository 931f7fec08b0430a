//! Writes the primitives of a message as a list of buffers.

use bytes::{BufMut, Bytes, BytesMut};

/// Bytes from this size on become a buffer of their own instead of being copied.
const SHARE_FROM: usize = 2 << 10;

/// A message that is being encoded.
#[derive(Debug)]
pub struct Writer {
    done: Vec<Bytes>,
    current: BytesMut,
    pub(crate) version: i16,
    pub(crate) flexible: bool,
}

impl Writer {
    pub(crate) fn new(version: i16, flexible: bool) -> Self {
        Self { done: Vec::new(), current: BytesMut::with_capacity(256), version, flexible }
    }

    pub(crate) fn put(&mut self, bytes: &[u8]) {
        self.current.extend_from_slice(bytes);
    }

    pub(crate) fn share(&mut self, bytes: &Bytes) {
        if bytes.len() < SHARE_FROM {
            return self.put(bytes);
        }
        self.done.extend([self.current.split().freeze(), bytes.clone()]);
    }

    fn varint(&mut self, mut value: usize) {
        while value >= 0x80 {
            self.current.put_u8(value.to_le_bytes()[0] | 0x80);
            value >>= 7;
        }
        self.current.put_u8(value.to_le_bytes()[0]);
    }

    /// The length of a string if `short`, otherwise of bytes or an array. `None` is null.
    pub(crate) fn length(&mut self, len: Option<usize>, short: bool) {
        match (self.flexible, short) {
            (true, _) => self.varint(len.map_or(0, |len| len + 1)),
            (false, true) => self.current.put_i16(len.map_or(-1, |len| len.try_into().unwrap_or(i16::MAX))),
            (false, false) => self.current.put_i32(len.map_or(-1, |len| len.try_into().unwrap_or(i32::MAX))),
        }
    }

    /// Writes the tagged fields that end a structure, in ascending order of their tags.
    pub(crate) fn tagged(&mut self, fields: &[(usize, &dyn crate::Wire)]) {
        if !self.flexible {
            return;
        }
        self.varint(fields.len());
        for (tag, value) in fields {
            let mut inner = Self::new(self.version, true);
            value.write(&mut inner);
            let bytes = inner.finish().concat();
            self.varint(*tag);
            self.varint(bytes.len());
            self.put(&bytes);
        }
    }

    pub(crate) fn finish(mut self) -> Vec<Bytes> {
        self.done.push(self.current.freeze());
        self.done
    }

    /// The buffers of a frame: the length, then everything that was written.
    pub(crate) fn into_frame(self) -> Vec<Bytes> {
        let mut buffers = self.finish();
        let len = i32::try_from(buffers.iter().map(Bytes::len).sum::<usize>()).unwrap_or(i32::MAX);
        buffers.insert(0, Bytes::copy_from_slice(&len.to_be_bytes()));
        buffers.retain(|buffer| !buffer.is_empty());
        buffers
    }
}
