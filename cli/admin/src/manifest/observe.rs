//! What the cluster has of the topics that manifests name.

use std::collections::{BTreeSet, HashMap};

use tidemill_cli_common::{connect::failed, error::CliError};
use tidemill_client::{Client, ClientError, ErrorCode, v1};
use tidemill_crd::{plan::TopicObserved, wire};
use tidemill_types::TopicName;

/// Names of one question.
const NAMES: usize = 1_000;
/// Topics of one page.
const PAGE: u32 = 1_000;

/// Topics by name, and what the cluster does with keys that a topic does not set.
#[derive(Debug, Default)]
pub struct Observed {
    /// The topics by name.
    pub topics: HashMap<String, v1::TopicState>,
    page: v1::ListTopicsResponse,
}

/// The named topics.
pub(super) async fn named(client: &Client, names: Vec<String>) -> Result<Observed, CliError> {
    list(client, &names).await.map_err(|e| failed(&e))
}

/// The named topics, for a command that also works without a grant on them. `None` if it lacks one.
pub(super) async fn visible(
    client: &Client,
    names: impl Iterator<Item = String>,
) -> Result<Option<Observed>, CliError> {
    let is_valid = |name: &String| TopicName::new(name).is_ok() && !TopicName::is_internal_name(name);
    let names: BTreeSet<String> = names.filter(is_valid).collect();
    match list(client, &Vec::from_iter(names)).await {
        Err(e) if e.code == Some(ErrorCode::PermissionDenied) => Ok(None),
        listed => listed.map(Some).map_err(|e| failed(&e)),
    }
}

async fn list(client: &Client, names: &[String]) -> Result<Observed, ClientError> {
    let mut out = Observed::default();
    for some in names.chunks(NAMES) {
        let request = v1::ListTopicsRequest { names: some.to_vec(), ..v1::ListTopicsRequest::default() };
        out.add(client.control().list_topics(request).await?);
    }
    Ok(out)
}

/// All topics, tombstones included.
pub async fn everything(client: &Client) -> Result<Observed, CliError> {
    let mut out = Observed::default();
    let mut after = 0;
    loop {
        let request = v1::ListTopicsRequest { after, limit: PAGE, ..v1::ListTopicsRequest::default() };
        let page = client.control().list_topics(request).await.map_err(|e| failed(&e))?;
        after = page.next_after;
        out.add(page);
        if after == 0 {
            return Ok(out);
        }
    }
}

/// All topics in order of name, tombstones included.
pub(super) async fn all(client: &Client) -> Result<Vec<v1::TopicState>, CliError> {
    let mut topics: Vec<_> = everything(client).await?.topics.into_values().collect();
    topics.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(topics)
}

impl Observed {
    fn add(&mut self, mut page: v1::ListTopicsResponse) {
        self.topics.extend(page.topics.drain(..).map(|t| (t.name.clone(), t)));
        self.page = page;
    }

    /// The values of the keys that a topic does not set.
    pub fn defaults(&self) -> std::collections::BTreeMap<String, String> {
        wire::topic::observed(None, &self.page).defaults
    }

    /// What the plan of one topic needs.
    pub fn of(&self, topic: &str) -> TopicObserved {
        wire::topic::observed(self.topics.get(topic), &self.page)
    }
}
