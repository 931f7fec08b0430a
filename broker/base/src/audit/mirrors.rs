//! Changes of mirrors and of their topics. A mirror's source is only the name of an entry in the brokers' configuration.

use tidemill_meta_client::MetaTable;
use tidemill_types::{
    Claim, TopicId, Version,
    mirror::{MirrorChange, MirrorRecord, MirrorSpec, MirrorStep, revert::RevertChange},
};

use super::{Change, Fields, topics};
use crate::config::BrokerConfig;

/// An administrator's change of the mirror `name`, whose record is `old`.
pub fn of_mirror(name: &str, old: Option<&MirrorRecord>, change: &MirrorChange) -> Option<Change> {
    let mirror = |action| Change::new(action, "mirror", name);
    Some(match change {
        MirrorChange::Put { spec, claim, .. } => {
            let old_fields = old.map(|old| fields(&old.spec, old.claim.as_ref()));
            let [old_lists, lists] =
                [old.map(|old| &old.spec), Some(&**spec)].map(|spec| spec.map(lists).unwrap_or_default());
            let change = mirror(if old.is_some() { "alter mirror" } else { "create mirror" })
                .with_fields(old_fields.as_ref(), &fields(spec, claim.as_ref()));
            let compared = LISTS.into_iter().zip(old_lists.iter().zip(&lists));
            compared
                .fold(change, |change, (noun, (old, new))| change.with_set(noun, old, new))
                .expected_if_different()
        }
        MirrorChange::Delete { .. } => mirror("delete mirror").expected(old.is_some()),
        MirrorChange::Release(uid) => mirror("release claim").with("claim uid", uid).expected(old.is_some()),
        MirrorChange::Resync(resync) => {
            mirror("resync topics").with("id", &resync.id).with_each("topic", &resync.topics)
        }
        MirrorChange::Promote { topics, mode: Some(mode) } => {
            mirror("request promotion").with("mode", mode.name()).with_each("topic", topics)
        }
        MirrorChange::Promote { topics, mode: None } => mirror("cancel promotion").with_each("topic", topics),
        MirrorChange::SetSourceCluster { .. }
        | MirrorChange::Steps { .. }
        | MirrorChange::BeginPromotions { .. }
        | MirrorChange::Revert(_) => return None,
    })
}

const LISTS: [&str; 6] = [
    "included topic",
    "excluded topic",
    "included group",
    "excluded group",
    "promoted topic",
    "resynced topic",
];

/// The contents of [`LISTS`].
fn lists(spec: &MirrorSpec) -> [Vec<String>; 6] {
    fn texts<T: ToString>(items: &[T]) -> Vec<String> {
        items.iter().map(T::to_string).collect()
    }
    [
        texts(&spec.topics.include),
        texts(&spec.topics.exclude),
        texts(&spec.groups.include),
        texts(&spec.groups.exclude),
        spec.promote.as_ref().map(|promote| texts(&promote.topics)).unwrap_or_default(),
        spec.resync.as_ref().map(|resync| texts(&resync.topics)).unwrap_or_default(),
    ]
}

fn fields(spec: &MirrorSpec, claim: Option<&Claim>) -> Fields {
    Fields::default()
        .with("source", &spec.source)
        .with("max lag ms", spec.max_lag_ms)
        .with_some("bytes per second", spec.bytes_per_second)
        .with_some("promotion mode", spec.promote.as_ref().map(|promote| promote.mode.name()))
        .with_some("resync id", spec.resync.as_ref().map(|resync| &resync.id))
        .with_claim(claim)
}

/// What the mirror `name` does to each of its topics. Its progress reports are `None`.
pub(crate) fn of_topics(
    table: &MetaTable,
    name: &str,
    change: &MirrorChange,
    broker: &BrokerConfig,
) -> Vec<Option<Change>> {
    let each = |action, topics: &[(TopicId, Version)]| -> Vec<_> {
        topics.iter().map(|(id, _)| Some(topics::by_id(action, table, *id))).collect()
    };
    let changes = match change {
        MirrorChange::Steps { steps, .. } => steps.iter().map(|step| of_step(table, step, broker)).collect(),
        MirrorChange::BeginPromotions { topics, .. } => each("begin promotion", topics),
        MirrorChange::Revert(RevertChange::Begin(topics)) => each("begin revert", topics),
        MirrorChange::Revert(RevertChange::Finish(topics)) => each("finish revert", topics),
        _ => Vec::new(),
    };
    changes.into_iter().map(|change| Some(change?.with("mirror", name))).collect()
}

fn of_step(table: &MetaTable, step: &MirrorStep, broker: &BrokerConfig) -> Option<Change> {
    let topic = |action, id: &TopicId| topics::by_id(action, table, *id);
    Some(match step {
        // A mirror retries these two while a name or a limit is in the way.
        MirrorStep::Create(copy) => {
            topics::created(copy.name.as_str(), (copy.partitions, &copy.config), broker).expected(false)
        }
        MirrorStep::Update { topic: id, partitions, config, .. } => match table.topic(*id) {
            Some(old) => {
                Some(topics::altered(old, (*partitions, config), broker)).filter(Change::has_details)?
            }
            None => topic("alter topic", id),
        }
        .expected(false),
        MirrorStep::CopyGrowths { topic: id, growths } => {
            let (old, (partitions, _)) = (table.topic(*id)?, growths.last()?);
            if *partitions <= old.partitions {
                return None;
            }
            topics::altered(old, (*partitions, &old.config), broker).expected(false)
        }
        MirrorStep::Recreate { topic: id, .. } => topic("delete and copy topic again", id),
        MirrorStep::Adopt { topic: id, .. } | MirrorStep::Attach(id) => topic("mirror topic", id),
        MirrorStep::BeginPromotion { topic: id, mode, .. } => {
            topic("begin promotion", id).with("mode", mode.name())
        }
        MirrorStep::FinishPromotion { topic: id, .. } => topic("finish promotion", id),
        MirrorStep::SkipBatch { topic: id, partition, offset, .. } => {
            topic("skip batch", id).with("partition", partition).with("offset", offset)
        }
        MirrorStep::Stop { .. }
        | MirrorStep::Resume { .. }
        | MirrorStep::OffsetsFlagged { .. }
        | MirrorStep::CountLost { .. }
        | MirrorStep::NoteBacklog { .. }
        | MirrorStep::NoteStarted { .. } => return None,
    })
}
