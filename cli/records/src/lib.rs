//! The commands of `tidemill` that handle every record: `produce`, `consume`, `copy`, `verify`, `queue send` and
//! `exchange publish`.
//!
//! Release builds optimise this crate. Each command starts in a plain function, so that its code is compiled here.

pub mod consume;
pub mod copy;
mod ends;
pub mod events;
pub mod pace;
pub mod produce;
pub mod publish;
mod schemas;
pub mod send;
pub mod source;
mod stable_ends;
pub mod transactions;
pub mod verify;
