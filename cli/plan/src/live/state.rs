//! The topics and queues of the live cluster.

use std::collections::BTreeMap;

use tidemill_cli_admin::manifest::observe;
use tidemill_cli_common::error::CliError;
use tidemill_client::{Client, v1};
use tidemill_types::user::{Grant, Permission, ResourceKind, is_allowed};

/// What the caller may see of the cluster.
pub(super) struct State {
    /// Includes deleted topics that are not purged yet.
    pub(super) topics: observe::Observed,
    /// Without their counts.
    pub(super) queues: BTreeMap<String, v1::Queue>,
    /// The retention of a topic without one of its own, in ms.
    pub(super) retention_ms: Option<u64>,
    /// Whether the brokers have checked the caller's credentials, which those of a Cluster that is open by default never do.
    pub(super) authenticates: bool,
    /// `None` on an open listener, which allows everything.
    grants: Option<Vec<Grant>>,
}

impl State {
    pub(super) async fn read(client: &Client) -> Result<Self, CliError> {
        let caller = client.users().whoami().await?;
        let mut grants = Vec::new();
        for text in &caller.grants {
            grants.extend(Grant::parse(text).map_err(|error| CliError::internal("read your grants", error))?);
        }
        let mut topics = Box::pin(observe::everything(client)).await?;
        // A broker withholds the settings from a caller who may not inspect the topic.
        topics.topics.retain(|_, topic| !topic.config.is_empty());
        let queues = client.queues().list().await?;
        Ok(Self {
            retention_ms: tidemill_topic_config::Defaults::described(&topics.defaults()).retention_ms,
            topics,
            queues: queues.into_iter().map(|queue| (queue.name.clone(), queue)).collect(),
            // Brokers recognize a role's certificate even if they authenticate no client.
            authenticates: !matches!(caller.method.as_str(), "none" | "role"),
            grants: (caller.method != "none").then_some(grants),
        })
    }

    /// The topics that are not deleted, in order of name.
    pub(super) fn existing(&self) -> Vec<&v1::TopicState> {
        let mut all: Vec<_> = self.topics.topics.values().filter(|topic| topic.tombstone.is_none()).collect();
        all.sort_by_key(|topic| topic.name.as_str());
        all
    }

    /// Lists leave out what the caller may not describe, so a name that is not listed is absent only if this holds.
    pub(super) fn shows(&self, kind: ResourceKind, name: &str) -> bool {
        self.grants.as_ref().is_none_or(|grants| {
            is_allowed(grants, Permission::Describe, kind, name)
                && !grants.iter().any(|grant| grant.denies(Permission::Inspect, kind, name))
        })
    }

    /// Whether the caller sees all topics and groups.
    pub(super) fn is_complete(&self) -> bool {
        let hides_groups =
            |grant: &Grant| grant.denies(Permission::Describe, ResourceKind::Group, grant.pattern.text());
        self.shows(ResourceKind::Topic, "*")
            && self.shows(ResourceKind::Group, "*")
            && !self.grants.iter().flatten().any(hides_groups)
    }
}
