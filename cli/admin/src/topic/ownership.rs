//! `topic alter` on a topic that a Kubernetes Topic, a manifest or a mirror manages.

use tidemill_cli_common::error::CliError;
use tidemill_client::{Client, ErrorCode, v1};
use tidemill_types::mirror::MIRROR_STATE;

/// Returns the warnings to print after the change.
///
/// # Errors
/// The change adds partitions to a Kubernetes Topic's topic and is not forced. Partitions cannot be removed, so the
/// operator could not undo it.
pub(super) async fn check(
    client: &Client,
    name: &str,
    partitions: Option<u32>,
    changes_config: bool,
    force: bool,
) -> Result<Vec<String>, CliError> {
    let Some(v1::TopicState { claim, partitions: current, config, .. }) =
        super::state::find(client, name).await?
    else {
        return Ok(Vec::new());
    };
    let Some(claim) = claim else {
        let is_mirroring = config.get(MIRROR_STATE).is_some_and(|state| state == "mirroring");
        let warning = format!(
            "warning: topic {name} is a mirror topic; until it is promoted, the mirror reverts changes to its cleanup, \
             retention, size and timestamp settings"
        );
        return Ok(if changes_config && is_mirroring { vec![warning] } else { Vec::new() });
    };
    let in_kubernetes = !tidemill_crd::plan::is_manifest_uid(&claim.uid);
    let (source, reverts) = if in_kubernetes {
        ("the Kubernetes object", "the operator")
    } else {
        ("the manifest", "the next `tidemill apply`")
    };
    let owner = format!("{source} {}", claim.owner);
    let mut warnings = Vec::new();
    if let Some(partitions) = partitions.filter(|wanted| *wanted > current) {
        if in_kubernetes && !force {
            let why = format!(
                "it is managed by {owner}, which would stall because partitions cannot be removed again"
            );
            return Err(CliError::new(
                format!("add partitions to topic {name}"),
                why,
                ErrorCode::TopicClaimed,
            )
            .help("raise spec.partitions of that object instead, or add --force"));
        }
        warnings
            .push(format!("warning: {owner} is rejected until you set its spec.partitions to {partitions}"));
    }
    if changes_config {
        warnings.push(format!(
            "warning: topic {name} is managed by {owner}; {reverts} will revert this configuration change"
        ));
    }
    Ok(warnings)
}
