//! `tidemill bench offload`: what uploads cost producers, and how fast records come back from the bucket.

use std::time::{Duration, Instant};

use clap::Args;
use futures::{StreamExt, TryStreamExt, future::try_join_all, stream};
use serde_json::{Value, json};
use tidemill_client::{Client, ErrorCode, v1};
use tidemill_offload::{Listed, Location, Store, StoreError};
use tidemill_types::{PartitionId, TopicId};
use tokio_util::sync::CancellationToken;

use super::{
    beside::{self, Bench, Beside, BesideArgs, PATIENCE},
    consume, ensure, pairs,
};
use crate::{
    commands::{
        connect::failed,
        offload::{StoreArgs, store_failed},
        table::json_text,
    },
    error::CliError,
};

const NAME: &str = "bench offload";
/// The baseline downloads ranges of this size, this many at once.
const RANGE_BYTES: u64 = 8 << 20;
const PARALLEL_RANGES: usize = 8;

/// Flags of `bench offload`.
#[derive(Clone, Debug, Args)]
pub(crate) struct OffloadArgs {
    /// Number of times to fill, upload and read a temporary topic with one partition.
    #[arg(long, default_value_t = 3, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=100))]
    rounds: u32,
    /// Number of records in the topic. They should fit into one ledger.
    #[arg(long, default_value_t = 8_000_000, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    records: u64,
    /// Number of consumers that each read the whole topic, at the same time.
    #[arg(long, default_value_t = 1, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1_000))]
    readers: u32,
    #[command(flatten)]
    store: StoreArgs,
    #[command(flatten)]
    beside: BesideArgs,
    /// Print the report as JSON.
    #[arg(long)]
    json: bool,
}

/// Rates of one round, in MB per second.
struct Round {
    upload: f64,
    read: f64,
    download: f64,
}

/// Runs it; the report as text or JSON.
pub(super) async fn run(
    args: &OffloadArgs,
    client: &Client,
    stop: &CancellationToken,
) -> Result<String, CliError> {
    let admin = client.admin();
    let url =
        admin.offload_status().await.map_err(|e| failed(&e))?.map(|status| status.url).unwrap_or_default();
    let location: Location = url.parse().map_err(|_| {
        CliError::new(NAME, "the cluster has no bucket", ErrorCode::Unsupported)
            .help("start it with --offload")
    })?;
    let store = args.store.open(&location)?;
    store.owner().await.map_err(|e| store_failed(&location, &e))?;
    let bench = Bench { name: NAME, client, stop };
    let mut beside = Beside::new(&bench, &args.beside).await?;
    let mut rounds = Vec::new();
    for _ in 0..args.rounds {
        let name = format!("tidemill-bench-offload-{}", uuid::Uuid::new_v4().simple());
        let config = [("local.retention.ms".to_owned(), "0".to_owned())];
        let topic = admin.create_topic(&name, 1, config, false).await.map_err(|e| failed(&e))?;
        let measured = round(args, &bench, &mut beside, &topic, (&store, &location)).await;
        let deleted = admin.delete_topic(&name).await;
        rounds.push(measured?);
        deleted.map_err(|e| failed(&e))?;
    }
    let median = |of: fn(&Round) -> f64| pairs::median(rounds.iter().map(of).collect());
    let mut report = json!({
        "bench": "offload",
        "settings": { "rounds": args.rounds, "records": args.records, "readers": args.readers },
        "uploadMBPerSecond": median(|r| r.upload),
        "readMBPerSecond": median(|r| r.read),
        "downloadMBPerSecond": median(|r| r.download),
        "readToDownloadRatio": median(|r| r.read / r.download),
    });
    beside.add_to(&mut report);
    if args.json { json_text(&report) } else { Ok(text(&report)) }
}

async fn round(
    args: &OffloadArgs,
    bench: &Bench<'_>,
    beside: &mut Beside<'_>,
    topic: &v1::Topic,
    (store, location): (&Store, &Location),
) -> Result<Round, CliError> {
    let (admin, name) = (bench.client.admin(), topic.name.as_str());
    ensure(bench.client, name, 1).await?;
    bench.write(&args.beside.fill(name, 1, args.records), bench.stop).await?;
    beside.calm().await?;
    let tiers_until = async |what: &str, done: fn(&v1::PartitionTiers) -> bool| {
        bench
            .until((PATIENCE, what), async || Ok(Some(admin.describe_tiers(name, 0).await?).filter(done)))
            .await
    };
    let uploading = async {
        let begin = Instant::now();
        let before = admin.offload_partition(name, 0).await.map_err(|e| failed(&e))?.offloaded_bytes;
        let after = tiers_until("the upload did not finish", |t| t.offloaded_end >= t.high_watermark).await?;
        Ok(rate(after.offloaded_bytes.saturating_sub(before), begin.elapsed()))
    };
    let short = "the upload finished before write latency could be measured; increase --records";
    let upload = beside.during(short, uploading).await?;
    let bytes = tiers_until("the bookies kept the records", |t| t.local_start >= t.high_watermark)
        .await?
        .offloaded_bytes;

    let begin = Instant::now();
    try_join_all((0..args.readers).map(|_| consume::everything(bench.client, name, bench.stop))).await?;
    let read = rate(bytes, begin.elapsed());
    let partition = PartitionId { topic: TopicId(topic.id), index: 0 };
    let download = download(store, partition).await.map_err(|e| store_failed(location, &e))?;
    Ok(Round { upload, read, download })
}

/// The rate of plain ranged requests for the same objects.
async fn download(store: &Store, partition: PartitionId) -> Result<f64, StoreError> {
    let objects: Vec<Listed> = store.list(Some(partition)).try_collect().await?;
    let ranges = objects.iter().flat_map(|o| {
        (0..o.size.div_ceil(RANGE_BYTES))
            .map(move |n| (o.key, n * RANGE_BYTES..o.size.min((n + 1) * RANGE_BYTES)))
    });
    let begin = Instant::now();
    let downloads =
        stream::iter(ranges).map(|(key, range)| store.download(key, range)).buffer_unordered(PARALLEL_RANGES);
    let bytes = downloads.try_fold(0u64, |sum, bytes| async move { Ok(sum + bytes.len() as u64) }).await?;
    Ok(rate(bytes, begin.elapsed()))
}

fn rate(bytes: u64, took: Duration) -> f64 {
    bytes as f64 / 1e6 / took.as_secs_f64()
}

fn text(report: &Value) -> String {
    let figure = |key: &str| report[key].as_f64().unwrap_or_default();
    format!(
        "bench offload: upload {:.0} MB/s; cold read {:.0} MB/s per consumer, {:.0} % of plain ranged requests at {:.0} MB/s\n",
        figure("uploadMBPerSecond"),
        figure("readMBPerSecond"),
        figure("readToDownloadRatio") * 100.0,
        figure("downloadMBPerSecond"),
    ) + &beside::text(report, "running upload")
}
