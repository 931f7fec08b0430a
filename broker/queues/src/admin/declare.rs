//! Declares a queue of either kind. Repeating a declaration asks the queue's coordinator, and the quorum only to take the queue over.

use std::collections::HashMap;

use futures::future::BoxFuture;
use tidemill_auth::credential;
use tidemill_broker_base::{
    access::{
        Declaration, Permission, RequestContext, Resource, authorize_or_manage, permits, require_caller,
    },
    api::{DeclaredName, QueueDeclaration, QueueInfo, QueueSpec, QueueState},
    audit,
    error::{RequestError, quoted},
    limits::MAX_MESSAGE_CEILING,
    names::{check_not_generated, group_name},
    routing::{RetryPolicy, with_retry_deadline},
};
use tidemill_queue::{Filter, Options, Overflow, Sharing, keys};
use tidemill_types::{ErrorCode, GroupConfig, GroupMode, GroupName, Settings};

use super::{QueueAdmin, create::exists, restored::declared_over};
use crate::{
    calls::wire::Inspected,
    catalog::{
        definition::{Definition, parse_options, validate},
        grants::authorize_config,
        temporary::locked,
    },
};

/// The settings and arguments of a declaration leave room for the internal settings.
const MAX_KEYS: usize = Settings::MAX_KEYS - 16;
const MAX_BYTES: usize = Settings::MAX_BYTES / 2;

/// A validated declaration.
struct Declared {
    name: GroupName,
    /// `None` for a stored queue.
    sharing: Option<Sharing>,
    /// They include the `declared.` keys.
    settings: Settings,
}

fn sharing(declaration: &QueueDeclaration) -> Option<Sharing> {
    declaration.is_temporary().then_some(match declaration.name {
        DeclaredName::Reply(_) => Sharing::Reply,
        _ if declaration.exclusive => Sharing::Exclusive,
        _ => Sharing::Shared,
    })
}

/// The settings of a queue that `declaration` creates.
fn settings(declaration: &QueueDeclaration) -> Result<Settings, RequestError> {
    let own = declaration.settings.iter().filter(|(key, _)| !key.starts_with(keys::DECLARED_PREFIX));
    let mut all: Settings = own.collect();
    let auto_delete = declaration.auto_delete || matches!(declaration.name, DeclaredName::Reply(_));
    all.set(keys::AUTO_DELETE, auto_delete.then(|| true.to_string()));
    all.set(keys::DECLARED_AUTO_DELETE, Some(auto_delete.to_string()));
    all.set(keys::DECLARED_DURABLE, Some((declaration.durable && !declaration.is_temporary()).to_string()));
    for (name, value) in declaration.arguments.iter() {
        all.set(&format!("{}{name}", keys::DECLARED_ARGUMENT), Some(value.to_owned()));
    }
    let (count, bytes) =
        (all.iter().count(), all.iter().map(|(key, value)| key.len() + value.len()).sum::<usize>());
    if count > MAX_KEYS || bytes > MAX_BYTES {
        let why = format!("the settings and arguments take {count} keys and {bytes} bytes");
        let allowed = format!("at most {MAX_KEYS} keys and {MAX_BYTES} bytes");
        return Err(RequestError::invalid_because("arguments", &why, &allowed));
    }
    let options = parse_options(&all)?;
    let deduplicates = options.dedup_window_ms.is_some() || options.dedup_content;
    if !options.topics.is_empty() || options.filter != Filter::default() || deduplicates {
        let (why, allowed) = ("a declaration cannot set them", "no topics, filter or deduplication");
        return Err(RequestError::invalid_because("settings", why, allowed));
    }
    if options.deletion_protection && declaration.is_temporary() {
        let why = "a temporary queue ends with its connection or its broker";
        return Err(RequestError::invalid_because("settings", why, "no deletion protection"));
    }
    Ok(all)
}

/// Fails if a declaration has created the queue, and differs from this one.
fn compare(name: &GroupName, current: &Settings, received: &Settings) -> Result<(), RequestError> {
    let flags = [keys::DECLARED_DURABLE, keys::DECLARED_AUTO_DELETE].into_iter();
    let all = current.iter().chain(received.iter()).map(|(key, _)| key);
    let mut compared = flags.chain(all.filter(|key| key.starts_with(keys::DECLARED_ARGUMENT)));
    let Some(key) = compared.find(|key| current.get(key) != received.get(key)) else { return Ok(()) };
    let field =
        key.strip_prefix(keys::DECLARED_ARGUMENT).or(key.strip_prefix(keys::DECLARED_PREFIX)).unwrap_or(key);
    let text = |settings: &Settings| settings.get(key).map_or_else(|| "none".to_owned(), quoted);
    let why = format!("queue {name} was declared with {}, not with {}", text(current), text(received));
    let mut error = RequestError::field(ErrorCode::QueueExists, field, &why, &text(current));
    for (side, settings) in [("current", current), ("received", received)] {
        if let Some(value) = settings.get(key) {
            error = error.with(side, value);
        }
    }
    Err(error)
}

/// Fails if a declaration names a safeguard that a queue which was made in another way lacks. Its application relies on that.
fn check_safeguards(queue: &Definition, received: &Settings) -> Result<(), RequestError> {
    let (own, asked) = (&queue.options, Options::stored(received));
    let lacks = [
        ("x-dead-letter-exchange", !own.has_dead_letters()),
        (
            "x-delivery-limit",
            asked.max_deliveries.is_some() && own.max_deliveries.is_none() && own.give_up_after_ms.is_none(),
        ),
        ("x-max-length", !own.has_length_limit()),
        ("x-max-length-bytes", !own.has_length_limit()),
        ("x-overflow", asked.overflow != Overflow::DropHead && own.on_overflow() == Some(Overflow::DropHead)),
        ("x-message-ttl", own.ttl_ms.is_none()),
        ("x-single-active-consumer", asked.single_active_consumer && !own.single_active_consumer),
    ];
    for (argument, _) in lacks.into_iter().filter(|(_, is_lacking)| *is_lacking) {
        if let Some(value) = received.get(&format!("{}{argument}", keys::DECLARED_ARGUMENT)) {
            let why = format!(
                "queue {} has no such setting, so {} would have no effect",
                queue.name(),
                quoted(value)
            );
            return Err(
                RequestError::field(ErrorCode::QueueExists, argument, &why, "none").with("received", value)
            );
        }
    }
    Ok(())
}

impl QueueAdmin {
    /// Creates a queue unless it exists, and returns its state. A new stored queue may have no owner yet; sends wait for one.
    ///
    /// A queue that exists does not change, except that its expiry starts again, and needs only `describe`. If no declaration
    /// has created it, a declaration matches it unless it names a safeguard that the queue lacks.
    /// If it is a temporary queue on a broker that does not respond, the request
    /// waits until that broker responds or loses its session.
    ///
    /// A queue that a restore holds takes the settings of a declaration that differs, if the caller manages it. It is released
    /// unless a limit or policy that the declaration does not name would then remove messages.
    ///
    /// # Errors
    /// - `QUEUE_EXISTS` if a consumer group has the name, or the declarations differ. In that case the error's field is
    ///   `durable`, `auto_delete` or the argument, and its `extra` pairs `current` and `received` have the values that are set.
    /// - `WRONG_STATE` with `QUEUE_LOCKED` if the queue is exclusive to another connection, or `exclusive` differs.
    /// - `OVERLOADED` with `QUEUE_FULL` if the memory for temporary queues is used up.
    /// - An invalid name or setting.
    pub fn declare_queue<'a>(
        &'a self,
        ctx: &'a RequestContext,
        declaration: QueueDeclaration,
    ) -> BoxFuture<'a, Result<QueueState, RequestError>> {
        Box::pin(async move {
            require_caller(ctx)?;
            let sharing = sharing(&declaration);
            let name = match (&declaration.name, sharing) {
                (DeclaredName::Given(name), _) => group_name(name)?,
                (DeclaredName::Generated(prefix) | DeclaredName::Reply(prefix), Some(sharing)) => {
                    self.temporary.generate_name(prefix, sharing)?
                }
                (DeclaredName::Generated(prefix) | DeclaredName::Reply(prefix), None) => {
                    group_name(&format!("{prefix}{:032x}", u128::from_be_bytes(credential::random()?)))?
                }
            };
            Declaration::queue(ctx, name.as_str()).authorize_lookup()?;
            let declared = &Declared { settings: settings(&declaration)?, name, sharing };
            let is_given = matches!(declaration.name, DeclaredName::Given(_));
            let ctx = &with_retry_deadline(ctx);
            let attempt = move |_: bool| self.try_declare(ctx, declared, is_given);
            RetryPolicy::IDEMPOTENT.run(ctx.deadline, self.node.stopping(), attempt).await
        })
    }

    /// Checks the declaration of a queue with a given name, as far as this broker knows, and changes nothing. Returns the queue,
    /// or `None` if the declaration would create it.
    ///
    /// # Errors
    /// As [`Self::declare_queue`], except for the limits of the cluster and of tenants.
    pub fn check_declaration(
        &self,
        ctx: &RequestContext,
        name: &str,
        declaration: &QueueDeclaration,
    ) -> Result<Option<QueueInfo>, RequestError> {
        require_caller(ctx)?;
        let name = group_name(name)?;
        Declaration::queue(ctx, name.as_str()).authorize_lookup()?;
        let settings = settings(declaration)?;
        if let Ok(queue) = self.catalog.definition(&name) {
            let current = &queue.record.config.settings;
            if current.get(keys::DECLARED_DURABLE).is_some() {
                queue.check_owner(ctx)?;
                compare(&name, current, &settings)?;
            } else {
                check_safeguards(&queue, &settings)?;
            }
            return Ok(Some(queue.info_for(ctx, &self.catalog)));
        }
        Declaration::queue(ctx, name.as_str()).authorize_change()?;
        let config = GroupConfig { mode: GroupMode::Queue, settings, ..GroupConfig::default() };
        validate(&name, &config)?;
        authorize_config(ctx, &name, None, &config)?;
        authorize_or_manage(ctx, Permission::Manage, Resource::Topic(name.as_str()))?;
        if self.metadata.mirror().table().group(&name).is_some() {
            return Err(exists(&name, "a consumer group has this name"));
        }
        Ok(None)
    }

    fn try_declare<'a>(
        &'a self,
        ctx: &'a RequestContext,
        declared: &'a Declared,
        is_given: bool,
    ) -> BoxFuture<'a, Result<QueueState, RequestError>> {
        Box::pin(async move {
            let (name, mut refusal) = (&declared.name, None);
            // The second round follows a race with another request, which the mirror then shows.
            for _ in 0..2 {
                if let Ok(queue) = self.catalog.definition(name) {
                    match self.redeclare(ctx, queue, declared).await {
                        Err(error) if error.code() == ErrorCode::UnknownQueue => {
                            self.metadata.refresh_metadata(ctx).await?;
                        }
                        result => return result,
                    }
                }
                if is_given {
                    check_not_generated(name)?;
                }
                if self.catalog.definition(name).is_ok() {
                    // It is still being deleted, or has just been created again.
                    refusal = None;
                    continue;
                }
                match self.create_declared(ctx, declared).await {
                    Ok(queue) => return Ok(queue.state(ctx, &self.catalog, &Inspected::default(), true)),
                    Err(error) if error.code() == ErrorCode::QueueExists => refusal = Some(error),
                    Err(error) if error.code() == ErrorCode::PermissionDenied => {
                        // Somebody else may just have created it.
                        self.metadata.refresh_metadata(ctx).await?;
                        if self.catalog.definition(name).is_err() {
                            return Err(error);
                        }
                    }
                    Err(error) => return Err(error),
                }
            }
            let is_queue = self.catalog.definition(name).is_ok()
                || self.catalog.host_session(name).is_some()
                || self.catalog.hosted().get(name).is_some();
            let changing = || {
                RequestError::new(ErrorCode::Conflict, format!("queue {name} is being created or deleted"))
            };
            Err(refusal.filter(|_| !is_queue).unwrap_or_else(changing))
        })
    }

    async fn redeclare(
        &self,
        ctx: &RequestContext,
        queue: Definition,
        declared: &Declared,
    ) -> Result<QueueState, RequestError> {
        let queue = self.redeclare_restored(ctx, queue, declared).await?;
        let (queue, inspected) = self.inspect(ctx, queue, true).await?;
        let current = &queue.record.config.settings;
        if current.get(keys::DECLARED_DURABLE).is_some() {
            queue.check_owner(ctx)?;
            if queue.is_exclusive() != declared.sharing.is_some_and(|sharing| sharing != Sharing::Shared) {
                let what = if queue.is_exclusive() { "is exclusive" } else { "is not exclusive" };
                return Err(locked(queue.name(), &format!("{what}, unlike this declaration")));
            }
            compare(queue.name(), current, &declared.settings)?;
            let options = Options::stored(&declared.settings);
            if options.has_dead_letters() && self.catalog.needs_new_owner(&queue) {
                self.configs.take_over(ctx, queue.name()).await?;
            }
        } else {
            check_safeguards(&queue, &declared.settings)?;
        }
        Ok(queue.state(ctx, &self.catalog, &inspected, false))
    }

    /// Gives a stored queue back what a restore has taken from it. Its hold stays. Returns the queue as it is then.
    fn redeclare_restored<'a>(
        &'a self,
        ctx: &'a RequestContext,
        queue: Definition,
        declared: &'a Declared,
    ) -> BoxFuture<'a, Result<Definition, RequestError>> {
        Box::pin(async move {
            let name = &declared.name;
            let is_lost = queue.options.topics.is_empty()
                && self.is_lost_queue_topic(name.as_str(), &HashMap::new())
                && permits(ctx, Permission::Manage, Resource::Topic(name.as_str()));
            if !(queue.options.held || is_lost)
                || queue.is_temporary()
                || declared.sharing.is_some()
                || !Declaration::queue(ctx, name.as_str()).may_change()
            {
                return Ok(queue);
            }
            // Another broker may have released it already.
            let queue = self.catalog.current_definition(ctx, name).await?;
            if is_lost {
                self.reclaim_topic(ctx, name.as_str(), &self.topic_overrides(declared)).await?;
            }
            if queue.options.held {
                let old = &queue.record.config;
                let differs = old.settings.get(keys::DECLARED_DURABLE).is_some()
                    && compare(name, &old.settings, &declared.settings).is_err();
                if differs {
                    let is_kept = |key: &str| key.starts_with(keys::OPAQUE_PREFIX);
                    let settings = declared_over(&old.settings, &declared.settings, &is_kept);
                    self.replace_held_settings(ctx, name, old, settings).await?;
                }
            }
            self.catalog.definition(name)
        })
    }

    /// How the topic of a declared queue differs from that of other queues.
    fn topic_overrides(&self, declared: &Declared) -> HashMap<String, String> {
        let mut keys = HashMap::from([("max.message.bytes".to_owned(), MAX_MESSAGE_CEILING.to_string())]);
        keys.extend(self.catalog.replica_config(&declared.name, &declared.settings));
        keys
    }

    /// Fails with `QUEUE_EXISTS` if the name is taken.
    async fn create_declared(
        &self,
        ctx: &RequestContext,
        declared: &Declared,
    ) -> Result<Definition, RequestError> {
        let (name, settings) = (&declared.name, declared.settings.clone());
        let Some(sharing) = declared.sharing else {
            let topic_config = self.topic_overrides(declared);
            let spec = QueueSpec { name: name.to_string(), settings, topic_config, ..QueueSpec::default() };
            let (queue, _) = self.create_stored(ctx, spec).await?;
            self.sends.fix_start(ctx, &queue).await?;
            return Ok(queue);
        };
        // The same grants as for a stored queue.
        self.admit_queue_admin(ctx, name.as_str()).await?;
        authorize_or_manage(ctx, Permission::Manage, Resource::Topic(name.as_str()))?;
        let mut config = GroupConfig { mode: GroupMode::Queue, settings, ..GroupConfig::default() };
        authorize_config(ctx, name, None, &config)?;
        self.catalog.mark_policies(name, &mut config);
        self.catalog.mark_route(ctx, name, None, &mut config);
        self.configs.check_dead_letter_compaction(None, &config)?;
        if let Some(dead) = config.settings.get(keys::DEAD_LETTER_TOPIC) {
            self.metadata.existing_topic(ctx, keys::DEAD_LETTER_TOPIC, dead).await?;
        }
        // The queue of a direct reply-to is part of a channel, and nobody declares it.
        let change = (sharing != Sharing::Reply).then(|| audit::groups::temporary(name, &config));
        let audit = ctx.audit_temporary(self.node.temporary_lines(), change);
        let created = self.temporary.create_temporary(ctx, name, sharing, config.settings).await;
        if !audit.finish_if(created, |is_new| *is_new).await? {
            return Err(exists(name, "a consumer group has this name"));
        }
        self.catalog.definition(name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn declaration(durable: bool, arguments: &[(&str, &str)]) -> QueueDeclaration {
        QueueDeclaration {
            name: DeclaredName::Given("q".to_owned()),
            durable,
            exclusive: false,
            auto_delete: false,
            settings: Settings::default(),
            arguments: arguments.iter().copied().collect(),
        }
    }

    #[test]
    fn only_exclusive_queues_and_transient_ones_that_end_are_temporary() {
        let expiring = |durable| QueueDeclaration {
            settings: [(keys::EXPIRES, "1000")].into_iter().collect(),
            ..declaration(durable, &[])
        };
        let deleting = |durable| QueueDeclaration { auto_delete: true, ..declaration(durable, &[]) };
        let exclusive = QueueDeclaration { exclusive: true, ..declaration(true, &[]) };
        let all = [
            declaration(false, &[]),
            expiring(true),
            deleting(true),
            expiring(false),
            deleting(false),
            exclusive,
        ];
        let (shared, exclusive) = (Some(Sharing::Shared), Some(Sharing::Exclusive));
        assert_eq!(all.each_ref().map(sharing), [None, None, None, shared, shared, exclusive]);
    }

    #[test]
    fn a_difference_names_the_argument_and_both_values() {
        let name = GroupName::new("q").unwrap();
        let of = |durable, arguments: &[(&str, &str)]| settings(&declaration(durable, arguments)).unwrap();
        let current = of(true, &[("ttl", "5")]);
        assert_eq!(compare(&name, &current, &of(true, &[("ttl", "5")])), Ok(()));
        let missing = compare(&name, &current, &of(true, &[])).unwrap_err();
        assert_eq!(
            missing.to_string(),
            "ttl: queue q was declared with \"5\", not with none; expected \"5\""
        );
        assert_eq!(missing.details().extra, [("current".to_owned(), "5".to_owned())]);
        let transient = compare(&name, &current, &of(false, &[])).unwrap_err();
        assert_eq!(transient.violation(), Some(("durable", "\"true\"")));
    }
}
