//! `tidemill offload inspect`.

use clap::Args;
use futures::{StreamExt, TryStreamExt, stream};
use serde_json::json;
use tidemill_cli_common::{
    error::{CliError, Exit},
    global::Global,
    output, progress,
    store::{StoreArgs, store_failed},
    table::{self, Output, Row},
};
use tidemill_offload::{Listed, Location, ObjectInfo, ObjectKey, ObjectRef, Store, StoreError};
use tidemill_types::{ErrorCode, text::escape};

use super::dump;

/// Footers that are downloaded at once.
const CONCURRENCY: usize = 16;

/// `tidemill offload inspect`.
#[derive(Debug, Args)]
pub struct InspectArgs {
    /// The cluster's prefix, such as s3://bucket/prefix, or its folder.
    #[arg(value_name = "URL")]
    location: Location,
    /// Only this topic. [default: all topics]
    #[arg(long)]
    topic: Option<String>,
    /// Only this partition. [default: all partitions]
    #[arg(long, value_name = "N")]
    partition: Option<u32>,
    /// Print the records, one JSON object per line, instead of the ledgers.
    #[arg(long, conflicts_with = "output")]
    records: bool,
    /// With --records, also print the records of transactions that are aborted or whose commit is not in the bucket.
    #[arg(long, requires = "records")]
    uncommitted: bool,
    /// Output format.
    #[arg(long, short, value_enum, default_value = "table")]
    output: Output,
    #[command(flatten)]
    store: StoreArgs,
}

pub(super) async fn run(global: &Global, args: InspectArgs) -> Result<(), CliError> {
    let (store, location) = (args.store.open(&args.location)?, &args.location);
    let failed = |e: StoreError| store_failed(location, &e);
    let Some(cluster) = store.owner().await.map_err(failed)? else {
        let why = "no cluster has offloaded to this prefix";
        return Err(CliError::new(format!("inspect {location}"), why, ErrorCode::InvalidArgument)
            .exit(Exit::NotFound)
            .help("give the URL that the cluster had as --offload"));
    };
    let (ledgers, damaged) = ledgers(&store, &args).await.map_err(failed)?;
    if let Some(topic) = args.topic.as_ref().filter(|_| ledgers.is_empty() && damaged.is_empty()) {
        let why = format!(
            "there is no ledger of topic {topic:?}{}",
            args.partition.map_or("", |_| " in that partition")
        );
        return Err(CliError::new(format!("inspect {location}"), why, ErrorCode::UnknownTopic));
    }
    if args.records {
        dump::records(&store, location, &ledgers, args.uncommitted).await?;
    } else {
        if !global.quiet {
            let catalog = store.latest_catalog().await.map_err(failed)?;
            let catalog = catalog.map_or_else(|| "none".to_owned(), |key| progress::time(key.created_ms));
            let bytes = progress::bytes(ledgers.iter().map(|(_, object)| object.size).sum());
            output::note(&format!(
                "cluster {cluster}: {} ledgers, {bytes}; newest catalog: {catalog}",
                ledgers.len()
            ));
        }
        let heads = ["TOPIC", "PARTITION", "LEDGER", "START", "END", "SIZE"];
        table::print(args.output, &heads, &["KEY"], ledgers.iter().map(row).collect())?;
    }
    if damaged.is_empty() {
        return Ok(());
    }
    Err(CliError::new(format!("inspect {location}"), "some objects cannot be read", ErrorCode::Corrupt)
        .list(&damaged))
}

/// The selected ledgers in order of topic, partition and offset, and the errors of damaged objects.
async fn ledgers(
    store: &Store,
    args: &InspectArgs,
) -> Result<(Vec<(ObjectInfo, ObjectRef)>, Vec<String>), StoreError> {
    let mut listed: Vec<Listed> = store.list(None).try_collect().await?;
    listed.retain(|l| {
        matches!(l.key, ObjectKey::Ledger { .. })
            && args.partition.is_none_or(|p| p == l.key.partition().index)
    });
    listed.sort_by_key(|l| l.key);
    let (mut found, mut damaged) = (Vec::new(), Vec::new());
    for of_topic in listed.chunk_by(|a, b| a.key.partition().topic == b.key.partition().topic) {
        let mut footers = stream::iter(of_topic).map(|l| store.inspect(l.key, l.size)).buffered(CONCURRENCY);
        while let Some(footer) = footers.next().await {
            match footer {
                Ok((info, _)) if args.topic.as_ref().is_some_and(|topic| *topic != info.ledger.topic) => {
                    break;
                }
                Ok(ledger) => found.push(ledger),
                // A running cluster deleted it after the listing.
                Err(StoreError::NotFound(_)) => {}
                Err(e @ StoreError::Corrupt { .. }) => damaged.push(e.to_string()),
                Err(e) => return Err(e),
            }
        }
    }
    // Of two ledgers with the same start, the newer one is the result of a compaction.
    found.sort_by_key(|(ObjectInfo { ledger: l, .. }, _)| {
        (l.topic.clone(), l.partition, l.base_offset, std::cmp::Reverse(l.ledger))
    });
    Ok((found, damaged))
}

fn row((info, object): &(ObjectInfo, ObjectRef)) -> Row {
    let (l, key) = (&info.ledger, info.ledger.key().to_string());
    let end = l.base_offset.0.saturating_add_unsigned(l.records);
    Row {
        name: key.clone(),
        columns: vec![
            escape(&l.topic).to_string(),
            l.partition.index.to_string(),
            l.ledger.to_string(),
            l.base_offset.to_string(),
            end.to_string(),
            progress::bytes(object.size),
        ],
        json: json!({
            "topic": l.topic, "topicId": l.partition.topic.0, "partition": l.partition.index, "ledger": l.ledger.0,
            "startOffset": l.base_offset.0, "endOffset": end, "bytes": object.size, "key": key,
        }),
        wide: vec![key],
    }
}
