//! Offsets in transactions, at the group's coordinator.

use tidemill_broker_base::{
    access::RequestContext, coordinator::handle::Handle, deadline::Deadline, error::RequestError,
};
use tidemill_group::{Commit, Coordinator, Effects, Enrolment, Outcome};
use tidemill_transaction::{Marker, Producer};
use tidemill_types::{ErrorCode, GroupName};

use super::{
    Groups,
    find::{GroupHandle, group_error},
    footprint::StagedCommit,
    machine::GroupMachine,
};

/// Offsets that wait for the transaction coordinator's confirmation. The guard is valid only at the coordinator that gave it.
pub(crate) struct Staging {
    handle: Handle<GroupMachine>,
    commit: Commit,
    pub(crate) guard: u64,
}

impl Staging {
    /// Returns once the offsets are durably staged.
    pub(crate) async fn finish(self, ctx: &RequestContext, enrolment: Enrolment) -> Result<(), RequestError> {
        let (group, commit) = (self.commit.group.clone(), StagedCommit(self.commit));
        let staged =
            self.handle.grow(ctx, ctx.deadline, commit, move |c, r, now| c.stage(r.0, enrolment, now));
        if staged.await?.map_err(|e| group_error(&group, &e))? {
            return Ok(());
        }
        let why = format!("group {group}: a transaction of this producer ended during the request");
        Err(RequestError::new(ErrorCode::ConcurrentTransactions, why))
    }
}

impl Groups {
    /// Validates offsets for a group that this broker coordinates, and takes a guard for them.
    pub(crate) async fn begin_staging(
        &self,
        ctx: &RequestContext,
        commit: Commit,
        producer_id: i64,
    ) -> Result<Staging, RequestError> {
        let handle = self.coordinator(&commit.group, ctx.deadline).await?;
        let checked = commit.clone();
        let guard = handle.update(&commit.group, ctx.deadline, move |c, _| Outcome {
            effects: Effects::default(),
            answer: c.guard_staging(&checked, producer_id),
        });
        let guard = guard.await?;
        Ok(Staging { handle, commit, guard })
    }

    /// Applies a marker to a group that this broker coordinates.
    pub(crate) async fn end_staging(
        &self,
        deadline: Deadline,
        group: &GroupName,
        marker: Marker,
    ) -> Result<(), RequestError> {
        let (handle, name) = (self.coordinator(group, deadline).await?, group.clone());
        let Marker { producer, number, commit } = marker;
        handle
            .apply(deadline, move |m, now| {
                (m.groups.end_transaction(&name, producer.id, number, commit, now), ())
            })
            .await
    }

    /// The group, producer and number of the transactions whose staging time is `wanted`, from the coordinators that respond.
    pub(crate) async fn staged_transactions(
        &self,
        deadline: Deadline,
        wanted: impl Fn(i64) -> bool + Copy + Send + 'static,
    ) -> Vec<(GroupName, Producer, u64)> {
        let list = move |groups: &Coordinator| {
            let all = groups
                .states()
                .flat_map(|(name, g)| g.staged.iter().map(move |(id, staged)| (name, *id, staged)));
            let all = all.filter(|(_, _, staged)| wanted(staged.staged_ms));
            all.map(|(name, id, s)| (name.clone(), Producer { id, epoch: s.producer_epoch }, s.number))
                .collect::<Vec<_>>()
        };
        let mut found = Vec::new();
        for (_, handle) in self.coordinators.all() {
            found.extend(handle.query(deadline, move |m| list(&m.groups)).await.into_iter().flatten());
        }
        found
    }
}
