//! Small entries that bookies and brokers have packed into blocks come back as they were written.

mod bucket;
mod damage;
pub(crate) mod files;
mod full;
mod kills;
pub(crate) mod log;
mod reads;
pub(crate) mod scene;
