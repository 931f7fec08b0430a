//! What writers and readers need to know of a topic's growths.

use std::num::NonZeroU32;

use tidemill_types::{
    ErrorCode, Offset, Subcode, TopicId, TopicName,
    growth::{Admission, Growths},
};

use super::{Metadata, Topic};
use crate::{access::RequestContext, api::FetchedPartition, error::RequestError};

/// The refusal of new records that were routed over too few partitions.
pub fn outdated(topic: &Topic) -> RequestError {
    let why = format!(
        "topic {} has gained partitions, so route the records again; nothing was written",
        topic.name
    );
    RequestError::new(ErrorCode::WrongState, why).with_subcode(Subcode::TOPIC_GROWN)
}

impl Metadata {
    /// Reads a topic's growths under the mirror's lock. An unknown topic has none.
    pub fn with_growths<T>(&self, topic: TopicId, read: impl FnOnce(&Growths) -> T) -> T {
        let table = self.mirror.table();
        read(table.topic_control(topic).map_or(&Growths::default(), |control| &control.growths))
    }

    /// Calls `submit` for a write that was routed over `count` partitions, or not by key if that is 0. Its argument says whether
    /// the count is outdated. This broker learns of no growth meanwhile, so `submit` must not read the metadata.
    ///
    /// # Errors
    /// `NOT_READY` until every partition has its mark for this count.
    #[inline]
    pub fn submit_routed<T>(
        &self,
        topic: &Topic,
        count: u32,
        submit: impl FnOnce(bool) -> T,
    ) -> Result<T, RequestError> {
        if count == 0 {
            return Ok(submit(false));
        }
        let table = self.mirror.table();
        let partitions = table.topic(topic.id).map_or(topic.count.get(), |record| record.partitions);
        let none = Growths::default();
        match table.topic_control(topic.id).map_or(&none, |c| &c.growths).admit(count, partitions) {
            Admission::Early => Err(RequestError::not_ready(&format!(
                "topic {} has not finished growing to {count} partitions",
                topic.name
            ))),
            admission => Ok(submit(admission == Admission::Outdated)),
        }
    }

    /// The topic with the count over which its refused records are routed next.
    pub async fn after_growth(&self, ctx: &RequestContext, topic: &Topic) -> Result<Topic, RequestError> {
        let next = || self.with_growths(topic.id, |growths| growths.next_count(topic.count.get()));
        if next().is_none() {
            self.refresh_metadata(&ctx.elevated()).await?;
        }
        Ok(Topic { count: next().and_then(NonZeroU32::new).unwrap_or(topic.count), ..topic.clone() })
    }

    /// For a mirror: the count and the marks of each growth beyond `count` that has all its marks. Call it after the partitions
    /// were read, so that it covers every growth that precedes their records.
    #[must_use]
    pub fn marks_after(&self, topic: TopicId, count: u32) -> Vec<(u32, Vec<Offset>)> {
        self.with_growths(topic, |growths| {
            let complete = growths.marked().filter(|growth| growth.to > count && growth.missing == 0);
            complete.map(|growth| (growth.to, growth.marks.iter().flatten().copied().collect())).collect()
        })
    }

    /// Sets `grown_to`. Call it after the partitions were read, so that it covers every growth that precedes their records.
    pub fn note_growths(&self, partitions: &mut [FetchedPartition]) {
        let table = self.mirror.table();
        if table.marked_topics().is_empty() {
            return;
        }
        for same in partitions.chunk_by_mut(|a, b| a.topic == b.topic) {
            let topic = TopicName::new(&same[0].topic).ok().and_then(|name| table.topic_by_name(&name));
            if let Some(control) = topic.and_then(|topic| table.marked_topics().get(&topic.id)) {
                for partition in same {
                    partition.grown_to = control.growths.count();
                }
            }
        }
    }
}
