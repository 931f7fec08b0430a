//! When a planned promotion may begin, and the leader's work that needs no source: forced promotions, the end of every
//! promotion, and flagging the offsets of adopted topics.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures::future::join_all;
use tidemill_broker_base::{access::RequestContext, error::RequestError};
use tidemill_runtime::background::Next;
use tidemill_types::{
    OFFSETS_TOPIC, Offset, TopicId, TopicRecord,
    mirror::{MirrorRecord, MirrorState, MirrorStep, MirrorTopic, PromotedEnd, PromotionMode},
};
use tokio::time::Instant;

use super::{
    Mirrors,
    calls::FlagOffsets,
    ends::{OwnerEnd, digest, settled},
    round_context,
    table::OwnTopic,
};

/// How soon a step that could not be taken is tried again.
const INTERVAL: Duration = Duration::from_millis(500);
/// Topics in one request to a coordinator.
const TOPICS_PER_REQUEST: usize = 10_000;

/// What one round knows about a topic that waits for a planned promotion.
pub(super) struct Readiness<'a> {
    /// The source's high watermarks, if they were asked for.
    pub(super) source: Option<&'a Result<Vec<Offset>, String>>,
    /// The local ends, where they are known.
    pub(super) local: Vec<Option<Offset>>,
    /// Why this round's copy of the offsets is not the final one.
    pub(super) groups: Option<&'a str>,
    /// How long the source's high watermarks must stand still.
    pub(super) quiet_period: Duration,
}

impl Readiness<'_> {
    /// Says what blocks the promotion. `quiet` keeps the source's ends between rounds, with the time since which they are known.
    pub(super) fn check(
        &self,
        quiet: &mut Option<(Vec<Offset>, Instant)>,
        now: Instant,
    ) -> Result<(), String> {
        let source = match self.source {
            Some(Ok(ends)) => ends,
            Some(Err(why)) => return Err(format!("the source's high watermarks cannot be read: {why}")),
            None => return Err("the source's high watermarks have not been read yet".to_owned()),
        };
        let since = match quiet.take() {
            Some((ends, since)) if ends == *source => since,
            _ => now,
        };
        *quiet = Some((source.clone(), since));
        if let Some(why) = self.groups {
            return Err(why.to_owned());
        }
        if now.saturating_duration_since(since) < self.quiet_period {
            return Err(format!(
                "the source must not be written to for {} seconds; stop its writers",
                self.quiet_period.as_secs_f64()
            ));
        }
        if source.len() != self.local.len() {
            return Err(format!(
                "the source has {} partitions, and the copy has {}",
                source.len(),
                self.local.len()
            ));
        }
        match source.iter().zip(&self.local).position(|(source, local)| Some(*source) != *local) {
            Some(index) => Err(format!(
                "partition {index} has not caught up, or the source has an open transaction in it, which its producer must end there"
            )),
            None => Ok(()),
        }
    }
}

/// Whether the source has offsets after those at which the topic was promoted.
pub(super) fn source_has_grown(copy: &MirrorTopic, source: &[Offset]) -> bool {
    let MirrorState::Promoted(promoted) = &copy.state else { return false };
    let ends = promoted.ends.iter().map(|partition| partition.end).chain(std::iter::repeat(Offset(0)));
    source.iter().zip(ends).any(|(source, promoted)| *source > promoted)
}

fn finishing(copy: &MirrorTopic, ends: &[OwnerEnd]) -> MirrorStep {
    let promoted = |owner: &OwnerEnd| {
        let lag = owner.source_end.map(|source| source.0.saturating_sub(owner.end.0).max(0).unsigned_abs());
        let is_planned = copy.state == MirrorState::Promoting(PromotionMode::Planned);
        PromotedEnd { end: owner.end, lag: if is_planned { Some(0) } else { lag } }
    };
    let hash = copy.source_topic.map(|id| digest(id, ends.iter().map(|owner| owner.end)));
    MirrorStep::FinishPromotion {
        topic: copy.topic,
        version: copy.version,
        ends: ends.iter().map(promoted).collect(),
        // The version tells two promotions at the same ends apart.
        digest: hash.map(|hash| format!("{hash}-{}", copy.version.0)),
    }
}

/// Runs until the broker stops.
pub(super) async fn run(mirrors: &Mirrors) {
    let task = mirrors.node.background().task("promotions").on_change(mirrors.revisions()).every(INTERVAL);
    task.run(|| Box::pin(mirrors.advance_all())).await;
}

impl Mirrors {
    /// A mirror that fails holds up no other.
    async fn advance_all(&self) -> Result<Next, String> {
        let all = self.work.borrow().clone();
        let mut result = Ok(Next::Idle);
        for work in all.iter().filter(|work| work.led_topics.is_some()) {
            match Box::pin(self.advance(&work.record)).await {
                Ok(Next::Idle) => {}
                Ok(next) => result = result.and(Ok(next)),
                Err(error) => result = Err(format!("mirror {}: {error}", work.record.name)),
            }
        }
        result
    }

    async fn advance(&self, mirror: &MirrorRecord) -> Result<Next, RequestError> {
        let is_forced = |mirror: &MirrorRecord, topic: &OwnTopic| {
            !topic.copy.state.has_left_source()
                && mirror.promotion_of(&topic.record.name, &topic.copy) == Some(PromotionMode::Forced)
        };
        let is_promoting = |topic: &OwnTopic| matches!(topic.copy.state, MirrorState::Promoting(_));
        let known = self.topics_of(&self.last_table(), &mirror.name);
        if !known
            .iter()
            .any(|topic| is_forced(mirror, topic) || is_promoting(topic) || topic.copy.flags_offsets)
        {
            return Ok(Next::Idle);
        }
        let ctx = &round_context();
        let (mut table, record, _) = self.begin_round(ctx, mirror).await?;
        let mut topics = self.topics_of(&table, &record.name);
        let forced: Vec<OwnTopic> =
            topics.iter().filter(|topic| is_forced(&record, topic)).cloned().collect();
        if !forced.is_empty() {
            Box::pin(self.begin_promotions(ctx, &record, PromotionMode::Forced, &forced)).await?;
            table = self.read_table(ctx).await?;
            topics = self.topics_of(&table, &record.name);
        }
        let (promoting, others): (Vec<OwnTopic>, Vec<OwnTopic>) = topics.into_iter().partition(is_promoting);
        Box::pin(self.finish_promotions(ctx, &record, &promoting)).await?;
        let adopted: Vec<OwnTopic> = others.into_iter().filter(|topic| topic.copy.flags_offsets).collect();
        for topics in adopted.chunks(TOPICS_PER_REQUEST) {
            Box::pin(self.flag_offsets(ctx, &record, topics)).await?;
        }
        Ok(Next::Interval)
    }

    /// The topics of a planned promotion wait for all their owners. In a failover, an unavailable topic holds up no other.
    async fn finish_promotions(
        &self,
        ctx: &RequestContext,
        mirror: &MirrorRecord,
        topics: &[OwnTopic],
    ) -> Result<(), RequestError> {
        if !topics.is_empty() {
            tracing::debug!(target: "tidemill_rare", "a promotion waits for the final ends");
        }
        let records: Vec<Arc<TopicRecord>> = topics.iter().map(|topic| topic.record.clone()).collect();
        let all = self.owner_ends(ctx, &records).await;
        let is_planned =
            |topic: &OwnTopic| topic.copy.state == MirrorState::Promoting(PromotionMode::Planned);
        let must_wait =
            topics.iter().zip(&all).any(|(topic, ends)| is_planned(topic) && settled(ends).is_err());
        let finish = |(topic, ends): (&OwnTopic, Vec<Option<OwnerEnd>>)| {
            let ends = settled(&ends).ok().filter(|_| !(must_wait && is_planned(topic)))?;
            Some(finishing(&topic.copy, &ends))
        };
        let steps: Vec<MirrorStep> = topics.iter().zip(all).filter_map(finish).collect();
        let results = self.take_steps(ctx, (&mirror.name, None), steps).await?;
        let topics = results.iter().filter(|result| result.is_ok()).count();
        if topics > 0 {
            tracing::info!(mirror = %mirror.name, topics, "topics were promoted");
        }
        Ok(())
    }

    async fn flag_offsets(
        &self,
        ctx: &RequestContext,
        mirror: &MirrorRecord,
        topics: &[OwnTopic],
    ) -> Result<(), RequestError> {
        let (ids, mut calls) =
            (topics.iter().map(|t| t.copy.topic).collect::<BTreeSet<TopicId>>(), Vec::new());
        for coordinator in self.metadata.topic(OFFSETS_TOPIC)?.partitions() {
            calls.push(self.ask_owner(ctx, FlagOffsets { coordinator, topics: ids.clone() }));
        }
        for response in join_all(calls).await {
            response?;
        }
        let flagged =
            |t: &OwnTopic| MirrorStep::OffsetsFlagged { topic: t.copy.topic, version: t.copy.version };
        let steps: Vec<MirrorStep> = topics.iter().map(flagged).collect();
        self.take_steps(ctx, (&mirror.name, None), steps).await.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_planned_promotion_needs_a_quiet_source_equal_ends_and_a_final_copy_of_the_offsets() {
        let (start, mut quiet) = (Instant::now(), None);
        let mut blocker = |seconds, source: &[i64], local: &[i64], groups| {
            let source = Ok(source.iter().copied().map(Offset).collect());
            let local = local.iter().map(|end| Some(Offset(*end))).collect();
            let readiness =
                Readiness { source: Some(&source), local, groups, quiet_period: Duration::from_secs(10) };
            readiness.check(&mut quiet, start + Duration::from_secs(seconds)).err().unwrap_or_default()
        };
        assert!(blocker(0, &[4, 2], &[4, 2], None).contains("10 seconds"));
        // A write starts the time again.
        assert!(blocker(10, &[5, 2], &[5, 2], None).contains("10 seconds"));
        assert!(blocker(19, &[5, 2], &[5, 2], None).contains("10 seconds"));
        assert!(blocker(20, &[5, 2], &[5, 1], None).starts_with("partition 1 has not caught up"));
        assert!(blocker(20, &[5, 2], &[5], None).starts_with("the source has 2 partitions"));
        assert_eq!(blocker(20, &[5, 2], &[5, 2], Some("members")), "members");
        assert_eq!(blocker(20, &[5, 2], &[5, 2], None), "");
    }
}
