//! What brokers ask each other about mirrors. The order of variants and fields is the format: only append variants.

use std::{collections::BTreeSet, time::Duration};

use bytes::Bytes;
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use tidemill_group::{Committed, NotCopied};
use tidemill_types::{Epoch, ErrorCode, GroupName, PartitionId, TopicId};

use super::{Mirrors, ends::OwnerEnd, status::Report};
use crate::{
    access::{RequestContext, require_broker},
    error::RequestError,
    peers::Forwarded,
    routing::{Call, PayloadFormat, Remote, Serve, Target},
};

const FORMAT: PayloadFormat = PayloadFormat {
    version: 1,
    encode_action: "encode a mirror request",
    field: "payload",
    allowed: "a mirror request of this version",
};
/// The longest that one request takes, so that a broker that hangs holds up no other topic.
const TIMEOUT: Duration = Duration::from_secs(4);

#[derive(Serialize, Deserialize)]
pub(super) enum Request {
    /// For every broker: what it knows about one mirror, or about all.
    Report(Option<String>),
    /// For the owner of these partitions.
    Ends(Vec<PartitionId>),
    /// For the owner of `coordinator`, a partition of the offsets topic. `term` is that of the mirror's leader.
    CopyOffsets {
        term: (PartitionId, Epoch),
        coordinator: PartitionId,
        groups: Vec<(GroupName, Vec<(PartitionId, Committed)>)>,
    },
    /// For the owner of `coordinator`.
    FlagOffsets { coordinator: PartitionId, topics: BTreeSet<TopicId> },
}

#[derive(Serialize, Deserialize)]
pub(super) enum Response {
    Report(Report),
    /// One for each partition. `None` if this broker cannot tell now.
    Ends(Vec<Option<OwnerEnd>>),
    /// For each group, the partitions in which it stays behind the source.
    Copied(Vec<Vec<(PartitionId, NotCopied)>>),
    Flagged,
}

pub(super) fn unexpected() -> RequestError {
    RequestError::internal("mirror request", "the response has the wrong type")
}

impl Mirrors {
    /// Runs what another broker sent with [`Peers::mirrors`](crate::Peers::mirrors).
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
            let request: Request = FORMAT.decode(request)?;
            let ctx = RequestContext::system(ctx.deadline.at_most(TIMEOUT));
            FORMAT.encode(&request.serve(self, &ctx).await?)
        })
    }

    /// Runs a request on `target`, once. The caller has authorized it.
    pub(super) fn ask<'a>(
        &'a self,
        ctx: &'a RequestContext,
        target: Target,
        request: Request,
    ) -> Forwarded<'a, Response> {
        Box::pin(async move {
            let ctx = RequestContext::system(ctx.deadline.at_most(TIMEOUT));
            let response = ctx.deadline.bound(self.router.call(&ctx, &target, request, self)).await;
            response.map_err(|_| RequestError::deadline_unknown())?
        })
    }

    /// [`Self::ask`] for the owner of a partition.
    pub(super) fn ask_owner<'a>(
        &'a self,
        ctx: &'a RequestContext,
        id: PartitionId,
        request: Request,
    ) -> Forwarded<'a, Response> {
        match self.router.owner_of(id) {
            Some(target) => self.ask(ctx, target, request),
            None => Box::pin(std::future::ready(Err(RequestError::no_owner(&format!("partition {id}"))))),
        }
    }
}

impl Call for Request {
    type Response = Response;

    fn send(self, to: Remote<'_>) -> Forwarded<'_, Response> {
        Box::pin(async move {
            let request = FORMAT.encode(&self)?;
            FORMAT.decode(&to.peers.mirrors(to.ctx, to.address, request).await?)
        })
    }
}

impl Serve for Request {
    type Part = Mirrors;

    fn serve<'a>(self, mirrors: &'a Mirrors, ctx: &'a RequestContext) -> Forwarded<'a, Response> {
        Box::pin(async move {
            Ok(match self {
                Self::Report(name) => Response::Report(Box::pin(mirrors.report(ctx, name.as_deref())).await?),
                Self::Ends(ids) => Response::Ends(Box::pin(mirrors.own_ends(ctx, &ids)).await?),
                Self::CopyOffsets { term: (leader, epoch), coordinator, groups } => {
                    // The offsets of a replaced leader may be older than those of its successor.
                    let current = mirrors.metadata.mirror().table().partition(leader).map(|p| p.epoch);
                    if current > Some(epoch) {
                        return Err(RequestError::new(
                            ErrorCode::StaleEpoch,
                            "the mirror has another leader",
                        ));
                    }
                    Response::Copied(mirrors.groups.store_copies(ctx.deadline, coordinator, groups).await?)
                }
                Self::FlagOffsets { coordinator, topics } => {
                    mirrors.groups.flag_offsets(ctx.deadline, coordinator, topics).await?;
                    Response::Flagged
                }
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use tidemill_types::Offset;

    use super::*;

    #[test]
    fn the_format_of_requests_is_fixed() {
        let id = PartitionId { topic: TopicId(2), index: 3 };
        let bytes = |request: Request| FORMAT.encode(&request).unwrap().to_vec();
        assert_eq!(bytes(Request::Report(Some("m".to_owned()))), [1, 0, 1, 1, b'm']);
        assert_eq!(bytes(Request::Ends(vec![id])), [1, 1, 1, 2, 3]);
        let groups =
            vec![(GroupName::new("g").unwrap(), vec![(id, Committed { offset: 4, ..Committed::default() })])];
        let copy = Request::CopyOffsets { term: (id, Epoch(5)), coordinator: id, groups };
        assert_eq!(bytes(copy), [1, 2, 2, 3, 5, 2, 3, 1, 1, b'g', 1, 2, 3, 8, 0, 0, 0]);
        assert_eq!(
            bytes(Request::FlagOffsets { coordinator: id, topics: [TopicId(7)].into() }),
            [1, 3, 2, 3, 1, 7]
        );
    }

    /// Decodes a response, and checks that this broker would send the same bytes.
    fn response(released: &[u8]) -> Response {
        let decoded = FORMAT.decode(released).unwrap();
        assert_eq!(FORMAT.encode(&decoded).unwrap(), released);
        decoded
    }

    #[test]
    fn the_format_of_responses_is_fixed() {
        let partitions: &[u8] = &[1, 2, 3, 8, 1, 10, 6, 7, 1, 1, b'e'];
        let leads: &[u8] = &[1, 1, b'm', 1, 1, 1, b'c', 1, 9, 1, 2, 1, 1, b't', 1, b'p', 1, 2, 1, b'b', 1, 4];
        assert!(matches!(response(&[&[1, 0], partitions, leads].concat()), Response::Report(_)));
        let end = OwnerEnd {
            end: Offset(4),
            is_final: true,
            has_open_transaction: false,
            source_end: Some(Offset(5)),
        };
        assert!(
            matches!(response(&[1, 1, 2, 1, 8, 1, 0, 1, 10, 0]), Response::Ends(ends) if ends == [Some(end), None])
        );
        let behind = [[(PartitionId { topic: TopicId(2), index: 3 }, NotCopied::InUse)]];
        assert!(matches!(response(&[1, 2, 1, 1, 2, 3, 1]), Response::Copied(copied) if copied == behind));
        assert!(matches!(response(&[1, 3]), Response::Flagged));
    }
}
