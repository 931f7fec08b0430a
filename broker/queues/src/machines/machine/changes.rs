//! What operations on queues have changed, and how that is stored.

use tidemill_broker_base::coordinator::machine::Effects;
use tidemill_queue::Record;
use tidemill_record::{Batch, BatchBuilder, BatchHeader, Compression};
use tidemill_types::GroupName;

use super::{BATCH_BYTES, LIMITS};
use crate::machines::reports::Report;

/// Records to append, the queues whose waiting requests must be checked, and reports for other parts.
#[derive(Default)]
pub(crate) struct Changes {
    pub(crate) records: Vec<Record>,
    pub(crate) touched: Vec<GroupName>,
    /// They are passed on once the records are durable.
    pub(crate) reports: Vec<(GroupName, Report)>,
}

impl Changes {
    /// Those of an operation on one queue.
    pub(crate) fn of(records: Vec<Record>, queue: GroupName) -> Self {
        Self { records, touched: vec![queue], reports: Vec::new() }
    }
}

impl Effects for Changes {
    type Key = GroupName;

    fn merge(&mut self, later: Self) {
        self.records.extend(later.records);
        self.reports.extend(later.reports);
        for name in later.touched {
            if self.touched.last() != Some(&name) {
                self.touched.push(name);
            }
        }
    }

    fn size(&self) -> usize {
        self.records.iter().map(Record::size).sum()
    }

    /// Any prefix of the records is a valid state, so a batch may end anywhere.
    fn encode(&self, now_ms: i64) -> Result<Vec<Batch>, String> {
        let (mut batches, mut builder) = (Vec::new(), BatchBuilder::new(LIMITS));
        for (i, record) in self.records.iter().enumerate() {
            let value = record.encode().map_err(|e| e.to_string())?;
            builder.append(now_ms, None, Some(&value), &[]).map_err(|e| e.to_string())?;
            if builder.size() >= BATCH_BYTES || i + 1 == self.records.len() {
                let mut full = std::mem::replace(&mut builder, BatchBuilder::new(LIMITS));
                let bytes = full.finish(Compression::None, None).map_err(|e| e.to_string())?;
                batches.push(Batch { header: BatchHeader::parse(&bytes).map_err(|e| e.to_string())?, bytes });
            }
        }
        Ok(batches)
    }

    fn touched(&self) -> impl Iterator<Item = &GroupName> {
        self.touched.iter()
    }
}
