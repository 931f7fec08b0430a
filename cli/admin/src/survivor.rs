//! Takes a backup from one member of the quorum, running or stopped.

use std::{path::Path, time::Duration};

use tidemill_cli_common::{error::CliError, from::now_ms, output};
use tidemill_meta_client::{MetaClient, Unconfirmed};
use tidemill_metadata::State;
use tidemill_types::ErrorCode;

/// The state of the running member at `address`.
pub(crate) async fn running(quorum: &MetaClient, address: &str, quiet: bool) -> Result<State, CliError> {
    const WHAT: &str = "export the member's metadata";
    let (export, unconfirmed) = quorum.export_member(address).await.map_err(|e| {
        CliError::new(WHAT, e.to_string(), e.code())
            .help("name another member, or stop this one and pass its directory with --data-dir")
    })?;
    let state =
        State::decode(&export.bytes).map_err(|e| CliError::new(WHAT, e.to_string(), ErrorCode::Corrupt))?;
    if !quiet {
        output::note(&recency(state.wall_ms(), now_ms(), unconfirmed));
    }
    Ok(state)
}

/// The state of the stopped member whose data directory is `dir`.
pub(crate) fn stopped(dir: &Path, quiet: bool) -> Result<State, CliError> {
    let survivor = tidemill_meta::read_stopped(dir).map_err(|e| {
        let help = match e.code {
            ErrorCode::Conflict => {
                "use `tidemill admin metadata export FILE --member HOST:PORT` for a running member; \
                 for `tidemill up`, move the directory out of its --data-dir first"
            }
            _ => "name the data directory of another member, such as tidemill-data/meta-1, or use a backup",
        };
        CliError::new("read the member's metadata", e.why, e.code).help(help)
    })?;
    if !quiet {
        output::note(&recency(survivor.state.wall_ms(), now_ms(), survivor.unconfirmed));
    }
    Ok(survivor.state)
}

/// Says how recent a member's state is.
fn recency(state_ms: i64, now_ms: i64, unconfirmed: Unconfirmed) -> String {
    let seconds = u64::try_from(now_ms.saturating_sub(state_ms) / 1_000).unwrap_or(0);
    let age = humantime::format_duration(Duration::from_secs(seconds));
    let note = format!(
        "note: this member's metadata is {age} old; the quorum may have made later changes, so use the newest of the \
         surviving members and backups"
    );
    if unconfirmed == Unconfirmed::default() {
        return note;
    }
    let Unconfirmed { included, omitted } = unconfirmed;
    format!(
        "{note}\nnote: its last changes may not have been committed; changes of users included: {included}, other changes \
         omitted: {omitted}"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_note_gives_the_age_and_the_unconfirmed_changes() {
        let plain = recency(1_000, 91_500, Unconfirmed::default());
        assert!(plain.contains("is 1m 30s old") && !plain.contains("committed"), "{plain}");
        let ahead = recency(5_000, 1_000, Unconfirmed { included: 1, omitted: 2 });
        assert!(
            ahead.contains("is 0s old") && ahead.contains("included: 1, other changes omitted: 2"),
            "{ahead}"
        );
    }
}
