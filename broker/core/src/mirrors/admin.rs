//! Creates, changes and deletes mirrors, and requests promotions and resyncs.

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, authorize, may_describe},
    api::ApplyMirror,
    audit::{self, control_outcome},
    error::{RequestError, quoted},
};
use tidemill_proto::v1;
use tidemill_types::{
    ErrorCode, Subcode, TopicName,
    meta::{ControlAction, ControlReply, TopicDone},
    mirror::{MirrorChange, MirrorResync, PromotionMode, check_mirror_name, check_patterns},
    user::NamePattern,
};

use super::{Mirrors, cutover::NEVER_COPIED};

pub(super) fn unknown_mirror(name: &str) -> RequestError {
    RequestError::new(ErrorCode::UnknownTopic, format!("mirror {} does not exist", quoted(name)))
        .with_subcode(Subcode::UNKNOWN_MIRROR)
}

fn admit(ctx: &RequestContext, name: &str) -> Result<(), RequestError> {
    authorize(ctx, Permission::Manage, Resource::Cluster)?;
    Ok(check_mirror_name(name)?)
}

pub(super) fn is_named(patterns: &[NamePattern], topic: &TopicName) -> bool {
    patterns.iter().any(|pattern| pattern.matches(topic.as_str()))
}

/// Names a topic in an error, if the caller may describe it.
pub(super) fn mention(ctx: &RequestContext, topic: &str) -> String {
    let is_visible = may_describe(ctx, Resource::Topic(topic));
    if is_visible { format!("topic {topic}") } else { "one of the topics".to_owned() }
}

impl Mirrors {
    /// Creates or replaces a mirror. Its source need not be configured yet. A promotion that has begun is never undone.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT`, `TOPIC_CLAIMED` if the claim or the adoption policy is in the way.
    pub fn apply_mirror<'a>(
        &'a self,
        ctx: &'a RequestContext,
        request: ApplyMirror,
    ) -> BoxFuture<'a, Result<v1::ApplyMirrorResponse, RequestError>> {
        Box::pin(async move {
            let ApplyMirror { name, spec, claim, adoption, dry_run } = request;
            admit(ctx, &name)?;
            spec.check()?;
            let change = MirrorChange::Put { spec: Box::new(spec), claim, adoption };
            match self.change(ctx, ("apply", &name), change, dry_run).await? {
                ControlReply::Mirror(applied) => Ok(v1::ApplyMirrorResponse {
                    mirror: Some(v1::Mirror::from(&applied.mirror)),
                    created: applied.done == TopicDone::Created,
                    changed: applied.done != TopicDone::Unchanged,
                }),
                _ => Err(RequestError::unexpected_response("apply a mirror")),
            }
        })
    }

    /// Deletes a mirror if `uid` holds its claim, or if it has none and `uid` is `None`. Its topics stay read-only unless they
    /// were promoted. Returns whether it existed.
    ///
    /// # Errors
    /// `TOPIC_CLAIMED`.
    pub fn delete_mirror<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a str,
        uid: Option<String>,
    ) -> BoxFuture<'a, Result<bool, RequestError>> {
        self.let_go(ctx, ("delete", name), MirrorChange::Delete { uid })
    }

    /// Releases a mirror's claim if `uid` holds it, and returns whether it did. The mirror continues.
    ///
    /// # Errors
    /// The request is not authorized, or the quorum is unavailable.
    pub fn release_mirror<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a str,
        uid: String,
    ) -> BoxFuture<'a, Result<bool, RequestError>> {
        self.let_go(ctx, ("release", name), MirrorChange::Release(uid))
    }

    /// Requests the promotion of the mirror's present topics that match `topics`, or with `None` cancels such a request. It also
    /// works for a claimed mirror, and applying the mirror again does not cancel it. The status shows the progress.
    /// A cancellation covers all topics that wait, because the others would be promoted without the named ones.
    ///
    /// # Errors
    /// `UNKNOWN_MIRROR`, or `INVALID_ARGUMENT` if a pattern matches no topic of the mirror. `WRONG_STATE` if the promotion is
    /// planned and a pattern matches a selected topic that was never copied, or if a revert keeps a topic read-only.
    pub fn promote<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a str,
        mut topics: Vec<NamePattern>,
        mode: Option<PromotionMode>,
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            admit(ctx, name)?;
            check_patterns("topics", &topics, 1)?;
            if mode.is_some() {
                Box::pin(self.check_not_reverted(ctx, name, &topics)).await?;
            }
            match mode {
                Some(PromotionMode::Planned) => Box::pin(self.check_copied(ctx, name, &topics)).await?,
                Some(PromotionMode::Forced) => {}
                None => {
                    let check = MirrorChange::Promote { topics: topics.clone(), mode };
                    self.change(ctx, ("promote topics of", name), check, true).await?;
                    let table = self.read_table(ctx).await?;
                    let own = self.topics_of(&table, name);
                    if !own.iter().any(|t| t.copy.requested.is_some() && is_named(&topics, &t.record.name)) {
                        return Ok(());
                    }
                    topics = vec![NamePattern::parse("*")];
                }
            }
            let change = MirrorChange::Promote { topics, mode };
            self.change(ctx, ("promote topics of", name), change, false).await.map(drop)
        })
    }

    async fn check_copied(
        &self,
        ctx: &RequestContext,
        name: &str,
        topics: &[NamePattern],
    ) -> Result<(), RequestError> {
        // It also counts the topics that the caller may not describe.
        let system = RequestContext::system(ctx.deadline);
        let uncopied = self.describe_mirror(&system, name, false).await?.uncopied_topics;
        let Some(topic) = uncopied.iter().find(|topic| topics.iter().any(|pattern| pattern.matches(topic)))
        else {
            return Ok(());
        };
        let topic = mention(ctx, topic);
        Err(RequestError::new(ErrorCode::WrongState, format!("cannot promote {topic}: {NEVER_COPIED}")))
    }

    /// Purges topics and copies them again, as soon as the source is known to have them. It also works for a claimed mirror.
    /// Returns false if the ID was used before, and nothing happens then.
    ///
    /// # Errors
    /// `UNKNOWN_MIRROR`, or `INVALID_ARGUMENT` if a topic is writable, is being promoted, or is not selected.
    pub fn resync<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a str,
        resync: MirrorResync,
    ) -> BoxFuture<'a, Result<bool, RequestError>> {
        Box::pin(async move {
            admit(ctx, name)?;
            RequestError::check_count(
                "topics",
                resync.topics.len(),
                1,
                tidemill_broker_base::limits::MAX_CONTROL_ITEMS,
            )?;
            let table = self.read_table(ctx).await?;
            resync.check(&table.mirrors.get(name).ok_or_else(|| unknown_mirror(name))?.spec)?;
            match self.change(ctx, ("resync topics of", name), MirrorChange::Resync(resync), false).await? {
                ControlReply::Mirror(applied) => Ok(applied.done != TopicDone::Unchanged),
                _ => Err(RequestError::unexpected_response("resync topics")),
            }
        })
    }

    fn let_go<'a>(
        &'a self,
        ctx: &'a RequestContext,
        (verb, name): (&'a str, &'a str),
        change: MirrorChange,
    ) -> BoxFuture<'a, Result<bool, RequestError>> {
        Box::pin(async move {
            admit(ctx, name)?;
            match self.change(ctx, (verb, name), change, false).await? {
                ControlReply::Released(done) => Ok(done.contains(&true)),
                _ => Err(RequestError::unexpected_response("delete or release a mirror")),
            }
        })
    }

    fn change<'a>(
        &'a self,
        ctx: &'a RequestContext,
        (verb, name): (&'a str, &'a str),
        change: MirrorChange,
        dry_run: bool,
    ) -> BoxFuture<'a, Result<ControlReply, RequestError>> {
        Box::pin(async move {
            let action = format!("{verb} mirror {name}");
            let described = if dry_run {
                None
            } else {
                let table = self.read_table(&ctx.elevated()).await?;
                audit::mirrors::of_mirror(name, table.mirrors.get(name).map(AsRef::as_ref), &change)
            };
            let audit = ctx.audit_each([described]).await;
            let command = ControlAction::ChangeMirror { name: name.to_owned(), change };
            let reply = self.metadata.control_or_dry_run(ctx, &action, command, dry_run).await;
            let reply = audit.finish_each(reply, |reply, index, _| control_outcome(reply, index)).await;
            self.changed.notify_one();
            reply.map_err(|e| match e.code() {
                ErrorCode::UnknownTopic => unknown_mirror(name),
                ErrorCode::TopicClaimed => e.with_subcode(Subcode::MIRROR_CLAIMED),
                _ => e,
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use tidemill_broker_base::{access::test_users::granted, deadline::Deadline};

    use super::*;

    #[tokio::test]
    async fn only_a_manager_of_the_cluster_changes_mirrors() {
        for (grant, is_allowed) in
            [("manage:topic:*", false), ("describe:cluster", false), ("manage:cluster", true)]
        {
            let ctx = RequestContext {
                principal: granted(&[grant]).await,
                ..RequestContext::system(Deadline::NONE)
            };
            assert_eq!(admit(&ctx, "m").is_ok(), is_allowed, "{grant}");
        }
    }

    #[tokio::test]
    async fn messages_that_name_groups_need_a_grant_on_all_groups_and_no_denial() {
        for (grants, is_shown) in [
            (&["describe:group:*"][..], true),
            (&["describe:group:a*"], false),
            (&["describe:group:*", "deny:describe:group:secret"], false),
        ] {
            let ctx =
                RequestContext { principal: granted(grants).await, ..RequestContext::system(Deadline::NONE) };
            assert_eq!(ctx.may_describe_all(Resource::Group("")), is_shown, "{grants:?}");
        }
    }
}
