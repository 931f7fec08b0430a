//! Finds the offset at which a stream starts reading each new partition.

use std::{sync::Arc, time::Duration};

use tidemill_broker_base::{access::RequestContext, deadline::Deadline, error::RequestError};
use tidemill_group::Assignment;
use tidemill_types::{Offset, PartitionId, StartAt};

use super::{options::Options, positions::Grant};
use crate::{
    groups::start::offset_spec,
    messages::{Messages, forward, token::Token},
};

const TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the starts that can be determined now. The caller asks again for the others.
pub(super) async fn find(
    messages: &Arc<Messages>,
    ctx: &RequestContext,
    options: &Options,
    assignment: Option<&Assignment>,
    grants: Vec<Grant>,
) -> Result<Vec<(Grant, Offset)>, RequestError> {
    let ctx = ctx.with_deadline(Deadline::within(TIMEOUT));
    let ids: Vec<PartitionId> = grants.iter().map(|(id, _)| *id).collect();
    let known = match assignment {
        Some(a) => forward::committed(messages, &ctx, &a.group, &ids).await?,
        None => ids.iter().map(|id| Ok(options.offsets.get(id).copied())).collect(),
    };
    let start_at = assignment.and_then(|a| a.start_at).unwrap_or(options.start_at);
    let (mut found, mut open) = (Vec::new(), Vec::new());
    for (grant, known) in grants.into_iter().zip(known) {
        // Everything in a partition that appeared after the stream started is new to it.
        let existed = options.initial.get(&grant.0.topic).is_some_and(|count| grant.0.index < *count);
        match known {
            Ok(Some(offset)) => found.push((grant, offset)),
            Ok(None) => open.push((grant, if existed { start_at } else { StartAt::Earliest })),
            Err(error) => {
                tracing::debug!(partition = %grant.0, %error, "cannot read the committed offset yet");
            }
        }
    }
    let queries: Vec<_> = open.iter().map(|(grant, at)| (grant.0, offset_spec(*at))).collect();
    let mut to_commit = Vec::new();
    for ((grant, _), offset) in
        open.into_iter().zip(messages.reads.partition_offsets_with(&ctx, &queries, options.isolation).await)
    {
        match offset {
            // A transform commits its starts in its first transaction, because a late commit here could undo a later one.
            Ok(offset) if options.transforms => found.push((grant, offset)),
            Ok(offset) if start_at == StartAt::Earliest || assignment.is_none() => {
                found.push((grant, offset));
            }
            Ok(offset) => to_commit.push((grant, offset)),
            Err(error) => tracing::debug!(partition = %grant.0, %error, "cannot find the start offset yet"),
        }
    }
    // The end of a partition moves. Without this commit, the next member would skip what was written in between. The start
    // of a new partition is committed too, because the next member does not know that it is new.
    if let Some(a) = assignment.filter(|_| !to_commit.is_empty()) {
        let offsets = to_commit.iter().map(|(grant, offset)| (grant.0, *offset)).collect();
        let token = Token {
            group: a.group.clone(),
            member: a.member.to_string(),
            epoch: a.epoch,
            number: 0,
            offsets,
            incomplete: false,
            spans: Vec::new(),
        };
        let errors = forward::commit(messages, &ctx, &token).await?;
        found.extend(
            to_commit.into_iter().zip(errors).filter(|(_, error)| error.is_none()).map(|(start, _)| start),
        );
    }
    Ok(found)
}
