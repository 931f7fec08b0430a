//! Kind Schema: a subject of the schema registry, and its current definition.
#![allow(unreachable_pub, reason = "the derive of the schema makes copies of the types")]
#![allow(clippy::duplicated_attributes, reason = "columns of one type")]

mod cycle;
mod spec;
mod status;
mod validate;

pub use cycle::reference_cycle;
pub use spec::{ReferenceSpec, Schema, SchemaCompatibility, SchemaDeletionPolicy, SchemaFormat, SchemaSpec};
pub use status::{ReferenceStatus, SchemaStatus};
pub(crate) use validate::name_problem;
pub use validate::validate;
