//! The requests between brokers about mirrors.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use bytes::Bytes;
use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{RequestContext, require_broker},
    api::JobPosition,
    error::RequestError,
    peers::{Forwarded, Service},
    routing::{AnyBroker, Owner, Request, Scoped, Target, declare_requests},
};
use tidemill_group::{Committed, NotCopied};
use tidemill_types::{Epoch, ErrorCode, GroupName, PartitionId, TopicId};

use super::{Mirrors, details::Details, ends::OwnerEnd, status::Report};

/// The longest that one request takes, so that a broker that hangs holds up no other topic.
const TIMEOUT: Duration = Duration::from_secs(4);

// Tag 0 is retired.
declare_requests! {
    service = Service::Mirrors, scope_tag = [];
    pub(super) fn dispatch(mirrors: &Mirrors, ctx, scope: ());

    /// Asks where the partitions that one broker owns end. An item is `None` if the broker cannot tell now.
    Ends(ids: Vec<PartitionId>) -> Vec<Option<OwnerEnd>>
    where tag = [1], response_tag = [1], target = AnyBroker, repeatable = true
    { Box::pin(mirrors.own_ends(ctx, &ids)).await }

    /// Stores offsets in a partition of the offsets topic. `term` is that of the mirror's leader. Returns for each group the
    /// partitions in which it stays behind the source.
    CopyOffsets {
        term: (PartitionId, Epoch),
        coordinator: PartitionId,
        groups: Vec<(GroupName, Vec<(PartitionId, Committed)>)>,
    } -> Vec<Vec<(PartitionId, NotCopied)>>
    where tag = [2], response_tag = [2], target = Owner(coordinator), repeatable = true
    {
        // The offsets of a replaced leader may be older than those of its successor.
        let (leader, epoch) = term;
        let current = mirrors.metadata.mirror().table().partition(leader).map(|p| p.epoch);
        if current > Some(epoch) {
            return Err(RequestError::new(ErrorCode::StaleEpoch, "the mirror has another leader"));
        }
        mirrors.groups.store_copies(ctx.deadline, coordinator, groups).await
    }

    /// Lets a mirror replace the offsets that the groups of `coordinator` have in these topics.
    FlagOffsets { coordinator: PartitionId, topics: BTreeSet<TopicId> } -> ()
    where tag = [3], response_tag = [3], target = Owner(coordinator), repeatable = true
    { mirrors.groups.flag_offsets(ctx.deadline, coordinator, topics).await }

    /// Asks what a broker knows about one mirror or about all, with the details of the mirrors that the broker leads.
    FullStatus(name: Option<String>) -> (Report, BTreeMap<String, Details>)
    where tag = [4], response_tag = [4], target = AnyBroker, repeatable = true
    { Ok((Box::pin(mirrors.report(ctx, name.as_deref())).await?, mirrors.details(name.as_deref()))) }

    /// Asks for the offsets that each group has committed here in topics that follow their source.
    OwnOffsets { coordinator: PartitionId, groups: Vec<GroupName> } -> Vec<Vec<(PartitionId, i64)>>
    where tag = [5], response_tag = [5], target = Owner(coordinator), repeatable = true
    { mirrors.groups.own_mirror_offsets(ctx.deadline, coordinator, groups).await }

    /// Returns the next page of the positions that the groups of `coordinator` have in these topics.
    ListPositions {
        coordinator: PartitionId,
        topics: BTreeSet<TopicId>,
        after: Option<(GroupName, PartitionId)>,
    } -> Vec<JobPosition>
    where tag = [20], response_tag = [20], target = Owner(coordinator), repeatable = true
    { mirrors.groups.positions_in(ctx.deadline, coordinator, topics, after).await }
}

impl Mirrors {
    /// Runs what another broker sent to [`Service::Mirrors`].
    ///
    /// # Errors
    /// The caller is not a broker, the request is malformed, or it failed.
    pub fn serve_request<'a>(
        &'a self,
        ctx: &'a RequestContext,
        request: &'a [u8],
    ) -> BoxFuture<'a, Result<Bytes, RequestError>> {
        Box::pin(async move {
            require_broker(ctx)?;
            let ctx = RequestContext::system(ctx.deadline.at_most(TIMEOUT));
            dispatch(self, &ctx, Service::Mirrors.after_version(request)?)?.await
        })
    }

    /// Runs a request on `target`, once. The caller has authorized it.
    pub(super) fn ask<'a, R: Request<Part = Self, Scope = ()>>(
        &'a self,
        ctx: &'a RequestContext,
        target: Target,
        request: R,
    ) -> Forwarded<'a, R::Response> {
        Box::pin(async move {
            let ctx = RequestContext::system(ctx.deadline.at_most(TIMEOUT));
            let response =
                ctx.deadline.bound(self.router.call(&ctx, &target, Scoped((), request), self)).await;
            response.map_err(|_| RequestError::deadline_unknown())?
        })
    }

    /// [`Self::ask`] for the owner of a partition.
    pub(super) fn ask_owner<'a, R: Request<Part = Self, Scope = (), Target = Owner>>(
        &'a self,
        ctx: &'a RequestContext,
        request: R,
    ) -> Forwarded<'a, R::Response> {
        let Owner(id) = request.target(&());
        match self.router.owner_of(id) {
            Some(target) => self.ask(ctx, target, request),
            None => Box::pin(std::future::ready(Err(RequestError::no_owner(&format!("partition {id}"))))),
        }
    }
}

#[cfg(test)]
mod tests {
    use tidemill_broker_base::routing::test_support::{bytes, response};
    use tidemill_types::Offset;

    use super::*;

    #[test]
    fn the_format_of_requests_is_fixed() {
        let id = PartitionId { topic: TopicId(2), index: 3 };
        assert_eq!(bytes(Ends(vec![id])), [1, 1, 1, 2, 3]);
        let groups =
            vec![(GroupName::new("g").unwrap(), vec![(id, Committed { offset: 4, ..Committed::default() })])];
        let copy = CopyOffsets { term: (id, Epoch(5)), coordinator: id, groups };
        assert_eq!(bytes(copy), [1, 2, 2, 3, 5, 2, 3, 1, 1, b'g', 1, 2, 3, 8, 0, 0, 0]);
        assert_eq!(bytes(FlagOffsets { coordinator: id, topics: [TopicId(7)].into() }), [1, 3, 2, 3, 1, 7]);
        assert_eq!(bytes(FullStatus(None)), [1, 4, 0]);
        let groups = vec![GroupName::new("g").unwrap()];
        assert_eq!(bytes(OwnOffsets { coordinator: id, groups }), [1, 5, 2, 3, 1, 1, b'g']);
    }

    #[test]
    fn the_format_of_responses_is_fixed() {
        let partitions: &[u8] = &[1, 2, 3, 8, 1, 10, 6, 7, 1, 1, b'e'];
        let leads: &[u8] = &[1, 1, b'm', 1, 1, 1, b'c', 1, 9, 1, 2, 1, 1, b't', 1, b'p', 1, 2, 1, b'b', 1, 4];
        let end = OwnerEnd {
            end: Offset(4),
            is_final: true,
            has_open_transaction: false,
            source_end: Some(Offset(5)),
        };
        assert_eq!(response::<Ends>(&[1, 1, 2, 1, 8, 1, 0, 1, 10, 0]), [Some(end), None]);
        let behind = [[(PartitionId { topic: TopicId(2), index: 3 }, NotCopied::InUse)]];
        assert_eq!(response::<CopyOffsets>(&[1, 2, 1, 1, 2, 3, 1]), behind);
        response::<FlagOffsets>(&[1, 3]);
        let details: &[u8] = &[1, 1, b'm', 1, 1, b'g', 0, 2, 1, 1, 1, b't', 9, 1, 1, b'u'];
        response::<FullStatus>(&[&[1, 4], partitions, leads, details].concat());
        response::<OwnOffsets>(&[1, 5, 1, 1, 2, 3, 8]);
    }

    #[test]
    fn the_format_of_positions_is_fixed() {
        let id = PartitionId { topic: TopicId(2), index: 3 };
        let after = Some((GroupName::new("g").unwrap(), id));
        let request = ListPositions { coordinator: id, topics: [TopicId(7)].into(), after };
        assert_eq!(bytes(request), [1, 20, 2, 3, 1, 7, 1, 1, b'g', 2, 3]);
        let found = &response::<ListPositions>(&[1, 20, 1, 1, b'g', 2, 3, 1, 8, 1, b'm', 1, 0])[0];
        assert_eq!((found.offset, found.is_copied, found.is_active), (Some(Offset(4)), true, false));
    }

    #[test]
    fn a_request_accepts_only_a_response_with_its_own_tag() {
        let error = FlagOffsets::DECLARATION.decode_response::<()>(&[1, 1, 0]).unwrap_err();
        assert_eq!(error.code(), ErrorCode::Internal);
    }
}
