//! Workers on a standard and a FIFO queue while brokers are killed, with the history checker.

mod stalled_disks;

use std::{
    collections::BTreeSet,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use anyhow::{Context, Result};
use tidemill_client::{Client, ClientConfig, Queues, Settlement, v1};
use tidemill_e2e::{Cluster, Options};
use tidemill_history::{QueueDelivery, QueueHistory, check_queue};
use tidemill_types::ErrorCode;
use tokio::{sync::mpsc, task::JoinSet, time::timeout};

use super::LIMIT;

const LEASE_MS: u64 = 3_000;
const MAX_DELIVERIES: u32 = 12;
const GROUPS: u32 = 40;

fn is_poison(job: u32) -> bool {
    job % 100 == 7
}

/// One queue, and what its clients have seen.
struct Load {
    queues: Queues,
    name: &'static str,
    began: Instant,
    history: Mutex<QueueHistory>,
    stop: AtomicBool,
}

impl Load {
    /// Creates the queue and sends the jobs.
    async fn fill(queues: Queues, name: &'static str, fifo: bool, jobs: u32) -> Result<Arc<Self>> {
        let settings = [
            ("queue.lease.ms", LEASE_MS.to_string()),
            ("queue.max.deliveries", MAX_DELIVERIES.to_string()),
            ("queue.dead.letter.topic", format!("{name}-dead")),
            ("queue.dedup.window.ms", "3600000".to_owned()),
        ];
        let settings = settings.into_iter().map(|(key, value)| (key.to_owned(), value)).collect();
        queues
            .create(v1::CreateQueueRequest {
                name: name.into(),
                fifo,
                settings,
                partitions: 3,
                ..Default::default()
            })
            .await?;
        let message = |job: u32| v1::OutgoingMessage {
            body: job.to_string().into(),
            key: Some((job % GROUPS).to_string().into()),
            dedup_id: job.to_string(),
            ..Default::default()
        };
        let mut history = QueueHistory { fifo, max_deliveries: MAX_DELIVERIES, ..QueueHistory::default() };
        for (job, sent) in (0..).zip(queues.send(name, (0..jobs).map(message).collect()).await?) {
            history.sent.push((sent?.id, job % GROUPS));
        }
        let (began, history, stop) = (Instant::now(), Mutex::new(history), AtomicBool::new(false));
        Ok(Arc::new(Self { queues, name, began, history, stop }))
    }

    fn history(&self) -> MutexGuard<'_, QueueHistory> {
        self.history.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn ns(&self) -> u64 {
        u64::try_from(self.began.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }

    /// Releases poison, and abandons the first delivery of every 29th job as if the worker had died.
    async fn work(self: Arc<Self>, worker: u64, progress: mpsc::UnboundedSender<()>) -> Result<()> {
        for response in (worker << 32..).take_while(|_| !self.stop.load(Ordering::Relaxed)) {
            let requested_ns = self.ns();
            let received = match self.queues.receive(self.name, 1, Duration::from_secs(1)).await {
                Err(e) if e.retryable => continue,
                other => other?,
            };
            let Some(message) = received.messages.first() else { continue };
            let mut delivery = QueueDelivery {
                id: message.id.clone(),
                response,
                count: message.deliveries,
                requested_ns,
                received_ns: self.ns(),
                // The brokers use another clock of this machine.
                lease_ns: LEASE_MS * 990_000,
                ..QueueDelivery::default()
            };
            let job: u32 = std::str::from_utf8(&message.body)?.parse()?;
            if job % 29 != 1 || message.deliveries > 1 {
                self.settle(&message.receipt, !is_poison(job), &mut delivery).await?;
            }
            self.history().deliveries.push(delivery);
            progress.send(())?;
        }
        Ok(())
    }

    async fn settle(&self, receipt: &str, is_done: bool, delivery: &mut QueueDelivery) -> Result<()> {
        let failure = Settlement::Release { delay: None, error: "poison".into() };
        delivery.settling_ns = Some(self.ns());
        match self
            .queues
            .settle(self.name, receipt, if is_done { Settlement::Acknowledge } else { failure })
            .await
        {
            Ok(()) => (delivery.acknowledged, delivery.confirmed_ns) = (is_done, is_done.then(|| self.ns())),
            // The lease ended during a failover, so the job is delivered again.
            Err(e) if e.code == Some(ErrorCode::ReceiptExpired) => {}
            Err(e) if e.retryable || e.outcome_unknown() => delivery.acknowledged = is_done,
            Err(e) => return Err(e.into()),
        }
        Ok(())
    }

    async fn is_empty(&self, queue: &str) -> bool {
        let counts = self.queues.describe(queue).await.ok().and_then(|queue| queue.counts);
        counts.is_some_and(|c| c.available + c.unread + c.in_flight + c.delayed + c.moving == 0)
    }

    /// Reads the dead letters, which must be exactly the poison jobs, and checks the history.
    async fn check(&self) -> Result<()> {
        let (queue, mut dead) = (format!("{}-dead", self.name), BTreeSet::new());
        while !self.is_empty(&queue).await {
            for message in self.queues.receive(&queue, 1, Duration::from_secs(1)).await?.messages {
                self.queues.settle(&queue, &message.receipt, Settlement::Acknowledge).await?;
                dead.insert((message.id, message.offset));
            }
        }
        let mut history = self.history();
        history.dead = dead.into_iter().map(|(id, _)| id).collect();
        assert_eq!(check_queue(&history), BTreeSet::new(), "queue {}", self.name);
        let poison = (0..).zip(&history.sent).filter(|(job, _)| is_poison(*job)).map(|(_, (id, _))| id);
        assert_eq!(history.dead.iter().collect::<BTreeSet<_>>(), poison.collect(), "queue {}", self.name);
        Ok(())
    }
}

/// Twenty workers on a standard and a FIFO queue.
struct Workers {
    loads: [Arc<Load>; 2],
    tasks: JoinSet<Result<()>>,
    finished: mpsc::UnboundedReceiver<()>,
}

impl Workers {
    async fn start(cluster: &Cluster) -> Result<Self> {
        let config =
            ClientConfig { timeout: Duration::from_secs(60), ..ClientConfig::new([cluster.server()]) };
        let queues = Client::connect(config).await?.queues();
        let loads = [
            Load::fill(queues.clone(), "jobs", false, 400).await?,
            Load::fill(queues, "ordered", true, 200).await?,
        ];
        let ((progress, finished), mut tasks) = (mpsc::unbounded_channel(), JoinSet::new());
        for (worker, load) in (0..20).zip(loads.iter().cycle()) {
            tasks.spawn(load.clone().work(worker, progress.clone()));
        }
        Ok(Self { loads, tasks, finished })
    }

    async fn make_progress(&mut self) -> Result<()> {
        for _ in 0..50 {
            timeout(LIMIT, self.finished.recv()).await.context("the workers make no progress")?;
        }
        Ok(())
    }

    /// Waits until the queues are empty, and checks their histories.
    async fn finish(self) -> Result<()> {
        let Self { loads, mut tasks, finished: _still_open } = self;
        let finish = async {
            for load in &loads {
                while !load.is_empty(load.name).await {
                    if let Some(ended) = tasks.try_join_next() {
                        ended??;
                    }
                    tokio::time::sleep(Duration::from_millis(200)).await;
                }
                load.stop.store(true, Ordering::Relaxed);
            }
            tasks.join_all().await.into_iter().collect::<Result<()>>()?;
            for load in &loads {
                load.check().await?;
            }
            anyhow::Ok(())
        };
        timeout(LIMIT, finish).await.context("the queues do not drain")?
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn twenty_workers_finish_every_job_while_brokers_are_killed() -> Result<()> {
    let mut cluster = Cluster::start(Options { brokers: 3, ..Options::default() })?;
    let mut workers = Workers::start(&cluster).await?;
    for broker in ["broker-0", "broker-1", "broker-2"] {
        workers.make_progress().await?;
        let pid = cluster.pid(broker)?;
        cluster.kill(broker)?;
        tokio::task::block_in_place(|| cluster.restarted(broker, pid))?;
    }
    workers.finish().await?;
    cluster.stop()
}
