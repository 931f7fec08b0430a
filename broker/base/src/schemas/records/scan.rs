//! Checks the records of one write in order. It never waits: it stops at a record, reports why, and can continue there.

use std::{borrow::Cow, collections::BTreeMap, sync::Arc, time::Duration};

use tidemill_metadata::SchemaTable;
use tidemill_record::{Batch, BatchError, Compression, Limits};
use tidemill_types::{
    schema::{SchemaId, SchemaType},
    schema_framing::{Frame, SchemaTag},
    topic_schema::{Framing, Part, TopicSchema, Validation},
};
use tokio::time::Instant;

use super::{
    cache::{self, Cache, Parsed},
    rule::{self, Field},
};
use crate::{
    api::{Record, schema_records::RecordCodec},
    memory::Pool,
    schemas::record_subjects::RecordSubjects,
};

/// The cost of reading a record or a header. The unit is one byte of Protobuf.
const ITEM_COST: usize = 16;
/// The cost of finding a schema in the table and the cache.
const LOOKUP_COST: usize = 1 << 10;

/// What is written.
pub enum Input<'a> {
    /// Encoded batches.
    Batches(Cow<'a, [Batch]>),
    /// Records that are not encoded yet, with the name of their list in the request. A single one needs no name.
    Records(Option<&'static str>, Cow<'a, [Record]>),
}

impl Input<'_> {
    pub(super) fn into_owned(self) -> Input<'static> {
        match self {
            Self::Batches(batches) => Input::Batches(batches.into_owned().into()),
            Self::Records(name, records) => Input::Records(name, records.into_owned().into()),
        }
    }
}

/// How much one call of [`Scan::advance`] may do.
#[derive(Clone, Copy)]
pub(super) struct Allowance {
    pub(super) cost: usize,
    /// The largest batch that it may decompress.
    pub(super) inflated_bytes: usize,
    /// Without a limit on its time, it runs on the async runtime, and takes only work whose cost is known beforehand.
    pub(super) time: Option<Duration>,
}

/// Why a scan has stopped before the end.
pub(super) enum Stop {
    /// The allowance does not cover the next record.
    Paused,
    Unparsed(Part, SchemaId),
    Malformed(BatchError),
    Invalid(Part, Certainty, String),
}

/// Whether a newer table could accept an invalid record.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Certainty {
    Final,
    /// It does not match the latest version that this broker knows.
    UnlessSuperseded,
    /// This broker does not know its schema.
    Unknown,
}

pub(super) struct Scan {
    pub(super) settings: Arc<[TopicSchema]>,
    pub(super) table: Arc<SchemaTable>,
    /// The schemas that were last parsed for the key and the value. They ensure progress, whatever the cache drops.
    pinned: [Option<(cache::Key, Parsed)>; 2],
    /// The index of the current batch, and that of the next record in it.
    pub(super) batch: usize,
    pub(super) record: usize,
    /// What is not charged to the writer yet.
    pub(super) inflated_bytes: usize,
}

/// A schema that the topic accepts. Only `Payload` has it parsed.
type Accepted = Option<(Arc<dyn RecordCodec>, SchemaType)>;

/// The state of one call.
struct Turn<'a> {
    cache: &'a Cache,
    subjects: &'a RecordSubjects,
    left: &'a mut Allowance,
    /// It counts from the first record, so that opening a large batch again cannot use up a turn.
    ends: Option<Instant>,
    accepted: [BTreeMap<Option<SchemaTag>, Accepted>; 2],
}

impl Allowance {
    fn spend(&mut self, cost: usize) -> Result<(), Stop> {
        self.cost = self.cost.checked_sub(cost).ok_or(Stop::Paused)?;
        Ok(())
    }
}

impl Turn<'_> {
    fn begin_record(&mut self, headers: usize) -> Result<(), Stop> {
        if let Some(time) = self.left.time {
            let now = Instant::now();
            if now > *self.ends.get_or_insert_with(|| now + time) {
                return Err(Stop::Paused);
            }
        }
        self.left.spend(ITEM_COST * (1 + headers))
    }
}

impl Scan {
    pub(super) fn new(settings: Arc<[TopicSchema]>, table: Arc<SchemaTable>) -> Self {
        Self { settings, table, pinned: [None, None], batch: 0, record: 0, inflated_bytes: 0 }
    }

    /// Supplies what [`Stop::Unparsed`] has asked for.
    pub(super) fn supply(&mut self, part: Part, id: SchemaId, parsed: Parsed) {
        self.pinned[part as usize] = Some((cache::key(&self.table, id), parsed));
    }

    /// Checks further records. Decompressed data counts in `pool`, and is not kept after the call.
    pub(super) fn advance(
        &mut self,
        input: &Input<'_>,
        (cache, subjects, pool): (&Cache, &RecordSubjects, &Pool),
        left: &mut Allowance,
    ) -> Result<(), Stop> {
        let turn = &mut Turn { cache, subjects, left, ends: None, accepted: Default::default() };
        match input {
            Input::Batches(batches) => {
                while let Some(batch) = batches.get(self.batch) {
                    self.check_batch(turn, batch, pool)?;
                    (self.batch, self.record) = (self.batch + 1, 0);
                }
            }
            Input::Records(_, records) => {
                while let Some(record) = records.get(self.record) {
                    turn.begin_record(record.headers.len())?;
                    for settings in self.settings.iter() {
                        let Some(field) = Field::of(record, settings.part) else { continue };
                        self.check(turn, settings, field)?;
                    }
                    self.record += 1;
                }
            }
        }
        Ok(())
    }

    fn check_batch(&mut self, turn: &mut Turn<'_>, batch: &Batch, pool: &Pool) -> Result<(), Stop> {
        let is_compressed = !matches!(batch.header.attributes.compression(), Ok(Compression::None));
        let mut limits = Limits { batch: batch.bytes.len(), ..Limits::DEFAULT };
        if is_compressed {
            turn.left.time.ok_or(Stop::Paused)?;
            limits.inflated = turn.left.inflated_bytes;
        }
        let mut records = tidemill_record::records(&batch.bytes, &limits).map_err(Stop::Malformed)?;
        let data = records.data().clone();
        let _memory = is_compressed.then(|| pool.count(None, data.len()));
        if is_compressed && self.record == 0 {
            self.inflated_bytes += data.len();
        }
        let (mut headers, mut index) = (Vec::new(), 0);
        while let Some(record) = records.next_placed(&mut headers) {
            let record = record.map_err(Stop::Malformed)?;
            if index == self.record {
                turn.begin_record(headers.len())?;
                for settings in self.settings.iter() {
                    let range = if settings.part == Part::Key { &record.key } else { &record.value };
                    let Some(range) = range.clone() else { continue };
                    let header = headers.iter().rfind(|h| h.key == rule::header_name(settings.part));
                    let header = header.and_then(|header| header.value.as_deref());
                    self.check(turn, settings, Field { data: &data[range], header })?;
                }
                self.record += 1;
            }
            index += 1;
            headers.clear();
        }
        Ok(())
    }

    fn check(&self, turn: &mut Turn<'_>, settings: &TopicSchema, field: Field<'_>) -> Result<(), Stop> {
        let is_framed = settings.framing == Framing::Confluent;
        let certainty = if is_framed { Certainty::Final } else { Certainty::UnlessSuperseded };
        let invalid = |why| Stop::Invalid(settings.part, certainty, why);
        let frame = is_framed.then(|| Frame::read(field.header, field.data));
        let frame = frame.transpose().map_err(|e| invalid(e.to_string()))?;
        let (tag, known) = (frame.map(|frame| frame.tag), &mut turn.accepted[settings.part as usize]);
        let accepted = match known.get(&tag) {
            Some(accepted) => accepted,
            None => {
                turn.left.spend(LOOKUP_COST)?;
                known.entry(tag).or_insert(self.look_up(turn.cache, turn.subjects, settings, tag)?)
            }
        };
        let Some((codec, schema_type)) = accepted else { return Ok(()) };
        // In the other formats, a schema can make a small record expensive.
        if *schema_type != SchemaType::Protobuf && turn.left.time.is_none() {
            return Err(Stop::Paused);
        }
        turn.left.spend(field.data.len())?;
        rule::check_payload(settings, &**codec, frame.as_ref(), field.data).map_err(invalid)
    }

    fn look_up(
        &self,
        cache: &Cache,
        subjects: &RecordSubjects,
        settings: &TopicSchema,
        tag: Option<SchemaTag>,
    ) -> Result<Accepted, Stop> {
        let TopicSchema { part, subject, validation, .. } = settings;
        let unknown = |why| Stop::Invalid(*part, Certainty::Unknown, why);
        let id = rule::version(&self.table, subjects, settings, tag).map_err(unknown)?.id;
        if *validation != Validation::Payload {
            return Ok(None);
        }
        let record = self.table.schema(id).ok_or_else(|| unknown(rule::no_version(subject)))?;
        let parsed = match (&self.pinned[*part as usize], cache::key(&self.table, id)) {
            (Some((pinned, parsed)), key) if *pinned == key => parsed.clone(),
            (_, key) => cache.get(key).ok_or(Stop::Unparsed(*part, id))?,
        };
        Ok(Some((parsed.map_err(unknown)?, record.content.schema_type)))
    }
}
