//! `POST /api/definitions`. It leaves what exists as it is, so repeating an import is harmless.
//!
//! The order of the steps keeps messages safe even if the import ends after any of them:
//!
//! 1. The settings of virtual hosts, because they give new queues their type.
//! 2. Exchanges, queues, and the bindings that dead letters and unrouted messages need.
//! 3. Policies, in one step for each virtual host.
//! 4. The other bindings, so that they bring no message to a queue that lacks its policy.
//! 5. Users, so that no application logs in before the rest exists.

use futures::future::{BoxFuture, join_all};
use serde_json::Value;
use tidemill_amqp_wire::{Exception, ReplyCode};

use super::{
    dead_letters::DeadLetterPaths,
    file::{BindingEntry, File},
    known_bindings::KnownBindings,
    policy_set,
    report::{Kind, Report},
    steps::{self, Imported, Progress, Step},
    users::Users,
};
use crate::{
    VirtualHost,
    exceptions::is_transient,
    management::{
        CONCURRENCY, Call,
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

/// Whether an error concerns the cluster instead of one definition.
pub(super) fn stops_import(error: &Exception) -> bool {
    is_transient(error) || matches!(error.code, ReplyCode::NotImplemented | ReplyCode::InternalError)
}

/// The error of an import that cannot continue at the definition `what`.
pub(super) fn stopped(what: &str, error: Exception) -> ApiError {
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
            report.count(kind, vhost, name, imported.is_created);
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
pub(in crate::management) fn import<'a>(
    call: Call<'a>,
    selected: Option<&'a VirtualHost>,
    document: Value,
    dry_run: bool,
) -> BoxFuture<'a, Result<String>> {
    Box::pin(async move {
        let import = Import { call, dry_run };
        let mut report = Report::new(dry_run);
        let file = File::parse(&document, selected, &mut report)?;
        let users = selected.is_none().then_some(document).map(Users::parse).transpose()?;
        let mut progress = Progress::default();
        Box::pin(file.hosts.import_settings(import, &mut progress, &mut report)).await?;
        Box::pin(import.exchanges_and_queues(&file, &mut progress, &mut report)).await?;

        let known = Box::pin(KnownBindings::read(call, &file.bindings)).await?;
        let mut paths = Box::pin(DeadLetterPaths::read(call, &file)).await?;
        let (early, late): (Vec<&BindingEntry>, Vec<&BindingEntry>) =
            file.bindings.iter().partition(|entry| paths.includes(entry));
        let failed = Box::pin(import.bindings(&early, &known, &progress, &mut report)).await?;
        paths.note_outcome(&file, &progress, &early, &failed, &mut report);
        Box::pin(policy_set::import(import, &file.hosts, &paths, &mut report)).await?;
        Box::pin(import.bindings(&late, &known, &progress, &mut report)).await?;

        Box::pin(users.unwrap_or_default().import(import, &file.queues, &mut report)).await?;
        Ok(report.render())
    })
}

impl Import<'_> {
    async fn exchanges_and_queues(
        self,
        file: &File,
        progress: &mut Progress,
        report: &mut Report,
    ) -> Result<()> {
        for chunk in file.exchanges.chunks(CONCURRENCY) {
            let steps = chunk.iter().map(|(vhost, method)| steps::exchange(self, vhost, method)).collect();
            let outcomes = run(steps).await;
            for ((vhost, method), outcome) in chunk.iter().zip(outcomes) {
                if record((Kind::Exchange, vhost, &method.exchange), outcome, report)? {
                    progress.add_exchange(vhost, method);
                }
            }
        }
        for chunk in file.queues.chunks(CONCURRENCY) {
            let steps = chunk
                .iter()
                .map(|entry| steps::queue(self, entry, progress.queue_type(self, &entry.vhost)))
                .collect();
            let outcomes = run(steps).await;
            for (entry, outcome) in chunk.iter().zip(outcomes) {
                if record((Kind::Queue, &entry.vhost, &entry.method.queue), outcome, report)? {
                    progress.queues.insert(entry.stored_name());
                }
            }
        }
        Ok(())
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
