//! `POST /api/definitions`. It leaves what exists as it is, so repeating an import is harmless.
//!
//! The order of the steps keeps messages safe even if the import ends after any of them:
//!
//! 1. The settings of virtual hosts, because they give new queues their type.
//! 2. Exchanges, queues, and the bindings that dead letters and unrouted messages need. A new queue is left out if its
//!    limit would delete messages without something that the import skips.
//! 3. Policies, in one step for each virtual host.
//! 4. The other bindings, so that they bring no message to a queue that lacks its policy.
//! 5. Users, so that no application logs in before the rest exists.

use std::collections::{HashMap, HashSet};

use futures::future::join_all;
use serde_json::Value;
use tidemill_amqp_wire::{Exception, ReplyCode};
use tidemill_broker_core::{Deadline, api::policies::VirtualHostRecord};

use super::{
    dead_letters::DeadLetterPaths,
    file::{BindingEntry, File},
    known_bindings::KnownBindings,
    policy_set::{self, Refused},
    report::{Kind, Report},
    steps::{self, Imported, Progress, Step},
    unsafe_queues::{self, Assessed},
    users::Users,
};
use crate::{
    VirtualHost,
    exceptions::{is_transient, precondition_failed},
    management::{
        CONCURRENCY, Call, TIMEOUT,
        error::{ApiError, Result},
    },
};

/// One request to import a file.
#[derive(Clone, Copy)]
pub(super) struct Import<'a> {
    pub(super) call: Call<'a>,
    /// It only reports what it would do.
    pub(super) dry_run: bool,
}

/// A file, and what the cluster had before its queues, bindings and policies were imported.
pub(super) struct Plan<'a> {
    pub(super) file: &'a File,
    pub(super) stored_hosts: Vec<VirtualHostRecord>,
    known: KnownBindings,
}

/// Whether an error concerns the cluster instead of one definition.
pub(super) fn stops_import(error: &Exception) -> bool {
    is_transient(error) || matches!(error.code, ReplyCode::NotImplemented | ReplyCode::InternalError)
}

/// The error of an import that cannot continue at the definition `what`.
pub(super) fn stopped(what: &str, error: impl Into<ApiError>) -> ApiError {
    let ApiError { status, reason } = error.into();
    let advice = "What was imported before stays, so repeat the request";
    ApiError::new(status, format!("the import stopped at {what}: {reason}. {advice}"))
}

/// Adds the outcome of a step to the report, and returns whether the definition exists now.
fn record(
    (kind, vhost, name): (Kind, &VirtualHost, &str),
    outcome: Result<Imported, Exception>,
    report: &mut Report,
) -> Result<bool> {
    match outcome {
        Ok(imported) => {
            report.count(kind, Some(vhost), name, imported.is_created);
            for reason in &imported.changed {
                report.change(kind.as_str(), vhost, name, reason);
            }
            for reason in &imported.skipped {
                report.skip(kind.as_str(), Some(vhost), name, reason);
            }
            Ok(true)
        }
        Err(error) if stops_import(&error) => Err(stopped(&vhost.label(kind.as_str(), name), error)),
        Err(error) => {
            report.skip(kind.as_str(), Some(vhost), name, &format!("not imported: {}", error.text));
            Ok(false)
        }
    }
}

async fn run(steps: Vec<Step<'_>>) -> Vec<Result<Imported, Exception>> {
    // Definitions that exist or are refused at once never wait.
    tokio::task::yield_now().await;
    join_all(steps).await
}

/// Imports `document`, into the virtual host `selected` if there is one, and returns the report.
pub(in crate::management) async fn import(
    call: Call<'_>,
    selected: Option<&VirtualHost>,
    document: Value,
    dry_run: bool,
) -> Result<String> {
    let import = Import { call, dry_run };
    let mut report = Report::new(dry_run);
    let file = File::parse(&document, selected, &mut report)?;
    let users = selected.is_none().then_some(document).map(Users::parse).transpose()?;
    let mut progress = Progress::default();
    Box::pin(file.hosts.import_settings(import, &mut progress, &mut report)).await?;
    Box::pin(import.exchanges(&file, &mut progress, &mut report)).await?;

    let known = Box::pin(KnownBindings::read(call, &file.bindings)).await?;
    let ctx = call.ctx.with_deadline(Deadline::within(TIMEOUT));
    let stored_hosts = call.broker.policies().virtual_hosts(&ctx).await?;
    let plan = Plan { file: &file, stored_hosts, known };
    let mut paths = Box::pin(DeadLetterPaths::read(import, &plan, &progress)).await?;
    let withheld = Box::pin(unsafe_queues::to_withhold(import, &plan, &mut paths, &progress)).await?;
    Box::pin(import.queues(&file, &withheld, &mut progress, &mut report)).await?;
    let refused = Box::pin(import.routes_and_policies(&plan, &mut paths, &progress, &mut report)).await?;
    for Assessed { queue, gap, .. } in Box::pin(unsafe_queues::assess(&plan, &paths, &refused)).await {
        if let Some(gap) = gap.filter(|_| progress.queues.contains(&queue.vhost.queue(&queue.name))) {
            report.warn(&queue.vhost, &queue.name, &format!("its dead letters may be dropped: {gap}"));
        }
    }
    let late: Vec<&BindingEntry> = file.bindings.iter().filter(|entry| !paths.includes(entry)).collect();
    Box::pin(import.bindings(&late, &plan.known, &progress, &mut report)).await?;

    Box::pin(users.unwrap_or_default().import(import, &file.queues, &mut report)).await?;
    Ok(report.render())
}

impl Import<'_> {
    async fn exchanges(self, file: &File, progress: &mut Progress, report: &mut Report) -> Result<()> {
        for chunk in file.exchanges.chunks(CONCURRENCY) {
            let steps = chunk.iter().map(|(vhost, method)| steps::exchange(self, vhost, method)).collect();
            let outcomes = run(steps).await;
            for ((vhost, method), outcome) in chunk.iter().zip(outcomes) {
                if record((Kind::Exchange, vhost, &method.exchange), outcome, report)? {
                    progress.add_exchange(vhost, method);
                }
            }
        }
        Ok(())
    }

    /// Imports the queues except for the `withheld` ones, and returns the stored names of the new ones.
    pub(super) async fn queues(
        self,
        file: &File,
        withheld: &HashMap<String, String>,
        progress: &mut Progress,
        report: &mut Report,
    ) -> Result<HashSet<String>> {
        let mut new: HashSet<String> = HashSet::new();
        for chunk in file.queues.chunks(CONCURRENCY) {
            let mut steps: Vec<Step<'_>> = Vec::new();
            for entry in chunk {
                if let Some(reason) = withheld.get(&entry.stored_name()) {
                    steps.push(Box::pin(std::future::ready(Err(precondition_failed(reason.as_str())))));
                } else {
                    steps.push(steps::queue(self, entry, progress.queue_type(self, &entry.vhost)));
                }
            }
            let outcomes = run(steps).await;
            for (entry, outcome) in chunk.iter().zip(outcomes) {
                if outcome.as_ref().is_ok_and(|imported| imported.is_created) {
                    new.insert(entry.stored_name());
                }
                if record((Kind::Queue, &entry.vhost, &entry.method.queue), outcome, report)? {
                    progress.queues.insert(entry.stored_name());
                }
            }
        }
        Ok(new)
    }

    /// Imports the bindings that dead letters and unrouted messages need, and then the policies.
    pub(super) async fn routes_and_policies(
        self,
        plan: &Plan<'_>,
        paths: &mut DeadLetterPaths,
        progress: &Progress,
        report: &mut Report,
    ) -> Result<Refused> {
        let early: Vec<&BindingEntry> =
            plan.file.bindings.iter().filter(|entry| paths.includes(entry)).collect();
        let failed = Box::pin(self.bindings(&early, &plan.known, progress, report)).await?;
        paths.note_outcome(plan.file, progress, &early, &failed);
        Box::pin(policy_set::import(self, plan, paths, report)).await
    }

    /// Returns the bindings that were refused.
    async fn bindings<'b>(
        self,
        entries: &[&'b BindingEntry],
        known: &KnownBindings,
        progress: &Progress,
        report: &mut Report,
    ) -> Result<Vec<&'b BindingEntry>> {
        let mut failed: Vec<&BindingEntry> = Vec::new();
        for chunk in entries.chunks(CONCURRENCY) {
            let steps = chunk.iter().map(|entry| steps::binding(self, entry, known, progress)).collect();
            let outcomes = run(steps).await;
            for (entry, outcome) in chunk.iter().zip(outcomes) {
                if !record((Kind::Binding, &entry.vhost, &entry.label()), outcome, report)? {
                    failed.push(*entry);
                }
            }
        }
        Ok(failed)
    }
}
