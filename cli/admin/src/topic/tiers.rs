//! `tidemill topic offload`, and the tiers in `topic describe`.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use futures::{StreamExt, TryStreamExt, stream};
use serde_json::{Value, json};
use tidemill_cli_common::{
    error::CliError,
    global::Global,
    output,
    progress::{self, Progress},
    table::{self, Output},
};
use tidemill_client::{Client, ClientError, v1};
use tidemill_types::{ErrorCode, health::HealthReason};

/// Partitions that are asked at once.
const CONCURRENCY: usize = 16;
/// `describe` shows no more partitions than this.
const MAX_DESCRIBED: usize = 256;
/// How long `describe` waits for a partition's owner.
const OWNER_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// A partition with its tiers, unless its owner did not respond.
pub(super) type Row = (u32, Option<v1::PartitionTiers>);

/// Empty if the cluster has no bucket.
pub(super) async fn of(client: &Client, topic: &v1::Topic) -> Vec<Row> {
    let admin = client.admin();
    // The rest of the description does not need the metadata quorum, so it is shown even if this fails.
    if !matches!(tokio::time::timeout(OWNER_TIMEOUT, admin.offload_status()).await, Ok(Ok(Some(_)))) {
        return Vec::new();
    }
    let one = async |index| {
        let tiers = tokio::time::timeout(OWNER_TIMEOUT, admin.describe_tiers(&topic.name, index)).await;
        (index, tiers.ok().and_then(Result::ok))
    };
    stream::iter(topic.partitions.iter().take(MAX_DESCRIBED))
        .map(|p| one(p.index))
        .buffered(CONCURRENCY)
        .collect()
        .await
}

pub(super) fn text(rows: &[Row]) -> String {
    let range = |from: i64, to: i64| if from < to { format!("{from}-{}", to - 1) } else { "-".to_owned() };
    let cells = rows.iter().map(|(index, tiers)| {
        let known = tiers.as_ref().map(|t| {
            [
                range(t.log_start, t.offloaded_end),
                progress::bytes(t.offloaded_bytes),
                range(t.local_start, t.high_watermark),
                progress::bytes(t.local_bytes),
                progress::bytes(t.pending_bytes),
            ]
        });
        std::iter::once(index.to_string())
            .chain(known.unwrap_or_else(|| ["?"; 5].map(str::to_owned)))
            .collect()
    });
    let heads = ["PARTITION", "BUCKET OFFSETS", "BUCKET SIZE", "LOCAL OFFSETS", "LOCAL SIZE", "TO UPLOAD"];
    let mut text = table::columns(&heads, cells.collect());
    if let Some((index, error)) = first_error(rows) {
        text += &format!("the last upload of partition {index} failed: {error}\n");
    }
    text
}

/// The section of `topic describe`.
pub(super) fn section(rows: &[Row]) -> String {
    match rows.len() {
        0 => String::new(),
        MAX_DESCRIBED => format!("\n{}(the first {MAX_DESCRIBED} partitions)\n", text(rows)),
        _ => format!("\n{}", text(rows)),
    }
}

fn first_error(rows: &[Row]) -> Option<(u32, &str)> {
    rows.iter()
        .find_map(|(index, t)| Some((*index, t.as_ref().filter(|t| !t.error.is_empty())?.error.as_str())))
}

pub(super) fn json(rows: &[Row]) -> Value {
    let one = |(index, tiers): &Row| match tiers {
        None => json!({ "partition": index }),
        Some(t) => json!({
            "partition": index,
            "logStart": t.log_start,
            "offloadedEnd": t.offloaded_end,
            "offloadedBytes": t.offloaded_bytes,
            "localStart": t.local_start,
            "highWatermark": t.high_watermark,
            "localBytes": t.local_bytes,
            "pendingBytes": t.pending_bytes,
            "error": (!t.error.is_empty()).then_some(&t.error),
        }),
    };
    rows.iter().map(one).collect()
}

/// Starts the upload of everything in a topic. With `wait`, it returns when that and a new recovery point are in the bucket.
pub(super) async fn offload(
    global: &Global,
    client: &Client,
    name: &str,
    wait: bool,
    form: Output,
) -> Result<(), CliError> {
    let admin = client.admin();
    let topic = super::state::existing(client, name).await?;
    let requests = stream::iter(&topic.partitions).map(|p| admin.offload_partition(name, p.index));
    let mut tiers: Vec<_> = requests.buffered(CONCURRENCY).try_collect().await?;
    if wait {
        wait_for_uploads(global, client, name, &mut tiers).await?;
        wait_for_recovery_point(client).await?;
    } else if !global.quiet {
        output::note(&format!("the upload has started; `tidemill topic describe {name}` shows its progress"));
    }
    let rows: Vec<Row> = (0..).zip(tiers.into_iter().map(Some)).collect();
    table::object(form, name, &text(&rows), &json!({ "name": name, "tiers": json(&rows) }))
}

/// A recovery point also needs the new records of all other topics. This waits for their uploads until the point has stalled.
async fn wait_for_recovery_point(client: &Client) -> Result<(), CliError> {
    let (admin, began, mut before) = (client.admin(), Instant::now(), None);
    loop {
        // Each request starts a new recovery point, so the wait doubles until it is long enough for one.
        let Err(error) = admin.write_catalog_waiting(began.elapsed()).await else { return Ok(()) };
        // The reason has the number of offsets that are left.
        let status = admin.offload_status().await.ok().flatten();
        if status
            .as_ref()
            .is_some_and(|s| HealthReason::named(&s.reason) == Some(HealthReason::WaitingForBucket))
        {
            tokio::time::sleep(POLL_INTERVAL).await;
            continue;
        }
        let status = status.filter(|s| s.healthy && !s.recovery_point_stalled);
        let reason = status.map(|s| s.recovery_point_held_back_by).filter(|why| !why.is_empty());
        let may_pass = error.retryable || error.code == Some(ErrorCode::DeadlineExceeded);
        if !may_pass || !reason.as_deref().is_some_and(|why| is_under_way(why, before.as_deref())) {
            return Err(error.into());
        }
        before = reason;
    }
}

/// Whether a recovery point that is held back by `reason` is worth another wait. The reason counts only whole ledgers, so it
/// stays the same throughout a slow upload.
fn is_under_way(reason: &str, before: Option<&str>) -> bool {
    reason.contains("not uploaded yet") || Some(reason) != before
}

/// Waits for as long as the uploads work. It fails once they have had errors and no progress for `--timeout`.
async fn wait_for_uploads(
    global: &Global,
    client: &Client,
    name: &str,
    tiers: &mut [v1::PartitionTiers],
) -> Result<(), CliError> {
    let admin = client.admin();
    let targets: Vec<i64> = tiers.iter().map(|t| t.target.unwrap_or(t.high_watermark)).collect();
    let missing = |t: &v1::PartitionTiers, target: i64| u64::try_from(target - t.offloaded_end).unwrap_or(0);
    let left = |tiers: &[v1::PartitionTiers]| {
        tiers.iter().zip(&targets).map(|(t, end)| missing(t, *end)).sum::<u64>()
    };
    let (total, done) = (left(tiers), Arc::new(AtomicU64::new(0)));
    let _progress = Progress::counting(global, false, Some(total), done.clone());
    let mut last_good = Instant::now();
    while left(tiers) > 0 {
        tokio::time::sleep(POLL_INTERVAL).await;
        let unfinished =
            (0..).zip(tiers.iter_mut().zip(&targets)).filter(|(_, (t, end))| missing(t, **end) > 0);
        let admin = &admin;
        let polls = stream::iter(unfinished).map(|(index, (t, end))| async move {
            *t = admin.describe_tiers(name, index).await?;
            // Nothing is sealed, so a new owner has not heard of the request.
            if t.pending_bytes == 0 && missing(t, *end) > 0 {
                *t = admin.offload_partition(name, index).await?;
            }
            Ok::<_, ClientError>(Some(t.error.clone()).filter(|error| !error.is_empty()))
        });
        let errors: Vec<Option<String>> = polls.buffered(CONCURRENCY).try_collect().await?;
        let uploaded = total.saturating_sub(left(tiers));
        let advanced = done.swap(uploaded, Relaxed) < uploaded;
        let mut error = errors.into_iter().flatten().next();
        // Partitions attempt no upload while the cluster only reads the bucket, and so report no error.
        if !advanced && let Ok(Some(status)) = admin.offload_status().await {
            match HealthReason::named(&status.reason) {
                Some(HealthReason::WaitingForBucket) => error = None,
                Some(HealthReason::Drill) => {
                    return Err(CliError::new(
                        format!("offload {name}"),
                        status.error,
                        ErrorCode::WrongState,
                    ));
                }
                _ => error = error.or(Some(status.error).filter(|error| !error.is_empty())),
            }
        }
        match error {
            Some(error) if !advanced && last_good.elapsed() > global.timeout => {
                return Err(CliError::new(format!("offload {name}"), error, ErrorCode::NotReady)
                    .help("the records stay on the bookies, and the brokers keep retrying; see `tidemill cluster status`"));
            }
            Some(_) if !advanced => {}
            _ => last_good = Instant::now(),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use tidemill_metadata::NotSaved;

    use super::is_under_way;

    #[test]
    fn only_an_upload_is_awaited_while_the_reason_stays_the_same() {
        let uploading =
            NotSaved::Uploading { first: "busy/0".to_owned(), partitions: 1, offsets: 500 }.to_string();
        let rewritten = NotSaved::Rewritten("busy/0".to_owned()).to_string();
        assert!(is_under_way(&uploading, Some(uploading.as_str())));
        assert!(is_under_way(&rewritten, Some(uploading.as_str())));
        assert!(!is_under_way(&rewritten, Some(rewritten.as_str())));
    }
}
