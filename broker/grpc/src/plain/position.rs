//! How far a stream of events has read each partition of its topic. Its text is the id of an event.

use std::fmt;

use http::request::Parts;
use tidemill_broker_core::{Messages, RequestContext, RequestError, quoted};
use tidemill_proto::v1;
use tidemill_types::{ErrorCode, StartAt};

use super::query::Query;

const LAST_EVENT_ID: &str = "Last-Event-ID";
/// The id for so many partitions still fits into the headers of an HTTP/2 request.
const MAX_PARTITIONS: usize = 1_000;
/// Records in one response of `Consume`.
const MAX_RECORDS: u32 = 500;

#[derive(Default)]
pub(super) struct Position {
    topic_id: u64,
    /// The next offset by partition. A partition without one starts at its earliest record.
    offsets: Vec<Option<i64>>,
}

impl Position {
    /// Where the request wants to start. The ends of partitions move, so they are fixed here, before the first id is sent.
    pub(super) async fn start(
        messages: &Messages,
        ctx: &RequestContext,
        topic: &str,
        head: &Parts,
    ) -> Result<Self, RequestError> {
        let query = Query::parse(head.uri.query().unwrap_or_default(), &["from", "last_event_id"])?;
        let from = query.text("from")?.as_deref().map_or(Ok(StartAt::Earliest), start_at)?;
        // A browser that reconnects repeats its first URL, and adds the header.
        let header =
            head.headers.get(LAST_EVENT_ID).map(|id| String::from_utf8_lossy(id.as_bytes()).into_owned());
        let last_id = header.or(query.text("last_event_id")?).filter(|id| !id.is_empty());
        let (topic_id, partitions) = messages.readable_topic(ctx, topic).await?;
        check_partitions(partitions as usize)?;
        let mut position = Self { topic_id: topic_id.0, offsets: Vec::new() };
        if let Some(id) = last_id {
            let invalid =
                || RequestError::invalid(LAST_EVENT_ID, quoted(&id), "the id of an event of this topic");
            position = Self::parse(&id).ok_or_else(invalid)?;
            if position.topic_id != topic_id.0 {
                return Err(other_topic(topic));
            }
            if position.offsets.len() > partitions as usize {
                return Err(invalid());
            }
        } else if from != StartAt::Earliest {
            let offsets = messages.start_offsets(ctx, topic, from).await?;
            position.offsets = offsets.into_iter().map(|offset| Some(offset.0)).collect();
        }
        position.cover(partitions as usize);
        Ok(position)
    }

    fn parse(id: &str) -> Option<Self> {
        let (topic_id, offsets) = id.split_once(':')?;
        let offset = |text: &str| match text {
            "" => Some(None),
            _ => text.parse().ok().filter(|offset: &i64| *offset >= 0).map(Some),
        };
        let offsets = offsets.splitn(MAX_PARTITIONS, ',').map(offset).collect::<Option<_>>()?;
        Some(Self { topic_id: topic_id.parse().ok()?, offsets })
    }

    fn cover(&mut self, partitions: usize) {
        self.offsets.resize(self.offsets.len().max(partitions), None);
    }

    pub(super) fn partitions(&self) -> usize {
        self.offsets.len()
    }

    /// The request that reads on from here.
    pub(super) fn request(&self, topic: &str) -> v1::ConsumeRequest {
        let start = |(partition, offset): (u32, &Option<i64>)| {
            Some(v1::PartitionOffset { topic: topic.to_owned(), partition, offset: (*offset)? })
        };
        v1::ConsumeRequest {
            topics: vec![topic.to_owned()],
            offsets: (0..).zip(&self.offsets).filter_map(start).collect(),
            max_records: MAX_RECORDS,
            report_failures: true,
            ..v1::ConsumeRequest::default()
        }
    }

    /// Fails if the topic has grown too much.
    pub(super) fn advance(&mut self, partition: u32, next: i64) -> Result<(), RequestError> {
        let index = partition as usize;
        check_partitions(index + 1)?;
        self.cover(index + 1);
        self.offsets[index] = Some(next);
        Ok(())
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.topic_id)?;
        for (index, offset) in self.offsets.iter().enumerate() {
            f.write_str(if index == 0 { ":" } else { "," })?;
            if let Some(offset) = offset {
                write!(f, "{offset}")?;
            }
        }
        Ok(())
    }
}

fn start_at(text: &str) -> Result<StartAt, RequestError> {
    match (text, text.parse::<i64>()) {
        ("earliest", _) => Ok(StartAt::Earliest),
        ("latest", _) => Ok(StartAt::Latest),
        (_, Ok(ms @ 0..)) => Ok(StartAt::Timestamp(ms)),
        _ => Err(RequestError::invalid(
            "from",
            quoted(text),
            "earliest, latest, or a time in milliseconds since the Unix epoch",
        )),
    }
}

fn check_partitions(count: usize) -> Result<(), RequestError> {
    if count <= MAX_PARTITIONS {
        return Ok(());
    }
    let allowed = format!("at most {MAX_PARTITIONS} for server-sent events");
    Err(RequestError::invalid_because("topic", "it has too many partitions", &allowed))
}

/// The offsets of a position mean nothing in the topic that has this name now.
pub(super) fn other_topic(name: &str) -> RequestError {
    let why = format!(
        "the last event is of another topic, or {} was deleted and created again: connect without {LAST_EVENT_ID}",
        quoted(name)
    );
    RequestError::new(ErrorCode::UnknownTopic, why)
}
