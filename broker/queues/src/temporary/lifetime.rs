//! Creates and ends the temporary queues of this broker, and keeps their records in step with them.
//!
//! A queue exists before its record is proposed, and ends before the record is deleted. A record of this broker's session
//! without a queue is therefore left over, for example from a command whose outcome was unknown, and is deleted.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures::{
    future::{BoxFuture, join_all},
    stream,
};
use parking_lot::Mutex;
use tidemill_auth::credential;
use tidemill_broker_base::{
    access::RequestContext,
    deadline::Deadline,
    error::{RequestError, quoted},
    metadata::gate,
    names::group_name,
};
use tidemill_meta_client::Session;
use tidemill_queue::{GeneratedName, Options, Sharing};
use tidemill_types::{
    GroupName, SessionId, Settings, Subcode,
    gate::{Cause, Guard},
    meta::{QueueChange, Rejection},
};

use super::TemporaryQueues;
use crate::{
    calls::requests::DeleteTemporary,
    catalog::definition::unknown_queue,
    coordinator::counts::{accounts, check_deletion},
    hosted::{
        messages::Messages,
        table::{Hosted, generated_id, record},
    },
    machines::machine::{Opening, queue_time},
};

/// The shortest pause between two comparisons of the queues with their records.
const SWEEP_PAUSE: Duration = Duration::from_millis(50);
/// The same after changes that rarely leave anything to do.
const CHANGE_PAUSE: Duration = Duration::from_secs(1);
/// How long the end of a queue waits for its record to be deleted.
pub(super) const RECORD_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs the coordinator of this broker's temporary queues until it is dropped.
pub(crate) async fn run(temporary: &Arc<TemporaryQueues>) {
    let changes = stream::unfold(temporary.metadata.mirror().changed(), |mut metadata| async move {
        tokio::time::sleep(CHANGE_PAUSE).await;
        tokio::select! {
            biased;
            changed = metadata.changed() => changed.ok()?,
            () = temporary.ended.notified() => {}
        }
        Some(((), metadata))
    });
    let task =
        temporary.node.background().task("temporary queues").on(changes).on_notify(&temporary.orphaned);
    let sweep = task.min_pause(SWEEP_PAUSE).run(move || async move {
        let deleted = temporary.delete_orphans().await;
        temporary.follow_policies();
        temporary.update_records().await.and(deleted)
    });
    tokio::select! {
        biased;
        () = temporary.machines.run_temporary() => {}
        () = follow_sessions(temporary) => {}
        () = sweep => {}
    }
}

async fn follow_sessions(temporary: &TemporaryQueues) {
    let mut renewals = temporary.metadata.client().renewals();
    loop {
        // In this order, so that a queue of a later session is not among them.
        let (all, session) = (temporary.catalog.hosted().all(), temporary.live_session());
        let current = session.as_ref().map(Session::id);
        for hosted in all.into_iter().filter(|hosted| Some(hosted.session) != current) {
            temporary.end_temporary(&hosted);
        }
        match session {
            Some(session) => {
                session.lost().await;
            }
            None => {
                // The sender lives in the client.
                let _renewed = renewals.changed().await;
            }
        }
    }
}

/// Ends a queue whose declaration fails or is cancelled.
struct Declaring<'a> {
    temporary: &'a TemporaryQueues,
    hosted: Option<Arc<Hosted>>,
}

impl Drop for Declaring<'_> {
    fn drop(&mut self) {
        if let Some(hosted) = &self.hosted {
            self.temporary.end_temporary(hosted);
        }
    }
}

impl TemporaryQueues {
    fn live_session(&self) -> Option<Session> {
        self.metadata.client().session().filter(|session| session.is_lost().is_none())
    }

    fn own_session(&self) -> Result<SessionId, RequestError> {
        let id = self.live_session().map(|session| session.id());
        id.ok_or_else(|| RequestError::not_ready("it has no session with the metadata quorum"))
    }

    /// A name that no queue has had, and that leads to this broker.
    pub(crate) fn generate_name(&self, prefix: &str, sharing: Sharing) -> Result<GroupName, RequestError> {
        let parts = GeneratedName { session: self.own_session()?, sharing };
        group_name(&parts.format(prefix, u128::from_be_bytes(credential::random()?)))
    }

    /// Creates a queue on this broker from validated settings. Returns false if the name is taken.
    pub(crate) fn create_temporary<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a GroupName,
        sharing: Sharing,
        settings: Settings,
    ) -> BoxFuture<'a, Result<bool, RequestError>> {
        Box::pin(async move {
            let generated = GeneratedName::parse(name.as_str());
            let (id, session) = match generated {
                Some(generated) => (generated_id(name), generated.session),
                None => (self.catalog.unique_number(), self.own_session()?),
            };
            let slot = match generated {
                Some(_) => self.tenants.count_generated(ctx, session).await?,
                None => None,
            };
            let definition_bytes = name.as_str().len()
                + settings.iter().map(|(key, value)| key.len() + value.len()).sum::<usize>();
            let messages = Messages::new(self.node.pools(), ctx.holder.as_ref(), definition_bytes);
            let messages = messages.ok_or_else(|| {
                let why = format!(
                    "cannot create queue {}: the memory for temporary queues is used up. Delete some, or raise \
                     memory-bytes of the brokers",
                    quoted(name.as_str())
                );
                RequestError::overloaded(why).with_subcode(Subcode::QUEUE_FULL)
            })?;
            let record = Arc::new(record(name, id, session, sharing, settings));
            let hosted = Arc::new(Hosted {
                name: name.clone(),
                id,
                definition: Mutex::new((record.clone(), Arc::new(Options::stored(&record.config.settings)))),
                session,
                owner: ctx.connection.filter(|_| sharing != Sharing::Shared),
                is_recorded: AtomicBool::new(false),
                slot: Mutex::new(slot),
                messages: Mutex::new(messages),
            });
            if !self.catalog.hosted().insert(&hosted, sharing)? {
                return Ok(false);
            }
            let mut declaring = Declaring { temporary: self, hosted: Some(hosted.clone()) };
            // After the insertion, so that the end of the session cannot miss the queue.
            if self.own_session()? != session {
                return Err(RequestError::not_ready("its session with the metadata quorum has just ended"));
            }
            let (opened, partition) = (name.clone(), hosted.partition());
            let open = self.machines.temporary().apply(ctx.deadline, move |machine, now| {
                // An earlier queue with the name may not have been noticed to have ended.
                let mut changes = machine.recheck(&opened);
                let opening = Opening { queue_id: id, fifo: false, revision: 0 };
                machine.open(&opened, (partition, 0), opening, queue_time(now));
                changes.records.extend(machine.store.drain(&opened));
                (changes, ())
            });
            open.await?;
            // A policy may have changed before the queue was in the table.
            self.apply_policies(&hosted);
            if generated.is_none() && !self.store_record(ctx, &hosted).await? {
                return Ok(false);
            }
            drop(declaring.hosted.take());
            Ok(true)
        })
    }

    /// Returns false if another group or queue has the name.
    async fn store_record(&self, ctx: &RequestContext, hosted: &Hosted) -> Result<bool, RequestError> {
        hosted.is_recorded.store(true, Ordering::SeqCst);
        let (name, action) = (hosted.name().clone(), format!("create queue {}", hosted.name()));
        let change = QueueChange::Create { name, config: hosted.record().config.clone(), topic: None };
        match self.catalog.change_queue(ctx, &action, change).await? {
            Ok(()) => Ok(true),
            Err(Rejection::Exists { .. }) => Ok(false),
            Err(rejection) => Err(RequestError::rejected(&action, &rejection)),
        }
    }

    /// Makes sure that the metadata has the record of a queue on this broker, which a binding to it needs.
    pub(crate) async fn record_here(
        &self,
        ctx: &RequestContext,
        name: &GroupName,
    ) -> Result<(), RequestError> {
        let hosted = self
            .machines
            .temporary_activity(name)?
            .storage
            .hosted()
            .cloned()
            .ok_or_else(|| unknown_queue(name))?;
        let is_stored = self.metadata.mirror().table().temporary_queue(name).is_some();
        if !is_stored {
            // Only an earlier request for this queue can have taken a generated name.
            let _is_new = self.store_record(ctx, &hosted).await?;
        }
        let is_closed = hosted.messages.lock().is_closed();
        if is_closed { Err(unknown_queue(name)) } else { Ok(()) }
    }

    /// Ends a queue at once, without its record. It does nothing if the queue has ended.
    pub(super) fn end_temporary(&self, hosted: &Arc<Hosted>) {
        if !self.catalog.hosted().remove(hosted) {
            return;
        }
        hosted.messages.lock().close();
        drop(hosted.slot.lock().take());
        self.ended.notify_one();
        if let Err(error) = self.machines.temporary().submit(|machine, _| machine.reconcile()) {
            tracing::debug!(queue = %hosted.name(), %error, "the state of a temporary queue is removed at the next tick");
        }
    }

    /// Deletes the record of a queue that has ended, and with it the queue's bindings. After a failure, the sweep does that.
    pub(super) fn remove_record<'a>(&'a self, hosted: &'a Hosted) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            if hosted.is_recorded.load(Ordering::SeqCst)
                && let Err(error) = self.delete_record(hosted.name().clone(), hosted.id).await
            {
                tracing::debug!(%error, "cannot delete the record of a temporary queue; will retry");
            }
        })
    }

    async fn delete_record(&self, name: GroupName, id: u64) -> Result<(), RequestError> {
        let (ctx, action) =
            (RequestContext::system(Deadline::within(RECORD_TIMEOUT)), format!("delete queue {name}"));
        // A temporary queue is never protected.
        let change =
            gate::permit(&action, &Guard::default(), Cause::Request)?.delete_queue(name, id, None, None);
        // A rejection means that the record is gone already.
        self.catalog.change_queue(&ctx, &action, change).await.map(drop)
    }

    async fn delete_orphans(&self) -> Result<(), RequestError> {
        let Ok(session) = self.own_session() else { return Ok(()) };
        let mut deletions = Vec::new();
        let records: Vec<_> = self.metadata.mirror().table().temporary_queues().cloned().collect();
        for record in records.iter().filter(|record| record.config.host_session() == Some(session)) {
            let id = record.queue_id();
            if self.catalog.hosted().get(&record.name).is_none_or(|hosted| hosted.id != id) {
                deletions.push(self.delete_record(record.name.clone(), id));
            }
        }
        join_all(deletions).await.into_iter().collect()
    }

    /// Runs a [`DeleteTemporary`] on the broker that holds the queue. Nothing comes between the check and the end of the queue.
    pub(crate) async fn delete_here(
        self: &Arc<Self>,
        ctx: &RequestContext,
        name: &GroupName,
        delete: DeleteTemporary,
    ) -> Result<u64, RequestError> {
        let activity = self.machines.temporary_activity(name)?;
        let hosted = activity.storage.hosted().cloned().filter(|hosted| hosted.id == delete.id);
        let hosted = hosted.ok_or_else(|| unknown_queue(name))?;
        if hosted.options().has_dead_letters() {
            self.calls.await_dead_letters(ctx, name).await;
        }
        let (temporary, ending) = (self.clone(), hosted.clone());
        let deleted = activity.update(ctx.deadline, move |store, name, now| {
            let queue = store.queue_mut(name).ok_or_else(|| unknown_queue(name))?;
            queue.advance(&ending.options(), now);
            let stats = accounts(Some(&*queue), std::iter::empty()).stats;
            let waiting = check_deletion(name, delete.conditions, &stats, queue.consumer_count() as u64)?;
            temporary.end_temporary(&ending);
            Ok::<_, RequestError>(waiting)
        });
        let waiting = deleted.await??;
        self.remove_record(&hosted).await;
        Ok(waiting)
    }
}
