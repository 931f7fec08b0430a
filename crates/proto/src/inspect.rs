//! Lets a server look at each encoded request message before it is decoded.
//!
//! An empty item of a list takes 2 bytes on the wire and up to 150 in memory, so the size limit of a message alone does not
//! bound what decoding allocates. `build.rs` gives every server stub this codec.

use std::sync::Arc;

use bytes::Buf;
use tonic::{
    Status,
    codec::{BufferSettings, Codec, DecodeBuf, Decoder},
    codegen::http,
};
use tonic_prost::ProstCodec;

/// A check of encoded messages.
pub trait Inspect: Send + Sync {
    /// Looks at one whole message, after it has been decompressed.
    ///
    /// # Errors
    /// The status with which the request fails. The message is not decoded then.
    fn inspect(&self, message: &[u8]) -> Result<(), Status>;
}

/// An extension of an HTTP request: what inspects its messages. Without it, they are decoded unchecked.
#[derive(Clone)]
pub struct Inspector(pub Arc<dyn Inspect>);

/// A codec or a decoder that first passes each message to the request's [`Inspector`].
pub struct Inspected<C> {
    inner: C,
    inspector: Option<Inspector>,
}

impl<C> Inspected<C> {
    pub(crate) fn new(inner: C, extensions: &http::Extensions) -> Self {
        Self { inner, inspector: extensions.get::<Inspector>().cloned() }
    }
}

/// The server's codec for a request with these extensions, whose method takes `Q` and returns `R`.
#[must_use]
pub fn codec<R, Q>(extensions: &http::Extensions) -> Inspected<ProstCodec<R, Q>> {
    Inspected::new(ProstCodec::default(), extensions)
}

impl<C: Codec> Codec for Inspected<C> {
    type Encode = C::Encode;
    type Decode = C::Decode;
    type Encoder = C::Encoder;
    type Decoder = Inspected<C::Decoder>;

    fn encoder(&mut self) -> Self::Encoder {
        self.inner.encoder()
    }

    fn decoder(&mut self) -> Self::Decoder {
        Inspected { inner: self.inner.decoder(), inspector: self.inspector.clone() }
    }
}

impl<D: Decoder<Error = Status>> Decoder for Inspected<D> {
    type Item = D::Item;
    type Error = Status;

    fn decode(&mut self, buf: &mut DecodeBuf<'_>) -> Result<Option<D::Item>, Status> {
        if let Some(Inspector(inspector)) = &self.inspector {
            // tonic gathers a message in one buffer, so the first chunk is all of it.
            inspector.inspect(buf.chunk())?;
        }
        self.inner.decode(buf)
    }

    fn buffer_settings(&self) -> BufferSettings {
        self.inner.buffer_settings()
    }
}
