//! Encodes the records of group coordinators as batches, and decodes them.

use tidemill_group::{
    MemberId,
    log::{self, Key, Record},
};
use tidemill_partition_log::StoredBatch;
use tidemill_record::{Batch, BatchBuilder, BatchHeader, Compression, Limits};
use tidemill_types::GroupName;

use crate::{coordinator::machine::Effects, limits};

const LIMITS: Limits = Limits { batch: limits::MAX_PRODUCE_BYTES, ..Limits::DEFAULT };

/// Bytes of records after which a batch ends, about.
const BATCH: usize = 2 << 20;
/// The same within a group; what follows its offsets has room behind it.
const FULL: usize = 5 << 20;

impl Effects for tidemill_group::Effects {
    type Key = (GroupName, MemberId);

    fn merge(&mut self, later: Self) {
        tidemill_group::Effects::merge(self, later);
    }

    fn size(&self) -> usize {
        self.records.iter().map(Record::size).sum()
    }

    fn encode(&self, now_ms: i64) -> Result<Vec<Batch>, String> {
        batches(&self.records, now_ms)
    }

    fn touched(&self) -> impl Iterator<Item = &Self::Key> {
        self.changed.iter()
    }
}

/// The records in batches that fit an entry each: a topic that grows, or a week without members, can touch every group at once.
/// A batch ends where another group begins, so that what one operation did to a group is not torn apart. Only offsets of a group can be more
/// than an entry holds. They stand in front of the record that says that the operation was done, so one that is cut off is done again.
fn batches(records: &[Record], now_ms: i64) -> Result<Vec<Batch>, String> {
    let mut out = Vec::new();
    let (mut from, mut bytes) = (0, 0);
    for (i, r) in records.iter().enumerate() {
        let before = (i > from).then(|| &records[i - 1].key);
        let ends = before.is_some_and(|k| match (k, &r.key) {
            _ if k.group() != r.key.group() => bytes >= BATCH,
            (Key::Offset(..), Key::Offset(..)) => bytes >= FULL,
            _ => false,
        });
        if ends {
            out.push(batch(&records[from..i], now_ms)?);
            (from, bytes) = (i, 0);
        }
        bytes += r.size();
    }
    if from < records.len() {
        out.push(batch(&records[from..], now_ms)?);
    }
    Ok(out)
}

/// One batch of all records. Of several records of one key the last one is enough, at its place.
fn batch(records: &[Record], now_ms: i64) -> Result<Batch, String> {
    let mut last: std::collections::BTreeMap<&Key, usize> = std::collections::BTreeMap::new();
    for (i, r) in records.iter().enumerate() {
        last.insert(&r.key, i);
    }
    let mut builder = BatchBuilder::new(LIMITS);
    for (i, r) in records.iter().enumerate() {
        if last.get(&r.key) != Some(&i) {
            continue;
        }
        let (key, value) = log::encode(r).map_err(|e| e.to_string())?;
        builder.append(now_ms, Some(&key), value.as_deref(), &[]).map_err(|e| e.to_string())?;
    }
    let bytes = builder.finish(Compression::None, None).map_err(|e| e.to_string())?;
    Ok(Batch { header: BatchHeader::parse(&bytes).map_err(|e| e.to_string())?, bytes })
}

/// The records of a stored batch from `from` on.
pub fn read(stored: &StoredBatch, from: i64) -> Result<Vec<Record>, String> {
    let at = |e: String| format!("batch at offset {}: {e}", stored.base_offset);
    tidemill_record::check_stored(&stored.bytes, &LIMITS).map_err(|e| at(e.to_string()))?;
    let mut out = Vec::new();
    for r in tidemill_record::records(&stored.bytes, &LIMITS).map_err(|e| at(e.to_string()))? {
        let r = r.map_err(|e| at(e.to_string()))?;
        if stored.base_offset.0 + i64::from(r.offset_delta) < from {
            continue;
        }
        let key = r.key.ok_or_else(|| at("a record without a key".into()))?;
        out.push(log::decode(&key, r.value.as_deref()).map_err(|e| at(e.to_string()))?);
    }
    Ok(out)
}

#[cfg(test)]
mod tests {
    use tidemill_group::{Committed, log::Value};
    use tidemill_types::{Offset, PartitionId, TopicId};

    use super::*;

    fn offset(group: usize, index: u32, metadata: usize) -> Record {
        let name = GroupName::new(&format!("group-{group}")).unwrap();
        let c = Committed { offset: 1, metadata: "m".repeat(metadata), ..Committed::default() };
        Record {
            key: Key::Offset(name, PartitionId { topic: TopicId(1), index }),
            value: Some(Value::Offset(c)),
        }
    }

    fn read_back(batches: &[Batch]) -> Vec<Vec<Record>> {
        let stored =
            |b: &Batch| StoredBatch { base_offset: Offset(0), append_time_ms: 0, bytes: b.bytes.clone() };
        batches.iter().map(|b| read(&stored(b), 0).unwrap()).collect()
    }

    /// Offsets of many groups expire in one pass, and a new topic can give each group other members' assignments.
    #[test]
    fn more_than_an_entry_holds_goes_into_several_and_no_group_is_torn() {
        let all: Vec<Record> = (0..3_000).flat_map(|g| (0..3).map(move |i| offset(g, i, 1_200))).collect();
        let total: usize = all.iter().map(Record::size).sum();
        assert!(total > limits::MAX_PRODUCE_BYTES, "{total} bytes would fit one entry");
        let batches = batches(&all, 1).unwrap();
        assert!(batches.iter().all(|b| b.bytes.len() < limits::MAX_PRODUCE_BYTES));
        let parts = read_back(&batches);
        assert!(parts.windows(2).all(|w| w[0].last().unwrap().key.group() != w[1][0].key.group()));
        assert_eq!(parts.concat(), all);
    }

    /// A topic gets very many partitions, and a group with a long name begins in all of them.
    #[test]
    fn offsets_of_one_group_that_no_entry_holds_go_into_several() {
        let name = GroupName::new(&"g".repeat(249)).unwrap();
        let mut all: Vec<Record> = (0..40_000).map(|i| offset(0, i, 0)).collect();
        for r in &mut all {
            let Key::Offset(group, _) = &mut r.key else { panic!("an offset") };
            group.clone_from(&name);
        }
        all.push(Record { key: Key::Group(name), value: None });
        let batches = batches(&all, 1).unwrap();
        assert!(batches.len() > 1 && batches.iter().all(|b| b.bytes.len() < limits::MAX_PRODUCE_BYTES));
        assert_eq!(read_back(&batches).concat(), all);
    }

    #[test]
    fn of_one_key_the_last_record_of_a_batch_stays() {
        let all = [offset(1, 0, 1), offset(1, 1, 1), offset(1, 0, 2)];
        assert_eq!(read_back(&batches(&all, 1).unwrap()), [all[1..].to_vec()]);
        assert!(batches(&[], 1).unwrap().is_empty());
    }
}
