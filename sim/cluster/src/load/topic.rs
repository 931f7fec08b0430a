//! The topics of a run.

use anyhow::Result;
use tidemill_client::Client;
use tidemill_types::ErrorCode;

use crate::{oracle::Setting, plan::Plan};

/// A topic, and what may go from it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topic {
    /// Its name.
    pub name: &'static str,
    /// Its partitions.
    pub partitions: u32,
    /// Who writes to it.
    pub producers: u32,
    /// Keys of a topic that is compacted; 0: it is not, and its records have none.
    pub keys: u64,
    /// Bytes that each partition keeps; 0: everything.
    pub kept_bytes: u64,
    /// Zero bytes that follow each value.
    pub padding: usize,
    /// Whether its ledgers are rewritten to erase deleted records.
    pub is_erased: bool,
}

/// Name of the topic that keeps everything.
pub const PLAIN: &str = "plain";

impl Topic {
    /// The topics of a plan. The first keeps everything.
    #[must_use]
    pub fn all(plan: &Plan) -> Vec<Self> {
        let plain = Self {
            name: PLAIN,
            partitions: plan.partitions,
            producers: plan.producers,
            keys: 0,
            kept_bytes: 0,
            padding: 0,
            is_erased: false,
        };
        let changelog = Self { name: "changelog", partitions: 1, producers: 1, keys: plan.keys, ..plain };
        let kept = Self {
            name: "kept",
            partitions: 1,
            producers: 1,
            kept_bytes: plan.kept_bytes,
            is_erased: plan.erasure,
            ..plain
        };
        let mut all = vec![plain];
        all.extend((plan.keys > 0).then_some(changelog));
        all.extend((plan.kept_bytes > 0).then_some(kept));
        all
    }

    /// Makes it. Records never go by their age: its ledgers are rolled as the plan says.
    pub(crate) async fn create(&self, client: &Client) -> Result<()> {
        let admin = client.admin();
        match admin.create_topic(self.name, self.partitions, self.config(), true).await {
            // A rebuild has found it, but not its settings.
            Err(error) if error.code == Some(ErrorCode::TopicExists) => {
                admin.alter_topic(self.name, 0, self.config()).await?
            }
            created => created?,
        };
        Ok(())
    }

    /// The settings by which its records may go.
    pub(super) fn limits(&self) -> Vec<(Setting, u64)> {
        let mut limits = Vec::new();
        if self.keys > 0 {
            limits.extend([(Setting::CompactionLag, 0), (Setting::TombstoneRetention, 2_000)]);
        }
        limits.extend((self.kept_bytes > 0).then_some((Setting::RetentionBytes, self.kept_bytes)));
        limits
    }

    fn config(&self) -> Vec<(String, String)> {
        let mut config = vec![("retention.ms", "-1".to_owned())];
        if self.keys > 0 {
            config.push(("cleanup.policy", "compact".to_owned()));
            config.push(("min.cleanable.dirty.ratio", "0.1".to_owned()));
        }
        // The lag is the default.
        let limits = self.limits().into_iter().filter(|(setting, _)| *setting != Setting::CompactionLag);
        config.extend(limits.map(|(setting, value)| (setting.key(), value.to_string())));
        config.into_iter().map(|(k, v)| (k.to_owned(), v)).collect()
    }
}
