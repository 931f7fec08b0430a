//! Reads a schema registry with Confluent's REST API, for `tidemill schema import` and for mirrors.
//!
//! It reads subject by subject. `GET /schemas` would need fewer requests, but some registries lack it, and its pages shift when
//! a version is deleted. Errors contain no secret.

mod api;
mod memory;
mod reader;
mod subject;

pub use self::{
    api::{Registry, Response},
    reader::{Index, Names, Outlines},
    subject::Outline,
};

type Result<T, E = String> = std::result::Result<T, E>;
type Reply<'a, T> = futures::future::BoxFuture<'a, Result<T>>;
