//! Encodes the records of transaction coordinators as batches.

use std::collections::BTreeMap;

use tidemill_record::{Batch, BatchBuilder, BatchHeader, Compression, Limits};
use tidemill_transaction::{TransactionalId, log::Record};

use super::machine::Effects;
use crate::limits;

/// The limits of a batch of the transactions topic.
pub const LIMITS: Limits = Limits { batch: limits::MAX_PRODUCE_BYTES, ..Limits::DEFAULT };
/// A batch takes no further record once it has this many bytes.
const BATCH_BYTES: usize = 2 << 20;

impl Effects for tidemill_transaction::Effects {
    type Key = TransactionalId;

    fn merge(&mut self, later: Self) {
        self.records.extend(later.records);
        self.completions.extend(later.completions);
    }

    fn size(&self) -> usize {
        self.records.iter().map(Record::size).sum()
    }

    /// A record holds the whole state of its id, so only the last one of each is written, and batches may end anywhere.
    fn encode(&self, now_ms: i64) -> Result<Vec<Batch>, String> {
        let last: BTreeMap<_, _> = self.records.iter().map(|record| (&record.id, record)).collect();
        let (mut batches, mut left) = (Vec::new(), last.len());
        let (mut builder, mut bytes) = (BatchBuilder::new(LIMITS), 0);
        for record in last.into_values() {
            let (key, value) = record.encode().map_err(|e| e.to_string())?;
            builder.append(now_ms, Some(&key), value.as_deref(), &[]).map_err(|e| e.to_string())?;
            bytes += key.len() + value.map_or(0, |value| value.len());
            left -= 1;
            if left == 0 || bytes >= BATCH_BYTES {
                let batch = builder.finish(Compression::None, None).map_err(|e| e.to_string())?;
                batches.push(Batch {
                    header: BatchHeader::parse(&batch).map_err(|e| e.to_string())?,
                    bytes: batch,
                });
                bytes = 0;
            }
        }
        Ok(batches)
    }

    fn touched(&self) -> impl Iterator<Item = &Self::Key> {
        self.records.iter().map(|record| &record.id)
    }
}
