//! The writers of one topic on both clusters, and the outcome of each of their records.

use std::time::Duration;

use anyhow::{Result, bail};
use futures::future::LocalBoxFuture;
use parking_lot::Mutex;
use tidemill_client::{Client, SendRecord};
use tidemill_history::{History, Id, Outcome, Sent, check};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::{Region, eventually};
use crate::{
    load::{
        self, Pace, Topic, Views, Written, ns, record,
        transactions::{config, read_all, retried},
    },
    settle::ALIVE_WITHIN,
    trace::Trace,
};

const PACE: Pace =
    Pace { pause: Duration::from_millis(150), patience: Duration::from_secs(20), compresses: false };
const TRANSACTION_PAUSE: Duration = Duration::from_millis(400);

pub(super) struct Journal {
    pub(super) topic: Topic,
    /// By producer.
    written: Mutex<Vec<Written>>,
    trace: Trace,
}

impl Journal {
    pub(super) fn new(topic: Topic, trace: &Trace) -> Self {
        Self { topic, written: Mutex::default(), trace: trace.clone() }
    }

    fn add_producer(&self) -> Result<(u32, Written)> {
        let (mut all, written) = (self.written.lock(), Written::default());
        all.push(written.clone());
        Ok((u32::try_from(all.len() - 1)?, written))
    }

    pub(super) fn sent(&self) -> usize {
        self.written.lock().iter().map(|written| written.lock().len()).sum()
    }

    pub(super) async fn create(&self, region: &Region) -> Result<()> {
        let client = region.client().await?;
        eventually("a new topic", async || self.topic.create(&client).await).await
    }

    /// A new producer writes one record to each partition.
    pub(super) fn probe<'a>(&'a self, region: &'a Region) -> LocalBoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let (producers, written) = self.add_producer()?;
            let (client, topic) = (region.client().await?, Topic { producers, ..self.topic });
            load::probe(&client, &topic, &written, ALIVE_WITHIN, &self.trace).await
        })
    }

    pub(super) async fn produce(&self, client: &Client, stop: &CancellationToken) -> Result<()> {
        let (index, written) = self.add_producer()?;
        load::produce(
            client.clone(),
            (self.topic.clone(), index),
            PACE,
            stop.clone(),
            written,
            self.trace.clone(),
        )
        .await
    }

    /// Writes one record in each transaction, and aborts every third. None is open when it returns.
    pub(super) async fn transact(&self, client: &Client, stop: &CancellationToken) -> Result<()> {
        let (index, written) = self.add_producer()?;
        loop {
            let mut producer = retried(|| client.transactional_producer(config("payer"))).await?;
            if stop.is_cancelled() {
                return Ok(());
            }
            let topic = retried(|| producer.topic(self.topic.name)).await?;
            let mut is_usable = true;
            while is_usable && !stop.is_cancelled() {
                let sequence = u32::try_from(written.lock().len())?;
                let (value, sent_ns) = (record::value(Id { producer: index, sequence }), ns());
                let record = SendRecord { partition: Some(0), ..SendRecord::new(None, Some(&value)) };
                let stored = match producer.send(&topic, record).await {
                    Ok(delivery) => delivery.await.ok(),
                    Err(_) => None,
                };
                let outcome = if let Some(meta) = stored.filter(|_| sequence % 3 != 1) {
                    is_usable = producer.commit().await.is_ok();
                    let acked = Outcome::Acked { partition: 0, offset: meta.offset, at_ns: ns() };
                    if is_usable { acked } else { Outcome::Unknown }
                } else {
                    is_usable = producer.abort().await.is_ok();
                    Outcome::NotWritten
                };
                written.lock().push(Sent { partition: 0, sent_ns, outcome });
                sleep(TRANSACTION_PAUSE).await;
            }
        }
    }

    /// After a forced promotion at `ends`, the later records of the source must never appear.
    pub(super) fn abandon_from(&self, ends: &[i64]) {
        let all = self.written.lock().clone();
        for written in all {
            let mut written = written.lock();
            for sent in written.as_mut_slice() {
                let Outcome::Acked { partition, offset, .. } = sent.outcome else { continue };
                match offset {
                    None => sent.outcome = Outcome::Unknown,
                    Some(offset) if Some(&offset) >= ends.get(partition as usize) => {
                        self.trace.line(format_args!("mirror: offset {offset} stays at the source"));
                        sent.outcome = Outcome::NotWritten;
                    }
                    Some(_) => {}
                }
            }
        }
    }

    /// Reads the topic in `region`, and checks it against everything that was sent to either cluster.
    pub(super) fn check<'a>(&'a self, region: &'a Region) -> LocalBoxFuture<'a, Result<Views>> {
        Box::pin(async move {
            let last =
                eventually("a read", async || read_all(&region.client().await?, &self.topic).await).await?;
            let sent = self.written.lock().iter().map(|written| written.lock().clone()).collect();
            let history = History { sent, live: Views::new(), last };
            if let Some(v) = check(&history).violations.first() {
                bail!(
                    "{}: {}/{} offset {:?}: {}",
                    v.fault.name(),
                    self.topic.name,
                    v.partition,
                    v.offset,
                    v.fault
                );
            }
            Ok(history.last)
        })
    }
}
