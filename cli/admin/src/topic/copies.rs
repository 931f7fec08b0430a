//! More copies than there are bookies: that is allowed, because bookies come and go, and it is said.

use tidemill_cli_common::{error::CliError, output};
use tidemill_client::{Client, ErrorCode};

/// The copies that the user asks for by name; the last word counts.
pub(super) fn given(config: &[(String, String)]) -> Option<usize> {
    config.iter().rev().find(|(key, _)| key == "copies").and_then(|(_, value)| value.parse().ok())
}

/// Says so when there are fewer bookies than copies that were asked for.
pub(super) async fn warn(client: &Client, wanted: Option<usize>) -> Result<(), CliError> {
    let Some(wanted) = wanted else { return Ok(()) };
    let status = match client.admin().cluster_status().await {
        // Declaring a topic needs no grant on the cluster.
        Err(error) if error.code == Some(ErrorCode::PermissionDenied) => return Ok(()),
        status => status?,
    };
    let bookies = status.members.iter().filter(|m| m.role == "bookie" && m.live).count();
    if bookies < wanted {
        output::note(&format!(
            "warning: the replication factor is {wanted}, but only {bookies} bookies are live; records get {bookies} replicas until more bookies join"
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_word_counts() {
        let config = |all: &[(&str, &str)]| {
            given(&all.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect::<Vec<_>>())
        };
        assert_eq!(config(&[("copies", "3"), ("roll.ms", "9"), ("copies", "5")]), Some(5));
        assert_eq!(config(&[("roll.ms", "9")]), None);
        assert_eq!(config(&[("copies", "")]), None);
    }
}
