//! `tidemill tenant`.

mod describe;

use clap::{Args, Subcommand};
use serde_json::json;
use tidemill_cli_common::{
    connect::{self, failed},
    error::CliError,
    global::Global,
    output,
    patterns::Names,
    table::{self, Output, OutputArgs, Row},
};
use tidemill_client::{Client, v1};
use tidemill_types::{
    ErrorCode,
    tenant::rounded_size,
    units::{format_size, is_unlimited, parse_size},
};

use crate::confirm::Confirm;

const HEADS: [&str; 4] = ["NAME", "PARTITIONS", "QUEUES", "STORED"];

/// Below `tidemill tenant`.
#[derive(Debug, Subcommand)]
pub enum TenantCommand {
    /// Create a tenant, or change its names and limits. What you leave out stays as it is, and a new tenant has no limits.
    Set(SetArgs),
    /// List the tenants with their use and limits.
    List(OutputArgs),
    /// Show what a tenant, its topics and its users write, read and store.
    Describe {
        /// Tenant name.
        name: String,
        /// Output format.
        #[arg(long, short, value_enum, default_value = "table")]
        output: Output,
    },
    /// Delete a tenant's limits. Its topics and queues stay. On a terminal, this asks for confirmation.
    Delete {
        /// Tenant name.
        name: String,
        /// Confirmation.
        #[command(flatten)]
        confirm: Confirm,
    },
}

/// The arguments of `tidemill tenant set`.
#[derive(Debug, Args)]
pub struct SetArgs {
    /// Tenant name: 1 to 63 letters, digits and '.', '_' or '-'.
    name: String,
    /// Name of its topics and queues, or a prefix that ends in *. Comma-separated or repeated. They replace its
    /// current names, and a new tenant needs one. [default: unchanged]
    #[arg(long = "names", value_name = "PATTERN", value_delimiter = ',')]
    names: Vec<String>,
    /// Name or prefix of the users whose queues with generated names count as its own. Comma-separated or repeated. An
    /// empty value removes all. [default: unchanged]
    #[arg(long = "users", value_name = "PATTERN", value_delimiter = ',')]
    users: Vec<String>,
    /// Most partitions of all its topics, or unlimited. [default: unchanged]
    #[arg(long, value_name = "N", value_parser = count_limit)]
    max_partitions: Option<Limit>,
    /// Most queues, or unlimited. [default: unchanged]
    #[arg(long, value_name = "N", value_parser = count_limit)]
    max_queues: Option<Limit>,
    /// Size of one replica on the bookies at which its topics refuse new records, or unlimited. [default: unchanged]
    #[arg(long, value_name = "SIZE", value_parser = size_limit)]
    max_stored_bytes: Option<Limit>,
}

impl SetArgs {
    /// The tenant with these flags applied to its current state.
    fn applied_to(self, current: v1::Tenant) -> v1::Tenant {
        let users = if self.users.is_empty() {
            current.users
        } else {
            self.users.into_iter().filter(|user| !user.is_empty()).collect()
        };
        let (topics, queues) = if self.names.is_empty() {
            (current.topics, current.queues)
        } else {
            (self.names.clone(), self.names)
        };
        v1::Tenant {
            name: self.name,
            topics,
            queues,
            users,
            max_partitions: self.max_partitions.map_or(current.max_partitions, |limit| limit.0),
            max_queues: self.max_queues.map_or(current.max_queues, |limit| limit.0),
            max_stored_bytes: self.max_stored_bytes.map_or(current.max_stored_bytes, |limit| limit.0),
            managed: false,
        }
    }
}

/// The value of a limit's flag, which is `None` for "unlimited".
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Limit(Option<u64>);

fn count_limit(text: &str) -> Result<Limit, String> {
    if is_unlimited(text) {
        return Ok(Limit(None));
    }
    text.parse()
        .map(|count| Limit(Some(count)))
        .map_err(|_| "expected a whole number, or unlimited".to_owned())
}

fn size_limit(text: &str) -> Result<Limit, String> {
    if is_unlimited(text) {
        return Ok(Limit(None));
    }
    parse_size(text).map(|bytes| Limit(Some(bytes))).map_err(|e| format!("{e}, or unlimited"))
}

/// Runs `tidemill tenant`.
pub fn run(global: &Global, command: TenantCommand) -> Result<(), CliError> {
    connect::run(global, |client| execute(client, command))
}

async fn execute(client: Client, command: TenantCommand) -> Result<(), CliError> {
    let users = client.users();
    let find_and_warn_if_managed = async |name: &str| {
        let all = match users.list_tenants().await {
            // The change is then denied too, and the error and the audit log name it instead of this lookup.
            Err(e) if e.code == Some(ErrorCode::PermissionDenied) => Vec::new(),
            listed => listed?,
        };
        let found = all.into_iter().filter_map(|status| status.tenant).find(|tenant| tenant.name == name);
        if found.as_ref().is_some_and(|tenant| tenant.managed) {
            output::note(
                "the operator manages this tenant and will restore it: change the Cluster's delegation",
            );
        }
        Ok::<Option<v1::Tenant>, CliError>(found)
    };
    match command {
        TenantCommand::Set(args) => {
            let name = args.name.clone();
            let current = find_and_warn_if_managed(&name).await?;
            if current.is_none() && args.names.is_empty() {
                return Err(CliError::usage(format!("set tenant {name}"), "a new tenant needs --names"));
            }
            let tenant = args.applied_to(current.unwrap_or_default());
            Names::Topics.warn(&tenant.topics);
            Names::Users.warn(&tenant.users);
            users.apply_tenant(tenant).await.map_err(|e| {
                let mut error = failed(&e);
                error.why = error.why.replacen("invalid topics ", "invalid --names ", 1);
                error
            })?;
            output::print(&format!("tenant {name} set\n"))
        }
        TenantCommand::List(OutputArgs { output }) => {
            let rows = users.list_tenants().await?.into_iter().map(row).collect();
            table::print(output, &HEADS, &["TOPICS", "MANAGED"], rows)
        }
        TenantCommand::Describe { name, output } => describe::run(&client, &name, output).await,
        TenantCommand::Delete { name, confirm } => {
            find_and_warn_if_managed(&name).await?;
            confirm.ask(format!("this deletes tenant {name} and lifts its limits")).await?;
            if !users.delete_tenant(&name).await? {
                return Err(unknown_tenant("delete tenant", &name));
            }
            output::print(&format!("tenant {name} deleted\n"))
        }
    }
}

fn unknown_tenant(action: &'static str, name: &str) -> CliError {
    let error = CliError::usage(action, format!("tenant {name:?} does not exist"));
    error.help("`tidemill tenant list` shows the tenants")
}

fn row(status: v1::TenantStatus) -> Row {
    let tenant = status.tenant.unwrap_or_default();
    let cell = |used: String, limit: Option<String>| match limit {
        Some(limit) => format!("{used}/{limit}"),
        None => used,
    };
    let count = |used: u64, limit: Option<u64>| cell(used.to_string(), limit.map(|limit| limit.to_string()));
    Row {
        name: tenant.name.clone(),
        columns: vec![
            tenant.name.clone(),
            count(status.partitions, tenant.max_partitions),
            count(status.queues, tenant.max_queues),
            cell(rounded_size(status.stored_bytes), tenant.max_stored_bytes.map(format_size)),
        ],
        wide: vec![tenant.topics.join(","), tenant.managed.to_string()],
        json: json!({
            "name": tenant.name,
            "topics": tenant.topics,
            "queues": tenant.queues,
            "users": tenant.users,
            "managed": tenant.managed,
            "usage": {"partitions": status.partitions, "queues": status.queues, "storedBytes": status.stored_bytes},
            "limits": {"partitions": tenant.max_partitions, "queues": tenant.max_queues, "storedBytes": tenant.max_stored_bytes},
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_is_a_number_or_unlimited() {
        assert_eq!([count_limit("0"), count_limit("unlimited")], [Ok(Limit(Some(0))), Ok(Limit(None))]);
        assert_eq!([size_limit("1KiB"), size_limit("Unlimited")], [Ok(Limit(Some(1_024))), Ok(Limit(None))]);
        for refused in [count_limit("1.5"), size_limit("much")] {
            assert!(refused.unwrap_err().ends_with("or unlimited"));
        }
    }
}
