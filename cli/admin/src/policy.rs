//! `tidemill policy`, and the policies in the description of a queue or an exchange.

use std::collections::{BTreeMap, HashMap};

use clap::{Args, Subcommand};
use serde_json::{Value, json};
use tidemill_cli_common::{
    connect::{self, failed},
    error::CliError,
    global::Global,
    output,
    table::{self, Output, Row},
    values::key_value,
};
use tidemill_client::{Client, PolicyChange, Subcode, v1};
use tidemill_routing::{policy::host_namespace, scoped_name};
use tidemill_types::{
    policy::{ApplyTo, PolicyKey, PolicyKind, QueueType},
    text::escape,
};

use crate::{confirm::Confirm, newly_stopped::StoppedBefore};

/// Below `tidemill policy`.
#[derive(Debug, Subcommand)]
pub enum PolicyCommand {
    /// Create or replace a policy. It applies at once to the queues and exchanges that match, and to later ones.
    Set(SetArgs),
    /// List the policies and operator policies.
    List {
        /// Only those of this virtual host. [default: all]
        #[arg(long, value_name = "NAME")]
        vhost: Option<String>,
        /// Output format.
        #[arg(long, short, value_enum, default_value = "table")]
        output: Output,
    },
    /// Delete a policy. Its queues get the next one that matches. On a terminal, this asks for confirmation.
    Delete {
        /// The policy.
        #[command(flatten)]
        policy: PolicyName,
        /// Confirmation.
        #[command(flatten)]
        confirm: Confirm,
    },
}

/// Identifies a policy.
#[derive(Debug, Args)]
pub struct PolicyName {
    /// Policy name.
    name: String,
    /// Its virtual host.
    #[arg(long, value_name = "NAME", default_value = "/")]
    vhost: String,
    /// An operator policy, whose limits other policies cannot raise.
    #[arg(long)]
    operator: bool,
}

/// The arguments of `tidemill policy set`.
#[derive(Debug, Args)]
pub struct SetArgs {
    #[command(flatten)]
    policy: PolicyName,
    /// Regular expression for the names of queues and exchanges. It matches anywhere unless it is anchored.
    pattern: String,
    /// RabbitMQ's keys, such as dead-letter-exchange=dead or max-length=1000. Times are in milliseconds.
    #[arg(value_name = "KEY=VALUE", required = true, value_parser = key_value)]
    definition: Vec<(String, String)>,
    /// What it can match.
    #[arg(long, value_name = "KIND", default_value = "all", value_parser = ApplyTo::ALL.map(ApplyTo::as_str))]
    apply_to: String,
    /// Of the policies that match, only the one with the highest priority applies.
    #[arg(long, value_name = "N", default_value_t = 0, allow_negative_numbers = true)]
    priority: i32,
    /// Check the policy without storing it.
    #[arg(long)]
    dry_run: bool,
}

impl PolicyName {
    fn label(&self) -> String {
        format!("{} {}", PolicyKind::of(self.operator).as_str(), escape(&self.name))
    }

    fn message(self) -> v1::Policy {
        v1::Policy {
            virtual_host: self.vhost,
            name: self.name,
            operator_policy: self.operator,
            ..v1::Policy::default()
        }
    }
}

/// Runs `tidemill policy`.
pub fn run(global: &Global, command: PolicyCommand) -> Result<(), CliError> {
    connect::run(global, |client| execute(client, command))
}

fn warning(key: &PolicyKey, apply_to: &str) -> Option<String> {
    match key.types {
        [only] if matches!(apply_to, "all" | "queues") && *only != QueueType::Classic => {
            Some(format!("with {}, the policy matches only {} queues", key.name, only.as_str()))
        }
        _ => (!key.has_effect).then(|| format!("{} has no effect", key.name)),
    }
}

/// Warnings for names that may be misspelled. A policy can be set before they exist.
async fn missing_names(client: &Client, policy: &v1::Policy) -> Result<Vec<String>, CliError> {
    let (exchanges, host, mut warnings) = (client.exchanges(), &policy.virtual_host, Vec::new());
    let hosts = exchanges.policies().await?.virtual_hosts;
    if host != "/" && hosts.iter().all(|stored| stored.name != *host) {
        warnings
            .push(format!("virtual host {host:?} had no settings or policies before; check its spelling"));
    }
    let named = ["dead-letter-exchange", "alternate-exchange"].map(|key| policy.definition.get(key));
    for name in named.into_iter().flatten().filter(|name| !name.is_empty() && !name.starts_with("amq.")) {
        // Setting the policy reports any other error.
        let found = exchanges.describe(&scoped_name(host_namespace(host), name)).await;
        if found.is_err_and(|e| e.subcode() == Some(Subcode::UNKNOWN_EXCHANGE)) {
            warnings.push(format!("exchange {name:?} does not exist in virtual host {host:?}"));
        }
    }
    Ok(warnings)
}

async fn execute(client: Client, command: PolicyCommand) -> Result<(), CliError> {
    let exchanges = client.exchanges();
    match command {
        PolicyCommand::Set(SetArgs { policy, pattern, definition, apply_to, priority, dry_run }) => {
            output::warn(definition.iter().filter_map(|(key, _)| warning(PolicyKey::find(key)?, &apply_to)));
            let (label, definition) = (policy.label(), definition.into_iter().collect());
            let policy = v1::Policy { pattern, apply_to, priority, definition, ..policy.message() };
            let missing = missing_names(&client, &policy).await?;
            let stopped = StoppedBefore::read_if(!dry_run, &client).await;
            exchanges.change_policy(PolicyChange::Set(policy), dry_run).await.map_err(|e| {
                match failed(&e) {
                    error if error.why.contains("an integer") => {
                        error.help("times are in milliseconds, and sizes in bytes")
                    }
                    error => error,
                }
            })?;
            output::warn(missing);
            stopped.warn_of_new(&client).await;
            output::print(&format!("{label} set{}\n", if dry_run { " (dry run)" } else { "" }))
        }
        PolicyCommand::List { vhost, output } => {
            let mut all = exchanges.policies().await?.policies;
            all.retain(|policy| vhost.as_ref().is_none_or(|vhost| *vhost == policy.virtual_host));
            let heads = ["NAME", "VHOST", "KIND", "PATTERN", "APPLY-TO", "PRIORITY", "DEFINITION"];
            table::print(output, &heads, &["OWNER", "MANAGED-BY"], all.iter().map(row).collect())
        }
        PolicyCommand::Delete { policy, confirm } => {
            let (label, change) = (policy.label(), PolicyChange::Delete(policy.message()));
            if !exchanges.change_policy(change.clone(), true).await? {
                return Err(CliError::usage(change.to_string(), "it does not exist")
                    .help("`tidemill policy list` shows the policies"));
            }
            confirm
                .ask(format!("this deletes {label}, and its queues lose its limits and dead-letter exchange"))
                .await?;
            // A policy of a lower priority can set up routes instead.
            let stopped = StoppedBefore::read(&client).await;
            exchanges.change_policy(change, false).await?;
            stopped.warn_of_new(&client).await;
            output::print(&format!("{label} deleted\n"))
        }
    }
}

fn sorted(pairs: &HashMap<String, String>) -> BTreeMap<&String, &String> {
    pairs.iter().collect()
}

fn joined(pairs: &HashMap<String, String>) -> String {
    sorted(pairs).iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(" ")
}

pub(crate) fn non_empty(text: &str) -> Option<&str> {
    Some(text).filter(|text| !text.is_empty())
}

fn row(policy: &v1::Policy) -> Row {
    let kind = if policy.operator_policy { "operator" } else { "regular" };
    let (priority, definition) = (policy.priority.to_string(), joined(&policy.definition));
    let columns: [&str; 7] =
        [&policy.name, &policy.virtual_host, kind, &policy.pattern, &policy.apply_to, &priority, &definition];
    let wide = [crate::owner::user(policy.owner.as_ref()), non_empty(&policy.managed_by)];
    let mut json = json!({
        "name": policy.name,
        "vhost": policy.virtual_host,
        "operator": policy.operator_policy,
        "pattern": policy.pattern,
        "applyTo": policy.apply_to,
        "priority": policy.priority,
        "definition": sorted(&policy.definition),
        "managedBy": non_empty(&policy.managed_by),
    });
    crate::owner::add_to(&mut json, policy.owner.as_ref());
    Row {
        name: policy.name.clone(),
        columns: columns.map(str::to_owned).into(),
        wide: wide.map(|text| text.unwrap_or("-").to_owned()).into(),
        json,
    }
}

/// Adds the policies of a queue or an exchange to its object, if it has any.
pub(crate) fn add_to(object: &mut Value, applied: Option<&v1::AppliedPolicies>) {
    let Some(applied) = applied else { return };
    object["policy"] = json!(non_empty(&applied.policy));
    object["operatorPolicy"] = json!(non_empty(&applied.operator_policy));
    object["policyDefinition"] = json!(sorted(&applied.definition));
    object["policySettings"] = json!(sorted(&applied.settings));
}

/// The lines for the description of a queue or an exchange.
pub(crate) fn lines(applied: Option<&v1::AppliedPolicies>) -> String {
    let Some(applied) = applied else { return String::new() };
    let lines = [
        ("policy", &applied.policy),
        ("operator policy", &applied.operator_policy),
        ("policy definition", &joined(&applied.definition)),
        ("settings from policies", &joined(&applied.settings)),
    ];
    lines
        .iter()
        .filter_map(|(label, text)| Some(format!("{label}: {}\n", escape(non_empty(text)?))))
        .collect()
}
