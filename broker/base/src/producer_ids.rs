//! Producer ids. The quorum allocates them in ranges, and the broker hands them out one by one.

use std::{num::NonZeroU32, sync::Arc};

use tidemill_types::{
    ClusterId,
    meta::{Command, Reply},
};

use crate::{api::ProducerId, error::RequestError, metadata::Metadata};

/// Ids in one range. Those that a broker has not handed out when it stops are never used.
const RANGE: u32 = 1_000;
/// The last epoch of an id. After it the producer gets a new id, so 32 767 is never handed out.
const LAST_EPOCH: i32 = 32_766;

/// Hands out producer ids.
pub struct ProducerIds {
    metadata: Arc<Metadata>,
    /// The rest of the current range.
    range: tokio::sync::Mutex<std::ops::Range<i64>>,
}

impl ProducerIds {
    /// Creates the part, which has no range yet.
    pub fn new(metadata: Arc<Metadata>) -> Self {
        Self { range: tokio::sync::Mutex::default(), metadata }
    }

    /// An id that was never used. If the quorum's response is lost, only a range is wasted.
    pub async fn next(&self) -> Result<i64, RequestError> {
        self.next_of(0, NonZeroU32::MIN).await
    }

    /// An unused id that leaves the remainder `index` when divided by `count`. The ids before it are skipped.
    pub async fn next_of(&self, index: u32, count: NonZeroU32) -> Result<i64, RequestError> {
        let fits = |id: &i64| id % i64::from(count.get()) == i64::from(index);
        let mut range = self.range.lock().await;
        if let Some(id) = range.find(fits) {
            return Ok(id);
        }
        let action = "allocate producer ids";
        let reply = self
            .metadata
            .client()
            .propose(Command::AllocateProducerIds { count: RANGE.max(count.get()) })
            .await
            .map_err(|e| RequestError::quorum(action, &e))?
            .map_err(|r| RequestError::rejected(action, &r))?;
        let Reply::ProducerIds { first, count } = reply else {
            return Err(RequestError::unexpected_response(action));
        };
        *range = first..first.saturating_add(count.into());
        range.find(fits).ok_or_else(|| RequestError::unexpected_response(action))
    }
}

/// Moves an id into a range that depends on the cluster, and keeps its remainder by `count`.
///
/// Kafka and every Tidemill count from 0, so a commit that is repeated after a move could otherwise name the producer that has the
/// same transactional id here (T11). The result is above all ids that the quorum allocates, and a JSON number holds it exactly.
pub fn in_cluster(id: i64, cluster: ClusterId, count: NonZeroU32) -> i64 {
    const LEAST: u64 = 1 << 41;
    let steps = LEAST + cluster.0.as_u64_pair().1 % LEAST;
    id.saturating_add(steps.cast_signed().saturating_mul(count.get().into()))
}

/// The producer's next epoch; `None` if its epochs are used up.
pub fn next_epoch(ProducerId { id, epoch }: ProducerId) -> Result<Option<ProducerId>, RequestError> {
    if id < 0 {
        let allowed = "an id that the cluster issued, or none for a new producer";
        return Err(RequestError::invalid("producer_id", id, allowed));
    }
    if !(0..=LAST_EPOCH).contains(&epoch) {
        return Err(RequestError::invalid(
            "epoch",
            epoch,
            &format!("the last epoch used, 0 to {LAST_EPOCH}"),
        ));
    }
    Ok((epoch < LAST_EPOCH).then_some(ProducerId { id, epoch: epoch + 1 }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn t11_clusters_give_transactional_producers_different_ids() {
        for count in [1, 3, 64, 1_024] {
            let id = |cluster| {
                in_cluster(2_050, ClusterId(uuid::Uuid::from_u128(cluster)), NonZeroU32::new(count).unwrap())
            };
            assert_ne!(id(0), id(u128::MAX));
            for id in [id(0), id(u128::MAX)] {
                assert!((1_i64 << 41..1 << 53).contains(&id), "{id}");
                assert_eq!(id % i64::from(count), 2_050 % i64::from(count));
            }
        }
    }

    #[test]
    fn epochs_go_up_and_at_their_end_a_new_id_begins() {
        let next = |id, epoch| next_epoch(ProducerId { id, epoch }).map(|p| p.map(|p| (p.id, p.epoch)));
        assert_eq!(next(7, 0), Ok(Some((7, 1))));
        assert_eq!(next(7, 32_765), Ok(Some((7, 32_766))));
        assert_eq!(next(7, 32_766), Ok(None), "a new id, never 32 767 (KAFKA-19367)");
        for (id, epoch) in [(-1, 0), (7, -1), (7, 32_767)] {
            assert!(next(id, epoch).is_err(), "{id} {epoch}");
        }
    }
}
