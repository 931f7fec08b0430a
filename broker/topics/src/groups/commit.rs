//! Commits offsets and reads them back.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, authorize, may_describe},
    api::{CommitRequest, FetchedOffset, Isolation, PartitionRef},
    error::{RequestError, quoted},
    limits::MAX_GROUP_PARTITIONS,
};
use tidemill_group::{Commit, CommitDone, Committed, Coordinator, GroupError, MemberId};
use tidemill_partition_log::OffsetSpec;
use tidemill_types::{ErrorCode, GroupName, Offset, PartitionId};

use super::{Groups, find::group_error};

/// The bytes of metadata in a response for `wanted`, without those of each partition's first occurrence.
fn repeated_bytes(offsets: &BTreeMap<PartitionId, Committed>, wanted: &[PartitionId]) -> u64 {
    let mut seen = BTreeSet::new();
    let repeated = wanted.iter().filter(|id| !seen.insert(**id));
    repeated.filter_map(|id| offsets.get(id)).map(|committed| committed.metadata.len() as u64).sum()
}

impl Groups {
    /// Commits offsets for a group that this broker coordinates, and returns one result for each.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT`, the member is unknown or fenced, or another broker coordinates the group.
    pub fn commit_offsets<'a>(
        &'a self,
        ctx: &'a RequestContext,
        request: CommitRequest,
    ) -> BoxFuture<'a, Result<Vec<Result<CommitDone, RequestError>>, RequestError>> {
        Box::pin(async move {
            let CommitRequest { group, member, number, offsets } = request;
            authorize(ctx, Permission::Read, Resource::Group(group.as_str()))?;
            RequestError::check_count("offsets", offsets.len(), 1, MAX_GROUP_PARTITIONS)?;
            // A broker that is not the coordinator says so before it asks any owner for end offsets.
            self.coordinator(&group, ctx.deadline).await?;
            let checked = self.check_offsets(ctx, &offsets).await;
            let valid: Vec<_> = checked
                .iter()
                .zip(offsets)
                .filter_map(|(id, (_, offset))| Some((*id.as_ref().ok()?, offset)))
                .collect();
            let mut results = Vec::new().into_iter();
            if !valid.is_empty() {
                let commit = Commit { group: group.clone(), member, number, offsets: valid };
                results = self.grow_group(ctx, commit, Coordinator::commit).await?.into_iter();
            }
            let mut next = |_| match results.next() {
                Some(result) => result.map_err(|e| group_error(&group, &e)),
                None => {
                    Err(RequestError::internal("commit offsets", "the coordinator returned too few results"))
                }
            };
            Ok(checked.into_iter().map(|id| id.and_then(&mut next)).collect())
        })
    }

    /// Returns a group's committed offsets for `partitions`, or all of them if that list is empty. With `stable`, it never returns
    /// an offset that an unfinished transaction may still replace. A consumer that starts from such an offset would process
    /// records twice.
    ///
    /// # Errors
    /// Like [`Self::commit_offsets`]. With `stable`, also `UNSTABLE_OFFSETS`: for each such partition, or for the whole request if
    /// `partitions` is empty.
    pub fn fetch_offsets<'a>(
        &'a self,
        ctx: &'a RequestContext,
        group: &'a GroupName,
        member: Option<(MemberId, u64)>,
        partitions: Vec<PartitionRef>,
        stable: bool,
    ) -> BoxFuture<'a, Result<Vec<FetchedOffset>, RequestError>> {
        Box::pin(async move {
            authorize(ctx, Permission::Describe, Resource::Group(group.as_str()))?;
            RequestError::check_count("partitions", partitions.len(), 0, MAX_GROUP_PARTITIONS)?;
            let ids: Vec<_> = partitions.iter().map(|p| self.resolve(ctx, Permission::Describe, p)).collect();
            let wanted: Option<Vec<PartitionId>> =
                (!ids.is_empty()).then(|| ids.iter().flatten().copied().collect());
            if let Some(wanted) = &wanted {
                self.check_repeats(ctx, group, wanted).await?;
            }
            let found = self.query_group(ctx, group, move |c, name| {
                let found = c.fetch(name, member.as_ref(), wanted.as_deref())?;
                if stable && wanted.is_none() && c.is_unstable(name, None) {
                    return Err(GroupError::Unstable);
                }
                let unstable =
                    found.iter().map(|(id, _)| *id).filter(|id| stable && c.is_unstable(name, Some(*id)));
                let unstable: BTreeSet<_> = unstable.collect();
                Ok((found, unstable))
            });
            let (found, unstable) = found.await?.map_err(|e| group_error(group, &e))?;
            let mut found = found.into_iter();
            if partitions.is_empty() {
                // Offsets of deleted topics are left out.
                let named = |(id, committed): (PartitionId, _)| {
                    let topic = self
                        .metadata
                        .live_topic_name(id.topic)
                        .filter(|name| may_describe(ctx, Resource::Topic(name)))?;
                    Some(FetchedOffset { topic, partition: id.index, result: Ok((id.topic, committed)) })
                };
                return Ok(found.filter_map(named).collect());
            }
            let one = |(id, p): (Result<PartitionId, RequestError>, PartitionRef)| {
                let result = id.map(|id| (id.topic, found.next().and_then(|(_, committed)| committed)));
                let result = result.and_then(|(topic, committed)| {
                    if unstable.contains(&PartitionId { topic, index: p.partition }) {
                        return Err(group_error(group, &GroupError::Unstable));
                    }
                    Ok((topic, committed))
                });
                FetchedOffset { topic: p.topic, partition: p.partition, result }
            };
            Ok(ids.into_iter().zip(partitions).map(one).collect())
        })
    }

    /// Refuses a request that lists partitions so often that the copies of their metadata would exceed the budget.
    async fn check_repeats(
        &self,
        ctx: &RequestContext,
        group: &GroupName,
        wanted: &[PartitionId],
    ) -> Result<(), RequestError> {
        if wanted.iter().collect::<BTreeSet<_>>().len() == wanted.len() {
            return Ok(());
        }
        let wanted = wanted.to_vec();
        let bytes = self.query_group(ctx, group, move |c, name| {
            c.group(name).map_or(0, |g| repeated_bytes(&g.offsets, &wanted))
        });
        let bytes = bytes.await?;
        // It must fit half of a connection's part of the memory. At the default, every request does.
        if bytes <= self.node.pools().responses.spec().per_holder / 2 {
            return Ok(());
        }
        let why = format!(
            "the response would repeat {bytes} bytes of metadata, which is too much for this broker's memory-bytes"
        );
        Err(RequestError::invalid_because("partitions", &why, "each partition once"))
    }

    fn resolve(
        &self,
        ctx: &RequestContext,
        permission: Permission,
        p: &PartitionRef,
    ) -> Result<PartitionId, RequestError> {
        authorize(ctx, permission, Resource::Topic(&p.topic))?;
        let topic = self.metadata.topic(&p.topic)?;
        if let Some(id) = p.topic_id.filter(|id| *id != topic.id) {
            let why = format!("topic {} was re-created: its id is {}, not {id}", quoted(&p.topic), topic.id);
            return Err(RequestError::new(ErrorCode::UnknownTopic, why));
        }
        topic.partition(p.partition)
    }

    /// Checks that each partition exists and that its offset is not after its end. If an end offset is unavailable, that
    /// partition alone gets a retryable error.
    pub(crate) async fn check_offsets(
        &self,
        ctx: &RequestContext,
        offsets: &[(PartitionRef, Committed)],
    ) -> Vec<Result<PartitionId, RequestError>> {
        let resolve = |(p, c): &(PartitionRef, Committed)| match c.offset {
            ..0 => Err(RequestError::invalid("offset", c.offset, "0 or above")),
            _ => self.resolve(ctx, Permission::Read, p),
        };
        let mut out: Vec<_> = offsets.iter().map(resolve).collect();
        let (unproven, queries): (Vec<usize>, Vec<_>) = out
            .iter()
            .enumerate()
            .filter_map(|(i, id)| Some((i, (*id.as_ref().ok()?, OffsetSpec::Latest))))
            .filter(|(i, (id, _))| self.reads.known_end(*id).is_none_or(|end| offsets[*i].1.offset > end.0))
            .unzip();
        for (i, end) in unproven
            .into_iter()
            .zip(self.reads.partition_offsets_with(ctx, &queries, Isolation::ReadUncommitted).await)
        {
            let (p, Committed { offset, .. }) = &offsets[i];
            match end {
                Ok(end) if *offset <= end.0 => {}
                Ok(end) => {
                    let why =
                        format!("{}/{}: offset {offset} is beyond the end at {end}", p.topic, p.partition);
                    out[i] =
                        Err(RequestError::new(ErrorCode::OffsetOutOfRange, why).with_log(Offset(0), end));
                }
                Err(e) => out[i] = Err(e),
            }
        }
        out
    }
}
