//! `tidemill cluster health` and `tidemill version`.

use std::time::Duration;

use serde_json::json;
use tidemill_client::{Client, ClientConfig, ClientError, v1};

use super::{
    Output,
    connect::{self, failed},
    table,
};
use crate::{
    args::{Global, VERSION},
    error::{CliError, Exit},
};

/// How long `version` waits for a cluster.
const VERSION_TIMEOUT: Duration = Duration::from_secs(1);

fn problems(status: &v1::ClusterStatusResponse) -> Vec<String> {
    let mut problems = Vec::new();
    for voter in status.quorum.iter().filter(|m| m.voter && !m.reachable) {
        problems.push(format!("quorum member {} is unreachable", voter.address));
    }
    for bookie in status.members.iter().filter(|m| m.role == "bookie") {
        match (bookie.state.as_str(), bookie.live) {
            // The replicas of a lost bookie show as under-replicated ledgers until they are repaired.
            ("lost" | "retired", _) | ("rw" | "draining", true) => {}
            (_, false) => problems.push(format!("bookie {} is down", bookie.name)),
            ("ro", true) => problems.push(format!("bookie {} is read-only", bookie.name)),
            (state, true) => problems.push(format!("bookie {} is in state {state}", bookie.name)),
        }
    }
    if status.partitions_without_owner > 0 {
        problems.push(format!("{} partitions have no owner", status.partitions_without_owner));
    }
    if status.under_replicated > 0 {
        problems.push(format!("{} ledgers are under-replicated", status.under_replicated));
    }
    if let Some(offload) = status.offload.as_ref().filter(|offload| !offload.error.is_empty()) {
        problems.push(format!("the bucket is failing: {}", offload.error.replace('\n', " ")));
    }
    problems
}

pub(super) fn health(global: &Global, form: Output) -> Result<(), CliError> {
    connect::run(global, |client| async move {
        let problems = problems(&client.admin().cluster_status().await.map_err(|e| failed(&e))?);
        let verdict = if problems.is_empty() { "healthy" } else { "unhealthy" };
        let text: String = problems.iter().map(|problem| format!("  {problem}\n")).collect();
        let value = json!({ "healthy": problems.is_empty(), "problems": problems });
        table::object(form, verdict, &format!("{verdict}\n{text}"), &value)?;
        if problems.is_empty() { Ok(()) } else { Err(CliError::quiet(Exit::Failed)) }
    })
}

/// Succeeds without a cluster too.
pub(super) fn version(global: &Global, form: Output) -> Result<(), CliError> {
    let connect_to = global.connect_to.clone();
    let config =
        ClientConfig { timeout: VERSION_TIMEOUT, connect_to, ..ClientConfig::new(global.server.clone()) };
    let security = crate::security::of(global)?;
    connect::run_without_client(global, async {
        let ask = async {
            let client = Client::connect_with(config, security).await?;
            Ok::<_, ClientError>(
                client.control().get_feature_level(v1::GetFeatureLevelRequest::default()).await?.level,
            )
        };
        let level = ask.await;
        let cluster = match &level {
            Ok(level) => format!("feature level {level}"),
            Err(e) if !e.retryable => tidemill_types::text::escape(&e.to_string()).into_owned(),
            Err(_) => format!("no response from {}", global.server.join(",")),
        };
        let value = json!({
            "version": env!("CARGO_PKG_VERSION"),
            "commit": env!("TIDEMILL_COMMIT"),
            "featureLevel": tidemill_meta::FEATURE_LEVEL,
            "clusterFeatureLevel": level.ok(),
        });
        table::object(
            form,
            env!("CARGO_PKG_VERSION"),
            &format!("tidemill {}\ncluster: {cluster}\n", *VERSION),
            &value,
        )
    })
}
