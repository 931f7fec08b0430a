//! Counts the items of a request's lists before it is decoded, so that their limits also bound its memory.
//!
//! The descriptors say which fields are lists, so a new method or field is covered without a change here. The scan skips
//! everything else, such as record batches, by its length.

mod inspection;
mod limits;
mod shape;

pub(crate) use self::{inspection::Inspection, limits::MAX_PUBLISH_HEADERS, shape::Shapes};
