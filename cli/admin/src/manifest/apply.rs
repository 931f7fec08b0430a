//! `apply`.

use std::{path::PathBuf, time::Duration};

use futures::future::LocalBoxFuture;
use serde_json::json;
use tidemill_cli_common::{
    error::{CliError, Exit, code_at_end},
    output,
    table::{self, Output, Row},
};
use tidemill_client::Client;
use tidemill_types::ErrorCode;

use super::{
    bindings, cluster, exchanges, groups,
    kind::Kind,
    mirrors, observe, policies,
    read::{self, Manifest},
    read_only, schemas, take_over,
    topics::{self, Done},
    unbound_keys, users, warnings,
};
use crate::{confirm::Confirm, newly_stopped::StoppedBefore};

/// Applies what it can and reports refusals at the end, but applies nothing if a Schema is refused. Without `confirm`, it never asks.
pub(super) async fn apply(
    client: &Client,
    manifests: &[Manifest],
    dry_run: bool,
    wait: Duration,
    form: Output,
    confirm: Option<Confirm>,
) -> Result<(), CliError> {
    cluster::warn(manifests);
    if !dry_run {
        // A version cannot be taken back, and a topic that validates needs its schema.
        let mut refused = Box::pin(schemas::apply(client, manifests, true)).await?;
        refused.retain(|(_, done)| matches!(done, Done::Refused(..)));
        if !refused.is_empty() {
            print(&refused, dry_run, form)?;
            return refusals(&refused, true);
        }
    }
    let seen = observe::named(client, topics::names(manifests)).await?;
    let plans = topics::plans(manifests, &seen, false);
    warnings::of_patterns(manifests);
    Box::pin(warnings::of_topics(client, &plans, &seen)).await;
    Box::pin(warnings::of_queues(client, manifests, &plans)).await?;
    let mut group_plans = groups::Plans::default();
    if let Some(confirm) = confirm.filter(|confirm| !dry_run && confirm.is_needed()) {
        let mut lines = topics::irreversible(&plans, &seen);
        let (previewed, losses) = Box::pin(groups::preview(client, manifests)).await?;
        group_plans = previewed;
        lines.extend(losses);
        lines.extend(Box::pin(users::preview(client, manifests)).await);
        if let Some(last) = lines.pop() {
            output::warn(lines);
            confirm.ask(last).await?;
        }
    }
    if dry_run {
        output::warn(Box::pin(users::preview(client, manifests)).await);
    }
    let stopped = StoppedBefore::read_if(!dry_run && manifests.iter().any(may_have_routes), client).await;
    let mut done = Box::pin(policies::apply(client, manifests, dry_run)).await?;
    done.extend(Box::pin(schemas::apply(client, manifests, dry_run)).await?);
    done.extend(topics::apply(client, plans, dry_run, wait).await?);
    done.extend(groups::apply(client, manifests, group_plans, dry_run).await?);
    done.extend(Box::pin(exchanges::apply(client, manifests, dry_run)).await?);
    if !dry_run {
        Box::pin(read_only::wait(client, &done, &seen, wait)).await?;
    }
    // After the topics, because a resync needs its topic to be read-only.
    done.extend(Box::pin(mirrors::apply(client, manifests, dry_run)).await?);
    done.extend(users::apply(client, manifests, dry_run).await?);
    Box::pin(bindings::apply(client, &mut done, dry_run)).await?;
    if !dry_run {
        Box::pin(take_over::apply(client, &done)).await?;
    }
    stopped.warn_of_new(client).await;
    Box::pin(unbound_keys::warn(client, manifests)).await?;
    print(&done, dry_run, form)?;
    note_paused(&done);
    refusals(&done, dry_run)
}

/// Whether it can hold a policy, an alternate, dead-lettering or a binding.
fn may_have_routes(manifest: &Manifest) -> bool {
    matches!(manifest.kind(), Kind::Cluster | Kind::ConsumerGroup | Kind::Exchange)
        || manifest.desired_bindings().is_some_and(|desired| !desired.bindings.is_empty())
}

/// Names the objects that were skipped.
pub(super) fn note_paused(done: &[(&Manifest, Done)]) {
    for (m, _) in done.iter().filter(|(_, d)| *d == Done::Paused) {
        output::note(&format!("note: {} is paused and was skipped", m.full_name()));
    }
}

/// As `tidemill apply -f`, for `tidemill up -f`.
pub fn apply_files<'a>(client: &'a Client, files: &'a [PathBuf]) -> LocalBoxFuture<'a, Result<(), CliError>> {
    Box::pin(async move {
        let manifests = read::all(files, false, "default")?;
        apply(client, &manifests, false, Duration::from_secs(10), Output::Table, None).await
    })
}

fn word(done: &Done) -> Option<&'static str> {
    Some(match done {
        Done::Created => "created",
        Done::Configured(_) | Done::Undeleted => "configured",
        Done::Unchanged | Done::Paused => "unchanged",
        Done::Refused(..) => return None,
    })
}

/// One line per object, in kubectl's words.
fn print(done: &[(&Manifest, Done)], dry_run: bool, form: Output) -> Result<(), CliError> {
    let suffix = if dry_run { " (dry run)" } else { "" };
    if form == Output::Table || form == Output::Wide {
        let lines: String = done
            .iter()
            .filter_map(|(m, d)| word(d).map(|w| format!("{} {w}{suffix}\n", m.full_name())))
            .collect();
        output::print(&lines)?;
        for (m, _) in done.iter().filter(|(_, d)| *d == Done::Undeleted) {
            output::note(&format!("note: {} was restored with its records", m.full_name()));
        }
        return Ok(());
    }
    let rows = done
        .iter()
        .map(|(m, d)| {
            let (reason, message) = match d {
                Done::Refused(reason, message) => (Some(reason.clone()), Some(message.clone())),
                _ => (None, None),
            };
            let changes = if let Done::Configured(c) = d { c.clone() } else { Vec::new() };
            Row {
                name: m.full_name(),
                columns: Vec::new(),
                wide: Vec::new(),
                json: json!({
                    "kind": m.kind().full(),
                    "name": m.name,
                    "namespace": m.namespace,
                    "result": word(d).unwrap_or("refused"),
                    "dryRun": dry_run,
                    "changes": changes,
                    "reason": reason,
                    "message": message,
                }),
            }
        })
        .collect();
    table::print(form, &[], &[], rows)
}

/// All refusals in one error, with the exit code of the worst.
pub(super) fn refusals(done: &[(&Manifest, Done)], dry_run: bool) -> Result<(), CliError> {
    let refused: Vec<(&Manifest, &str, &str)> = done
        .iter()
        .filter_map(|(m, d)| match d {
            Done::Refused(reason, message) => Some((*m, reason.as_str(), message.as_str())),
            _ => None,
        })
        .collect();
    let Some((first, reason, message)) = refused.first() else { return Ok(()) };
    let kind = first.kind();
    let code = match *reason {
        "InvalidSpec" | "PartitionsShrink" | "UsedByQueue" => ErrorCode::InvalidArgument,
        "Unsupported" => ErrorCode::Unsupported,
        "Tombstoned" => ErrorCode::TopicTombstoned,
        "Conflict" if kind == Kind::ConsumerGroup => ErrorCode::GroupClaimed,
        "Conflict" if kind == Kind::User => ErrorCode::UserClaimed,
        "PermissionDenied" => ErrorCode::PermissionDenied,
        "WaitingForEmptyGroup" => ErrorCode::GroupNotEmpty,
        "WaitingForTopic" | "WaitingForExchange" | "WaitingForReference" => ErrorCode::UnknownTopic,
        "Conflict" | "Exists" => ErrorCode::TopicClaimed,
        "ReadOnly" | "DeletionProtected" | "LimitExceeded" | "Incompatible" | "Referenced" => {
            ErrorCode::WrongState
        }
        "NotEmpty" => ErrorCode::TopicNotEmpty,
        // A code that has no reason of its own is at the end of the message.
        "Refused" => code_at_end(message).unwrap_or(ErrorCode::QuorumUnavailable),
        _ => ErrorCode::QuorumUnavailable,
    };
    let exit = if refused.iter().any(|(_, r, _)| *r == "ClusterUnavailable") {
        Exit::Failed
    } else {
        Exit::Conflict
    };
    let lines: Vec<String> = refused
        .iter()
        .map(|(m, reason, message)| format!("{} ({}): {reason}: {message}", m.full_name(), m.at))
        .collect();
    let error = match &lines[..] {
        [one] => {
            let (what, why) = one.split_once(": ").unwrap_or(("apply", one));
            let why = why.strip_suffix(&format!(" ({})", code.wire())).unwrap_or(why);
            CliError::new(what, why, code)
        }
        many => CliError::new("manifests", format!("{} objects were rejected:", many.len()), code).list(many),
    };
    let help = match (dry_run, done.len() > refused.len()) {
        (true, _) => "nothing was changed; fix the cause and retry",
        (false, true) => "the other objects were processed; fix the cause and run the command again",
        (false, false) => "fix the cause and run the command again",
    };
    Err(error.exit(exit).help(help))
}
