//! The tasks of a link: they keep its streams open, send what is queued and deliver the acknowledgements.
//!
//! The first stream decides the bookie's health. If any stream breaks, all are closed, and the writers send everything again.

use std::{
    sync::{Arc, Weak, atomic::Ordering},
    time::Duration,
};

use futures::{StreamExt, stream::BoxStream};
use tidemill_runtime::retry::Backoff;
use tokio::{
    sync::{mpsc, watch},
    task::JoinSet,
};
use tokio_util::sync::CancellationToken;

use super::{
    link::{Link, Sent},
    shared::Shared,
    writer::WriterShared,
};
use crate::{
    BookieTable, Traffic,
    core::{AddAnswer, Unknown, health, streams::KEEP_FOR, writer::Input},
    traffic::BookieMeter,
    transport::{AddBatch, AddStream, Target, WireAck},
};

const BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_millis(100));
/// How often the timeout for opening the first stream doubles.
const MAX_DOUBLINGS: u32 = 3;
/// The pause after a further stream could not be opened. The others carry its share meanwhile.
const REOPEN_AFTER: Duration = Duration::from_secs(5);

/// What the tasks of a link share. Together they hold one reference to it, so any further one shows that a writer uses it.
struct Owner {
    shared: Weak<Shared>,
    link: Arc<Link>,
}

/// Keeps a stream open while the table knows the bookie.
pub(crate) async fn run(shared: Weak<Shared>, link: Arc<Link>, stop: CancellationToken) {
    let owner = Arc::new(Owner { shared, link });
    let Owner { shared, link } = &*owner;
    let mut retry = BACKOFF.start();
    // An overloaded bookie may never respond within a fixed time, so each attempt that times out doubles the next one's.
    let mut timeouts = 0_u32;
    loop {
        let Some(s) = shared.upgrade() else { return };
        let mut table = s.meta.bookies();
        table.mark_unchanged();
        let target = s.target(link.bookie);
        let timeout = s.config.add_timeout.saturating_mul(1 << timeouts.min(MAX_DOUBLINGS));
        let transport = s.transport.clone();
        drop(s);
        let opened = async {
            match &target {
                Some(t) => tokio::time::timeout(timeout, transport.open_adds(t.clone()))
                    .await
                    .unwrap_or(Err(crate::transport::NoStream(Unknown::TimedOut))),
                None => Err(crate::transport::NoStream(Unknown::Closed)),
            }
        };
        let opened = tokio::select! {
            o = opened => o,
            () = stop.cancelled() => return,
        };
        let has_timed_out = matches!(&opened, Err(e) if e.0 == Unknown::TimedOut);
        timeouts = if has_timed_out { timeouts.saturating_add(1) } else { 0 };
        let why = match (opened, target) {
            (Ok(stream), Some(target)) => {
                serve(&owner, stream, &target, &mut table, &stop).await;
                retry.reset();
                health::Input::Disconnected
            }
            (Err(e), _) if e.0 == Unknown::WrongIdentity => health::Input::WrongIdentity,
            _ => health::Input::Disconnected,
        };
        let Some(s) = shared.upgrade() else { return };
        let now = s.now();
        drop(s);
        link.hear(why, now);
        let wait = retry.next_delay();
        tokio::select! {
            () = tokio::time::sleep(wait) => {}
            r = table.changed() => if r.is_err() { tokio::time::sleep(wait).await },
            () = stop.cancelled() => return,
        }
    }
}

async fn serve(
    owner: &Arc<Owner>,
    stream: AddStream,
    target: &Target,
    table: &mut watch::Receiver<Arc<BookieTable>>,
    stop: &CancellationToken,
) {
    let Owner { shared, link } = &**owner;
    let AddStream { incarnation, max_entry_bytes, adds, acks } = stream;
    let meter = {
        let Some(s) = shared.upgrade() else { return };
        s.set_entry_limit(link, max_entry_bytes);
        link.connected(incarnation);
        link.hear(health::Input::Connected(incarnation), s.now());
        for w in s.writers() {
            // Down first: what an earlier stream carried is void, also when the process is the same.
            w.step(Input::BookieDown { bookie: link.bookie });
            w.step(Input::BookieUp { bookie: link.bookie, incarnation });
        }
        // A bookie changes its zone only with a restart, which ends the stream.
        s.meter(Traffic::Write, link.bookie)
    };
    let mut further = JoinSet::new();
    for index in 1..link.max_streams() {
        // R10: every stream must reach the process that the attempts name.
        let target = Target { incarnation, ..target.clone() };
        further.spawn(serve_further(owner.clone(), index, target));
    }
    tokio::select! {
        () = send(link, 0, adds, &meter) => {}
        () = receive(shared, link, 0, acks) => {}
        Some(_) = further.join_next() => {}
        () = moved(link, target, table) => {}
        () = stop.cancelled() => {}
    }
    further.shutdown().await;
    link.disconnected();
    // A stopped link has no writers, and must not disturb those of its successor.
    if let Some(s) = shared.upgrade().filter(|_| !stop.is_cancelled()) {
        for w in s.writers() {
            w.step(Input::BookieDown { bookie: link.bookie });
        }
    }
}

/// Keeps a further stream open while the load needs it. Returns when it breaks.
async fn serve_further(owner: Arc<Owner>, index: usize, target: Target) {
    let Owner { shared, link } = &*owner;
    loop {
        link.woken(index).await;
        let Some(s) = shared.upgrade() else { return };
        if !link.is_missing(index, s.now()) {
            continue;
        }
        let meter = s.meter(Traffic::Write, link.bookie);
        let opening =
            tokio::time::timeout(s.config.add_timeout, s.transport.open_further_adds(target.clone()));
        drop(s);
        let stream = match opening.await {
            Ok(Ok(stream)) if stream.incarnation == target.incarnation => stream,
            _ => {
                tracing::debug!(bookie = %link.bookie, "cannot open a further connection for adds; will retry");
                tokio::time::sleep(REOPEN_AFTER).await;
                continue;
            }
        };
        link.opened(index);
        tokio::select! {
            () = send(link, index, stream.adds, &meter) => return,
            () = receive(shared, link, index, stream.acks) => return,
            () = unused(shared, link, index) => {}
        }
    }
}

/// Returns once the link has stopped using a further stream.
async fn unused(shared: &Weak<Shared>, link: &Link, index: usize) {
    while shared.upgrade().is_some_and(|s| !link.close_if_unused(index, s.now())) {
        tokio::time::sleep(KEEP_FOR).await;
    }
}

/// Returns when the table names another process or address.
async fn moved(link: &Link, target: &Target, table: &mut watch::Receiver<Arc<BookieTable>>) {
    loop {
        if table.changed().await.is_err() {
            return std::future::pending().await;
        }
        let t = table.borrow_and_update().clone();
        match t.get(link.bookie) {
            Some(b) if b.incarnation == target.incarnation && b.endpoint == target.endpoint => {}
            // A bookie between two sessions: its stream tells more than the table.
            None => {}
            Some(_) => return,
        }
    }
}

async fn send(link: &Link, index: usize, adds: mpsc::Sender<AddBatch>, meter: &BookieMeter) {
    loop {
        let woken = link.woken(index);
        // Room first, then the batch: what waits meanwhile shares the message.
        let Ok(room) = adds.reserve().await else { return };
        let batch = link.batch(index);
        if batch.adds.is_empty() {
            drop(room);
            tokio::select! {
                () = woken => {}
                () = adds.closed() => return,
            }
        } else {
            meter.add(batch.adds.iter().map(|add| add.entry.len()).sum());
            room.send(batch);
        }
    }
}

async fn receive(
    shared: &Weak<Shared>,
    link: &Link,
    index: usize,
    mut acks: BoxStream<'static, Vec<WireAck>>,
) {
    let mut batch: Vec<(Sent, AddAnswer)> = Vec::new();
    let mut has_warned = false;
    while let Some(message) = acks.next().await {
        let Some(s) = shared.upgrade() else { return };
        let now = s.now();
        batch.clear();
        link.take_answered(index, &message, now, &mut batch);
        // One visit per ledger and message.
        batch.sort_by_key(|(s, _)| (s.ledger, s.entry));
        for group in batch.chunk_by(|a, b| a.0.ledger == b.0.ledger) {
            if let Some(w) = s.writer(group[0].0.ledger) {
                deliver(&w, link, group);
            }
        }
        if batch.iter().any(|(_, a)| *a == AddAnswer::Ok) {
            link.confirmations.fetch_add(1, Ordering::Relaxed);
        }
        if batch.iter().any(|(sent, a)| *a == AddAnswer::Ok && !sent.essential) {
            link.hear(health::Input::Accepted, now);
        }
        for (sent, a) in &batch {
            match a {
                AddAnswer::Overloaded { retry_after } => {
                    link.hear(health::Input::Overloaded(*retry_after), now);
                }
                AddAnswer::Unknown(Unknown::ReadOnly) => {
                    link.hear(health::Input::ReadOnly, now);
                    s.judge.notify_one();
                }
                AddAnswer::Unknown(Unknown::Refused) if !has_warned => {
                    has_warned = true;
                    tracing::warn!(
                        bookie = %link.bookie,
                        ledger = %sent.ledger,
                        entry = %sent.entry,
                        "a bookie refuses an entry as too large or malformed; check its max-entry-bytes"
                    );
                }
                _ => {}
            }
        }
    }
}

fn deliver(w: &Arc<WriterShared>, link: &Link, group: &[(Sent, AddAnswer)]) {
    w.steps(group.iter().map(|(s, answer)| Input::Answer {
        index: s.index,
        bookie: link.bookie,
        attempt: s.attempt,
        entry: s.entry,
        answer: *answer,
    }));
}
