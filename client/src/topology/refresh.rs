//! Asking again, one question on its way at a time.

use std::{sync::Arc, time::Duration};

use tidemill_types::ErrorCode;

use super::{TopicFacts, Topology};
use crate::{Client, ClientError};

/// Most topics in one question.
const MAX_NAMES: usize = 1_000;

/// How often a running producer or consumer checks its topics. With [`MAX_AGE`], it sees a change within 5 s.
pub(crate) const REFRESH_EVERY: Duration = Duration::from_secs(3);
/// A description this recent is used without a request, so that the producers and consumers of one client share requests.
const MAX_AGE: Duration = Duration::from_secs(1);

impl Topology {
    /// Like [`Self::topic`], but never older than [`MAX_AGE`].
    pub(crate) async fn recent(&self, client: &Client, topic: &str) -> Result<TopicFacts, ClientError> {
        match self.facts(topic) {
            Some(facts) if facts.learned.elapsed() < MAX_AGE => Ok(facts),
            old => self.refresh(client, topic, old.map_or(0, |facts| facts.generation)).await,
        }
    }

    /// Describes again those of `topics` that were last described `max_age` or [`MAX_AGE`] ago, and returns all that exist.
    /// If no broker responds, the cache stays as it is; the caller's next check tries again.
    pub(crate) async fn check(
        &self,
        client: &Client,
        topics: Vec<Arc<str>>,
        max_age: Duration,
    ) -> Vec<(Arc<str>, TopicFacts)> {
        let is_old =
            |t: &&Arc<str>| self.facts(t).is_none_or(|f| f.learned.elapsed() >= max_age.min(MAX_AGE));
        let old: Vec<String> = topics.iter().filter(is_old).map(ToString::to_string).collect();
        for names in old.chunks(MAX_NAMES) {
            if let Err(error) = client.describe_raw("describe topics", names.to_vec()).await {
                tracing::debug!(%error, "cannot check topics for changes");
                break;
            }
        }
        topics.into_iter().filter_map(|topic| self.facts(&topic).map(|facts| (topic, facts))).collect()
    }

    /// What is known of a topic, asked for when nothing is.
    pub(crate) async fn topic(&self, client: &Client, topic: &str) -> Result<TopicFacts, ClientError> {
        match self.facts(topic) {
            Some(facts) => Ok(facts),
            None => self.refresh(client, topic, 0).await,
        }
    }

    /// Knowledge newer than generation `seen`. Callers that come while a question is on its way share its answer or the
    /// next one, so that a failover of many partitions makes few questions.
    pub(crate) async fn refresh(
        &self,
        client: &Client,
        topic: &str,
        seen: u64,
    ) -> Result<TopicFacts, ClientError> {
        {
            let mut state = self.state.lock();
            if !state.wanted.iter().any(|w| **w == *topic) && state.wanted.len() < MAX_NAMES {
                state.wanted.push(Arc::from(topic));
            }
        }
        let _flight = self.flight.lock().await;
        if let Some(facts) = self.facts(topic).filter(|f| f.generation > seen) {
            return Ok(facts);
        }
        let mut names: Vec<String> =
            std::mem::take(&mut self.state.lock().wanted).iter().map(ToString::to_string).collect();
        if !names.iter().any(|n| n == topic) {
            names.push(topic.to_owned());
        }
        client.describe_raw(&format!("describe topic {topic}"), names).await?;
        self.facts(topic)
            .ok_or_else(|| ClientError::new(ErrorCode::UnknownTopic, format!("topic {topic} does not exist")))
    }
}
