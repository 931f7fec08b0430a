//! JSON Schema, drafts 4 to 2020-12.
//!
//! The canonical form is the document with sorted keys and without white space. Regular expressions are compared as
//! text and never compiled, so any dialect is accepted and none costs time.

mod compare;
mod constraints;
pub(crate) mod document;
mod keywords;
mod model;
mod parse;
mod unions;

pub(crate) use compare::compare;
pub(crate) use model::Parsed;
pub(crate) use parse::parse;
