//! Unary calls whose message types are hidden from tonic.
//!
//! tonic's handling of a call is generic over its messages, so it would be compiled again for each of more than a hundred
//! methods. `build.rs` routes the generated stubs through this module, which leaves one copy. The messages are still encoded
//! and decoded by tonic's prost codec.

use std::any::Any;

use prost::Message;
use tonic::{
    Request, Response, Status,
    client::{Grpc, GrpcService},
    codec::{BufferSettings, Codec, DecodeBuf, Decoder, EncodeBuf, Encoder},
    codegen::{Body, BoxFuture, StdError, http::uri::PathAndQuery},
    server::UnaryService,
};
use tonic_prost::{ProstDecoder, ProstEncoder};

/// A message to send.
pub(crate) struct Outgoing(Box<dyn Encode>);

/// A message that was received.
pub(crate) struct Incoming(Box<dyn Any + Send + Sync>);

trait Encode: Send + Sync {
    fn encode_into(self: Box<Self>, buf: &mut EncodeBuf<'_>) -> Result<(), Status>;
}

impl<M: Message> Encode for M {
    fn encode_into(self: Box<Self>, buf: &mut EncodeBuf<'_>) -> Result<(), Status> {
        ProstEncoder::new(BufferSettings::default()).encode(*self, buf)
    }
}

impl Outgoing {
    fn new<M: Message + 'static>(message: M) -> Self {
        Self(Box::new(message))
    }
}

impl Incoming {
    fn decode<M: Message + Default + 'static>(buf: &mut DecodeBuf<'_>) -> Result<Option<Self>, Status> {
        let message = ProstDecoder::<M>::new(BufferSettings::default()).decode(buf)?;
        Ok(message.map(|message| Self(Box::new(message))))
    }

    fn downcast<M: 'static>(self) -> Result<M, Status> {
        match self.0.downcast() {
            Ok(message) => Ok(*message),
            Err(_) => Err(Status::internal("a message was decoded as another type than its method takes")),
        }
    }
}

/// Encodes any message, and decodes one type of message.
#[derive(Clone, Copy)]
pub(crate) struct ErasedCodec(fn(&mut DecodeBuf<'_>) -> Result<Option<Incoming>, Status>);

impl ErasedCodec {
    /// The server's codec for `method`.
    pub(crate) fn serving<Q: Message + Default + 'static>(_method: &impl UnaryService<Q>) -> Self {
        Self(Incoming::decode::<Q>)
    }
}

impl Codec for ErasedCodec {
    type Encode = Outgoing;
    type Decode = Incoming;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        *self
    }

    fn decoder(&mut self) -> Self {
        *self
    }
}

impl Encoder for ErasedCodec {
    type Item = Outgoing;
    type Error = Status;

    fn encode(&mut self, item: Outgoing, buf: &mut EncodeBuf<'_>) -> Result<(), Status> {
        item.0.encode_into(buf)
    }
}

impl Decoder for ErasedCodec {
    type Item = Incoming;
    type Error = Status;

    fn decode(&mut self, buf: &mut DecodeBuf<'_>) -> Result<Option<Incoming>, Status> {
        (self.0)(buf)
    }
}

type Handler = dyn FnMut(Request<Incoming>) -> BoxFuture<Response<Outgoing>, Status> + Send;

/// A server's method, for [`ErasedCodec::serving`].
pub(crate) struct ErasedMethod(Box<Handler>);

impl ErasedMethod {
    pub(crate) fn new<Q, R, S>(mut method: S) -> Self
    where
        Q: 'static,
        R: Message + 'static,
        S: UnaryService<Q, Response = R, Future = BoxFuture<Response<R>, Status>> + Send + 'static,
    {
        Self(Box::new(move |request| {
            let (metadata, extensions, message) = request.into_parts();
            let call = message
                .downcast()
                .map(|message| method.call(Request::from_parts(metadata, extensions, message)));
            Box::pin(async move { Ok(call?.await?.map(Outgoing::new)) })
        }))
    }
}

impl UnaryService<Incoming> for ErasedMethod {
    type Response = Outgoing;
    type Future = BoxFuture<Response<Outgoing>, Status>;

    fn call(&mut self, request: Request<Incoming>) -> Self::Future {
        (self.0)(request)
    }
}

/// A client's call.
pub(crate) async fn call<T, Q, R>(
    grpc: &mut Grpc<T>,
    request: Request<Q>,
    path: PathAndQuery,
) -> Result<Response<R>, Status>
where
    T: GrpcService<tonic::body::Body>,
    T::ResponseBody: Body + Send + 'static,
    <T::ResponseBody as Body>::Error: Into<StdError>,
    Q: Message + 'static,
    R: Message + Default + 'static,
{
    let response = grpc.unary(request.map(Outgoing::new), path, ErasedCodec(Incoming::decode::<R>)).await?;
    let (metadata, message, extensions) = response.into_parts();
    Ok(Response::from_parts(metadata, message.downcast()?, extensions))
}
