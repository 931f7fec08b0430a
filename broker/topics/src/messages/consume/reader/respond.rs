//! Builds a stream's responses: records, positions, revocations and tokens.

use std::{sync::Arc, time::Duration};

use tidemill_broker_base::{api::Consumed, error::RequestError};
use tidemill_types::{Offset, PartitionId};
use tokio::time::Instant;

use super::{Demand, Reader};
use crate::messages::{
    consume::{
        RESPONSE_BYTES,
        chunk::{Room, Stop},
    },
    token::{NUMBERS_PER_RESPONSE, Token},
};

/// A stream that only skips records sends a token, or else its positions, this often.
const SKIP_REPORT: Duration = Duration::from_secs(1);
/// Positions or revocations in one response. They take about as much room as the largest token.
const REPORTED_POSITIONS: usize = 1_000;

impl Reader {
    /// Answers the pending demand if there is anything to deliver.
    pub(super) fn respond(&mut self) -> Result<(), RequestError> {
        self.report_revocations()?;
        let commits_skipped = self.options.filter.is_some() && self.options.join.is_some();
        let is_search = self.options.filter.is_some() && self.options.join.is_none();
        let has_progress = !self.advanced.is_empty()
            || !self.reporting.is_empty()
            || (commits_skipped && self.positions.has_skipped());
        let has_reports =
            self.failures.has_reports() || (has_progress && self.sent_at.elapsed() >= SKIP_REPORT);
        if (self.chunks.is_empty() && !has_reports) || !self.wants_records() {
            return Ok(());
        }
        // Not the room that is left below the limit: that would cut ever smaller responses, each of which costs a commit.
        let window = self.options.max_uncommitted_bytes / 4;
        let bytes = if self.options.join.is_some() { RESPONSE_BYTES.min(window) } else { RESPONSE_BYTES };
        let uncommitted = self.positions.uncommitted_records();
        let records = self.options.max_records.min(self.pace.response_records(uncommitted));
        let mut room = Room { records, bytes, is_empty: true };
        let mut response = Consumed::default();
        while let Some((mut chunk, charge)) = self.chunks.pop_front() {
            // The partition may have been revoked, or read through another owner, since the fetch.
            if self.positions.next(chunk.id) != Some(chunk.next) || self.marks.holds(chunk.id, chunk.next) {
                continue;
            }
            if let Some(limit) = self.marks.limit(chunk.id) {
                chunk.stop_at(limit);
            }
            let before = chunk.next;
            let (part, bytes, stop) = chunk.take(&mut room);
            if is_search && chunk.next > before {
                self.advanced.insert(chunk.id);
            }
            if commits_skipped && bytes == 0 {
                self.positions.skip(chunk.id, chunk.next);
            } else {
                self.positions.advance(
                    chunk.id,
                    chunk.next,
                    part.records.len(),
                    if self.options.join.is_some() { bytes } else { 0 },
                );
            }
            if bytes > 0 {
                let is_recreated =
                    self.topics.is_recreated(&self.messages.metadata, &part.topic, chunk.id.topic);
                response.recreated.extend(is_recreated.then(|| part.topic.clone()));
                let meter = chunk.meter(&self.messages.metadata, &self.ctx);
                meter.count_records(part.records.iter().map(|(_, record)| record));
                response.partitions.push(part);
                self.sent.push(charge.clone());
            }
            match stop {
                Stop::ChunkEmpty => continue,
                Stop::Unreadable(error) if room.is_empty => return Err(error),
                Stop::Unreadable(_) | Stop::ResponseFull => self.chunks.push_front((chunk, charge)),
            }
            break;
        }
        let Some(demand) = self.demand.take_if(|_| !room.is_empty || has_reports) else { return Ok(()) };
        response.failures = self.failures.take_named(&self.messages.metadata);
        self.report_positions(&mut response);
        if commits_skipped {
            self.positions.deliver_skipped();
        }
        if !room.is_empty {
            self.pace.delivered(uncommitted, Instant::now());
            if self.is_about_to_pause() {
                self.hurry_commit_poll();
            }
        }
        self.send(demand, response)
    }

    /// Revocations are sent even while the stream is paused. They have their own response, which precedes the records of a
    /// partition that is assigned again.
    fn report_revocations(&mut self) -> Result<(), RequestError> {
        if !self.positions.has_revocations() {
            return Ok(());
        }
        if !self.options.report_revocations {
            self.positions.take_revocations(usize::MAX);
            return Ok(());
        }
        // Without an assignment, the response would have no token.
        let Some(demand) = self.demand.take_if(|_| self.membership.assignment.is_some()) else {
            return Ok(());
        };
        let named = |(id, offset): (PartitionId, Offset)| {
            Some((self.messages.metadata.topic_name_of(id.topic)?, id.index, offset))
        };
        let revoked: Vec<_> =
            self.positions.take_revocations(REPORTED_POSITIONS).into_iter().filter_map(named).collect();
        self.send(demand, Consumed { revoked, ..Consumed::default() })
    }

    fn send(&mut self, demand: Demand, mut response: Consumed) -> Result<(), RequestError> {
        if let Some(a) = &self.membership.assignment {
            let (index, offsets, spans) = self.positions.issue_token();
            let token = Token {
                group: a.group.clone(),
                member: a.member.to_string(),
                epoch: a.epoch,
                number: (index + 1).saturating_mul(NUMBERS_PER_RESPONSE),
                offsets,
                incomplete: self.positions.has_abandoned_deliveries(),
                spans,
            };
            response.token = token.issue(self.messages.node.cluster_id(), &self.ctx.principal)?;
        }
        self.sent_at = Instant::now();
        // If the client is gone, the loop finds the demand channel closed next.
        drop(demand.send(response));
        Ok(())
    }

    fn report_positions(&mut self, response: &mut Consumed) {
        if self.reporting.is_empty() {
            std::mem::swap(&mut self.reporting, &mut self.advanced);
        }
        while response.positions.len() < REPORTED_POSITIONS
            && let Some(id) = self.reporting.pop_first()
        {
            let topic = self.messages.metadata.live_topic_name(id.topic);
            if let (Some(topic), Some(next)) = (topic, self.positions.next(id)) {
                let name: Arc<str> = Arc::from(topic.as_str());
                let is_recreated = self.topics.is_recreated(&self.messages.metadata, &name, id.topic);
                response.recreated.extend(is_recreated.then_some(name));
                response.positions.push((topic, id.index, next));
            }
        }
    }
}
