//! Checks the objects that a restore needs, and turns those that are missing or damaged into gaps.

use futures::{StreamExt, TryStreamExt, stream};
use tidemill_offload::{ObjectRef, Store, StoreError};
use tidemill_types::{PartitionId, entry::crc32c, tier::TierSegment};

use super::{MissingRecords, RestorePlan};
use crate::tier::{manifest, object_key};

/// Objects that are checked at once. A check of all blocks holds one block of each.
const CONCURRENCY: usize = 32;

type Located = (PartitionId, TierSegment);

pub(super) async fn objects(plan: &mut RestorePlan, store: &Store, blocks: bool) -> Result<(), StoreError> {
    let (mut manifests, mut ledgers) = (Vec::<Located>::new(), Vec::<Located>::new());
    for p in plan.state.partitions() {
        for segment in plan.state.tier_record(p.id).segments {
            let list = if segment.manifest.is_some() { &mut manifests } else { &mut ledgers };
            list.push((p.id, segment));
        }
    }
    let reads = stream::iter(manifests)
        .map(|at| async move { twice(|| members(store, at)).await.map(|result| (at, result)) });
    let listed: Vec<_> = reads.buffered(CONCURRENCY).try_collect().await?;
    for (at, result) in listed {
        if let Some(members) = note(plan, at, result) {
            ledgers.extend(members.into_iter().map(|member| (at.0, member)));
        }
    }
    // Their loss was accepted in an earlier restore.
    ledgers.retain(|(_, segment)| !plan.state.is_lost(segment.ledger));
    let checks = stream::iter(ledgers)
        .map(|at| async move { twice(|| ledger(store, at, blocks)).await.map(|result| (at, result)) });
    let checked: Vec<_> = checks.buffered(CONCURRENCY).try_collect().await?;
    for (at, result) in checked {
        note(plan, at, result);
    }
    plan.gaps.sort_by(|a, b| (&a.topic, a.partition, a.from).cmp(&(&b.topic, b.partition, b.from)));
    Ok(())
}

/// Runs a check. The inner error says that the object is missing or damaged. That takes two attempts, because a response can
/// be damaged on its way.
async fn twice<T, F>(check: impl Fn() -> F) -> Result<Result<T, String>, StoreError>
where
    F: Future<Output = Result<T, StoreError>>,
{
    let mut is_last = false;
    loop {
        match check().await {
            Ok(value) => return Ok(Ok(value)),
            Err(error @ (StoreError::NotFound(_) | StoreError::Corrupt { .. })) if is_last => {
                return Ok(Err(error.to_string()));
            }
            Err(error) if is_last => return Err(error),
            Err(_) => is_last = true,
        }
    }
}

async fn members(store: &Store, (partition, segment): Located) -> Result<Vec<TierSegment>, StoreError> {
    let corrupt =
        |why: String| StoreError::Corrupt { key: object_key(segment.key(partition)).to_string(), why };
    let body = store.get_manifest(partition, segment.object.id).await?;
    if crc32c(&[&body]) != segment.object.checksum {
        return Err(corrupt("its checksum differs from the metadata".to_owned()));
    }
    manifest::decode(&body).map_err(|error| corrupt(error.to_string()))
}

async fn ledger(store: &Store, (partition, segment): Located, blocks: bool) -> Result<(), StoreError> {
    let o = segment.object;
    let object = ObjectRef { size: o.size, footer_len: o.footer_len, footer_crc: o.checksum };
    store.check_ledger(object_key(segment.key(partition)), object, blocks).await
}

/// Counts an intact object, or gives it up.
fn note<T>(plan: &mut RestorePlan, (id, segment): Located, result: Result<T, String>) -> Option<T> {
    let why = match result {
        Ok(value) => {
            plan.objects += 1;
            plan.bytes += segment.object.size;
            return Some(value);
        }
        Err(why) => why,
    };
    plan.state.give_up(id, segment.ledger);
    let (topic, log_start) = (plan.state.topic(id.topic)?.name.clone(), plan.state.partition(id)?.log_start);
    let (from, to) = (segment.base_offset.max(log_start), segment.end());
    // Nobody misses records that have expired.
    if from < to {
        plan.gaps.push(MissingRecords { topic, partition: id.index, from, to, why });
    }
    None
}
