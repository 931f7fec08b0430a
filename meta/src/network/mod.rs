//! Raft between members, over gRPC (`proto/tidemill/raft/v1/raft.proto`).

mod book;
mod client;
mod codec;
mod server;
mod snapshot;

pub(crate) use self::{
    book::AddressBook,
    client::{Network, RESPONSE_TIMEOUT},
    codec::MAX_MESSAGE,
    server::RaftService,
};
#[cfg(feature = "test-util")]
pub(crate) use self::{
    codec::{decode, encode},
    snapshot::Head,
};
