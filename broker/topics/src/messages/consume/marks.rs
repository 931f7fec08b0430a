//! Holds a stream at the marks of a topic's growth until all partitions have passed them (docs/protocol/growth.md).

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::future::{BoxFuture, join_all};
use tidemill_broker_base::{
    access::RequestContext,
    api::{CheckMarks, PassedMarks},
    deadline::Deadline,
    error::RequestError,
    metadata::Metadata,
};
use tidemill_types::{GroupName, Offset, PartitionId, TopicControl, TopicId};
use tokio::time::Instant;

use crate::{groups::calls::AskMarks, messages::Messages};

/// The time between two questions to the coordinator while the stream is held, and while it only reports for others.
const HELD_INTERVAL: Duration = Duration::from_millis(100);
const REPORT_INTERVAL: Duration = Duration::from_millis(700);
const TIMEOUT: Duration = Duration::from_secs(5);

/// The coordinator's responses, and the number of restarts before they were requested.
pub(super) struct Checked(u64, Vec<(TopicId, PassedMarks)>);

struct MarkedTopic {
    control: Arc<TopicControl>,
    state: PassedMarks,
}

impl MarkedTopic {
    fn is_held(&self) -> bool {
        self.state.passed < self.control.growths.count()
    }
}

/// The topics of one stream that have marks. It is empty for a stream that names its partitions.
#[derive(Default)]
pub(super) struct Marks {
    group: Option<GroupName>,
    is_ignored: bool,
    topics: BTreeMap<TopicId, MarkedTopic>,
    restarts: u64,
    is_checking: bool,
    checked_at: Option<Instant>,
}

impl Marks {
    pub(super) fn new(group: Option<GroupName>, is_ignored: bool) -> Self {
        Self { group, is_ignored, ..Self::default() }
    }

    /// Reads the growths of these partitions' topics. Call it for all fetched records before they are delivered.
    pub(super) fn learn(&mut self, metadata: &Metadata, partitions: impl Iterator<Item = PartitionId>) {
        if self.is_ignored {
            return;
        }
        let table = metadata.mirror().table();
        let marked = table.marked_topics();
        self.topics.retain(|topic, _| marked.contains_key(topic));
        if marked.is_empty() {
            return;
        }
        for control in partitions.filter_map(|id| marked.get(&id.topic)) {
            let new = || MarkedTopic { control: control.clone(), state: PassedMarks::default() };
            self.topics.entry(control.topic).or_insert_with(new).control = control.clone();
        }
    }

    /// A partition has started or moved back, so it may be before marks that the stream has passed.
    pub(super) fn restart(&mut self) {
        self.topics.values_mut().for_each(|topic| topic.state = PassedMarks::default());
        (self.restarts, self.checked_at) = (self.restarts + 1, None);
    }

    /// The offset before which a partition ends for now.
    pub(super) fn limit(&self, id: PartitionId) -> Option<Offset> {
        let topic = self.topics.get(&id.topic)?;
        topic.control.growths.limit(topic.state.passed, id.index)
    }

    /// Whether a partition may deliver nothing at `offset`.
    pub(super) fn holds(&self, id: PartitionId, offset: Offset) -> bool {
        self.limit(id).is_some_and(|limit| offset >= limit)
    }

    pub(super) fn is_waiting(&self) -> bool {
        self.topics.values().any(MarkedTopic::is_held)
    }

    /// Without a group: passes the marks before which the stream has finished every partition. Returns whether there were any.
    pub(super) fn advance(&mut self, has_finished: impl Fn(PartitionId, Offset) -> bool) -> bool {
        let mut has_advanced = false;
        for (&topic, marked) in self.topics.iter_mut().filter(|(_, t)| self.group.is_none() && t.is_held()) {
            let growths = &marked.control.growths;
            let passed = growths.passed(None, |index, mark| has_finished(PartitionId { topic, index }, mark));
            has_advanced |= std::mem::replace(&mut marked.state.passed, passed) < passed;
        }
        has_advanced
    }

    /// With a group: asks its coordinator if that is due. `reached` gets a topic and its partition count, and returns how far the
    /// stream has finished each of its partitions.
    pub(super) fn check(
        &mut self,
        messages: &Arc<Messages>,
        ctx: &RequestContext,
        reached: impl Fn(TopicId, u32) -> Vec<(u32, Offset)>,
    ) -> Option<BoxFuture<'static, Checked>> {
        let is_open =
            |topic: &MarkedTopic| topic.is_held() || topic.state.committed < topic.control.growths.count();
        let group = self.group.as_ref().filter(|_| !self.is_checking && self.topics.values().any(is_open))?;
        let interval = if self.is_waiting() { HELD_INTERVAL } else { REPORT_INTERVAL };
        if self.checked_at.is_some_and(|at| at.elapsed() < interval) {
            return None;
        }
        let ctx = ctx.elevated().with_deadline(Deadline::within(TIMEOUT));
        let mut checks = Vec::new();
        for (&id, marked) in self.topics.iter().filter(|(_, topic)| is_open(topic)) {
            let reached = reached(id, marked.control.growths.count());
            if let Some(topic) = messages.metadata.live_topic_name(id).filter(|_| !reached.is_empty()) {
                let request = CheckMarks { group: group.clone(), topic, topic_id: Some(id), reached };
                let (messages, ctx) = (messages.clone(), ctx.clone());
                checks.push(async move {
                    let passed = ask(&messages, &ctx, request).await;
                    Some((
                        id,
                        passed.inspect_err(|error| tracing::debug!(%error, "cannot check marks yet")).ok()?,
                    ))
                });
            }
        }
        self.is_checking = true;
        let restarts = self.restarts;
        Some(Box::pin(
            async move { Checked(restarts, join_all(checks).await.into_iter().flatten().collect()) },
        ))
    }

    pub(super) fn on_checked(&mut self, Checked(restarts, states): Checked) {
        self.is_checking = false;
        if restarts != self.restarts {
            return;
        }
        self.checked_at = Some(Instant::now());
        for (id, state) in states {
            if let Some(topic) = self.topics.get_mut(&id) {
                topic.state = state;
            }
        }
    }
}

async fn ask(
    messages: &Messages,
    ctx: &RequestContext,
    request: CheckMarks,
) -> Result<PassedMarks, RequestError> {
    let route = messages.groups.coordinator_route(ctx, &request.group).await?;
    messages.router.call_owner(ctx, &route, AskMarks(request), &messages.groups).await
}
