//! Quotas on the gRPC port.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures::{StreamExt, future::try_join_all, stream};
use prost::Message;
use tidemill_e2e::security::{SecureCluster, https_get, with_token};
use tidemill_proto::{
    convert::code_of,
    v1::{
        self, UserQuotas, admin_client::AdminClient, consumer_client::ConsumerClient,
        messages_client::MessagesClient, producer_client::ProducerClient, queues_client::QueuesClient,
        users_client::UsersClient,
    },
};
use tidemill_types::ErrorCode;
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Code, Status, Streaming, transport::Channel};

/// Only a hang takes this long.
const LIMIT: Duration = Duration::from_secs(60);
/// The size of a record, which is above the limit of one throttled read.
const RECORD: usize = 20_000;
const RECORDS: usize = 6;
/// At this rate in bytes, all records but the last take half a second.
const RATE: u64 = 200_000;
const SLOWED: Duration = Duration::from_millis(450);

/// A user with its own connection.
struct Tenant {
    channel: Channel,
    token: String,
}

fn user(name: &str, quotas: UserQuotas) -> v1::User {
    let grants = vec!["read,write:topic:*".to_owned(), "read,write:queue:*".to_owned()];
    v1::User { name: name.to_owned(), grants, quotas: Some(quotas), ..Default::default() }
}

fn bytes_in(rate: u64) -> UserQuotas {
    UserQuotas { bytes_in_per_second: rate, ..Default::default() }
}

fn bytes_out(rate: u64) -> UserQuotas {
    UserQuotas { bytes_out_per_second: rate, ..Default::default() }
}

fn is_over_quota<T>(result: &Result<T>) -> bool {
    let status = result.as_ref().err().and_then(|error| error.downcast_ref::<Status>());
    status.and_then(code_of).is_some_and(|(code, _)| code == ErrorCode::QuotaExceeded)
}

async fn eventually(mut holds: impl AsyncFnMut() -> Result<bool>) -> Result<()> {
    let began = Instant::now();
    while !holds().await? {
        ensure!(began.elapsed() < LIMIT, "the condition never held");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    Ok(())
}

async fn is_slowed<T>(what: &str, work: impl Future<Output = Result<T>>) -> Result<()> {
    let began = Instant::now();
    tokio::time::timeout(LIMIT, Box::pin(work)).await?.with_context(|| what.to_owned())?;
    ensure!(began.elapsed() >= SLOWED, "{what} took only {:?}", began.elapsed());
    Ok(())
}

/// Starts a cluster with the topic `t`, and returns it with a user that has no quotas.
async fn start() -> Result<(SecureCluster, Tenant)> {
    let secure = SecureCluster::small(1, &[])?;
    let topic = v1::CreateTopicRequest { name: "t".to_owned(), partitions: 1, ..Default::default() };
    AdminClient::new(secure.channel().await?).create_topic(with_token(&secure.admin, topic)?).await?;
    let free = Tenant::new(&secure, "free", UserQuotas::default()).await?;
    Ok((secure, free))
}

/// The value of a broker's series with this label.
fn metric(secure: &SecureCluster, name: &str, label: &str) -> Result<f64> {
    let (_, page) = https_get(secure.cluster.http(), &secure.ca_file(), "/metrics")?;
    let start = format!("tidemill_broker_{name}_total");
    let line = page.lines().find(|line| line.starts_with(&start) && line.contains(label));
    Ok(line.and_then(|line| line.rsplit(' ').next()).map_or(Ok(0.0), str::parse)?)
}

fn first_partition(offset: i64) -> v1::FetchRequest {
    let partition = v1::FetchPartition { topic: "t".to_owned(), offset, ..Default::default() };
    v1::FetchRequest { partitions: vec![partition], ..Default::default() }
}

impl Tenant {
    async fn new(secure: &SecureCluster, name: &str, quotas: UserQuotas) -> Result<Self> {
        let token = secure.apply_user(user(name, quotas)).await?.token;
        Ok(Self { channel: secure.channel().await?, token })
    }

    async fn whoami(&self) -> Result<v1::WhoAmIResponse> {
        let request = with_token(&self.token, v1::WhoAmIRequest {})?;
        Ok(UsersClient::new(self.channel.clone()).who_am_i(request).await?.into_inner())
    }

    async fn publish(&self, topic: &str, bytes: usize) -> Result<()> {
        let records = vec![v1::Record { value: Some(vec![7; bytes].into()), ..Default::default() }];
        let request = v1::PublishRequest { topic: topic.to_owned(), records, ..Default::default() };
        let response =
            MessagesClient::new(self.channel.clone()).publish(with_token(&self.token, request)?).await?;
        ensure!(response.get_ref().failed == 0, "{response:?}");
        Ok(())
    }

    /// Writes one record of [`RECORD`] bytes with `PublishBatch`.
    async fn publish_batch(&self) -> Result<()> {
        let mut messages = MessagesClient::new(self.channel.clone());
        let init = v1::InitPublisherRequest { topic: "t".to_owned(), ..Default::default() };
        let publisher = messages.init_publisher(with_token(&self.token, init)?).await?.into_inner().publisher;
        let records = vec![v1::Record { value: Some(vec![7; RECORD].into()), ..Default::default() }];
        let records = v1::RecordList { records }.encode_to_vec().into();
        let request =
            v1::PublishBatchRequest { topic: "t".to_owned(), records, publisher, ..Default::default() };
        let response = messages.publish_batch(with_token(&self.token, request)?).await?;
        ensure!(response.get_ref().failed == 0, "{response:?}");
        Ok(())
    }

    async fn fetch(&self, offset: i64) -> Result<v1::FetchedPartition> {
        let request = with_token(&self.token, first_partition(offset))?;
        let response = ConsumerClient::new(self.channel.clone()).fetch(request).await?;
        response.into_inner().partitions.pop().context("no partition")
    }

    /// Writes a batch that has no producer id, and reads it back.
    async fn repeatable_batch(&self) -> Result<v1::FetchedBatch> {
        let records = vec![v1::Record { value: Some(vec![7; RECORD].into()), ..Default::default() }];
        let request =
            v1::ProduceRequest { topic: "t".to_owned(), partition: Some(0), records, ..Default::default() };
        let written =
            ProducerClient::new(self.channel.clone()).produce(with_token(&self.token, request)?).await?;
        self.fetch(written.get_ref().base_offset).await?.batches.pop().context("no batch")
    }

    /// Changes its quotas, and waits until the broker knows.
    async fn limit(&self, secure: &SecureCluster, quotas: UserQuotas) -> Result<()> {
        let user = Some(user(&self.whoami().await?.name, quotas));
        let change = with_token(&secure.admin, v1::ApplyUserRequest { user, ..Default::default() })?;
        UsersClient::new(secure.channel().await?).apply_user(change).await?;
        eventually(async || Ok(self.whoami().await?.quotas == Some(quotas))).await
    }

    async fn produce_stream(&self) -> Result<Writer> {
        let (frames, outgoing) = mpsc::unbounded_channel();
        let request = with_token(&self.token, UnboundedReceiverStream::new(outgoing))?;
        let mut acks = ProducerClient::new(self.channel.clone()).produce_stream(request).await?.into_inner();
        let credit = acks.message().await?.context("no credit")?.stream_credit;
        Ok(Writer { frames, acks, credit })
    }
}

struct Writer {
    frames: mpsc::UnboundedSender<v1::ProduceFrame>,
    acks: Streaming<v1::ProduceAck>,
    credit: u64,
}

impl Writer {
    /// Sends `count` frames at once, and waits until all are written.
    async fn write(&mut self, batch: &v1::FetchedBatch, count: usize) -> Result<()> {
        let frame =
            v1::ProduceFrame { topic: "t".to_owned(), batches: batch.batch.clone(), ..Default::default() };
        for _ in 0..count {
            // The broker has ended the stream. The loop below returns its status.
            if self.frames.send(frame.clone()).is_err() {
                break;
            }
        }
        let mut written = 0;
        while written < count {
            let results = self.acks.message().await?.context("the stream ended")?.results;
            ensure!(results.iter().all(|result| result.error.is_none()), "{results:?}");
            written += results.len();
        }
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_and_requests_are_slowed_and_a_change_reaches_an_open_stream() -> Result<()> {
    let (secure, free) = start().await?;
    free.publish("t", RECORD).await?;
    let batch = free.repeatable_batch().await?;

    let publisher = Tenant::new(&secure, "publisher", bytes_in(RATE)).await?;
    is_slowed("Publish", try_join_all((0..RECORDS).map(|_| publisher.publish("t", RECORD)))).await?;
    is_slowed("PublishBatch", try_join_all((0..RECORDS).map(|_| publisher.publish_batch()))).await?;
    assert!(publisher.produce_stream().await?.credit < free.produce_stream().await?.credit);

    let requests = UserQuotas { requests_per_second: 20, ..Default::default() };
    let caller = Tenant::new(&secure, "caller", requests).await?;
    is_slowed("calls", try_join_all((0..11).map(|_| caller.whoami()))).await?;
    is_slowed("messages", caller.produce_stream().await?.write(&batch, 11)).await?;

    let (mut writer, mut other) = (free.produce_stream().await?, free.produce_stream().await?);
    writer.write(&batch, 1).await?;
    free.limit(&secure, bytes_in(RATE)).await?;
    is_slowed("the open stream", writer.write(&batch, RECORDS)).await?;
    assert!(metric(&secure, "throttled_seconds", "quota=")? > 0.0);

    // If both streams waited, they would fill the connection's window.
    free.limit(&secure, bytes_in(1)).await?;
    let ended = tokio::select! {
        ended = writer.write(&batch, 1_000) => ended,
        ended = other.write(&batch, 1_000) => ended,
    };
    assert!(is_over_quota(&ended), "{ended:?}");
    tokio::time::timeout(LIMIT, free.whoami()).await??;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn every_way_to_read_is_slowed() -> Result<()> {
    let (secure, free) = start().await?;
    let queue = v1::CreateQueueRequest { name: "q".to_owned(), partitions: 1, ..Default::default() };
    QueuesClient::new(secure.channel().await?).create_queue(with_token(&secure.admin, queue)?).await?;
    for topic in ["t", "q"].repeat(RECORDS) {
        free.publish(topic, RECORD).await?;
    }
    let reader = Tenant::new(&secure, "reader", bytes_out(RATE)).await?;
    let Tenant { channel, token } = &reader;
    is_slowed("Fetch", async {
        let mut offset = 0;
        while offset < i64::try_from(RECORDS)? {
            offset = reader.fetch(offset).await?.next_offset;
        }
        Ok(())
    })
    .await?;
    is_slowed("FetchStream", async {
        let first = v1::FetchStreamRequest { fetch: Some(first_partition(0)), credit_bytes: 1 << 30 };
        let request = with_token(token, tokio_stream::once(first))?;
        let mut stream = ConsumerClient::new(channel.clone()).fetch_stream(request).await?.into_inner();
        let end = i64::try_from(RECORDS)?;
        while stream.message().await?.context("the stream ended")?.partitions[0].next_offset < end {}
        Ok(())
    })
    .await?;
    is_slowed("Consume", async {
        let offsets = vec![v1::PartitionOffset { topic: "t".to_owned(), partition: 0, offset: 0 }];
        let request = v1::ConsumeRequest { topics: vec!["t".to_owned()], offsets, ..Default::default() };
        let mut stream = MessagesClient::new(channel.clone()).consume(with_token(token, request)?).await?;
        let mut read = 0;
        while read < RECORDS {
            read += stream.get_mut().message().await?.context("the stream ended")?.records.len();
        }
        Ok(())
    })
    .await?;
    is_slowed("ConsumeStream", async {
        let start = v1::ConsumeStreamStart {
            consume: Some(v1::ConsumeRequest { topics: vec!["t".to_owned()], ..Default::default() }),
            batch_codecs: vec![v1::Compression::None.into()],
            until_end: true,
            ..Default::default()
        };
        let first = v1::ConsumeStreamRequest { start: Some(start), ..Default::default() };
        let requests = with_token(token, stream::iter([first]).chain(stream::pending()))?;
        let mut responses = MessagesClient::new(channel.clone()).consume_stream(requests).await?.into_inner();
        let mut batches = 0;
        while let Some(response) = responses.message().await? {
            batches += response.deliveries.iter().map(|delivery| delivery.batches.len()).sum::<usize>();
        }
        ensure!(batches == RECORDS, "{batches} batches");
        Ok(())
    })
    .await?;
    is_slowed("Receive", async {
        let request = v1::ReceiveRequest {
            queue: "q".to_owned(),
            max_messages: 10,
            wait_ms: 5_000,
            ..Default::default()
        };
        let mut read = 0;
        while read < RECORDS {
            let response =
                QueuesClient::new(channel.clone()).receive(with_token(token, request.clone())?).await?;
            read += response.get_ref().messages.len();
        }
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_user_far_over_its_quotas_is_refused_but_its_small_calls_and_other_users_are_served() -> Result<()>
{
    let (secure, free) = start().await?;
    let flooder =
        Tenant::new(&secure, "flooder", UserQuotas { bytes_in_per_second: 1, ..bytes_out(1) }).await?;
    flooder.publish("t", RECORD).await?;
    assert!(is_over_quota(&flooder.publish("t", 1).await));
    let batch = free.fetch(0).await?.batches.pop().context("no batch")?;
    let mut waiting = flooder.produce_stream().await?;
    let reader = Tenant::new(&secure, "reader", bytes_out(1)).await?;
    assert_eq!(reader.fetch(0).await?.batches.len(), 1);
    assert!(is_over_quota(&reader.fetch(0).await));
    tokio::select! {
        biased;
        written = waiting.write(&batch, 3) => panic!("the stream did not wait for hours: {written:?}"),
        served = async { tokio::try_join!(flooder.whoami(), reader.whoami(), free.publish("t", RECORD)) } => served?,
    };
    assert_eq!(free.fetch(0).await?.high_watermark, 2);
    assert!(metric(&secure, "quota_refusals", "bytes_in")? > 0.0);
    assert!(metric(&secure, "quota_refusals", "bytes_out")? > 0.0);

    let stranger = Tenant { channel: secure.channel().await?, token: "tm_wrong".to_owned() };
    assert!(stranger.whoami().await.is_err() && free.publish("__hidden", 1).await.is_err());
    assert!(metric(&secure, "authentication_failures", "")? > 0.0 && metric(&secure, "denials", "")? > 0.0);

    let first = Tenant::new(&secure, "single", UserQuotas { connections: 1, ..Default::default() }).await?;
    first.whoami().await?;
    let second = Tenant { channel: secure.channel().await?, token: first.token.clone() };
    let refusals = [second.whoami().await.map(drop), second.publish("t", 1).await.map(drop)];
    assert!(refusals.iter().all(is_over_quota), "{refusals:?}");
    let statuses = refusals.map(|refusal| refusal.unwrap_err().downcast::<Status>().unwrap().code());
    assert_eq!(statuses, [Code::ResourceExhausted, Code::Unavailable]);
    drop(first);
    eventually(async || Ok(second.whoami().await.is_ok())).await
}
