//! `POST /api/definitions`. It declares each definition as a client would, so repeating an import is harmless.

use futures::future::{BoxFuture, join_all};
use serde_json::Value;
use tidemill_amqp_wire::{Exception, ReplyCode, Table, methods::ExchangeDeclare};
use tidemill_broker_core::{
    Deadline,
    api::{policies::PolicyKey, queue_keys::DECLARED_DURABLE},
};
use tidemill_types::user::UserName;

use super::{
    differences,
    file::{BindingEntry, File, QueueEntry},
    report::{Kind, Report},
    users::Users,
};
use crate::{
    Topology, VirtualHost,
    arguments::{compare_exchanges, declared_exchange, queue_declaration},
    exceptions::{is_transient, precondition_failed},
    management::{
        CONCURRENCY, Call, TIMEOUT,
        error::{ApiError, Result},
    },
};

/// The arguments of a queue that have an effect, besides those that a policy can set.
const OWN_QUEUE_ARGUMENTS: [&str; 4] =
    ["x-queue-type", "x-stream-max-segment-size-bytes", "x-max-priority", "x-single-active-consumer"];

/// A definition that exists now.
struct Imported {
    is_created: bool,
    /// Why parts of it were left out.
    skipped: Vec<String>,
    /// How it differs from the file.
    changed: Vec<String>,
}

type Step<'a> = BoxFuture<'a, Result<Imported, Exception>>;

/// Definitions of one kind that are imported at once, each with its virtual host and its name.
#[derive(Default)]
struct Batch<'a> {
    names: Vec<(&'a VirtualHost, String)>,
    steps: Vec<Step<'a>>,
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

impl<'a> Batch<'a> {
    fn push(&mut self, vhost: &'a VirtualHost, name: String, step: Step<'a>) {
        self.names.push((vhost, name));
        self.steps.push(step);
    }

    async fn run(self, kind: Kind, report: &mut Report) -> Result<()> {
        let outcomes = join_all(self.steps).await;
        for ((vhost, name), outcome) in self.names.into_iter().zip(outcomes) {
            let reasons = match outcome {
                Ok(imported) => {
                    report.count(kind, imported.is_created);
                    for reason in &imported.changed {
                        report.change(kind.as_str(), vhost, &name, reason);
                    }
                    imported.skipped
                }
                Err(error) if stops_import(&error) => {
                    return Err(stopped(&vhost.label(kind.as_str(), &name), error));
                }
                Err(error) => vec![format!("not imported: {}", error.text)],
            };
            for reason in reasons {
                report.skip(kind.as_str(), Some(vhost), &name, &reason);
            }
        }
        // Definitions that are refused at once never wait.
        tokio::task::yield_now().await;
        Ok(())
    }
}

/// Imports `document`, into the virtual host `selected` if there is one, and returns the report.
pub(in crate::management) fn import<'a>(
    call: Call<'a>,
    selected: Option<&'a VirtualHost>,
    document: Value,
) -> BoxFuture<'a, Result<String>> {
    Box::pin(async move {
        let mut report = Report::default();
        let file = File::parse(&document, selected, &mut report)?;
        let users = selected.is_none().then_some(document).map(Users::parse).transpose()?;
        file.hosts.import(call, &mut report).await?;
        for chunk in file.exchanges.chunks(CONCURRENCY) {
            let mut batch = Batch::default();
            for (vhost, method) in chunk {
                batch.push(vhost, method.exchange.clone(), exchange(call, vhost, method));
            }
            batch.run(Kind::Exchange, &mut report).await?;
        }
        for chunk in file.queues.chunks(CONCURRENCY) {
            let mut batch = Batch::default();
            for entry in chunk {
                batch.push(&entry.vhost, entry.method.queue.clone(), queue(call, entry));
            }
            batch.run(Kind::Queue, &mut report).await?;
        }
        for chunk in file.bindings.chunks(CONCURRENCY) {
            let mut batch = Batch::default();
            for entry in chunk {
                batch.push(&entry.vhost, entry.label(), binding(call, entry));
            }
            batch.run(Kind::Binding, &mut report).await?;
        }
        // Last, so that no application logs in before its policies and bindings exist.
        users.unwrap_or_default().import(call, &file.queues, &mut report).await?;
        let caller = call.ctx.principal().profile().name;
        if UserName::new(&caller).is_ok() {
            let reason = "it owns the imported bindings, alternates and dead-letter routes, which stop if it is deleted or loses its grants";
            report.note_user(&caller, reason);
        }
        Ok(report.render())
    })
}

impl Imported {
    /// Reports the `arguments` that are in none of the lists of `effective` ones.
    fn new(is_created: bool, arguments: &Table, effective: &[&[&str]]) -> Self {
        let names = arguments.0.iter().map(|(name, _)| name.as_str());
        let ignored: Vec<&str> =
            names.filter(|name| !effective.iter().any(|list| list.contains(name))).collect();
        let reason =
            (!ignored.is_empty()).then(|| format!("these arguments have no effect: {}", ignored.join(", ")));
        Self { is_created, skipped: reason.into_iter().collect(), changed: Vec::new() }
    }
}

fn exchange<'a>(call: Call<'a>, vhost: &'a VirtualHost, method: &'a ExchangeDeclare) -> Step<'a> {
    Box::pin(async move {
        let ctx = call.ctx.with_deadline(Deadline::within(TIMEOUT));
        let topology = Topology { broker: call.broker, vhost, ctx: &ctx };
        let is_created = topology.declare_exchange(method).await?;
        let mut imported = Imported::new(
            is_created,
            &method.arguments,
            &[
                &["alternate-exchange", "x-delayed-type", crate::arguments::ON_REFUSAL_ARGUMENT],
                &crate::arguments::HASH_ARGUMENTS,
            ],
        );
        imported.changed = differences::common(vhost, &method.exchange, method.durable);
        // A declaration needs only the type of an exchange that a resource manages.
        if let Some(current) = call.broker.exchanges().find_exchange(&ctx, &vhost.exchange(&method.exchange))
            && let Err(difference) = compare_exchanges(vhost, method, &declared_exchange(&current).1)
        {
            imported.skipped.push(format!("it keeps its own configuration: {}", difference.text));
        }
        Ok(imported)
    })
}

fn queue<'a>(call: Call<'a>, entry: &'a QueueEntry) -> Step<'a> {
    Box::pin(async move {
        let QueueEntry { vhost, method, queue_type } = entry;
        let mut method = method.clone();
        let is_stream = queue_type == "stream";
        if !matches!(queue_type.as_str(), "classic" | "quorum") {
            method.arguments.insert("x-queue-type", queue_type.as_str().into());
        }
        if !is_stream && queue_declaration(vhost, &method)?.is_temporary() {
            return Err(precondition_failed("it would be a temporary queue, which its clients declare"));
        }
        let ctx = call.ctx.with_deadline(Deadline::within(TIMEOUT));
        let (_, state) = Topology { broker: call.broker, vhost, ctx: &ctx }.declare_queue(&method).await?;
        let is_policy_key =
            |name: &&str| name.strip_prefix("x-").and_then(PolicyKey::find).is_some_and(|key| key.has_effect);
        let shared: Vec<&str> =
            method.arguments.0.iter().map(|(name, _)| name.as_str()).filter(is_policy_key).collect();
        let mut imported = Imported::new(state.created, &method.arguments, &[&shared, &OWN_QUEUE_ARGUMENTS]);
        let has_type = state.info.declared_arguments().any(|(name, _)| name == "x-queue-type");
        if has_type || state.info.settings.get(DECLARED_DURABLE).is_some() {
            imported.changed = differences::of_queue(entry, has_type);
        } else if method.auto_delete || !method.arguments.0.is_empty() {
            imported.skipped = vec!["it was not created through AMQP, and keeps its own settings".to_owned()];
        }
        Ok(imported)
    })
}

fn binding<'a>(call: Call<'a>, entry: &'a BindingEntry) -> Step<'a> {
    Box::pin(async move {
        let ctx = call.ctx.with_deadline(Deadline::within(TIMEOUT));
        let topology = Topology { broker: call.broker, vhost: &entry.vhost, ctx: &ctx };
        let is_created = topology.bind(entry.spec()).await?;
        Ok(Imported { is_created, skipped: Vec::new(), changed: Vec::new() })
    })
}
