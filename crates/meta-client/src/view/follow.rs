//! The watch: begins with a view, resumes by revision at whatever member answers.

use std::{sync::Arc, sync::Weak, time::Duration};

use tidemill_metadata::codec;
use tidemill_proto::meta::{WatchEvent, WatchRequest, watch_event::Event};
use tidemill_routing::RoutingTable;
use tidemill_runtime::Opaque;
use tidemill_types::{Revision, TopicControl, meta::MetaView};
use tonic::Streaming;

use super::{MetaMirror, ViewEvent, table::MetaTable};
use crate::{MetaClient, MetaError, client::Inner, retry::BACKOFF, tables::Source};

/// Silence of a member after which another one is asked; it says something each second.
pub(super) const SILENCE: Duration = Duration::from_secs(5);
/// Pieces of one view.
const MAX_PIECES: usize = 100_000;

/// Starts following; the task ends with the client's supervisor.
pub(crate) fn follow(client: &MetaClient) -> MetaMirror {
    let mirror = MetaMirror::new();
    let task = keep(Arc::downgrade(&client.inner), mirror.clone());
    client.inner.supervisor.spawn_until_stop("metadata watch", task);
    mirror
}

async fn keep(client: Weak<Opaque<Inner>>, mirror: MetaMirror) {
    loop {
        // Pauses start short again after each stream that delivered something.
        let mut backoff = BACKOFF.start();
        loop {
            let Some(client) = client.upgrade() else { return };
            let before = mirror.revision();
            if let Err(e) = stream(&client, &mirror).await {
                tracing::debug!(error = %e, "the metadata watch was interrupted");
            }
            client.tables.set(Source::Watch, &[]);
            drop(client);
            if mirror.revision() != before {
                break;
            }
            backoff.pause().await;
        }
    }
}

/// Starts a watch at the next member, and also returns its address.
pub(super) async fn open(
    client: &Inner,
    request: impl FnOnce() -> WatchRequest,
) -> Result<(String, Streaming<WatchEvent>), MetaError> {
    let address = client
        .quorum
        .next()
        .ok_or_else(|| MetaError::unavailable("no address of a quorum member is known"))?;
    let mut stub = client.quorum.stub(&address).await.map_err(MetaError::unavailable)?;
    match tokio::time::timeout(SILENCE, stub.watch(request())).await {
        Ok(Ok(events)) => Ok((address, events.into_inner())),
        Ok(Err(status)) => Err(MetaError::unavailable(format!("{address}: {}", status.message()))),
        Err(_) => {
            client.quorum.failed(&address);
            Err(MetaError::unavailable(format!("{address}: the request timed out")))
        }
    }
}

/// One stream until it breaks.
async fn stream(client: &Inner, mirror: &MetaMirror) -> Result<(), MetaError> {
    let request = || WatchRequest {
        cluster: client.cluster_bytes(),
        from_revision: mirror.revision().unwrap_or_default().0,
        topics_only: false,
        tables: true,
    };
    let (address, mut events) = open(client, request).await?;
    let failed = |why: &str| {
        client.quorum.failed(&address);
        MetaError::unavailable(format!("{address}: {why}"))
    };
    let mut pieces = Pieces::default();
    loop {
        let next = tokio::time::timeout(SILENCE, events.message()).await;
        let event = match next {
            Err(_) => return Err(failed("silence")),
            Ok(Err(status)) => return Err(failed(status.message())),
            Ok(Ok(None)) => return Ok(()),
            Ok(Ok(Some(event))) => event,
        };
        take(client, mirror, &mut pieces, event)?;
        // Buffered events arrive without a wait, and thousands of them must not delay the session's renewal.
        tokio::task::yield_now().await;
    }
}

/// The pieces of a view as they come.
#[derive(Debug, Default)]
struct Pieces {
    views: Vec<MetaView>,
    controls: Vec<TopicControl>,
    routing: RoutingTable,
    count: usize,
}

impl Pieces {
    fn count(&mut self) -> Result<(), MetaError> {
        self.count += 1;
        if self.count > MAX_PIECES {
            return Err(MetaError::Malformed { why: "the metadata view has too many chunks".to_owned() });
        }
        Ok(())
    }
}

/// Applies one message of the stream.
fn take(
    client: &Inner,
    mirror: &MetaMirror,
    pieces: &mut Pieces,
    event: WatchEvent,
) -> Result<(), MetaError> {
    let shared = &mirror.inner;
    match event.event {
        Some(Event::View(bytes)) => {
            pieces.count()?;
            pieces.views.push(codec::decode_view(&bytes).map_err(MetaError::malformed)?);
            if !event.more {
                let Pieces { views, controls, routing, .. } = std::mem::take(pieces);
                let mut table = MetaTable::from_view(views, controls).with_routing(routing);
                table.continue_from(&mirror.table());
                let revision = table.revision();
                // Versions never regress: a view older than what is known comes from a member that is behind.
                if mirror.revision().is_some_and(|known| known > revision) {
                    return Err(MetaError::unavailable("the member returned a stale metadata view"));
                }
                // It is freed without the lock.
                let _old = std::mem::replace(&mut *shared.table.write(), table);
                shared.revision.send_modify(|known| *known = (*known).max(Some(revision)));
                let _nobody = shared.events.send(ViewEvent::Reload);
            }
        }
        Some(Event::Controls(bytes)) => {
            pieces.count()?;
            pieces.controls.extend(codec::decode_controls(&bytes).map_err(MetaError::malformed)?);
        }
        Some(Event::Routing(bytes)) => {
            pieces.count()?;
            for event in codec::decode_routing(&bytes).map_err(MetaError::malformed)? {
                pieces.routing.apply(&event);
            }
        }
        Some(Event::Changes(bytes)) => {
            let watched = codec::decode_watched(&bytes).map_err(MetaError::malformed)?;
            let mut table = shared.table.write();
            // Freeing the bindings of a large exchange takes a while, and readers must not wait for that.
            let (is_new, _removed) = (table.apply(&watched), table.take_removed_exchanges());
            drop(table);
            if is_new {
                mirror.publish(watched.revision);
                let _nobody = shared.events.send(ViewEvent::Changes(Arc::new(watched)));
            }
        }
        Some(Event::AtRevision(revision)) => {
            let news = shared.table.write().advance(Revision(revision));
            if news {
                mirror.publish(Revision(revision));
            }
        }
        Some(Event::Tables(tables)) => client.tables.set(Source::Watch, &tables.versions),
        None => {}
    }
    Ok(())
}
