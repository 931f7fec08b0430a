//! Publishers that send one broker more than its pool admits, and repeat each request until it is written.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use tidemill_client::{
    At, Client,
    v1::{self, messages_client::MessagesClient},
};
use tokio::{
    task::JoinSet,
    time::{Instant, sleep, timeout},
};

use crate::{
    load::{self, Topic},
    settle::PATIENCE,
};

const TOPIC: Topic = Topic {
    name: "flood",
    partitions: 1,
    producers: 0,
    keys: 0,
    kept_bytes: 0,
    padding: 0,
    is_erased: false,
};
const PUBLISHERS: u32 = 24;
const RECORD_BYTES: u32 = 240 << 10;
/// What the flood writes. Each record is charged twice, which together exceeds the pool of `Publish` requests.
pub(super) const BYTES: u64 = PUBLISHERS as u64 * RECORD_BYTES as u64;
/// Every fourth publisher gives its first attempt up after this time, while the bookies stall, so its retry meets that attempt.
const IMPATIENCE: Duration = Duration::from_secs(1);
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// The publishers, each with one record.
pub(super) struct Flood(JoinSet<Result<()>>);

impl Flood {
    pub(super) async fn start(client: &Client, broker: &str) -> Result<Self> {
        TOPIC.create(client).await?;
        let mut publishers = JoinSet::new();
        for index in 0..PUBLISHERS {
            let mut stub = MessagesClient::new(client.open_connection(broker)?);
            publishers.spawn(async move {
                let init = v1::InitPublisherRequest { topic: TOPIC.name.into(), ..Default::default() };
                let publisher = stub.init_publisher(init).await?.into_inner().publisher;
                let value = Some(vec![0; RECORD_BYTES as usize].into());
                let records = vec![v1::Record { value, ..Default::default() }];
                let request =
                    v1::PublishRequest { topic: TOPIC.name.into(), records, publisher, ..Default::default() };
                let end = Instant::now() + PATIENCE;
                let mut limit = if index % 4 == 0 { IMPATIENCE } else { PATIENCE };
                loop {
                    match timeout(limit, stub.publish(request.clone())).await {
                        Ok(Ok(_)) => return Ok(()),
                        failure if Instant::now() > end => bail!("publisher {index}: {failure:?}"),
                        _ => sleep(RETRY_PAUSE).await,
                    }
                    limit = PATIENCE;
                }
            });
        }
        Ok(Self(publishers))
    }

    /// Waits for the publishers, and checks that no retry wrote a duplicate.
    pub(super) async fn finish(mut self, client: &Client) -> Result<()> {
        while let Some(ended) = self.0.join_next().await {
            ended??;
        }
        let ends = load::offsets(client, &TOPIC, At::Latest).await?;
        ensure!(ends == [i64::from(PUBLISHERS)], "{PUBLISHERS} publishers wrote {ends:?} records");
        Ok(())
    }
}
