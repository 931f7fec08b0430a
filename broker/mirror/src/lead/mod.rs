//! Reads a source's topics and positions for a mirror that this broker leads. The core decides what follows from them.

mod absences;
mod ends;
mod groups;
mod leader;
mod offsets;
mod producers;
mod topics;

pub(crate) use self::{groups::read_groups, leader::run};
