//! Lists what a restore leaves out.

use std::collections::{BTreeMap, BTreeSet};

use tidemill_metadata::{MovedOffset, State};
use tidemill_types::{GroupMode, Offset, recovery::RecoveryPoint, restore::GroupOffsets, tier::TierSegment};

use crate::tier::is_enabled;

/// One line, unless there is no name.
fn line<T: ToString>(what: &str, names: impl IntoIterator<Item = T>) -> Option<String> {
    let names: BTreeSet<String> = names.into_iter().map(|name| name.to_string()).collect();
    (!names.is_empty()).then(|| format!("{what}: {}", Vec::from_iter(names).join(", ")))
}

const EXCLUDED: &str =
    "records of topics with offload.enabled=false, even if their transactions are restored";
const ALWAYS: &str = "open transactions, transactional ids, the members of groups, and the claims on topics";

/// `catalog` is the state of the newest catalog, before it is prepared.
pub(super) fn of_point(catalog: &State, point: &RecoveryPoint) -> Vec<String> {
    let saved = || point.partitions.iter();
    let ends: BTreeMap<_, _> =
        saved().map(|p| (p.partition, p.segments.last().map_or(p.log_start, TierSegment::end))).collect();
    let later = catalog.partitions().filter_map(|p| {
        let from = ends.get(&p.id).copied().unwrap_or(Offset(0)).max(p.log_start);
        let to = catalog.uploaded_end(p.id).filter(|to| *to > from)?;
        Some(format!("{}/{} offsets {from} to {}", catalog.topic(p.id.topic)?.name, p.id.index, to.0 - 1))
    });
    let purged = saved().filter(|p| catalog.topic(p.partition.topic).is_none());
    let deleted = saved().filter(|p| p.deleted > 0);
    let lines = [
        Some("everything that was written, committed or acknowledged after the recovery point".to_owned()),
        line(
            "records after the recovery point that `tidemill offload inspect --records` can still print",
            later,
        ),
        line(EXCLUDED, saved().filter(|p| p.excluded).map(|p| &p.topic)),
        line("topics that were deleted after the recovery point", purged.map(|p| &p.topic)),
        line(
            "records that were deleted while the recovery point was being saved",
            deleted.map(|p| format!("{} of {}/{}", p.deleted, p.topic, p.partition.index)),
        ),
        Some(ALWAYS.to_owned()),
    ];
    lines.into_iter().flatten().collect()
}

/// For a bucket without a recovery point.
pub(super) fn of_catalog(catalog: &State, offsets: &[GroupOffsets]) -> Vec<String> {
    let excluded = catalog.topics().filter(|t| !t.name.is_internal() && !is_enabled(&t.config));
    let queues = catalog.groups().filter(|g| g.config.mode != GroupMode::Stream);
    let lines = [
        Some("the records that were not uploaded; each partition ends on its own, so transactions may be incomplete".to_owned()),
        line("output that was not uploaded, although these groups continue after its input", offsets.iter().map(|g| &g.group)),
        line("the positions of queues, which deliver everything that their topics hold", queues.map(|g| &g.name)),
        line(EXCLUDED, excluded.map(|t| &t.name)),
        Some(ALWAYS.to_owned()),
    ];
    lines.into_iter().flatten().collect()
}

pub(super) fn of_moves(moved: &[MovedOffset]) -> Option<String> {
    let each = moved
        .iter()
        .map(|m| format!("{} on {}/{} from {} to {}", m.group, m.topic, m.partition, m.from, m.to));
    line("committed offsets after the restored end of a partition, which move back to it", each)
}
