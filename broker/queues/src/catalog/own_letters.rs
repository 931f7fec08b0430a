//! Creates the hidden queue in which a queue keeps the dead letters that have no other destination.
//!
//! They are not left in the queue's own log, where one of them would keep a whole ledger from being freed.

use std::collections::HashMap;

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::RequestContext, error::RequestError, names::group_name, topic_config::WANTED_REPLICATION,
};
use tidemill_broker_topics::admin::Admin;
use tidemill_placement::{BOOKIE_POOLS, OWNER_ZONES};
use tidemill_queue::keys;
use tidemill_types::{
    ErrorCode, GroupConfig, GroupMode, GroupName,
    give_up::GIVE_UP_LEVEL,
    meta::{QueueChange, Rejection},
    own_letters,
};

use super::{Catalog, definition::Definition, own_topic::topic_config};

/// The settings of the queue's topic that say where its records may be stored.
const PLACEMENT: [&str; 4] = [BOOKIE_POOLS, OWNER_ZONES, "offload.enabled", WANTED_REPLICATION];

impl Catalog {
    /// The queue that holds the own dead letters of `queue`, if it has had any.
    pub(crate) fn own_letters(&self, queue: &GroupName) -> Option<Definition> {
        self.stored_definition(&GroupName::new(&own_letters::name_for(queue)).ok()?).ok()
    }

    /// [`Self::own_letters`], which it creates if necessary.
    pub(crate) fn open_own_letters<'a>(
        &'a self,
        ctx: &'a RequestContext,
        admin: &'a Admin,
        queue: &'a Definition,
    ) -> BoxFuture<'a, Result<Definition, RequestError>> {
        Box::pin(async move {
            if let Some(letters) = self.own_letters(queue.name()) {
                return Ok(letters);
            }
            let ctx = &ctx.elevated();
            if self.metadata.feature_level(ctx).await? < GIVE_UP_LEVEL {
                let why = "a queue can keep dead letters only after the upgrade is finished: run `tidemill admin feature-level raise`";
                return Err(RequestError::new(ErrorCode::WrongState, why));
            }
            let name = group_name(&own_letters::name_for(queue.name()))?;
            let (_, mut topic) = admin.validate_topic(name.as_str(), 1, &topic_config(&HashMap::new()))?;
            if let Some(source) =
                queue.topics.first().and_then(|t| self.metadata.mirror().table().topic(t.id).cloned())
            {
                topic.replication = source.config.replication;
                for key in PLACEMENT {
                    topic.settings.set(key, source.config.settings.get(key).map(str::to_owned));
                }
            }
            let settings = [
                (keys::ID, self.unique_number().to_string()),
                (own_letters::OWNER_KEY, queue.name().to_string()),
            ];
            let config = GroupConfig {
                mode: GroupMode::Queue,
                settings: settings.into_iter().collect(),
                ..GroupConfig::default()
            };
            // A rebuild of the metadata finds the topic, but not the queue.
            let topic = self.metadata.topic_id_of(name.as_str()).is_none().then_some((1, topic));
            let action = format!("store the dead letters of queue {}", queue.name());
            match self
                .change_queue(ctx, &action, QueueChange::Create { name: name.clone(), config, topic })
                .await?
            {
                Ok(()) | Err(Rejection::Exists { .. }) => {}
                Err(rejection) => return Err(RequestError::rejected(&action, &rejection)),
            }
            let letters = self.stored_definition(&name)?;
            let topic =
                letters.topics.first().and_then(|t| self.metadata.mirror().table().topic(t.id).cloned());
            if let Some(topic) = topic {
                Box::pin(admin.when_served(ctx, &topic)).await;
            }
            Ok(letters)
        })
    }
}
