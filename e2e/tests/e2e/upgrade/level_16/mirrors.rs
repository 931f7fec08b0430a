//! A batch that a mirror has skipped, and the offsets that the queue of its source has settled.

use std::net::SocketAddr;

use anyhow::Result;
use serde_json::json;
use tidemill_e2e::Cluster;
use tidemill_proto::v1::{self, producer_client::ProducerClient};
use tidemill_record::{BatchBuilder, Compression, HeaderRef, Limits};
use tokio::runtime::Runtime;

use crate::upgrade::{data, fixture::options, set::Set, wait_until};

/// The cluster that the recorded mirrors copy from.
pub(super) struct Source {
    pub(super) cluster: Cluster,
    kafka: SocketAddr,
}

impl Source {
    pub(super) fn start() -> Result<Self> {
        let kafka = tidemill_e2e::free()?;
        Ok(Self { cluster: Cluster::with_args(options(), &[&format!("--kafka={kafka}")], &[])?, kafka })
    }

    /// The setting with which brokers know it as `old`.
    pub(super) fn setting(&self) -> String {
        let sources = json!([{"name": "old", "bootstrap-servers": [self.kafka.to_string()]}]);
        format!("broker.mirror-sources={sources}")
    }

    fn run(&self, set: &Set<'_>, line: &str) -> Result<()> {
        let line = line.replace('@', &format!("{}-", set.prefix));
        data::run(&self.cluster, &line.split(' ').collect::<Vec<_>>(), "").map(drop)
    }

    /// Writes two records with too many headers. A broker does not open a compressed batch.
    fn write_unreadable(&self, topic: String) -> Result<()> {
        let mut builder = BatchBuilder::new(Limits { headers: 1_500, ..Limits::DEFAULT });
        for _ in 0..2 {
            builder.append(1, None, None, &vec![HeaderRef { key: "h", value: None }; 1_500])?;
        }
        let batches = builder.finish(Compression::Gzip, None)?;
        Runtime::new()?.block_on(async {
            let channel = tonic::transport::Endpoint::from_shared(self.cluster.server())?.connect().await?;
            let request = v1::ProduceRequest { topic, partition: Some(0), batches, ..Default::default() };
            ProducerClient::new(channel).produce(request).await?;
            Ok(())
        })
    }
}

pub(super) fn create(set: &Set<'_>, source: &Source) -> Result<()> {
    for name in ["@settled", "@skipped"] {
        source.run(set, &format!("topic create {name} --partitions 1 --retention unlimited"))?;
    }
    source.write_unreadable(format!("{}-skipped", set.prefix))?;
    source.run(set, "queue create @settled --topic @settled --lease 1h")?;
    source.run(set, "queue send @settled leased done waiting")?;
    source.run(set, "queue receive @settled --wait 30s")?;

    set.run("mirror create @copy --source old --topics @settled,@skipped --groups @settled")?;
    wait_until("a stopped topic", || Ok(set.json("mirror describe @copy")?["counts"]["stopped"] == 1))?;
    set.run("mirror skip @copy @skipped --partition 0 --offset 0")?;
    wait_until("the skipped batch", || Ok(set.json("mirror describe @copy")?["lostOffsets"] == 2))?;
    set.run("queue create @settled --topic @settled")?;
    wait_for_messages(set, 3)
}

fn wait_for_messages(set: &Set<'_>, count: u64) -> Result<()> {
    wait_until("the queue's copy", || Ok(set.json("queue describe @settled")?["available"] == count))
}

/// Stores the event. A later snapshot of the queue state replaces it.
pub(super) fn settle(set: &Set<'_>, source: &Source) -> Result<()> {
    source.run(set, "queue receive @settled --wait 30s --ack")?;
    wait_for_messages(set, 2)
}

/// It does not need the source.
pub(super) fn check(set: &Set<'_>) -> Result<()> {
    let status = set.json("mirror describe @copy")?;
    assert_eq!(json!([status["counts"]["mirroring"], status["lostOffsets"]]), json!([2, 2]));
    set.run("mirror promote @copy --force")?;
    assert_eq!(set.run("queue receive @settled --max 10 --wait 30s -o value")?, "leased\nwaiting\n");
    Ok(())
}
