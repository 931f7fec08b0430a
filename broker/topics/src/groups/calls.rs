//! The requests about groups that one broker sends to another.

use std::sync::Arc;

use futures::{StreamExt, stream::BoxStream};
use tidemill_broker_base::{
    access::RequestContext,
    api::{CheckMarks, CommitRequest, PartitionRef, PassedMarks, ResetRequest, SubscribeRequest},
    error::RequestError,
    peers::Forwarded,
    routing::{Call, Remote, Serve},
};
use tidemill_group::{Assignment, CommitDone, Leave};
use tidemill_proto::v1;
use tidemill_types::{GroupName, Offset, restore::GroupOffsets};

use super::Groups;

/// The groups that a broker coordinates.
pub(super) struct ListGroups;

impl Call for ListGroups {
    type Response = v1::ListGroupsResponse;

    fn send(self, to: Remote<'_>) -> Forwarded<'_, Self::Response> {
        to.peers.list_groups(to.ctx, to.address)
    }
}

/// All committed offsets in a partition of the offsets topic.
pub(super) struct ExportOffsets(pub(super) u32);

impl Call for ExportOffsets {
    type Response = Vec<GroupOffsets>;

    fn send(self, to: Remote<'_>) -> Forwarded<'_, Self::Response> {
        to.peers.export_offsets(to.ctx, to.address, self.0)
    }
}

/// A group's members and lag.
pub(super) struct Overview(pub(super) GroupName);

impl Call for Overview {
    type Response = v1::DescribeGroupResponse;

    fn send(self, to: Remote<'_>) -> Forwarded<'_, Self::Response> {
        Box::pin(async move { to.peers.group_overview(to.ctx, to.address, &self.0).await })
    }
}

impl Serve for Overview {
    type Part = Groups;

    fn serve<'a>(self, groups: &'a Groups, ctx: &'a RequestContext) -> Forwarded<'a, Self::Response> {
        Box::pin(async move { groups.describe_group(ctx, &self.0).await })
    }
}

/// Moves a group's committed offsets.
pub(super) struct Reset(pub(super) ResetRequest);

impl Call for Reset {
    type Response = v1::ResetOffsetsResponse;

    fn send(self, to: Remote<'_>) -> Forwarded<'_, Self::Response> {
        to.peers.reset_offsets(to.ctx, to.address, self.0)
    }
}

impl Serve for Reset {
    type Part = Groups;

    fn serve<'a>(self, groups: &'a Groups, ctx: &'a RequestContext) -> Forwarded<'a, Self::Response> {
        groups.reset_offsets(ctx, self.0)
    }
}

/// Removes a member from its group.
pub(crate) struct LeaveGroup(pub(crate) Leave);

impl Call for LeaveGroup {
    type Response = ();

    fn send(self, to: Remote<'_>) -> Forwarded<'_, Self::Response> {
        to.peers.leave_group(to.ctx, to.address, self.0)
    }
}

impl Serve for LeaveGroup {
    type Part = Groups;

    fn serve<'a>(self, groups: &'a Groups, ctx: &'a RequestContext) -> Forwarded<'a, Self::Response> {
        groups.leave_group(ctx, self.0)
    }
}

/// Stores a group's offsets.
pub(crate) struct CommitOffsets(pub(crate) CommitRequest);

impl Call for CommitOffsets {
    type Response = Vec<Result<CommitDone, RequestError>>;

    fn send(self, to: Remote<'_>) -> Forwarded<'_, Self::Response> {
        to.peers.commit_offsets(to.ctx, to.address, self.0)
    }
}

impl Serve for CommitOffsets {
    type Part = Groups;

    fn serve<'a>(self, groups: &'a Groups, ctx: &'a RequestContext) -> Forwarded<'a, Self::Response> {
        groups.commit_offsets(ctx, self.0)
    }
}

/// A group's stable committed offset for each partition.
pub(crate) struct StableOffsets(pub(crate) GroupName, pub(crate) Vec<PartitionRef>);

impl Call for StableOffsets {
    type Response = Vec<Result<Option<Offset>, RequestError>>;

    fn send(self, to: Remote<'_>) -> Forwarded<'_, Self::Response> {
        Box::pin(async move { to.peers.fetch_offsets(to.ctx, to.address, &self.0, self.1).await })
    }
}

impl Serve for StableOffsets {
    type Part = Groups;

    fn serve<'a>(self, groups: &'a Groups, ctx: &'a RequestContext) -> Forwarded<'a, Self::Response> {
        Box::pin(async move {
            let found = groups.fetch_offsets(ctx, &self.0, None, self.1, true).await?;
            Ok(found.into_iter().map(|f| f.result.map(|(_, c)| c.map(|c| Offset(c.offset)))).collect())
        })
    }
}

/// Which marks a group has passed.
pub(crate) struct AskMarks(pub(crate) CheckMarks);

impl Call for AskMarks {
    type Response = PassedMarks;

    fn send(self, to: Remote<'_>) -> Forwarded<'_, Self::Response> {
        to.peers.check_marks(to.ctx, to.address, self.0)
    }
}

impl Serve for AskMarks {
    type Part = Groups;

    fn serve<'a>(self, groups: &'a Groups, ctx: &'a RequestContext) -> Forwarded<'a, Self::Response> {
        groups.check_marks(ctx, self.0)
    }
}

/// Opens a membership stream.
pub(crate) struct Subscribe(pub(crate) BoxStream<'static, SubscribeRequest>);

impl Call for Subscribe {
    type Response = BoxStream<'static, Result<Assignment, RequestError>>;

    fn send(self, to: Remote<'_>) -> Forwarded<'_, Self::Response> {
        to.peers.subscribe(to.ctx, to.address, self.0)
    }
}

impl Serve for Subscribe {
    type Part = Arc<Groups>;

    fn serve<'a>(self, groups: &'a Arc<Groups>, ctx: &'a RequestContext) -> Forwarded<'a, Self::Response> {
        Box::pin(async move { Ok(groups.subscribe(ctx, self.0.map(Ok).boxed()).boxed()) })
    }
}
