//! Reads what the bucket has that the backup does not know.

use std::collections::{BTreeMap, BTreeSet};

use futures::{StreamExt, TryStreamExt, stream};
use tidemill_metadata::State;
use tidemill_offload::{Listed, StoreError};
use tidemill_types::{
    EntryId, Epoch, LedgerId,
    tier::{TierKey, TierObject, TierSegment},
};

use super::{FoundObject, Head, Objects, promotion::shows_writer};
use crate::tier::{Bucket, manifest, tier_key};

/// Objects that are read at once.
const READS: usize = 32;

/// `None` if the prefix is not this cluster's, so that its listing says nothing about the backup's objects.
pub(super) async fn read(
    bucket: &Bucket,
    state: &State,
    first_unknown: LedgerId,
) -> Result<Option<Objects>, StoreError> {
    let owner = bucket.store.owner().await?;
    if owner.is_none() || owner != state.cluster() {
        return Ok(None);
    }
    let mut all: Vec<Listed> = bucket.store.list(None).try_collect().await?;
    let listed: BTreeSet<TierKey> = all.iter().map(|object| tier_key(object.key)).collect();
    let mut known: BTreeSet<TierKey> = state.garbage().map(|garbage| garbage.key).collect();
    for partition in state.partitions() {
        known
            .extend(state.tier_record(partition.id).segments.iter().map(|segment| segment.key(partition.id)));
    }
    all.retain(|object| !known.contains(&tier_key(object.key)));
    // A ledger is uploaded again if its object is damaged, so the newest one counts.
    all.sort_by_key(|object| (object.modified_ms, object.key));

    let manifests: Vec<Listed> =
        all.iter().filter(|object| tier_key(object.key).ledger.is_none()).copied().collect();
    let reads = stream::iter(manifests).map(|object| read_manifest(bucket, object)).buffered(READS);
    let manifests: Vec<_> = reads.try_collect().await?;
    let first_own = state.restore_record().sources.last().map_or(LedgerId(0), |source| source.next_ledger);
    let (mut found, mut in_manifests) = (Vec::new(), BTreeSet::new());
    for (manifest, members) in manifests.into_iter().flatten() {
        if members
            .iter()
            .all(|member| member.ledger < first_own || listed.contains(&member.key(manifest.partition)))
        {
            in_manifests.extend(members.iter().map(|member| member.ledger));
            found.push(manifest);
        }
    }

    let is_wanted =
        |id: &LedgerId| !in_manifests.contains(id) && (*id >= first_unknown || state.ledger(*id).is_some());
    let ledgers: BTreeMap<LedgerId, Listed> = all
        .into_iter()
        .filter_map(|object| Some((tier_key(object.key).ledger.filter(is_wanted)?, object)))
        .collect();
    let reads =
        stream::iter(ledgers.into_values()).map(|object| read_ledger(bucket, state, object)).buffered(READS);
    let ledgers: Vec<_> = reads.try_collect().await?;
    found.extend(ledgers.into_iter().flatten());
    Ok(Some(Objects { listed, found }))
}

/// A damaged object is left out, so its records become a gap unless the bookies have them.
fn unless_damaged<T>(object: &Listed, read: Result<T, StoreError>) -> Result<Option<T>, StoreError> {
    match read {
        Err(error @ StoreError::Corrupt { .. }) => {
            tracing::warn!(key = %object.key, %error, "the rebuild cannot use an object");
            Ok(None)
        }
        read => read.map(Some),
    }
}

fn damaged(object: &Listed, why: &dyn std::fmt::Display) -> StoreError {
    StoreError::Corrupt { key: object.key.to_string(), why: why.to_string() }
}

async fn read_manifest(
    bucket: &Bucket,
    object: Listed,
) -> Result<Option<(FoundObject, Vec<TierSegment>)>, StoreError> {
    let TierKey { partition, id, .. } = tier_key(object.key);
    let read = bucket.store.get_manifest(partition, id).await.and_then(|body| {
        let members = manifest::decode(&body).map_err(|error| damaged(&object, &error))?;
        let (_, segment) = manifest::encode(&members, id).map_err(|error| damaged(&object, &error))?;
        let segment = TierSegment { offloaded_ms: object.modified_ms, ..segment };
        Ok((FoundObject { partition, segment, epoch: Epoch(0), first: None, last_records: None }, members))
    });
    unless_damaged(&object, read)
}

async fn read_ledger(
    bucket: &Bucket,
    state: &State,
    object: Listed,
) -> Result<Option<FoundObject>, StoreError> {
    let read = async {
        let (info, reference) = bucket.store.inspect(object.key, object.size).await?;
        let reader = bucket.cache.open(&bucket.store, object.key, reference);
        let mut ends = Vec::new();
        if info.last_entry < EntryId::FIRST {
            return Err(damaged(&object, &"it has no entry"));
        }
        for entry in [EntryId::FIRST, info.last_entry] {
            let heads = reader.read_heads(entry, entry).await?;
            ends.extend(heads.first().and_then(|(header, envelope)| Head::parse(header, envelope)));
        }
        let Ok([first, last]) = <[Head; 2]>::try_from(ends) else {
            return Err(damaged(&object, &"it does not hold the entries of a partition"));
        };
        let ledger = info.ledger;
        let (mut entry, mut last_records) = (info.last_entry, None);
        let is_mirror = state.mirror_topic(ledger.partition.topic).is_some();
        while is_mirror && last_records.is_none() && entry >= EntryId::FIRST {
            let heads = reader.read_heads(entry, entry).await?;
            let head = heads.first().and_then(|(header, envelope)| Head::parse(header, envelope));
            (entry, last_records) = (entry.prev(), head.filter(shows_writer));
        }
        let segment = TierSegment {
            ledger: ledger.ledger,
            base_offset: ledger.base_offset,
            records: ledger.records,
            length: last.length,
            last_entry: info.last_entry,
            last_append_ms: last.envelope.append_time_ms,
            max_timestamp_ms: last.envelope.max_timestamp_so_far_ms,
            offloaded_ms: object.modified_ms,
            object: TierObject {
                id: ledger.attempt,
                size: reference.size,
                footer_len: reference.footer_len,
                checksum: reference.footer_crc,
            },
            manifest: None,
        };
        Ok(FoundObject {
            partition: ledger.partition,
            segment,
            epoch: ledger.epoch,
            first: Some(first),
            last_records,
        })
    };
    unless_damaged(&object, read.await)
}
