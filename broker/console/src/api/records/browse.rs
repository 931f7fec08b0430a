//! A page of a topic's records, or the next part of a search. The broker keeps nothing between requests.
//!
//! `cursor` and `until` have one position for each partition, separated by dots. A request reads from `cursor`, or else from
//! `from`, in `direction`, and stops at `until`, or else where the log ends in that direction.

use futures::future::BoxFuture;
use serde_json::json;
use tidemill_broker_core::{
    RequestError,
    api::{FetchedPartition, OffsetSpec},
    quoted,
};
use tidemill_types::{Offset, user::ResourceKind};

use super::{
    decode::decode_rows,
    lane::{Direction, Lane, Log, MAX_READ, MIN_READ, Query},
    position, readable_topic,
    scan::{CONCURRENCY, next_rows},
};
use crate::api::{Call, Reply};

/// Partitions that are browsed together, as in `Consume`.
const MAX_PARTITIONS: u32 = 10_000;
/// Bytes after which a request stops reading, unless the user's quota allows less.
const MAX_SCANNED: usize = 32 << 20;

impl Log for Call<'_> {
    fn read(
        &self,
        partition: u32,
        from: Offset,
        max_bytes: u32,
    ) -> BoxFuture<'_, Result<FetchedPartition, RequestError>> {
        self.broker.reads().browse_records(&self.ctx, self.text("name"), partition, from, max_bytes)
    }
}

async fn offsets(call: &Call<'_>, partitions: &[u32], spec: OffsetSpec) -> Result<Vec<Offset>, RequestError> {
    call.broker
        .reads()
        .find_offsets(&call.ctx, call.text("name"), partitions, spec)
        .await?
        .into_iter()
        .collect()
}

/// Parses `count` positions. Partitions that were added since the text was written are at 0.
fn positions(field: &str, text: &str, count: usize) -> Result<Option<Vec<Offset>>, RequestError> {
    if text.is_empty() {
        return Ok(None);
    }
    let parsed: Option<Vec<Offset>> = text.split('.').map(|o| o.parse().ok().map(Offset)).collect();
    let Some(mut parsed) = parsed.filter(|parsed| parsed.len() <= count) else {
        let allowed = format!("at most {count} offsets, separated by dots");
        return Err(RequestError::invalid(field, quoted(text), &allowed));
    };
    parsed.resize(count, Offset(0));
    Ok(Some(parsed))
}

pub(in crate::api) async fn browse(call: &Call<'_>) -> Reply {
    let topic = readable_topic(call)?;
    let (partitions, omitted): (Vec<u32>, u32) = match call.number("partition")? {
        Some(partition) => (vec![partition], 0),
        None => {
            let count = topic.topic.partitions;
            ((0..count.min(MAX_PARTITIONS)).collect(), count.saturating_sub(MAX_PARTITIONS))
        }
    };
    let from = position("from", call.text("from"), call.broker.node().now_ms())?;
    let direction = match call.text("direction") {
        "older" => Direction::Older,
        "" if from == Some(OffsetSpec::Latest) => Direction::Older,
        "newer" | "" => Direction::Newer,
        other => return Err(RequestError::invalid("direction", quoted(other), "older or newer")),
    };
    let cursor = positions("cursor", call.text("cursor"), partitions.len())?;
    let until = positions("until", call.text("until"), partitions.len())?;

    let firsts = offsets(call, &partitions, OffsetSpec::Earliest).await?;
    let ends = offsets(call, &partitions, OffsetSpec::Latest).await?;
    let starts = match (cursor, from) {
        (Some(cursor), _) => cursor,
        (None, Some(OffsetSpec::Earliest)) => firsts.clone(),
        (None, Some(OffsetSpec::Latest)) => ends.clone(),
        (None, Some(spec)) => offsets(call, &partitions, spec).await?,
        (None, None) => vec![Offset(call.text("from").trim().parse().unwrap_or(i64::MAX)); partitions.len()],
    };
    let limits =
        until.unwrap_or_else(|| if direction == Direction::Older { firsts.clone() } else { ends.clone() });
    // Retention may have deleted records since the last request.
    let stored = |at: &[Offset], i: usize| at[i].min(ends[i]).max(firsts[i]);
    let lane = |(i, partition): (usize, &u32)| {
        Lane::new(*partition, direction, stored(&starts, i), stored(&limits, i))
    };
    let mut lanes: Vec<Lane> = partitions.iter().enumerate().map(lane).collect();
    let (start, total) = (cursor_of(&lanes), remaining(&lanes));

    let max_bytes = MAX_SCANNED.min(call.allowance);
    let read_bytes = (max_bytes / CONCURRENCY).clamp(MIN_READ, MAX_READ);
    let query = Query { log: call, direction, key: call.text("key"), text: call.text("text"), read_bytes };
    // The further requests of a search have a cursor.
    if query.is_search() && call.text("cursor").is_empty() {
        call.ctx.audit_read(ResourceKind::Topic, call.text("name"));
    }
    let rows = next_rows(&query, &mut lanes, max_bytes).await;
    let rows = decode_rows(call, rows.into_iter().map(|row| (call.text("name"), row)).collect()).await;
    // The rows must not be those of a topic that has replaced this one, or reach a user that has lost its grant.
    if readable_topic(call)?.topic.id != topic.topic.id {
        return Err(super::recreated(call));
    }

    let failed: Vec<(u32, &RequestError)> =
        lanes.iter().filter_map(|lane| Some((lane.partition, lane.error.as_ref()?))).collect();
    let failure = failed.first().map(|(partition, error)| {
        json!({ "partitions": failed.len(), "partition": partition, "message": error.details().message })
    });
    Ok(json!({
        "rows": rows,
        "topicId": topic.topic.id.to_string(),
        "direction": if direction == Direction::Older { "older" } else { "newer" },
        "start": start,
        "cursor": cursor_of(&lanes),
        "first": firsts.iter().map(|first| first.0).collect::<Vec<_>>(),
        "end": ends.iter().map(|end| end.0).collect::<Vec<_>>(),
        "advanced": total - remaining(&lanes),
        "remaining": remaining(&lanes),
        "scanned": lanes.iter().map(|lane| lane.scanned).sum::<usize>(),
        "omitted": omitted,
        "openTransaction": lanes.iter().any(|lane| lane.has_open_transaction),
        "failure": failure,
    }))
}

fn cursor_of(lanes: &[Lane]) -> Vec<i64> {
    lanes.iter().map(|lane| lane.position().0).collect()
}

fn remaining(lanes: &[Lane]) -> u64 {
    lanes.iter().map(Lane::remaining).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_covers_added_partitions_and_a_wrong_one_is_refused() {
        assert_eq!(positions("cursor", "", 2).unwrap(), None);
        assert_eq!(positions("cursor", "7.12", 3).unwrap(), Some(vec![Offset(7), Offset(12), Offset(0)]));
        for wrong in ["1.2.3", "1.x", "1."] {
            let error = positions("cursor", wrong, 2).unwrap_err();
            assert!(error.to_string().contains("at most 2 offsets"), "{wrong}");
        }
    }
}
