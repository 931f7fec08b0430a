//! Switches a topic's keys to a higher partition count, once its older writes are resolved (P4 in docs/protocol/growth.md).

use std::{
    num::NonZeroU32,
    sync::{Arc, atomic::Ordering},
};

use super::Driver;
use crate::producer::{
    accumulator::reroute,
    topic::{Layout, TopicState},
};

impl Driver {
    pub(super) fn follow_growths(&mut self) {
        if self.shared.has_grown.swap(false, Ordering::AcqRel) {
            let topics = self.shared.topics.lock();
            let layouts = topics.values().map(|topic| (topic.clone(), topic.layout.load_full()));
            self.growing.extend(layouts.filter(|(_, layout)| layout.key_count < layout.count()));
        }
        for (topic, layout) in std::mem::take(&mut self.growing) {
            self.seat(layout.partitions.last().map_or(0, |partition| partition.lane));
            if self.try_switch(&topic, &layout) {
                for partition in &layout.partitions {
                    self.seats[partition.lane].lane.is_growing = false;
                }
                for partition in &layout.partitions {
                    self.collect(partition.lane);
                }
            } else {
                self.growing.push((topic, layout));
            }
        }
    }

    /// Returns false while it has to wait for older writes.
    fn try_switch(&mut self, topic: &TopicState, layout: &Arc<Layout>) -> bool {
        let _topics = self.shared.topics.lock();
        let Some(key_count) = NonZeroU32::new(layout.count()) else { return true };
        if !Arc::ptr_eq(layout, &topic.layout.load_full()) {
            // The topic was re-created, or it has grown again and is listed with that layout.
            return true;
        }
        let mut is_resolved = true;
        for partition in &layout.partitions {
            let lane = &mut self.seats[partition.lane].lane;
            lane.is_growing = true;
            is_resolved &= lane.can_take_back();
        }
        if !is_resolved {
            return false;
        }
        let unwritten = layout.partitions.iter().map(|p| self.seats[p.lane].lane.take_back()).collect();
        // These locks keep newer records after the moved ones.
        let mut locked: Vec<_> = layout.partitions.iter().map(|partition| partition.acc.lock()).collect();
        let max_bytes = topic.max_message_bytes.load(Ordering::Relaxed).min(self.shared.config.batch_bytes);
        reroute(&mut locked, unwritten, key_count, max_bytes);
        topic
            .layout
            .store(Arc::new(Layout { partitions: layout.partitions.clone(), key_count: key_count.get() }));
        true
    }
}
