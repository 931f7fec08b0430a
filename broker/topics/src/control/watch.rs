//! Streams changes of topics: the quorum's change feed, joined with claims and tombstones.

use std::{
    collections::BTreeSet,
    sync::{Arc, LazyLock},
    time::Duration,
};

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, may_describe, require_caller},
    api::{TopicEvent as Event, TopicState},
    error::RequestError,
};
use tidemill_meta_client::TopicsEvent;
use tidemill_types::{Revision, TopicId, meta::Change};
use tokio::sync::{Semaphore, mpsc};
use tokio_stream::wrappers::ReceiverStream;

use super::Control;

/// Open watches in one process. Only operators use them.
const MAX_STREAMS: usize = 256;
/// Events that wait for one watcher to read them.
const IN_FLIGHT: usize = 64;
/// Topics that are looked up while the table is locked once.
const STEP: usize = 256;
/// Delay before another member of the quorum is tried.
const RETRY_DELAY: Duration = Duration::from_millis(200);

static STREAMS: LazyLock<Arc<Semaphore>> = LazyLock::new(|| Arc::new(Semaphore::new(MAX_STREAMS)));

/// The watcher is gone.
struct Closed;

impl Control {
    /// Streams the changes of user topics after revision `from`, each with its revision, until the broker stops.
    ///
    /// # Errors
    /// `OVERLOADED` if there are too many watches, or `STALE_OPERATOR_EPOCH`.
    pub fn watch_topics<'a>(
        self: &'a Arc<Self>,
        ctx: &'a RequestContext,
        from: Revision,
    ) -> BoxFuture<'a, Result<ReceiverStream<(Event, Revision)>, RequestError>> {
        Box::pin(async move {
            require_caller(ctx)?;
            let sees_all = may_describe(ctx, Resource::Cluster);
            if sees_all {
                self.metadata.admit_admin(ctx, Permission::Describe, Resource::Cluster).await?;
            }
            // The other half is kept for the operator and administrators.
            if !sees_all && STREAMS.available_permits() <= MAX_STREAMS / 2 {
                return Err(RequestError::overloaded("this broker serves too many topic watches"));
            }
            // A removal names only an id. To know which ones concern it, a filtered watch starts with a reload.
            let (at, shown) = if sees_all { (from, None) } else { (Revision(0), Some(BTreeSet::new())) };
            let ctx = ctx.clone();
            let Ok(permit) = STREAMS.clone().try_acquire_owned() else {
                return Err(RequestError::overloaded(format!(
                    "this broker already serves {MAX_STREAMS} topic watches"
                )));
            };
            let (tx, rx) = mpsc::channel(IN_FLIGHT);
            let control = self.clone();
            tokio::spawn(async move {
                tokio::select! {
                    Closed = Watcher { control: &control, ctx: &ctx, tx: &tx, at, shown }.run() => {}
                    () = control.node.stopping().cancelled() => {}
                    () = tx.closed() => {}
                }
                drop(permit);
            });
            Ok(ReceiverStream::new(rx))
        })
    }
}

struct Watcher<'a> {
    control: &'a Control,
    ctx: &'a RequestContext,
    /// The topics that were sent, unless the caller may describe all.
    shown: Option<BTreeSet<TopicId>>,
    tx: &'a mpsc::Sender<(Event, Revision)>,
    at: Revision,
}

impl Watcher<'_> {
    /// Follows one member of the quorum after the other.
    async fn run(mut self) -> Closed {
        loop {
            match self.control.metadata.client().watch_topics(self.at).await {
                Ok(mut events) => loop {
                    match events.next().await {
                        Ok(event) => {
                            if self.forward(event).await.is_err() {
                                return Closed;
                            }
                        }
                        Err(e) => {
                            tracing::debug!(error = %e, "a topic watch was interrupted");
                            break;
                        }
                    }
                },
                Err(e) => tracing::debug!(error = %e, "cannot start a topic watch"),
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    async fn send(&self, event: Event, revision: Revision) -> Result<(), Closed> {
        self.tx.send((event, revision)).await.map_err(|_| Closed)
    }

    async fn forward(&mut self, event: TopicsEvent) -> Result<(), Closed> {
        match event {
            // What follows is sent from the mirror, which joins topics with claims and tombstones.
            TopicsEvent::Reload | TopicsEvent::Piece { .. } => Ok(()),
            TopicsEvent::Synced(revision) => {
                self.reload(revision).await?;
                self.at = revision;
                Ok(())
            }
            TopicsEvent::Changes(watched) => {
                let mut changed = BTreeSet::new();
                for change in &watched.changes {
                    match change {
                        Change::Topic(t) => drop(changed.insert(t.id)),
                        Change::TopicControl(c) => drop(changed.insert(c.topic)),
                        Change::TopicRemoved(id) => {
                            changed.remove(id);
                            if self.shown.as_mut().is_none_or(|shown| shown.remove(id)) {
                                self.send(Event::Removed(*id), watched.revision).await?;
                            }
                        }
                        _ => {}
                    }
                }
                self.send_topics(changed.into_iter().collect(), watched.revision).await?;
                self.at = watched.revision;
                Ok(())
            }
            TopicsEvent::At(revision) => {
                self.at = revision;
                self.send(Event::KeepAlive, revision).await
            }
        }
    }

    async fn reload(&mut self, revision: Revision) -> Result<(), Closed> {
        self.send(Event::Reload, Revision(0)).await?;
        self.control.metadata.mirror().at_least(revision).await;
        let all: Vec<TopicId> = self.control.metadata.mirror().table().topics().map(|t| t.id).collect();
        self.send_topics(all, revision).await?;
        self.send(Event::Synced, revision).await
    }

    /// Sends topics as the mirror has them at this revision or later. One that it has dropped is reported as removed by
    /// a later event.
    async fn send_topics(&mut self, topics: Vec<TopicId>, revision: Revision) -> Result<(), Closed> {
        self.control.metadata.mirror().at_least(revision).await;
        for some in topics.chunks(STEP) {
            let states: Vec<TopicState> = {
                let table = self.control.metadata.mirror().table();
                some.iter()
                    .filter_map(|id| table.topic(*id))
                    .filter(|t| {
                        !t.name.is_internal() && may_describe(self.ctx, Resource::Topic(t.name.as_str()))
                    })
                    .map(|t| {
                        let control = table.topic_control(t.id).map(AsRef::as_ref);
                        self.control.topic_state(t, control, None)
                    })
                    .collect()
            };
            for state in states {
                if let Some(shown) = &mut self.shown {
                    shown.insert(state.topic.id);
                }
                self.send(Event::Changed(Box::new(state)), revision).await?;
            }
        }
        Ok(())
    }
}
