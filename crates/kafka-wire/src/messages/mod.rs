//! The bodies of requests and responses. Structures with the same layout are shared between APIs.

#![expect(missing_docs, reason = "the fields are those of the protocol")]

mod admin;
mod cluster;
mod consumers;
mod groups;
mod log;
mod offsets;
mod placement;
mod security;
mod share;
mod transactions;
mod users;

pub use self::{
    admin::*, cluster::*, consumers::*, groups::*, log::*, offsets::*, placement::*, security::*, share::*,
    transactions::*, users::*,
};
