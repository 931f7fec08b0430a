//! `Watch`: every change after a revision, in order; any member serves it.

use std::{sync::Arc, time::Duration};

use tidemill_metadata::{CodecError, State, codec};
use tidemill_proto::meta::{TableVersions, WatchEvent, WatchRequest, watch_event::Event};
use tidemill_runtime::{defaults::SNAPSHOT_PIECE, work};
use tidemill_types::{
    Claim, ErrorCode, Revision, TopicControl,
    meta::{MetaView, RoutingEvent},
};
use tokio::{
    sync::mpsc,
    time::{Instant, timeout, timeout_at},
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::{Events, MetaService, refuse, refuse_for_now};
use crate::{
    machine::Resume,
    node::{Node, WATCHES},
};

/// A quiet stream says so often how far it is.
const KEEP_ALIVE: Duration = Duration::from_secs(1);
/// A member whose state may be this many election timeouts out of date ends its watches, so that they continue at another member.
const STALE_AFTER: u32 = 3;
/// Watchers that are ahead of this member wait so long for it.
const CATCH_UP: Duration = Duration::from_secs(4);
/// Messages under way to one watcher; a slow one waits here, not in the ring.
const IN_FLIGHT: usize = 16;
/// Events taken out of the ring at once.
const BATCH: usize = 256;
/// Records between two looks at the size of a piece.
const STEP: usize = 256;

type Sender = mpsc::Sender<Result<WatchEvent, Status>>;
/// Sends a piece of a view, and says whether more follow.
type SendPiece<'a> = &'a dyn Fn(Event, bool) -> Result<(), Over>;

/// Why a watch ends.
enum Over {
    /// The watcher is gone, or this member stops.
    Ended,
    /// The watcher gets this error.
    Failed(Status),
}

impl Over {
    /// The watcher should continue at another member.
    fn unavailable(why: &str) -> Self {
        Self::Failed(refuse_for_now(ErrorCode::QuorumUnavailable, why, 100))
    }
}

impl From<CodecError> for Over {
    fn from(error: CodecError) -> Self {
        Self::Failed(refuse(ErrorCode::Internal, &error.to_string()))
    }
}

pub(super) fn watch(service: &MetaService, r: &WatchRequest) -> Result<Events, Status> {
    service.node.cluster.check(&r.cluster)?;
    let Ok(permit) = service.node.watches.clone().try_acquire_owned() else {
        service.node.counters.overloaded.inc();
        return Err(refuse_for_now(
            ErrorCode::Overloaded,
            &format!("the limit of {WATCHES} watches is reached"),
            1_000,
        ));
    };
    let (tx, rx) = mpsc::channel(IN_FLIGHT);
    let node = service.node.clone();
    let (from, topics_only) = (Revision(r.from_revision), r.topics_only);
    let wants_tables = r.tables;
    let task = async move {
        if let Err(Over::Failed(status)) = run(&node, &tx, from, topics_only, wants_tables).await {
            let _gone = tx.send(Err(status)).await;
        }
        drop(permit);
    };
    service.node.sup.spawn_until_stop("watch", task);
    Ok(Box::pin(ReceiverStream::new(rx)))
}

async fn send(tx: &Sender, event: Event, more: bool) -> Result<(), Over> {
    tx.send(Ok(WatchEvent { event: Some(event), more })).await.map_err(|_| Over::Ended)
}

async fn run(
    node: &Arc<Node>,
    tx: &Sender,
    from: Revision,
    topics_only: bool,
    wants_tables: bool,
) -> Result<(), Over> {
    let mut at = from;
    let mut applied = node.machine.subscribe();
    // Versions never regress: whoever saw a later revision is not served an earlier one. A member without a cluster, perhaps because its
    // disk is new, knows nothing: an empty view would say that nothing exists.
    let served = applied.wait_for(|now| *now >= at && node.machine.with(State::cluster).is_some());
    if !timeout(CATCH_UP, served).await.is_ok_and(|served| served.is_ok()) {
        let why = match node.cluster.get() {
            Some(_) => format!("this member has not reached revision {at} yet"),
            None => "this member has not joined a cluster yet".to_owned(),
        };
        return Err(Over::unavailable(&why));
    }
    if at == Revision(0) {
        at = view(node, tx, topics_only).await?;
    }
    // Only a message postpones the keep-alive. Entries that do not concern the watcher must not, or it never learns of them.
    let mut last_sent = Instant::now();
    let mut wakeups = node.machine.wakeups();
    let mut announced = None;
    loop {
        wakeups.mark_seen();
        let tables = node.machine.table_versions();
        if wants_tables && announced.replace(tables) != Some(tables) {
            send(tx, Event::Tables(TableVersions { versions: tables.0.to_vec() }), false).await?;
        }
        let (resume, upto) = node.machine.events_after(at, BATCH);
        match resume {
            Resume::Reload => at = view(node, tx, topics_only).await?,
            Resume::Events(events) if events.is_empty() => {
                if upto > at {
                    // Nothing of these entries concerns a watcher; it may resume after them.
                    at = upto;
                }
                let watches = WATCHES - node.watches.available_permits();
                match timeout_at(last_sent + KEEP_ALIVE, wakeups.next(watches)).await {
                    Ok(Ok(())) => {}
                    Ok(Err(_)) => return Err(Over::Ended),
                    Err(_) if node.is_replaced() => return Err(Over::unavailable(crate::replaced::REPLACED)),
                    Err(_) if node.staleness() > node.config.election_timeout() * STALE_AFTER => {
                        return Err(Over::unavailable("this member has lost contact with the quorum"));
                    }
                    Err(_) => {
                        send(tx, Event::AtRevision(at.0), false).await?;
                        last_sent = Instant::now();
                    }
                }
            }
            Resume::Events(events) => {
                for e in events {
                    at = e.revision;
                    let bytes = if topics_only { e.topics.clone() } else { Some(e.bytes.clone()) };
                    if let Some(bytes) = bytes {
                        send(tx, Event::Changes(bytes), false).await?;
                        last_sent = Instant::now();
                    }
                }
            }
        }
    }
}

/// Sends a view in pieces; returns its revision.
async fn view(node: &Arc<Node>, tx: &Sender, topics_only: bool) -> Result<Revision, Over> {
    let state = node.machine.state();
    let tx = tx.clone();
    let sent = work::blocking(move || {
        let send = |event: Event, more: bool| {
            work::send(&tx, Ok(WatchEvent { event: Some(event), more })).map_err(|_| Over::Ended)
        };
        if !topics_only {
            routing(&state, &send)?;
        }
        controls(&state, &send)?;
        pieces(&state, topics_only, &send)?;
        Ok(state.revision())
    });
    sent.await.map_err(|_| Over::Ended)?
}

/// Claims and tombstones in pieces of about 1 MiB; they go before the view that they belong to.
fn controls(state: &State, send: SendPiece<'_>) -> Result<(), Over> {
    let mut piece = Vec::new();
    let mut bytes = 0;
    let out = |piece: &Vec<TopicControl>| send(Event::Controls(codec::encode_controls(piece)?.into()), true);
    for c in state.topic_controls() {
        let claims = c.claim.iter().chain(c.tombstone.iter().filter_map(|t| t.former.as_ref()));
        bytes += 32 + 16 * (c.growths.0.len() + c.growths.mark_count());
        bytes += c.growths.0.iter().flat_map(|g| &g.lifted).map(|group| group.as_str().len()).sum::<usize>();
        bytes += claims.map(|c| c.uid.len() + c.owner.len()).sum::<usize>();
        piece.push(c.clone());
        if bytes >= SNAPSHOT_PIECE {
            out(&piece)?;
            piece.clear();
            bytes = 0;
        }
    }
    if piece.is_empty() { Ok(()) } else { out(&piece) }
}

/// Exchanges and bindings in pieces of about 1 MiB; they also go before their view.
fn routing(state: &State, send: SendPiece<'_>) -> Result<(), Over> {
    let claim_size = |claim: Option<&Claim>| claim.map_or(0, |claim| claim.uid.len() + claim.owner.len());
    let (mut events, mut piece, mut bytes) = (state.routing_events().peekable(), Vec::new(), 0);
    while let Some(event) = events.next() {
        bytes += match &event {
            RoutingEvent::Exchange(exchange) => exchange.config.size() + claim_size(exchange.claim.as_ref()),
            RoutingEvent::Binding(record) => record.binding.size() + claim_size(record.claim.as_deref()),
            RoutingEvent::VirtualHost(host) => host.size(),
            _ => 0,
        };
        piece.push(event);
        if bytes >= SNAPSHOT_PIECE || events.peek().is_none() {
            send(Event::Routing(codec::encode_routing(&piece)?.into()), true)?;
            piece.clear();
            bytes = 0;
        }
    }
    Ok(())
}

/// Cuts the view into pieces of about 1 MiB and hands them out; the last one has `more` false.
fn pieces(state: &State, topics_only: bool, send: SendPiece<'_>) -> Result<(), Over> {
    let empty = || MetaView {
        revision: state.revision(),
        cluster: state.cluster(),
        wall_ms: state.wall_ms(),
        ..MetaView::default()
    };
    let out = |piece: &MetaView, more| send(Event::View(codec::encode_view(piece)?.into()), more);
    let mut piece = empty();
    let mut records = 0;
    let mut bytes = 0;
    let mut full = |piece: &mut MetaView, size: usize| {
        records += 1;
        bytes += size;
        if bytes < SNAPSHOT_PIECE && records < STEP * STEP {
            return Ok(());
        }
        (records, bytes) = (0, 0);
        out(&std::mem::replace(piece, empty()), true)
    };
    macro_rules! add {
        ($field:ident, $records:expr, $size:expr) => {
            for r in $records {
                let size = $size(r);
                piece.$field.push(r.clone());
                full(&mut piece, size)?;
            }
        };
    }
    // Sizes by estimate: a piece may be somewhat larger than 1 MiB, never by more than one record.
    let settings_size = |settings: &tidemill_types::Settings| {
        settings.iter().map(|(key, value)| key.len() + value.len()).sum::<usize>()
    };
    add!(topics, state.topics(), |t: &tidemill_types::TopicRecord| 64
        + t.name.as_str().len()
        + settings_size(&t.config.settings));
    if !topics_only {
        add!(groups, state.groups(), |g: &tidemill_types::GroupRecord| 64
            + g.name.as_str().len()
            + settings_size(&g.config.settings)
            + g.config.static_assignment.iter().map(|s| 64 + s.partitions.len() * 2).sum::<usize>());
        add!(members, state.members(), |m: &tidemill_types::Member| 256 + m.lanes.len() * 32);
        add!(partitions, state.partitions(), |p: &tidemill_types::PartitionRecord| 96 + p.chain.len() * 16);
    }
    out(&piece, false)
}
