//! Reads a source's topics and positions for a mirror that this broker leads. The core decides what follows from them.

pub(crate) mod absences;
mod ends;
pub(crate) mod groups;
mod leader;
pub(crate) mod offsets;
mod producers;
pub(crate) mod topics;

pub(crate) use self::{groups::read_groups, leader::run};
