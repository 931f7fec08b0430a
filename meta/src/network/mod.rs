//! Raft between members, over gRPC (`proto/tidemill/raft/v1/raft.proto`).

mod appended;
mod book;
mod candidate;
mod client;
mod codec;
mod server;
mod snapshot;

#[cfg(feature = "test-util")]
pub(crate) use self::{
    appended::Appended,
    candidate::Candidate,
    codec::{decode, encode},
    snapshot::Head,
};
pub(crate) use self::{
    book::AddressBook,
    client::{Network, RESPONSE_TIMEOUT},
    codec::MAX_MESSAGE,
    server::RaftService,
};
