//! Reads the quorum's table of mirrors, and sends it the steps for their topics.

use std::{collections::BTreeMap, sync::Arc};

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::RequestContext,
    deadline::Deadline,
    error::RequestError,
    follower::{self, Page, read_pages},
    limits::MAX_PARTITIONS,
    metadata::Metadata,
};
use tidemill_metadata::FollowedTable;
use tidemill_types::{
    TopicId, TopicRecord, Version,
    meta::{ControlAction, ControlAnswer, ControlQuery, ControlReply, MAX_BATCH, Rejection},
    mirror::{MirrorChange, MirrorRecord, MirrorStep, MirrorTopic},
};
use tokio::sync::watch;

use super::Mirrors;

/// Half of the largest request that the quorum accepts.
const MAX_COMMAND_BYTES: usize = 2 << 20;

/// The mirrors and their topics.
#[derive(Default)]
pub(super) struct Table {
    version: Version,
    pub(super) mirrors: BTreeMap<String, Arc<MirrorRecord>>,
    pub(super) topics: BTreeMap<TopicId, Arc<MirrorTopic>>,
}

/// A topic of a mirror.
#[derive(Clone)]
pub(super) struct OwnTopic {
    pub(super) record: Arc<TopicRecord>,
    pub(super) copy: Arc<MirrorTopic>,
}

/// The source of the [`Table`].
pub(super) struct StoredMirrors(pub(super) Arc<Metadata>);

impl follower::Table for StoredMirrors {
    type Copy = Arc<Table>;
    const ID: FollowedTable = FollowedTable::Mirrors;
    const NAME: &'static str = "mirrors";

    async fn update(&self, copy: &watch::Sender<Arc<Table>>) -> Result<(), RequestError> {
        let Self(metadata) = self;
        let known = copy.borrow().version;
        let mut table = Table::default();
        let mut version = None;
        let apply = |answer: ControlAnswer| {
            let ControlAnswer::Mirrors(page) = answer else { return Page::Unexpected };
            // If later pages are newer than this version, the next update reads everything again.
            table.version = *version.get_or_insert(page.version);
            table.mirrors.extend(page.mirrors.into_iter().map(|m| (m.name.clone(), Arc::new(m))));
            table.topics.extend(page.topics.into_iter().map(|topic| (topic.topic, Arc::new(topic))));
            let after = table.topics.keys().next_back().copied();
            let next = ControlQuery::Mirrors { after, unless_version: None };
            if page.more { Page::Next(next) } else { Page::Last }
        };
        let first = ControlQuery::Mirrors { after: None, unless_version: Some(known) };
        read_pages::<Self>(metadata.client(), first, apply).await?;
        if table.version != known {
            metadata.refresh_metadata(&RequestContext::system(Deadline::NONE)).await?;
            copy.send_replace(Arc::new(table));
        }
        Ok(())
    }
}

impl Mirrors {
    /// Keeps [`Self::last_table`] current until the broker stops.
    pub(crate) fn follow(&self) -> BoxFuture<'_, ()> {
        self.table.run(self.node.background(), self.metadata.client())
    }

    /// The table as the quorum has it now. This broker's metadata then has the topics that it mentions.
    pub(super) async fn read_table(&self, ctx: &RequestContext) -> Result<Arc<Table>, RequestError> {
        self.table.catch_up(ctx).await.map(|()| self.last_table())
    }

    /// The table as it was last read. `self.table.subscribe()` reports its changes.
    pub(super) fn last_table(&self) -> Arc<Table> {
        self.table.cached().clone()
    }

    /// The topics of a mirror in order of ID, without those that are deleted and not purged yet.
    pub(super) fn topics_of(&self, table: &Table, mirror: &str) -> Vec<OwnTopic> {
        let metadata = self.metadata.mirror().table();
        let own = table.topics.values().filter(|copy| copy.mirror.as_deref() == Some(mirror));
        own.filter(|copy| !metadata.is_tombstone(copy.topic))
            .filter_map(|copy| {
                Some(OwnTopic { record: metadata.topic(copy.topic)?.clone(), copy: copy.clone() })
            })
            .collect()
    }

    /// Sends steps to the quorum in as few commands as it allows, and returns the result of each.
    pub(super) fn take_steps<'a>(
        &'a self,
        ctx: &'a RequestContext,
        (mirror, version): (&'a str, Option<Version>),
        steps: Vec<MirrorStep>,
    ) -> BoxFuture<'a, Result<Vec<Result<(), Rejection>>, RequestError>> {
        Box::pin(async move {
            let (action, mut results) = (format!("change the topics of mirror {mirror}"), Vec::new());
            for steps in commands(steps) {
                let (count, change) = (steps.len(), MirrorChange::Steps { version, steps });
                let command = ControlAction::ChangeMirror { name: mirror.to_owned(), change };
                match self.metadata.control(ctx, &action, command).await? {
                    ControlReply::Each(each) if each.len() == count => results.extend(each),
                    _ => return Err(RequestError::unexpected_response(&action)),
                }
            }
            if results.iter().any(Result::is_ok) {
                self.changed.notify_one();
            }
            Ok(results)
        })
    }
}

/// Splits steps by their number, their partitions and their size.
fn commands(steps: Vec<MirrorStep>) -> Vec<Vec<MirrorStep>> {
    let (mut all, mut partitions, mut bytes) = (Vec::<Vec<MirrorStep>>::new(), 0, 0);
    for step in steps {
        let size = postcard::serialized_size(&step).unwrap_or(MAX_COMMAND_BYTES);
        (partitions, bytes) = (partitions + step.partitions(), bytes + size);
        let fits = partitions <= u64::from(MAX_PARTITIONS) && bytes <= MAX_COMMAND_BYTES;
        match all.last_mut() {
            Some(command) if fits && command.len() < MAX_BATCH => command.push(step),
            _ => {
                (partitions, bytes) = (step.partitions(), size);
                all.push(vec![step]);
            }
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use tidemill_types::TopicConfig;

    use super::*;

    #[test]
    fn a_command_has_at_most_a_thousand_topics_and_a_bounded_number_of_partitions() {
        let sizes = |partitions: Vec<u32>| -> Vec<usize> {
            let step = |partitions| {
                let config = TopicConfig::default();
                MirrorStep::Update {
                    topic: TopicId(1),
                    version: Version(1),
                    partitions,
                    config,
                    source_digest: None,
                }
            };
            commands(partitions.into_iter().map(step).collect()).iter().map(Vec::len).collect()
        };
        assert_eq!(sizes(vec![1; 2_001]), [1_000, 1_000, 1]);
        assert_eq!(sizes(vec![60_000, 40_000, 1, 200_000]), [2, 1, 1]);
    }
}
