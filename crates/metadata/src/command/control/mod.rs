//! `Control`: declared wishes of operators, judged under their epoch.

mod apply_topics;
mod bucket;
mod claims;
mod client_access;
mod epoch;
mod feature;
mod listeners;
mod marks;
mod node;
mod purge;
mod restart;
mod stalled;
mod time;
mod tombstone;

use tidemill_types::meta::{Change, ControlAction, ControlCommand, ControlReply, Rejection};
use tidemill_types::{TopicControl, TopicId, Version, growth::Growths};

pub(crate) use self::apply_topics::check_claim;
use crate::State;
use crate::levels::CONTROL_LEVEL;
use crate::limits::MAX_BATCH;
use crate::reject::invalid;

fn batch_len(action: &ControlAction) -> usize {
    match action {
        ControlAction::ApplyTopics(v) => v.len(),
        ControlAction::ApplyCheckedTopics(v) => v.len(),
        ControlAction::TombstoneTopics(v) => v.len(),
        ControlAction::RestoreTopics(v) | ControlAction::PurgeTopics(v) => v.len(),
        ControlAction::ReleaseClaims(v) => v.len(),
        ControlAction::ChangeRouting(v) => v.len(),
        _ => 0,
    }
}

impl State {
    pub(crate) fn control(
        &mut self,
        c: &ControlCommand,
        out: &mut Vec<Change>,
    ) -> Result<ControlReply, Rejection> {
        if let ControlAction::RaiseFeatureLevel { level } = c.action {
            self.check_epoch(c.epoch)?;
            return self.raise_feature_level(level);
        }
        let level = self.counters.feature_level;
        if level < CONTROL_LEVEL {
            return Err(Rejection::FeatureLevel { needed: CONTROL_LEVEL, level });
        }
        self.check_epoch(c.epoch)?;
        if batch_len(&c.action) > MAX_BATCH {
            return Err(invalid("elements", format_args!("at most {MAX_BATCH} per command")));
        }
        match &c.action {
            ControlAction::AcquireOperatorEpoch { holder } => self.acquire_operator_epoch(holder),
            ControlAction::ApplyTopics(wishes) => {
                Ok(self.apply_topics(wishes.iter().map(|w| (w, None)), out))
            }
            ControlAction::ApplyCheckedTopics(wishes) => {
                self.check_protection_level()?;
                Ok(self.apply_topics(wishes.iter().map(|(w, checked)| (w, *checked)), out))
            }
            ControlAction::TombstoneTopics(deletions) => Ok(self.tombstone_topics(deletions, out)),
            ControlAction::RestoreTopics(refs) => Ok(self.restore_topics(refs, out)),
            ControlAction::PurgeTopics(refs) => Ok(self.purge_topics(refs, out)),
            ControlAction::ReleaseClaims(releases) => Ok(self.release_claims(releases, out)),
            ControlAction::AnnounceRestart { member, restarting } => {
                self.announce_restart(*member, *restarting, out)
            }
            ControlAction::RaiseFeatureLevel { level } => self.raise_feature_level(*level),
            ControlAction::CheckEpoch => Ok(ControlReply::Done),
            ControlAction::AdvertiseListeners { session, addresses } => {
                self.advertise_listeners(*session, addresses)
            }
            ControlAction::SetBucket(url) => self.set_bucket(url.as_deref()),
            ControlAction::ChangeRouting(changes) => self.change_routing(changes, out),
            ControlAction::ChangeTenants(change) => self.change_tenants(change, out),
            ControlAction::ChangeMirror { name, change } => self.change_mirror(name, change, out),
            ControlAction::SetNode { bookie, incarnation, node } => {
                self.set_node(*bookie, *incarnation, node, out)
            }
            ControlAction::SetStalled { bookie, session, stalled } => {
                self.set_stalled(*bookie, *session, *stalled, out)
            }
            ControlAction::LowerTime { wall_ms } => self.lower_time(*wall_ms, out),
            ControlAction::SetClientAccess { from, to } => self.set_client_access(*from, *to),
            ControlAction::ChangeMarks { topic, change } => self.change_marks(*topic, change, out),
            ControlAction::ChangeSchemas(change) => self.change_schemas(change),
            ControlAction::PutUser(user) => self.put_user(user),
            ControlAction::DeleteUser { name, version } => self.delete_user(name, *version),
        }
    }

    /// What a topic's control record is, or would be as its first.
    pub(crate) fn control_or_new(&self, topic: TopicId) -> TopicControl {
        let none = TopicControl {
            topic,
            version: Version(0),
            claim: None,
            tombstone: None,
            growths: Growths::default(),
        };
        self.topic_control(topic).cloned().unwrap_or(none)
    }
}
