//! The keys of a topic's configuration, and the values that each allows. Brokers validate changes with it, and the command line
//! predicts with it which settings a mirror can copy.

mod apply;
pub mod limits;
pub mod settings;

pub use self::apply::{KEYS, apply};
