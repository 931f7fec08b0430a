//! `POST /api/definitions`. It declares each definition as a client would, so repeating an import is harmless.

use futures::future::{BoxFuture, join_all};
use serde_json::Value;
use tidemill_amqp_wire::{Exception, ReplyCode, Table, methods::ExchangeDeclare};
use tidemill_broker_core::{
    Deadline,
    api::{
        QueueInfo,
        exchanges::{ExchangeName, ExchangeSpec},
        queue_keys::DECLARED_DURABLE,
    },
};
use tidemill_types::meta::Adoption;

use super::{
    differences,
    file::{BindingEntry, File, QueueEntry},
    policy::{self, ALTERNATE, Policy, QUEUE_ARGUMENTS},
    report::{Kind, Report},
};
use crate::{
    Topology, VirtualHost,
    arguments::{POLICY_ALTERNATE_KEY, compare_exchanges, declared_exchange, queue_declaration},
    exceptions::{exception, is_transient, precondition_failed},
    management::{
        CONCURRENCY, Call, TIMEOUT,
        error::{ApiError, Result},
    },
};

/// The arguments of a queue that have an effect, besides those that a policy can set.
const OWN_QUEUE_ARGUMENTS: [&str; 3] = ["x-queue-type", "x-max-priority", "x-single-active-consumer"];

/// A definition that exists now.
struct Imported {
    is_created: bool,
    /// Why parts of it were left out.
    skipped: Vec<String>,
    /// How it differs from the file, and what a policy has changed.
    changed: Vec<String>,
}

type Step<'a> = BoxFuture<'a, Result<Imported, Exception>>;

/// Definitions of one kind that are imported at once, each with its virtual host, its name and the position of its policy.
#[derive(Default)]
struct Batch<'a> {
    names: Vec<(&'a VirtualHost, String, Option<usize>)>,
    steps: Vec<Step<'a>>,
}

/// Whether an error concerns the cluster instead of one definition.
fn stops_import(error: &Exception) -> bool {
    is_transient(error) || matches!(error.code, ReplyCode::NotImplemented | ReplyCode::InternalError)
}

impl<'a> Batch<'a> {
    fn push(&mut self, vhost: &'a VirtualHost, name: String, policy: Option<usize>, step: Step<'a>) {
        self.names.push((vhost, name, policy));
        self.steps.push(step);
    }

    /// Marks the policies of the imported definitions in `is_used`.
    async fn run(self, kind: Kind, report: &mut Report, is_used: &mut [bool]) -> Result<()> {
        let outcomes = join_all(self.steps).await;
        for ((vhost, name, policy), outcome) in self.names.into_iter().zip(outcomes) {
            let reasons = match outcome {
                Ok(imported) => {
                    report.count(kind, imported.is_created);
                    if let Some(index) = policy {
                        is_used[index] = true;
                    }
                    for reason in &imported.changed {
                        report.change(kind.as_str(), vhost, &name, reason);
                    }
                    imported.skipped
                }
                Err(error) if stops_import(&error) => {
                    let (what, ApiError { status, reason }) =
                        (vhost.label(kind.as_str(), &name), error.into());
                    let advice = "What was imported before stays, so repeat the request";
                    return Err(ApiError::new(
                        status,
                        format!("the import stopped at {what}: {reason}. {advice}"),
                    ));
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
        drop(document);
        let mut is_used = vec![false; file.policies.len()];
        for chunk in file.exchanges.chunks(CONCURRENCY) {
            let mut batch = Batch::default();
            for (vhost, method) in chunk {
                let found = Policy::find(&file.policies, vhost, &method.exchange, &["all", "exchanges"]);
                let policy = found.map(|index| &file.policies[index]);
                batch.push(vhost, method.exchange.clone(), found, exchange(call, vhost, method, policy));
            }
            batch.run(Kind::Exchange, &mut report, &mut is_used).await?;
        }
        for chunk in file.queues.chunks(CONCURRENCY) {
            let mut batch = Batch::default();
            for entry in chunk {
                let (name, own_type) = (&entry.method.queue, format!("{}_queues", entry.queue_type));
                let found =
                    Policy::find(&file.policies, &entry.vhost, name, &["all", "queues", own_type.as_str()]);
                let policy = found.map(|index| &file.policies[index]);
                batch.push(&entry.vhost, name.clone(), found, queue(call, entry, policy));
            }
            batch.run(Kind::Queue, &mut report, &mut is_used).await?;
        }
        for chunk in file.bindings.chunks(CONCURRENCY) {
            let mut batch = Batch::default();
            for entry in chunk {
                batch.push(&entry.vhost, entry.label(), None, binding(call, entry));
            }
            batch.run(Kind::Binding, &mut report, &mut is_used).await?;
        }
        for (Policy { vhost, name, .. }, is_used) in file.policies.iter().zip(is_used) {
            if is_used {
                report.change(
                    "policy",
                    vhost,
                    name,
                    "it was applied once, and only to the definitions in the file",
                );
            } else {
                report.skip(
                    "policy",
                    Some(vhost),
                    name,
                    "it applies to no queue or exchange that was imported",
                );
            }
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

    /// `applied` has the settings that the policy has changed.
    fn with_policy(
        mut self,
        policy: &Policy,
        applied: Result<Vec<String>, Exception>,
    ) -> Result<Self, Exception> {
        match applied {
            Ok(settings) if settings.is_empty() || self.is_created => {}
            Ok(settings) => {
                self.changed.push(format!(
                    "it existed, and policy '{}' has set {}",
                    policy.name,
                    settings.join(", ")
                ));
            }
            Err(error) if stops_import(&error) => return Err(error),
            Err(error) => {
                self.skipped.push(format!("policy '{}' was not applied: {}", policy.name, error.text));
            }
        }
        Ok(self)
    }
}

fn exchange<'a>(
    call: Call<'a>,
    vhost: &'a VirtualHost,
    method: &'a ExchangeDeclare,
    policy: Option<&'a Policy>,
) -> Step<'a> {
    Box::pin(async move {
        let ctx = call.ctx.with_deadline(Deadline::within(TIMEOUT));
        let topology = Topology { broker: call.broker, vhost, ctx: &ctx };
        let is_created = topology.declare_exchange(method).await?;
        let mut imported = Imported::new(
            is_created,
            &method.arguments,
            &[
                &[ALTERNATE, "x-delayed-type", crate::arguments::ON_REFUSAL_ARGUMENT],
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
        let (Some(policy), None) = (policy, method.arguments.get(ALTERNATE)) else { return Ok(imported) };
        let Some(alternate) = &policy.alternate else { return Ok(imported) };
        let applied = set_alternate(topology, &method.exchange, alternate).await;
        imported.with_policy(policy, applied)
    })
}

/// Gives an exchange an alternate that its declarations do not repeat.
async fn set_alternate(
    topology: Topology<'_>,
    name: &str,
    alternate: &str,
) -> Result<Vec<String>, Exception> {
    let Topology { broker, vhost, ctx } = topology;
    topology.provide_exchange(name).await?;
    let stored = vhost.exchange(name);
    let current =
        broker.exchanges().describe_exchange(ctx, &stored).await.map_err(|error| exception(&error))?.record;
    let (setting, alternate) =
        (format!("{ALTERNATE}={alternate}"), ExchangeName::new(&vhost.exchange(alternate)));
    let mut config = current.config.clone();
    config.alternate = Some(alternate.map_err(|error| precondition_failed(error.to_string()))?);
    if config == current.config {
        return Ok(Vec::new());
    }
    config.settings.set(POLICY_ALTERNATE_KEY, Some(true.to_string()));
    let (name, version) = (current.name.clone(), Some(current.version));
    let spec = ExchangeSpec { name, config, claim: None, adoption: Adoption::Fail, version };
    broker.exchanges().apply_exchange(ctx, spec, false).await.map_err(|error| exception(&error))?;
    Ok(vec![setting])
}

fn queue<'a>(call: Call<'a>, entry: &'a QueueEntry, policy: Option<&'a Policy>) -> Step<'a> {
    Box::pin(async move {
        let QueueEntry { vhost, method, queue_type } = entry;
        if !matches!(queue_type.as_str(), "classic" | "quorum") {
            return Err(precondition_failed(
                "only classic and quorum queues are supported; use a topic for a stream",
            ));
        }
        let defaults =
            policy.map(|policy| policy.defaults(method, queue_type == "quorum")).unwrap_or_default();
        if queue_declaration(vhost, method, &defaults)?.is_temporary() {
            return Err(precondition_failed("it would be a temporary queue, which its clients declare"));
        }
        let ctx = call.ctx.with_deadline(Deadline::within(TIMEOUT));
        let topology = Topology { broker: call.broker, vhost, ctx: &ctx };
        let (_, state) = topology.declare_queue(method, &defaults).await?;
        let mut imported =
            Imported::new(state.created, &method.arguments, &[&QUEUE_ARGUMENTS, &OWN_QUEUE_ARGUMENTS]);
        if state.info.settings.get(DECLARED_DURABLE).is_none() {
            if method.auto_delete || !method.arguments.0.is_empty() || !defaults.0.is_empty() {
                imported.skipped =
                    vec!["it was not created through AMQP, and keeps its own settings".to_owned()];
            }
            return Ok(imported);
        }
        imported.changed = differences::of_queue(entry, &defaults);
        let Some(policy) = policy else { return Ok(imported) };
        let applied = apply_policy(topology, entry, &defaults, &state.info).await;
        imported.with_policy(policy, applied)
    })
}

/// A new queue has most of the `defaults` already, and one that existed may have none.
async fn apply_policy(
    topology: Topology<'_>,
    entry: &QueueEntry,
    defaults: &Table,
    queue: &QueueInfo,
) -> Result<Vec<String>, Exception> {
    let changes = policy::changes((&entry.vhost, &entry.method), defaults, &queue.settings)?;
    if changes.is_empty() {
        return Ok(Vec::new());
    }
    let configured =
        topology.broker.queues().admin().configure_queue(topology.ctx, &queue.name, &changes).await;
    configured.map_err(|error| exception(&error))?;
    Ok(changes.iter().map(|(key, value)| format!("{key}={}", value.as_deref().unwrap_or("none"))).collect())
}

fn binding<'a>(call: Call<'a>, entry: &'a BindingEntry) -> Step<'a> {
    Box::pin(async move {
        let ctx = call.ctx.with_deadline(Deadline::within(TIMEOUT));
        let topology = Topology { broker: call.broker, vhost: &entry.vhost, ctx: &ctx };
        let is_created = topology.bind(entry.spec()).await?;
        Ok(Imported { is_created, skipped: Vec::new(), changed: Vec::new() })
    })
}
