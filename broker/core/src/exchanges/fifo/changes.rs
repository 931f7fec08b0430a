//! The records of the journal. Each has no key, and its value is a version and one [`Change`] in postcard.

use tidemill_broker_base::{coordinator::machine::Effects, limits};
use tidemill_fifo::{Change, FifoTopic};
use tidemill_partition_log::StoredBatch;
use tidemill_record::{Batch, BatchBuilder, BatchHeader, Compression, Limits};
use tidemill_types::Offset;

use super::message::Journaled;

const VERSION: u8 = 1;
const LIMITS: Limits = Limits { batch: limits::MAX_PRODUCE_BYTES, ..Limits::DEFAULT };
/// Only a batch with a single record is larger.
const BATCH_BYTES: usize = 2 << 20;

fn encode(change: &Change<Journaled>) -> Result<Vec<u8>, String> {
    postcard::serialize_with_flavor(change, vec![VERSION]).map_err(|e| e.to_string())
}

fn decode(value: &[u8]) -> Result<Change<Journaled>, String> {
    let fields = value.strip_prefix(&[VERSION]).ok_or("a record has an unknown version")?;
    let (change, rest) = postcard::take_from_bytes(fields).map_err(|e| e.to_string())?;
    if rest.is_empty() { Ok(change) } else { Err("bytes follow a record's fields".to_owned()) }
}

/// Changes in order. Each is complete in itself, so a batch may end anywhere.
#[derive(Default)]
pub(crate) struct Changes(pub(super) Vec<Change<Journaled>>);

impl Changes {
    /// Those of a batch whose offsets are at least `from`.
    pub(super) fn read(batch: &StoredBatch, from: Offset) -> Result<Self, String> {
        tidemill_record::check_stored(&batch.bytes, &LIMITS).map_err(|e| e.to_string())?;
        let mut changes = Vec::new();
        for record in tidemill_record::records(&batch.bytes, &LIMITS).map_err(|e| e.to_string())? {
            let record = record.map_err(|e| e.to_string())?;
            if batch.base_offset.0 + i64::from(record.offset_delta) >= from.0 {
                changes.push(decode(record.value.as_deref().unwrap_or_default())?);
            }
        }
        Ok(Self(changes))
    }
}

impl Effects for Changes {
    type Key = FifoTopic;

    fn merge(&mut self, later: Self) {
        self.0.extend(later.0);
    }

    fn size(&self) -> usize {
        self.0.iter().map(Change::size).sum()
    }

    fn encode(&self, now_ms: i64) -> Result<Vec<Batch>, String> {
        let (mut batches, mut builder) = (Vec::new(), BatchBuilder::new(LIMITS));
        for (i, change) in self.0.iter().enumerate() {
            builder.append(now_ms, None, Some(&encode(change)?), &[]).map_err(|e| e.to_string())?;
            if self.0.get(i + 1).is_none_or(|next| builder.size() + next.size() > BATCH_BYTES) {
                let mut full = std::mem::replace(&mut builder, BatchBuilder::new(LIMITS));
                let bytes = full.finish(Compression::None, None).map_err(|e| e.to_string())?;
                batches.push(Batch { header: BatchHeader::parse(&bytes).map_err(|e| e.to_string())?, bytes });
            }
        }
        Ok(batches)
    }

    fn touched(&self) -> impl Iterator<Item = &FifoTopic> {
        self.0
            .iter()
            .filter_map(|change| if let Change::Delivered(topic, _) = change { Some(topic) } else { None })
    }
}

#[cfg(test)]
mod tests {
    use tidemill_broker_base::api::{
        Record,
        exchanges::Deduplication,
        fifo::{FifoEnvelope, FifoMessage},
    };
    use tidemill_fifo::{Journal, Original};
    use uuid::Uuid;

    use super::*;

    #[test]
    fn the_stored_form_is_stable() {
        let topic = FifoTopic { name: "t".to_owned(), id: "i".to_owned() };
        let message = FifoMessage {
            id: Uuid::nil(),
            record: Record { key: Some("g".into()), value: Some("b".into()), ..Record::default() },
            routing_headers: Vec::new(),
            deduplication: Deduplication { scope: "s".to_owned(), id: Some("d".to_owned()) },
            envelope: FifoEnvelope {
                raw_argument: "r".to_owned(),
                start: "{".into(),
                end: "}".into(),
                kept_header: "k".to_owned(),
            },
        };
        let mut log = Vec::new();
        let receipt = Journal::<Journaled>::default().accept(&topic, Journaled(message), 0, &mut log);
        log.extend([
            Change::Delivered(topic.clone(), 1),
            Change::Remembered(5, Original { receipt, accepted_ms: 1 }),
            Change::Reached(3),
            Change::Diverted(topic, 1, 9),
        ]);
        let id = [&[16_u8][..], &[0; 16]].concat();
        let fields: &[u8] = b"\x01\x01g\x01\x01b\0\0\0\x01s\x01\x01d\x01r\x01{\x01}\x01k";
        let expected = [
            [&b"\x01\0\x01t\x01i\x01\0"[..], &id, fields].concat(),
            b"\x01\x01\x01t\x01i\x01".to_vec(),
            [&[1_u8, 2, 5][..], &id, &[1, 2]].concat(),
            vec![1, 3, 3],
            b"\x01\x04\x01t\x01i\x01\x09".to_vec(),
        ];
        assert_eq!(log.iter().map(|change| encode(change).unwrap()).collect::<Vec<_>>(), expected);
        for bytes in expected {
            assert_eq!(encode(&decode(&bytes).unwrap()).unwrap(), bytes);
        }
        assert!(decode(&[2, 3, 3]).is_err());
    }
}
