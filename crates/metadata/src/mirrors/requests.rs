//! The changes to a mirror itself. None of them changes the state of a topic.

use std::sync::Arc;

use tidemill_types::{
    Claim, TopicRecord, Version,
    meta::{Adoption, ControlReply, Rejection, TopicDone},
    mirror::{
        self, MAX_MIRRORS, MAX_RESYNC_IDS, MAX_SOURCE_CLUSTER_BYTES, MirrorApplied, MirrorRecord,
        MirrorResync, MirrorSpec, MirrorState, MirrorTopic, PromotionMode,
    },
    user::InvalidUser,
};

use crate::{
    State,
    command::control::check_claim,
    reject::{conflict, invalid},
};

/// Topics of one mirror that wait for a resync.
const MAX_RESYNCING: usize = 10_000;

pub(super) fn invalid_field(error: &InvalidUser) -> Rejection {
    invalid(error.field, format_args!("expected {}", error.allowed))
}

fn claimed(record: &MirrorRecord) -> Rejection {
    let why = match &record.claim {
        Some(holder) => format!("mirror {} is claimed by {}", record.name, holder.owner),
        None => format!("mirror {} exists and is not claimed", record.name),
    };
    Rejection::Claimed { holder: record.claim.clone(), why }
}

fn may_replace(old: &MirrorRecord, spec: &MirrorSpec, claim: Option<&Claim>, adoption: Adoption) -> bool {
    match (&old.claim, claim) {
        (Some(holder), Some(claim)) => holder.uid == claim.uid,
        (Some(_), None) => false,
        (None, None) => true,
        (None, Some(_)) => match adoption {
            Adoption::Fail => false,
            Adoption::IfMatches => old.spec == *spec,
            Adoption::Take => true,
        },
    }
}

impl State {
    pub(super) fn put_mirror(
        &mut self,
        name: &str,
        spec: &MirrorSpec,
        claim: Option<&Claim>,
        adoption: Adoption,
    ) -> Result<ControlReply, Rejection> {
        mirror::check_mirror_name(name).and_then(|()| spec.check()).map_err(|e| invalid_field(&e))?;
        claim.map_or(Ok(()), check_claim)?;
        let mut new = match self.mirrors.records.get(name) {
            Some(old) if may_replace(old, spec, claim, adoption) => MirrorRecord::clone(old),
            Some(old) => return Err(claimed(old)),
            None if self.mirrors.records.len() >= MAX_MIRRORS => {
                return Err(invalid("mirrors", format_args!("a cluster has at most {MAX_MIRRORS}")));
            }
            None => MirrorRecord {
                name: name.to_owned(),
                version: Version(0),
                spec: spec.clone(),
                claim: None,
                source_cluster: None,
                resync_ids: Vec::new(),
                resyncing: Vec::new(),
            },
        };
        let before = std::mem::replace(&mut new.spec, spec.clone());
        new.claim = claim.cloned();
        let resync_id = |spec: &MirrorSpec| spec.resync.as_ref().map(|resync| resync.id.clone());
        let withdrawn = resync_id(&before).filter(|id| Some(id) != resync_id(spec).as_ref());
        // A resync that was meant for one source must not purge topics in favour of another.
        new.resyncing.retain(|(topic, id)| {
            let is_selected = self.topic(*topic).is_some_and(|topic| spec.selects(&topic.name));
            is_selected && before.source == spec.source && Some(id) != withdrawn.as_ref()
        });
        // An unchanged request is not carried out again, however many other IDs have been used since.
        let is_new = new.version == Version(0) || before.resync != spec.resync;
        if let Some(resync) = spec.resync.as_ref().filter(|_| is_new) {
            self.accept_resync(&mut new, resync)?;
        }
        self.sort_topics(&new);
        Ok(self.store_mirror(new))
    }

    /// Releases the topics that the mirror no longer selects, and takes those that an earlier mirror of its source has left.
    fn sort_topics(&mut self, record: &MirrorRecord) {
        let mut changed = Vec::new();
        for (id, copy) in self.mirrors.topics.iter() {
            let is_selected = self.topic(*id).is_some_and(|topic| record.spec.selects(&topic.name));
            let is_own = copy.mirror.as_ref() == Some(&record.name);
            let has_source = copy.source == record.spec.source;
            let is_left = copy.mirror.is_none() && has_source;
            if is_own && !is_selected {
                changed.push(released(copy));
            } else if is_selected && (is_left || (is_own && !has_source)) {
                changed.push(attached(copy, record));
            }
        }
        for copy in changed {
            self.mirrors.put_topic(copy);
        }
    }

    fn store_mirror(&mut self, mut record: MirrorRecord) -> ControlReply {
        let done = match self.mirrors.records.get(&record.name) {
            Some(old) if **old == record => TopicDone::Unchanged,
            Some(_) => TopicDone::Changed,
            None => TopicDone::Created,
        };
        if done != TopicDone::Unchanged {
            record.version = self.mirrors.next_version();
            self.mirrors.records.insert(record.name.clone(), Arc::new(record.clone()));
        }
        ControlReply::Mirror(Box::new(MirrorApplied { done, mirror: record }))
    }

    pub(super) fn delete_mirror(&mut self, name: &str, uid: Option<&str>) -> Result<ControlReply, Rejection> {
        let Some(record) = self.mirrors.records.get(name) else {
            return Ok(ControlReply::Released(vec![false]));
        };
        if record.claim.as_ref().map(|claim| claim.uid.as_str()) != uid {
            return Err(claimed(record));
        }
        for copy in self.mirrors.topics_of(name).map(|copy| released(copy)).collect::<Vec<_>>() {
            self.mirrors.put_topic(copy);
        }
        self.mirrors.records.remove(name);
        self.mirrors.next_version();
        Ok(ControlReply::Released(vec![true]))
    }

    pub(super) fn release_mirror(&mut self, name: &str, uid: &str) -> ControlReply {
        let is_held = |record: &&Arc<MirrorRecord>| record.claim.as_ref().is_some_and(|c| c.uid == uid);
        let Some(record) = self.mirrors.records.get(name).filter(is_held) else {
            return ControlReply::Released(vec![false]);
        };
        let free = MirrorRecord { claim: None, ..MirrorRecord::clone(record) };
        self.store_mirror(free);
        ControlReply::Released(vec![true])
    }

    pub(super) fn request_resync(
        &mut self,
        name: &str,
        resync: &MirrorResync,
    ) -> Result<ControlReply, Rejection> {
        let mut record = MirrorRecord::clone(self.mirrors.find(name)?);
        resync.check(&record.spec).map_err(|e| invalid_field(&e))?;
        self.accept_resync(&mut record, resync)?;
        Ok(self.store_mirror(record))
    }

    /// Notes the topics to purge. The purge itself waits until the source is known to have the topic.
    fn accept_resync(&self, record: &mut MirrorRecord, resync: &MirrorResync) -> Result<(), Rejection> {
        // An empty list leaves the ID unused, so a manifest can fill it in later.
        if resync.topics.is_empty() || record.resync_ids.contains(&resync.id) {
            return Ok(());
        }
        for topic in resync.topics.iter().filter_map(|name| self.topic(*self.names.get(name)?)) {
            // The topic remembers the ID, in case the mirror is created again from the same manifest.
            if self.mirror_topic(topic.id).is_some_and(|copy| copy.resync.as_ref() == Some(&resync.id)) {
                continue;
            }
            self.check_may_resync(record, topic)?;
            record.resyncing.retain(|(id, _)| *id != topic.id);
            record.resyncing.push((topic.id, resync.id.clone()));
        }
        if record.resyncing.len() > MAX_RESYNCING {
            return Err(conflict("too many topics are still waiting for an earlier resync"));
        }
        record.resync_ids.push(resync.id.clone());
        let over = record.resync_ids.len().saturating_sub(MAX_RESYNC_IDS);
        record.resync_ids.drain(..over);
        Ok(())
    }

    pub(super) fn check_may_resync(
        &self,
        record: &MirrorRecord,
        topic: &TopicRecord,
    ) -> Result<(), Rejection> {
        self.check_topic_unprotected(topic)?;
        let copy = self.mirror_topic(topic.id).filter(|_| mirror::is_mirrored(&topic.config));
        let other = copy.and_then(|copy| copy.mirror.as_ref()).filter(|name| **name != record.name);
        let why = if !mirror::refuses_writes(&topic.config) {
            "is writable; set read.only=true first, because a resync deletes its records".to_owned()
        } else if self.mirrors.has_unfinished_revert(topic.id) {
            "has an unfinished revert, so the source may lack its records; finish the revert, or delete the topic to discard them".to_owned()
        } else if let Some(other) = other {
            format!("belongs to mirror {other}")
        } else if copy.is_some_and(|copy| matches!(copy.state, MirrorState::Promoting(_))) {
            "is being promoted".to_owned()
        } else if record.spec.promotion_of(&topic.name) == Some(PromotionMode::Forced) {
            "would be promoted by force while it is empty; remove it from promote.topics first".to_owned()
        } else {
            return Ok(());
        };
        Err(invalid("resync.topics", format_args!("topic {} {why}", topic.name)))
    }

    pub(super) fn set_source_cluster(
        &mut self,
        name: &str,
        version: Version,
        cluster: &str,
    ) -> Result<ControlReply, Rejection> {
        let mut record = MirrorRecord::clone(self.mirrors.find(name)?);
        if record.version != version {
            return Err(Rejection::VersionMismatch { current: record.version });
        }
        if cluster.len() > MAX_SOURCE_CLUSTER_BYTES {
            return Err(invalid("cluster", format_args!("at most {MAX_SOURCE_CLUSTER_BYTES} bytes")));
        }
        if !record.accepts_cluster(cluster, self.mirrors.topics_of(name).map(AsRef::as_ref)) {
            return Err(conflict("the mirror has topics of another cluster; resync or promote them"));
        }
        record.source_cluster = Some(cluster.to_owned());
        Ok(self.store_mirror(record))
    }
}

fn released(copy: &MirrorTopic) -> MirrorTopic {
    MirrorTopic { mirror: None, requested: None, ..copy.clone() }
}

pub(super) fn attached(copy: &MirrorTopic, record: &MirrorRecord) -> MirrorTopic {
    MirrorTopic { mirror: Some(record.name.clone()), source: record.spec.source.clone(), ..copy.clone() }
}
