//! `tidemill bench messages`: what `Publish` through a broker that owns none of the partitions costs, compared with the
//! client library, which routes to the owners itself.

use std::{
    num::NonZeroU32,
    time::{Duration, Instant},
};

use bytes::Bytes;
use clap::Args;
use futures::future::try_join_all;
use tidemill_cli_common::{
    connect::{failed, interrupted},
    error::CliError,
};
use tidemill_client::{
    Client, Connection, ErrorCode, ProducerConfig, SendRecord,
    v1::{self, messages_client::MessagesClient},
};
use tidemill_proto::convert::code_of;
use tidemill_record::partition_for_key;
use tokio_util::sync::CancellationToken;

use crate::setup::ensure;

const WHAT: &str = "bench messages";
const BULK_RECORDS: usize = 1_000;
const KEYS: usize = 10_000;
/// Connections that the concurrent callers share.
const CONNECTIONS: usize = 4;

/// Flags of `tidemill bench messages`.
#[derive(Clone, Debug, Args)]
pub(crate) struct MessagesArgs {
    /// Topic to write to. It is created if it does not exist.
    #[arg(long, default_value = "bench-messages")]
    topic: String,
    /// Number of partitions if the topic is created.
    #[arg(long, default_value_t = 6, value_parser = clap::value_parser!(u32).range(2..=1_000))]
    partitions: u32,
    /// Value size, at most 8KiB.
    #[arg(long, value_name = "SIZE", default_value = "1KiB", value_parser = record_bytes)]
    record_bytes: u32,
    /// Duration of each of the four measurements, in seconds. A warm-up of a fifth of that precedes each.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..=600))]
    seconds: u64,
    /// Number of concurrent callers that publish 1,000 records per request.
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u16).range(1..=1_024))]
    bulk_callers: u16,
    /// Number of concurrent callers that publish one record per request.
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u16).range(1..=1_024))]
    callers: u16,
}

fn record_bytes(text: &str) -> Result<u32, String> {
    let bytes = u32::try_from(tidemill_cli_common::values::size(text)?.as_u64()).ok();
    bytes.filter(|bytes| *bytes <= 8 << 10).ok_or_else(|| "expected at most 8KiB".to_owned())
}

/// Records whose keys all belong to partitions that the entry broker does not own.
struct Load {
    topic: String,
    keys: Vec<Bytes>,
    value: Bytes,
    entry: Vec<MessagesClient<Connection>>,
    /// The owner of the first key's partition.
    owner: MessagesClient<Connection>,
}

/// Runs the benchmark and returns its report.
pub(super) async fn run(
    args: &MessagesArgs,
    client: &Client,
    stop: &CancellationToken,
) -> Result<String, CliError> {
    let report = stop.run_until_cancelled(Box::pin(measure(args, client))).await;
    report.unwrap_or_else(|| Err(interrupted(WHAT, "interrupted by a signal")))
}

async fn measure(args: &MessagesArgs, client: &Client) -> Result<String, CliError> {
    let load = Load::prepare(args, client).await?;
    let time = Duration::from_secs(args.seconds);
    let (mut routed, mut bulk, mut single, mut medians) = Default::default();
    for time in [time / 5, time] {
        routed = load.routed_rate(client, time).await?;
    }
    for time in [time / 5, time] {
        bulk = load.publish_rate(args.bulk_callers, BULK_RECORDS, time).await?;
    }
    for time in [time / 5, time] {
        single = load.publish_rate(args.callers, 1, time).await?;
    }
    for time in [time / 5, time] {
        medians = load.median_ms(time).await?;
    }
    let [direct, forwarded]: [f64; 2] = medians;
    Ok(format!(
        "{} bytes per value, {} s per measurement, every Publish forwarded\n\
         routing client                    {routed:>10.0} records/s\n\
         Publish, 1000 records per request {bulk:>10.0} records/s ({:.0} % of the routing client, {} callers)\n\
         Publish, 1 record per request     {single:>10.0} requests/s ({} callers)\n\
         median latency at the owner       {direct:>10.3} ms\n\
         median latency when forwarded     {forwarded:>10.3} ms ({:+.3} ms)\n",
        args.record_bytes,
        args.seconds,
        100.0 * bulk / routed,
        args.bulk_callers,
        args.callers,
        forwarded - direct,
    ))
}

impl Load {
    async fn prepare(args: &MessagesArgs, client: &Client) -> Result<Self, CliError> {
        ensure(client, &args.topic, args.partitions).await?;
        let described = client.admin().describe([args.topic.as_str()]).await.map_err(|e| failed(&e))?;
        let owners: Vec<&str> =
            described.topics.iter().flat_map(|t| &t.partitions).map(|p| p.owner.as_str()).collect();
        let live = described.brokers.iter().filter(|b| b.live).map(|b| b.address.as_str());
        let entry = live.min_by_key(|address| owners.iter().filter(|owner| *owner == address).count());
        let count = u32::try_from(owners.len()).ok().and_then(NonZeroU32::new);
        let (Some(entry), Some(count)) = (entry.filter(|e| owners.iter().any(|owner| owner != e)), count)
        else {
            return Err(CliError::new(WHAT, "forwarding needs at least two brokers", ErrorCode::WrongState)
                .help("start a cluster with `tidemill up --brokers 3`"));
        };
        let owner_of = |key: &[u8]| owners[partition_for_key(key, count) as usize];
        let keys = (0..u64::MAX).map(|n| Bytes::from(format!("key-{n}")));
        let keys: Vec<Bytes> = keys.filter(|key| owner_of(key) != entry).take(KEYS).collect();
        Ok(Self {
            topic: args.topic.clone(),
            value: vec![b'x'; args.record_bytes as usize].into(),
            entry: (0..CONNECTIONS).map(|_| connect(client, entry)).collect::<Result<_, _>>()?,
            owner: connect(client, owner_of(&keys[0]))?,
            keys,
        })
    }

    async fn routed_rate(&self, client: &Client, time: Duration) -> Result<f64, CliError> {
        let producer = client.producer(ProducerConfig::default()).await.map_err(|e| failed(&e))?;
        let topic = producer.topic(&self.topic).await.map_err(|e| failed(&e))?;
        let start = Instant::now();
        for keys in self.keys.chunks(BULK_RECORDS).cycle().take_while(|_| start.elapsed() < time) {
            for key in keys {
                let sent = producer.send(&topic, SendRecord::new(Some(key), Some(&self.value))).await;
                // The counters report failed deliveries.
                drop(sent.map_err(|e| CliError::new(WHAT, e.to_string(), ErrorCode::NotWritten))?);
            }
        }
        producer.close().await;
        let counters = producer.counters();
        if counters.acked < counters.sent {
            let why = format!("{} records were not acknowledged", counters.sent - counters.acked);
            return Err(CliError::new(WHAT, why, ErrorCode::OutcomeUnknown));
        }
        Ok(counters.acked as f64 / start.elapsed().as_secs_f64())
    }

    /// Records per second from `callers` that each wait for a response before the next request.
    async fn publish_rate(&self, callers: u16, records: usize, time: Duration) -> Result<f64, CliError> {
        let start = Instant::now();
        let callers = (0..usize::from(callers)).map(|caller| {
            let mut stub = self.entry[caller % CONNECTIONS].clone();
            let chunks = self.keys.chunks(records).cycle().skip(caller * 101).take(10);
            let requests: Vec<_> = chunks.map(|keys| self.request(keys)).collect();
            tokio::spawn(async move {
                let mut written = 0;
                for request in requests.iter().cycle().take_while(|_| start.elapsed() < time) {
                    publish(&mut stub, request.clone()).await?;
                    written += records;
                }
                Ok(written)
            })
        });
        let written = try_join_all(callers)
            .await
            .map_err(|e| CliError::new(WHAT, e.to_string(), ErrorCode::Internal))?;
        Ok(written.into_iter().sum::<Result<usize, CliError>>()? as f64 / start.elapsed().as_secs_f64())
    }

    /// The median latency of one record through its owner and through the entry broker, measured alternately.
    async fn median_ms(&self, time: Duration) -> Result<[f64; 2], CliError> {
        let mut paths = [(self.owner.clone(), Vec::new()), (self.entry[0].clone(), Vec::new())];
        let start = Instant::now();
        while start.elapsed() < time {
            for (stub, latencies) in &mut paths {
                let (request, sent) = (self.request(&self.keys[..1]), Instant::now());
                publish(stub, request).await?;
                latencies.push(sent.elapsed());
            }
        }
        Ok(paths.map(|(_, mut latencies)| {
            latencies.sort_unstable();
            latencies.get(latencies.len() / 2).map_or(f64::NAN, |median| median.as_secs_f64() * 1e3)
        }))
    }

    fn request(&self, keys: &[Bytes]) -> v1::PublishRequest {
        let record = |key: &Bytes| v1::Record {
            key: Some(key.clone()),
            value: Some(self.value.clone()),
            ..Default::default()
        };
        v1::PublishRequest {
            topic: self.topic.clone(),
            records: keys.iter().map(record).collect(),
            ..Default::default()
        }
    }
}

fn connect(client: &Client, address: &str) -> Result<MessagesClient<Connection>, CliError> {
    client.open_connection(address).map(MessagesClient::new).map_err(|e| failed(&e))
}

async fn publish(stub: &mut MessagesClient<Connection>, request: v1::PublishRequest) -> Result<(), CliError> {
    let response = stub.publish(request).await.map_err(|status| {
        CliError::new(
            WHAT,
            status.message(),
            code_of(&status).map_or(ErrorCode::OutcomeUnknown, |(code, _)| code),
        )
    })?;
    match response.into_inner().results.into_iter().find_map(|result| result.error) {
        Some(e) => {
            Err(CliError::new(WHAT, e.message, ErrorCode::from_wire(&e.code).unwrap_or(ErrorCode::Internal)))
        }
        None => Ok(()),
    }
}
