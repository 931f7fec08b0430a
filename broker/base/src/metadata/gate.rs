//! Finds what guards a topic or queue according to the mirror, and asks the gate on behalf of requests.
//!
//! The quorum has the last word on deletions, and on the version of a record that a change was checked against. These checks
//! give a request its error before it has any effect, and decide what the quorum cannot: purges, and which changes delete records.

use tidemill_types::{
    ErrorCode, GroupMode, GroupName, GroupRecord, TopicConfig, TopicName, TopicRecord,
    gate::{Cause, Guard, Permit, Refusal},
    own_letters::OWNER_KEY,
    protection::Protector,
    setting::{Deletion, sentence},
};

use super::{Metadata, dead_letter_routes::Removed};
use crate::{
    access::{RequestContext, Resource, may_describe},
    error::RequestError,
};

/// What goes with a deleted queue.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Extent {
    /// Its own topic.
    WithTopic,
    /// It may have messages, which its topics then no longer keep for it.
    WithMessages,
    /// It has settled everything.
    Empty,
}

/// What a change of settings does to the hold of a restore.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum OnHold {
    /// A person asks for the change, so it ends the hold if it names every setting that deletes.
    ReleaseIfConfirmed,
    /// A client's declaration or the broker itself makes the change, while nobody watches.
    Keep,
}

fn refused(action: &str, consequence: &str, refusal: &Refusal) -> RequestError {
    match refusal {
        Refusal::Protected(by) => RequestError::protected(action, &format!("{consequence}{}", by.explain())),
        Refusal::Held => RequestError::new(ErrorCode::WrongState, format!("{action}: a restore holds it")),
    }
}

/// Asks the gate. `action` names the request in the error.
pub fn permit(action: &str, guard: &Guard, cause: Cause) -> Result<Permit, RequestError> {
    guard.permit(cause).map_err(|refusal| refused(action, "", &refusal))
}

/// Asks the gate about a change that has these `deletions`.
pub fn permit_change(action: &str, guard: &Guard, deletions: &[Deletion]) -> Result<Permit, RequestError> {
    let refused = |refusal| refused(action, &format!("{}, but ", sentence(deletions)), &refusal);
    guard.permit_change(deletions).map_err(refused)
}

/// The error for a request that resets the protection of `object` instead of setting it to `false`.
pub fn reset_refused(action: &str, object: &Protector) -> RequestError {
    RequestError::protected(action, &format!("a reset does not lift protection: {}", object.explain()))
}

/// Names a protected queue only to those who may see it.
fn shown(ctx: Option<&RequestContext>, queue: &GroupName) -> Protector {
    match ctx.is_some_and(|ctx| may_describe(ctx, Resource::Group(queue.as_str()))) {
        true => Protector::Queue(queue.clone()),
        false => Protector::UnnamedQueue,
    }
}

impl Metadata {
    /// What guards the records of a topic that is to have `config`, which may lift its own protection: the topic, or one of its
    /// queues. Without `ctx` it names no queue.
    pub fn topic_guard(
        &self,
        ctx: Option<&RequestContext>,
        topic: &TopicRecord,
        config: &TopicConfig,
    ) -> Guard {
        if topic.config.is_protected() && config.is_protected() {
            return Guard::of_requests(Some(Protector::Topic(topic.name.clone())));
        }
        Guard::of_requests(self.readers(topic.name.as_str()).and_then(|readers| {
            let (queue, _) = readers.queues().find(|(queue, _)| queue.config.is_protected())?;
            Some(shown(ctx, &queue.name))
        }))
    }

    /// Asks the gate about a request that deletes records of the topic with this name. `verb` names it, as in "delete".
    pub fn permit_on_topic(
        &self,
        ctx: &RequestContext,
        verb: &str,
        name: &str,
    ) -> Result<Permit, RequestError> {
        let topic = TopicName::new(name).ok().and_then(|name| {
            let table = self.mirror.table();
            table.topic_by_name(&name).filter(|topic| !table.is_tombstone(topic.id)).cloned()
        });
        let guard = topic.map(|topic| self.topic_guard(Some(ctx), &topic, &topic.config));
        permit(&format!("{verb} topic {name}"), &guard.unwrap_or_default(), Cause::Request)
    }

    /// Asks the gate about the deletion of the topic with this name.
    pub fn permit_topic_deletion(&self, ctx: &RequestContext, name: &str) -> Result<Permit, RequestError> {
        self.permit_on_topic(ctx, "delete", name)
            .and_then(|_| self.permit_removal(ctx, &format!("delete topic {name}"), Removed::Topic(name)))
    }

    /// Whether the topic with this name deletes what its queues remove, and is protected.
    pub fn protects_queues(&self, topic: &TopicName) -> bool {
        self.mirror.table().topic_by_name(topic).is_some_and(|topic| topic.config.protects_queues())
    }

    /// What guards the messages of a queue: the queue itself unless `is_lifted`, or one of its topics.
    pub fn queue_guard(&self, queue: &GroupRecord, is_lifted: bool) -> Guard {
        if queue.config.is_protected() && !is_lifted {
            return Guard::of_requests(Some(Protector::Queue(queue.name.clone())));
        }
        let mut topics = queue.managed_topics().filter_map(|name| TopicName::new(name).ok());
        Guard::of_requests(topics.find(|topic| self.protects_queues(topic)).map(Protector::Topic))
    }

    /// Asks the gate about a request that removes messages of the queue `name`. `verb` names it, as in "purge".
    pub fn permit_on_queue(&self, verb: &str, name: &GroupName) -> Result<Permit, RequestError> {
        let queue = self.mirror.table().group(name).cloned();
        // A queue's protection covers its own dead letters.
        let owner =
            queue.as_ref().and_then(|queue| GroupName::new(queue.config.settings.get(OWNER_KEY)?).ok());
        let queue = owner.map_or(queue, |owner| self.mirror.table().group(&owner).cloned());
        let guard = queue.as_ref().map(|queue| self.queue_guard(queue, false));
        let name = queue.as_ref().map_or(name, |queue| &queue.name);
        permit(&format!("{verb} queue {name}"), &guard.unwrap_or_default(), Cause::Request)
    }

    /// [`Self::permit_on_queue`] with current metadata. A temporary queue is never protected, and needs no quorum.
    pub async fn current_permit_on_queue(
        &self,
        ctx: &RequestContext,
        verb: &str,
        name: &GroupName,
    ) -> Result<Permit, RequestError> {
        if self.mirror.table().group(name).is_some() {
            self.refresh_metadata(ctx).await?;
        }
        self.permit_on_queue(verb, name)
    }

    /// A protected topic of the queue that other queues read too. Without this one, it frees what they have settled.
    pub fn shared_protected_topic(&self, queue: &GroupRecord) -> Option<TopicName> {
        let is_shared = |topic: &TopicName| {
            self.readers(topic.as_str())
                .is_some_and(|all| all.queues().any(|(other, _)| other.name != queue.name))
        };
        let mut topics = queue.managed_topics().filter_map(|name| TopicName::new(name).ok());
        topics.find(|topic| self.protects_queues(topic) && is_shared(topic))
    }

    /// Asks the gate about the deletion of a queue.
    pub fn permit_queue_deletion(
        &self,
        ctx: &RequestContext,
        queue: &GroupRecord,
        extent: Extent,
    ) -> Result<Permit, RequestError> {
        let action = format!("delete queue {}", queue.name);
        let guard = match extent {
            Extent::WithTopic => self.queue_guard(queue, false),
            _ if queue.config.is_protected() => self.queue_guard(queue, false),
            Extent::WithMessages => {
                Guard::of_requests(self.shared_protected_topic(queue).map(Protector::Topic))
            }
            Extent::Empty => Guard::default(),
        };
        let removed = if extent == Extent::WithTopic {
            Removed::Topic(queue.name.as_str())
        } else {
            Removed::Queue(queue)
        };
        permit(&action, &guard, Cause::Request).and_then(|_| self.permit_removal(ctx, &action, removed))
    }

    /// Asks the gate about the removal of a group's configuration, which may define a queue. It reads the current metadata only
    /// if the mirror has such a queue.
    pub async fn permit_group_removal(
        &self,
        ctx: &RequestContext,
        name: &GroupName,
        extent: Extent,
    ) -> Result<Permit, RequestError> {
        let find = || self.mirror.table().group(name).filter(|g| g.config.mode != GroupMode::Stream).cloned();
        if find().is_some() {
            self.refresh_metadata(ctx).await?;
        }
        match find() {
            Some(queue) => self.permit_queue_deletion(ctx, &queue, extent),
            None => permit("delete group", &Guard::default(), Cause::Request),
        }
    }
}
