//! Changes of the configurations of consumer groups and queues.

use tidemill_meta_client::MetaTable;
use tidemill_queue::keys;
use tidemill_types::{GroupConfig, GroupMode, GroupName, StartAt, Version};

use super::{Change, Fields};

/// Followed by the ID of a redrive task, whose value is its progress.
pub(crate) const REDRIVE_TASK_PREFIX: &str = "sqs.move.task.";

/// The other internal settings are the brokers' bookkeeping.
fn is_shown(key: &str) -> bool {
    !key.starts_with(keys::INTERNAL_PREFIX)
        || [keys::PAUSED, keys::OWNER].contains(&key)
        || key.starts_with(keys::OVERRIDE_PREFIX)
}

fn fields(config: &GroupConfig) -> Fields {
    let mode = match config.mode {
        GroupMode::Stream => "stream",
        GroupMode::Queue => "queue",
        GroupMode::FifoQueue => "fifo queue",
    };
    let start = config.start_at.map(|start| match start {
        StartAt::Earliest => "earliest".to_owned(),
        StartAt::Latest => "latest".to_owned(),
        StartAt::Timestamp(ms) => ms.to_string(),
    });
    let assignor =
        (config.mode == GroupMode::Stream).then(|| format!("{:?}", config.assignor).to_lowercase());
    let mut fields = Fields::default()
        .with("mode", mode)
        .with_some("assignor", assignor)
        .with_some("start", start)
        .with_some("session.ms", config.session_ms)
        .with_some("rebalance.ms", config.rebalance_ms)
        .with_some("offsets.retention.ms", config.offsets_retention_ms)
        .with_some("last reset", config.last_reset.as_ref());
    for assigned in &config.static_assignment {
        let key = format!("assignment.{}.{}", assigned.instance, assigned.topic);
        fields = fields.with(&key, format_args!("{:?}", assigned.partitions));
    }
    config.settings.iter().filter(|(key, _)| is_shown(key)).fold(fields, |fields, (key, value)| {
        let value = if key.starts_with(REDRIVE_TASK_PREFIX) { "started" } else { value };
        fields.with(key.strip_prefix(keys::INTERNAL_PREFIX).unwrap_or(key), value)
    })
}

/// The creation or change of a configuration that must have `version`. `None` if only bookkeeping changes.
pub fn configured(
    table: &MetaTable,
    name: &GroupName,
    version: Option<Version>,
    new: &GroupConfig,
) -> Option<Change> {
    let is_new = version == Some(Version(0));
    let record = table.group(name).filter(|_| !is_new);
    let old = record.map(|record| &record.config);
    let action = match (new.mode, old) {
        (GroupMode::Stream, _) => "configure group",
        (_, None) => "create queue",
        (_, Some(_)) => "alter queue",
    };
    let change = Change::group(action, name).with_fields(old.map(fields).as_ref(), &fields(new));
    // Only the very version that is replaced can show that nothing changes.
    let is_exact = record.is_some_and(|record| Some(record.version) == version);
    (change.has_details() || !is_exact).then(|| change.expected_if_different())
}

/// The creation of a temporary queue.
pub fn temporary(name: &GroupName, config: &GroupConfig) -> Change {
    Change::group("create temporary queue", name).with_fields(None, &fields(config))
}

/// The removal of a configuration, which for a queue is its deletion.
pub fn removed(name: &GroupName, old: &GroupConfig) -> Change {
    let action = if old.mode == GroupMode::Stream { REMOVE } else { "delete queue" };
    Change::group(action, name).with_fields(None, &fields(old))
}

/// The action of removing a consumer group's configuration.
pub(crate) const REMOVE: &str = "remove group configuration";
