//! Bodies without copies: the messages that carry records travel between the transport and the
//! caller by reference, with the very bytes on the wire that the generated stubs would send and understand.
//!
//! The stubs encode a message into one buffer and gather a received one in another: two copies per hop. Here a sender
//! hands a large payload to HTTP/2 as it is (`send`), and a receiver gets slices of the frames that came in
//! (`receive`). Everything else of a call (headers, refusals) stays with the stubs: only a body is exchanged. That of a
//! request by [`Sending`] at the client and [`Receiving`] at the server, that of an answer by [`Answering`] and [`ask()`].

mod answer;
mod ask;
mod messages;
mod pieces;
mod receive;
mod rope;
mod send;
mod swap;

pub use self::{
    answer::{Answering, answer, fallible_answer},
    ask::ask,
    pieces::Pieces,
    receive::{Inbound, Receiving, gather},
    send::{NoMessages, Pieced, Sending, outbound},
};

/// Where gRPC says how a call ended.
const STATUS: tonic::codegen::http::HeaderName = tonic::codegen::http::HeaderName::from_static("grpc-status");
