//! Delivers the marker of a decided transaction to all its participants.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::{StreamExt, future::join_all, stream};
use tidemill_broker_base::{
    access::RequestContext,
    deadline::Deadline,
    error::RequestError,
    routing::{BACKOFF, Scoped, Target},
};
use tidemill_transaction::{Completion, Marker, Participant};
use tidemill_types::PartitionId;

use super::{Transactions, calls::Markers, machine::now_of};

/// Timeout of one attempt.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Markers of one request that are written at the same time.
const CONCURRENCY: usize = 256;
/// A warning is logged after every so many attempts.
const WARN_EVERY: u32 = 100;

/// The context of a request that a broker makes by itself.
pub(super) fn own_request() -> RequestContext {
    RequestContext::system(Deadline::within(TIMEOUT))
}

/// Sends the marker until every participant has confirmed it, then completes the transaction. It never gives up (T4).
pub(super) async fn complete(
    transactions: Arc<Transactions>,
    coordinator: PartitionId,
    completion: Completion,
) {
    let Completion { id, marker, mut participants } = completion;
    let (mut retry, mut attempts) = (BACKOFF.start(), 0_u32);
    loop {
        participants = Box::pin(deliver(&transactions, marker, participants)).await;
        let Some(waiting_for) = participants.first() else { break };
        attempts = attempts.wrapping_add(1);
        if attempts.is_multiple_of(WARN_EVERY) {
            tracing::warn!(transactional_id = %id, ?waiting_for, "cannot write a transaction's marker; still retrying");
        }
        retry.pause().await;
    }
    let metrics = &transactions.node.metrics().transactions;
    let counter = if marker.commit { &metrics.committed } else { &metrics.aborted };
    counter.inc();
    loop {
        let (id, deadline) = (id.clone(), Deadline::within(TIMEOUT));
        let completed = async {
            let (_, handle) = transactions.transaction_coordinator(coordinator, deadline).await?;
            let applied = handle.apply(deadline, move |machine, now| {
                machine.state.complete(&id, marker.number, now_of(now));
                (machine.state.take_effects(), ())
            });
            applied.await
        };
        let Err(error) = completed.await else { return };
        tracing::debug!(partition = %coordinator, %error, "cannot complete a transaction yet");
        retry.pause().await;
    }
}

/// One attempt, with one request to each broker. Returns the participants that have not confirmed.
async fn deliver(
    transactions: &Transactions,
    marker: Marker,
    participants: Vec<Participant>,
) -> Vec<Participant> {
    let ctx = &own_request();
    let is_unknown = |p: &Participant| matches!(p, Participant::Partition(id) if transactions.metadata.live_topic_name(id.topic).is_none());
    // A topic that this broker does not know is purged, or newer than its metadata.
    let mut purged = false;
    if participants.iter().any(is_unknown) {
        purged = transactions.metadata.refresh_metadata(ctx).await.is_ok();
    }
    let mut left = Vec::new();
    let mut by_owner: BTreeMap<Target, (PartitionId, Vec<Participant>)> = BTreeMap::new();
    for participant in participants {
        let partition = match &participant {
            _ if purged && is_unknown(&participant) => continue,
            Participant::Partition(id) => Some(*id),
            Participant::Group(group) => {
                transactions.groups.offsets_partition(group, ctx.deadline).await.ok().map(|(_, id)| id)
            }
        };
        match partition.and_then(|id| Some((transactions.router.owner_of(id)?, id))) {
            Some((owner, id)) => by_owner.entry(owner).or_insert((id, Vec::new())).1.push(participant),
            None => left.push(participant),
        }
    }
    let requests = by_owner.into_iter().map(|(owner, (id, participants))| async move {
        let request = Scoped((), Markers(marker, participants.clone()));
        let response = transactions.router.call_owner(ctx, &(owner, id), request, transactions).await;
        let mut confirmed = response
            .inspect_err(|error| tracing::debug!(%error, "cannot send markers yet"))
            .unwrap_or_default()
            .into_iter();
        participants.into_iter().filter(move |_| confirmed.next() != Some(true))
    });
    left.extend(join_all(requests).await.into_iter().flatten());
    left
}

impl Transactions {
    /// Writes a marker to participants on this broker, and returns for each whether it is durable.
    pub(super) async fn write_markers(
        &self,
        deadline: Deadline,
        marker: Marker,
        participants: Vec<Participant>,
    ) -> Vec<bool> {
        let write = |participant: Participant| async move {
            let written = deadline.bound(Box::pin(self.write_marker(deadline, marker, &participant))).await;
            let written = written.unwrap_or_else(|_| Err(RequestError::deadline_unknown()));
            written
                .inspect_err(|error| tracing::debug!(?participant, %error, "cannot write a marker yet"))
                .is_ok()
        };
        stream::iter(participants).map(write).buffered(CONCURRENCY).collect().await
    }

    async fn write_marker(
        &self,
        deadline: Deadline,
        marker: Marker,
        participant: &Participant,
    ) -> Result<(), RequestError> {
        match participant {
            Participant::Group(group) => self.groups.end_staging(deadline, group, marker).await,
            // Also for a deleted topic, which may be restored.
            Participant::Partition(id) => {
                let Some(log) = self.ownership.owned().log(*id) else {
                    self.ownership.owned().want(*id);
                    return Err(RequestError::no_owner(&id.to_string()));
                };
                log.write_marker(marker).await.map_err(|e| RequestError::new(e.code(), e.to_string()))
            }
        }
    }
}
