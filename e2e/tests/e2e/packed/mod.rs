//! Small entries that bookies and brokers have packed into blocks come back as they were written.
//!
//! The tests of feature levels and of an older release are in `upgrade::packing`.

mod bucket;
mod damage;
pub(crate) mod files;
mod full;
mod kills;
pub(crate) mod log;
mod reads;
pub(crate) mod scene;
