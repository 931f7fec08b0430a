//! Limits the queues that a user creates by subscribing, which needs only `read`. Each queue records who created it, so one
//! user's queues do not count against another.

use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, permits},
    error::{RequestError, quoted},
};
use tidemill_queue::keys;
use tidemill_types::{GroupConfig, GroupName};

use super::ShareGroups;

/// Precedes the creator's name in [`keys::SUBSCRIBED`].
const USER_PREFIX: &str = "user:";
/// A tenth of the groups that a cluster can configure.
const MAX_QUEUES: u64 = 10_000;
/// A user's queues may read one partition for so many bytes of the memory for the state of queues.
const BYTES_PER_PARTITION: u64 = 4 << 10;

fn is_limited(ctx: &RequestContext, group: &GroupName) -> bool {
    ctx.principal.is_user() && !permits(ctx, Permission::Manage, Resource::Group(group.as_str()))
}

/// The value of [`keys::SUBSCRIBED`] for a queue that this request creates.
pub(super) fn creator(ctx: &RequestContext, group: &GroupName) -> String {
    if is_limited(ctx, group) { format!("{USER_PREFIX}{}", ctx.principal.name()) } else { true.to_string() }
}

/// Checks the number of partitions of each of a user's queues.
fn check_totals(user: &str, partitions: &[u64], state_bytes: u64) -> Result<(), RequestError> {
    let (queues, total) = (partitions.len() as u64, partitions.iter().sum::<u64>());
    let max_partitions = state_bytes / BYTES_PER_PARTITION;
    if queues <= MAX_QUEUES && total <= max_partitions {
        return Ok(());
    }
    let why = format!("user {} would have {queues} share groups that read {total} partitions", quoted(user));
    let allowed = format!(
        "{MAX_QUEUES} share groups and {max_partitions} partitions: delete unused groups, create them with a manage grant, or raise memory-bytes"
    );
    Err(RequestError::invalid_because("group", &why, &allowed))
}

impl ShareGroups {
    /// Refuses to store `new` instead of `old` if that takes the queue's creator beyond its limits.
    pub(super) fn check_share_limits(
        &self,
        ctx: &RequestContext,
        group: &GroupName,
        old: &GroupConfig,
        new: &GroupConfig,
    ) -> Result<(), RequestError> {
        let creator = new.settings.get(keys::SUBSCRIBED).or_else(|| old.settings.get(keys::SUBSCRIBED));
        let Some(user) = creator.and_then(|creator| creator.strip_prefix(USER_PREFIX)) else { return Ok(()) };
        let partitions = |topics: Option<&str>| -> u64 {
            let topics = topics.unwrap_or_default().split(',');
            let existing = topics.filter_map(|topic| self.metadata.any_topic(topic.trim()).ok());
            existing.map(|topic| u64::from(topic.count.get())).sum()
        };
        let own = partitions(new.settings.get(keys::TOPICS));
        if !is_limited(ctx, group) || own <= partitions(old.settings.get(keys::TOPICS)) {
            return Ok(());
        }
        let mut all = vec![own];
        for record in self.catalog.queue_records() {
            let settings = &record.config.settings;
            if record.name != *group && settings.get(keys::SUBSCRIBED) == creator {
                all.push(partitions(settings.get(keys::TOPICS)));
            }
        }
        check_totals(user, &all, self.node.pools().queue_state.capacity())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_may_have_thousands_of_share_groups_but_not_any_number() {
        let fits = |queues, partitions, memory| check_totals("u", &vec![partitions; queues], memory).is_ok();
        assert_eq!([fits(10_000, 6, 256 << 20), fits(10_001, 1, 256 << 20)], [true, false]);
        assert_eq!([fits(4_096, 1, 16 << 20), fits(4_097, 1, 16 << 20)], [true, false]);
        assert_eq!([fits(32, 128, 16 << 20), fits(33, 128, 16 << 20)], [true, false]);
    }
}
