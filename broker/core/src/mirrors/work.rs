//! Keeps this broker's share of the work in step with the quorum and with the partitions that it owns.

use std::{
    collections::BTreeMap,
    future::ready,
    sync::{Arc, Weak},
    time::Duration,
};

use futures::{Stream, StreamExt, stream};
use tidemill_broker_base::{
    api::{CopyProgress, LedTopic, MirrorWork, MirroredPartition},
    error::RequestError,
    metrics::mirrors::{MirrorFigures, MirrorGauges},
};
use tidemill_meta_client::ViewEvent;
use tidemill_partition_log::{LogState, PartitionLog};
use tidemill_types::{
    GroupName, PartitionId,
    meta::Change,
    mirror::{self, MirrorRecord, MirrorState, PromotionMode},
};
use tokio::{sync::watch, time::Instant};
use tokio_stream::wrappers::WatchStream;

use super::{Mirrors, lead::Term, promotion, round_context, table::Table};

/// How often it looks for a log that has stopped serving and has not left the table of owned partitions.
const INTERVAL: Duration = Duration::from_secs(60);
/// How long a round waits for the creation of the offsets topic. The next round continues to wait.
const OFFSETS_TOPIC_WAIT: Duration = Duration::from_secs(1);
/// The events of the watch that share one round.
const MAX_EVENTS: usize = 1_024;
/// The changes of this time share one read, such as the partitions of a takeover.
const SETTLE: Duration = Duration::from_millis(20);

type Served = BTreeMap<PartitionId, Arc<PartitionLog>>;

/// Runs until the broker stops.
pub(crate) async fn run(mirrors: Arc<Mirrors>) {
    mirrors
        .node
        .metrics()
        .mirrors
        .gauges
        .get_or_init(|| Arc::<Mirrors>::downgrade(&mirrors) as Weak<dyn MirrorGauges>);
    let task = mirrors.node.background().task("state of mirrors").min_pause(SETTLE);
    let task = task.on_change(mirrors.table.subscribe()).on_notify(&mirrors.changed);
    let task = task.on(ownership_changes(&mirrors)).on(topic_changes(&mirrors)).on(stopped_logs(&mirrors));
    futures::future::join(task.run(|| Box::pin(mirrors.update_work())), promotion::run(&mirrors)).await;
}

/// Partitions come and go all the time, and concern only a cluster with mirrors.
fn ownership_changes(mirrors: &Mirrors) -> impl Stream<Item = ()> + Send + '_ {
    let changes = WatchStream::from_changes(mirrors.ownership.owned().subscribe());
    changes.filter(|_| ready(!mirrors.work.borrow().is_empty())).map(drop)
}

/// Nothing reports these. Looking for them here spares an idle broker the read that a round makes.
fn stopped_logs(mirrors: &Mirrors) -> impl Stream<Item = ()> + Send + '_ {
    let has_stopped = || mirrors.ownership.owned().logs().iter().any(|log| log.state() != LogState::Serving);
    let ticks = stream::repeat(()).then(|()| tokio::time::sleep(INTERVAL));
    ticks.filter(move |()| ready(!mirrors.work.borrow().is_empty() && has_stopped()))
}

/// The changes of mirrored topics that leave the mirrors' table as it is, such as a new configuration or a deletion.
fn topic_changes(mirrors: &Mirrors) -> impl Stream<Item = ()> + Send + '_ {
    let events = stream::unfold(mirrors.metadata.mirror().events(), |mut events| async move {
        Some((events.next().await?, events))
    });
    let relevant = events.ready_chunks(MAX_EVENTS).filter(|events| ready(concern_mirrors(mirrors, events)));
    relevant.map(drop)
}

fn concern_mirrors(mirrors: &Mirrors, events: &[ViewEvent]) -> bool {
    let topics = &mirrors.last_table().topics;
    let is_mirrored = |change: &Change| match change {
        Change::Topic(record) => topics.contains_key(&record.id),
        Change::TopicControl(control) => topics.contains_key(&control.topic),
        Change::TopicRemoved(id) => topics.contains_key(id),
        _ => false,
    };
    events.iter().any(|event| match event {
        ViewEvent::Reload => !topics.is_empty(),
        ViewEvent::Changes(watched) => watched.changes.iter().any(is_mirrored),
    })
}

impl Mirrors {
    /// What this broker has to do for each mirror, in order of name. It changes with the mirrors, their topics and the
    /// partitions that the broker owns.
    #[must_use]
    pub fn work(&self) -> watch::Receiver<Arc<Vec<MirrorWork>>> {
        self.work.subscribe()
    }

    /// Changes whenever the mirrors' table or this broker's duties may have changed, even if the work is the same.
    #[must_use]
    pub fn revisions(&self) -> watch::Receiver<()> {
        self.revised.subscribe()
    }

    async fn update_work(&self) -> Result<(), RequestError> {
        // Before the read: a new owner must not fetch for a topic that was promoted before it took over.
        let logs = self.ownership.owned().logs();
        let ctx = round_context();
        let table = self.read_table(&ctx).await?;
        let mut served = Served::new();
        if !table.mirrors.is_empty() || !table.topics.is_empty() {
            served.extend(
                logs.into_iter().filter(|log| log.state() == LogState::Serving).map(|log| (log.id(), log)),
            );
        }
        self.update_leads(&table, &served);
        let work: Vec<MirrorWork> =
            table.mirrors.values().map(|mirror| self.work_for(&table, mirror, &served)).collect();
        self.update_progress(&table, &served, &work);
        self.work.send_if_modified(|known| {
            let is_changed = **known != work;
            if is_changed {
                *known = Arc::new(work);
            }
            is_changed
        });
        self.revised.send_replace(());
        // Without the offsets topic there is no leader.
        if let Some(name) = table.mirrors.keys().find_map(|name| GroupName::new(name).ok()) {
            self.groups.offsets_partition(&name, ctx.deadline.at_most(OFFSETS_TOPIC_WAIT)).await?;
        }
        Ok(())
    }

    fn update_leads(&self, table: &Table, served: &Served) {
        let mut terms = BTreeMap::<&String, Term>::new();
        for name in table.mirrors.keys() {
            let partition = GroupName::new(name).ok().and_then(|name| self.groups.partition_of(&name));
            terms.extend(partition.and_then(|id| served.get(&id)).map(|log| (name, (log.id(), log.epoch()))));
        }
        let mut leads = self.leads.lock();
        leads.retain(|name, lead| terms.get(name).copied() == lead.term);
        for (name, term) in terms {
            leads.entry(name.clone()).or_default().term = Some(term);
        }
    }

    fn work_for(&self, table: &Table, mirror: &Arc<MirrorRecord>, served: &Served) -> MirrorWork {
        let (mut partitions, mut led) = (Vec::new(), Vec::new());
        for topic in self.topics_of(table, &mirror.name) {
            let (record, copy) = (&topic.record, &topic.copy);
            let is_mirroring = copy.state == MirrorState::Mirroring && mirror::is_mirroring(&record.config);
            let needs_ends = match copy.state {
                MirrorState::Mirroring => {
                    mirror.promotion_of(&record.name, copy) == Some(PromotionMode::Planned)
                }
                MirrorState::Promoted(_) => !mirror::is_set_read_only(&record.config),
                MirrorState::Promoting(_) => false,
                MirrorState::Stopped { .. } => continue,
            };
            led.push(LedTopic { name: record.name.clone(), is_mirroring, needs_ends });
            if is_mirroring {
                let id = |index| PartitionId { topic: record.id, index };
                partitions.extend(served.range(id(0)..=id(u32::MAX)).map(|(_, log)| MirroredPartition {
                    log: log.clone(),
                    topic: record.clone(),
                    copy: copy.clone(),
                }));
            }
        }
        let led_topics = self.leads.lock().contains_key(&mirror.name).then_some(led);
        MirrorWork { record: mirror.clone(), partitions, led_topics }
    }

    fn update_progress(&self, table: &Table, served: &Served, work: &[MirrorWork]) {
        let mut progress = self.progress.lock();
        // A forced promotion records the last known lag, also of a topic that has stopped.
        progress.retain(|id, (epoch, _)| {
            served.get(id).is_some_and(|log| log.epoch() == *epoch)
                && table
                    .topics
                    .get(&id.topic)
                    .is_some_and(|copy| !matches!(copy.state, MirrorState::Promoted(_)))
        });
        for partition in work.iter().flat_map(|work| &work.partitions) {
            let unknown = || CopyProgress { behind_since: Some(Instant::now()), ..CopyProgress::default() };
            progress.entry(partition.log.id()).or_insert_with(|| (partition.log.epoch(), unknown()));
        }
    }
}

impl MirrorGauges for Mirrors {
    fn figures(&self) -> Vec<MirrorFigures> {
        let work = self.work.borrow().clone();
        let table = self.last_table();
        let mut all = Vec::new();
        for work in work.iter() {
            let mut figures = MirrorFigures { mirror: work.record.name.clone(), ..MirrorFigures::default() };
            for partition in &work.partitions {
                let Some((status, _)) = self.partition_status(partition) else { continue };
                let (lag, offsets) = figures.lags.entry(partition.topic.name.to_string()).or_default();
                *lag = status.lag.max(*lag);
                *offsets = offsets.saturating_add(status.lag_offsets().unwrap_or(0));
            }
            figures.max_lag = Duration::from_millis(work.record.spec.max_lag_ms);
            if work.led_topics.is_some() {
                figures.states =
                    ["Mirroring", "Stopped", "Promoting", "Promoted"].map(|state| (state, 0)).into();
                for topic in self.topics_of(&table, &work.record.name) {
                    *figures.states.entry(topic.copy.state.name()).or_default() += 1;
                    let lost =
                        topic.copy.lost.iter().fold(0, |sum: u64, lost| sum.saturating_add(lost.count));
                    figures.lost_offsets = figures.lost_offsets.saturating_add(lost);
                }
                figures.reachable = self.contact(&work.record).map(|contact| contact.is_ok());
            }
            all.push(figures);
        }
        all
    }

    fn max_series(&self) -> usize {
        self.node.config().group_lag_series as usize
    }
}
