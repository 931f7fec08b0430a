//! Parses and compares Protobuf, Avro and JSON schemas, and validates and converts their records.
//!
//! A schema is outside input. This crate applies the [limits] before a parser sees it, and resolves names only through
//! the references that the caller passes. It does no I/O, but a large schema takes a while, so call it on a thread that
//! may block.

mod avro;
mod codec;
mod data;
mod error;
mod external;
mod finding;
mod framed;
mod identity;
mod json;
pub mod limits;
mod protobuf;
mod record_names;
mod schema;
mod unframed;

pub use codec::{Defaults, Message};
pub use data::DataError;
pub use error::SchemaError;
pub use external::external_names;
pub use finding::{Direction, Finding};
pub use identity::Identity;
pub use protobuf::{Integers, JsonMapping, is_built_in};
pub use record_names::record_names;
pub use schema::{Format, Reference, Schema};
