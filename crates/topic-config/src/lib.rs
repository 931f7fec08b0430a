//! The table of a topic's settings: each key with its values, its flag and field, and the changes of it that delete records.
//! Brokers validate with it, and everything else that needs to know a setting reads it too.

mod apply;
mod deletions;
pub mod limits;
pub mod roll;
pub mod settings;
mod stored;
mod table;

pub use self::{
    apply::{apply, described, predict},
    deletions::{
        Defaults, Effective, add_waiting_messages, confirms, deleting_settings, deletions, keep_everything,
    },
    table::{Row, TABLE},
};
