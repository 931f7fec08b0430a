//! Which actions the pages offer to the caller. The core still authorizes each action.

use serde_json::{Value, json};
use tidemill_proto::v1::GroupOffset;
use tidemill_types::user::{Permission, ResourceKind};

use super::Call;

fn on_topic(call: &Call<'_>, permission: Permission, topic: &str) -> bool {
    call.ctx.permits(permission, ResourceKind::Topic, topic)
}

fn on_group(call: &Call<'_>, permission: Permission, group: &str) -> bool {
    call.ctx.permits(permission, ResourceKind::Group, group)
}

pub(super) fn of_topic(call: &Call<'_>, topic: &str) -> Value {
    json!({
        "read": on_topic(call, Permission::Read, topic),
        "write": on_topic(call, Permission::Write, topic),
        "configure": on_topic(call, Permission::Configure, topic),
    })
}

pub(super) fn may_manage_queue(call: &Call<'_>, queue: &str) -> bool {
    call.broker.queues().catalog().permits_managing(&call.ctx, queue)
}

/// Whether the caller may create the queue that reads `topic` and has its name.
pub(super) fn may_create_queue(call: &Call<'_>, topic: &str) -> bool {
    on_group(call, Permission::Manage, topic) && on_topic(call, Permission::Read, topic)
}

pub(super) fn may_reset(call: &Call<'_>, group: &str, topic: &str) -> bool {
    (on_group(call, Permission::Read, group) || on_group(call, Permission::Manage, group))
        && on_topic(call, Permission::Read, topic)
}

/// Whether the caller may return a dead letter to `topic`, for the consumer `group` if it is from one.
pub(super) fn may_return(call: &Call<'_>, topic: &str, group: Option<&str>) -> bool {
    (on_topic(call, Permission::Write, topic) || on_topic(call, Permission::Manage, topic))
        && group.is_none_or(|group| on_group(call, Permission::Read, group))
}

/// Whether the caller may return dead letters to any topic of the group.
pub(super) fn may_return_to_group(call: &Call<'_>, name: &str, offsets: &[GroupOffset]) -> bool {
    offsets.iter().any(|p| may_return(call, &p.topic, Some(name)))
}
