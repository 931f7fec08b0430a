//! Exports and imports RabbitMQ's `definitions.json`. Both report what they leave out.

mod dead_letters;
mod differences;
mod export;
mod file;
mod foreign;
mod import;
mod known_bindings;
mod policy;
mod policy_set;
mod queue_rules;
mod report;
mod steps;
mod unsafe_queues;
mod users;
mod withheld;

pub(super) use self::{
    export::{exchange_definition, export, queue_definition, versions},
    import::import,
};

/// The section of an export that lists what RabbitMQ cannot express. RabbitMQ ignores it.
const SKIPPED_SECTION: &str = "tidemill_skipped";
