//! Finds the ends of a read that must be complete. An open transaction hides every later record, even one that is confirmed.

use std::time::Duration;

use tidemill_cli_common::{error::CliError, output, partitions::offsets};
use tidemill_client::{At, Client, ErrorCode, Isolation, TopicPartition};
use tokio::time::Instant;

const POLL: Duration = Duration::from_millis(100);
/// The transactions of a producer that commits continuously end sooner.
const NOTE_AFTER: Duration = Duration::from_secs(1);
/// Without progress. It outlasts a transaction's default timeout.
const TIMEOUT: Duration = Duration::from_secs(90);

/// Where the partitions end now. It returns once `client` can read up to there, which it can at once with `read_uncommitted`.
pub(crate) async fn stable_ends(
    client: &Client,
    partitions: &[TopicPartition],
) -> Result<Vec<Option<i64>>, CliError> {
    let ends = offsets(&client.with_isolation(Isolation::ReadUncommitted), partitions, At::Latest).await?;
    let (mut waits_at, mut since, mut is_noted) = (None, Instant::now(), false);
    loop {
        let stable = offsets(client, partitions, At::Latest).await?;
        let mut all = partitions.iter().zip(stable).zip(&ends);
        let Some(((partition, offset), _)) = all.find(|((_, stable), end)| stable < *end) else {
            return Ok(ends);
        };
        if waits_at.replace((partition, offset)) != Some((partition, offset)) {
            since = Instant::now();
        }
        let transaction =
            format!("a transaction is open in {partition} from offset {} on", offset.unwrap_or(0));
        if since.elapsed() >= TIMEOUT {
            return Err(CliError::new("read to the end", transaction, ErrorCode::DeadlineExceeded)
                .help("retry when it has ended, or find it with `tidemill transaction list` and abort it"));
        }
        if since.elapsed() >= NOTE_AFTER && !std::mem::replace(&mut is_noted, true) {
            output::note(&format!(
                "waiting, because {transaction}; `tidemill transaction list` shows its id"
            ));
        }
        tokio::time::sleep(POLL).await;
    }
}
