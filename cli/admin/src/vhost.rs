//! `tidemill vhost`.

use clap::Subcommand;
use serde_json::json;
use tidemill_cli_common::{
    connect,
    error::CliError,
    global::Global,
    output,
    table::{self, OutputArgs, Row},
};
use tidemill_client::{Client, PolicyChange, v1};
use tidemill_types::{policy::QueueType, text::escape};

use crate::{confirm::Confirm, policy::non_empty};

/// Below `tidemill vhost`.
#[derive(Debug, Subcommand)]
pub enum VhostCommand {
    /// Store a virtual host, or change its settings.
    Set {
        /// Virtual host name.
        name: String,
        /// Type of a durable queue that is declared without one. [default: unchanged, or classic]
        #[arg(long, value_name = "TYPE", value_parser = QueueType::ALL.map(QueueType::as_str))]
        default_queue_type: Option<String>,
        /// Text without effect. [default: unchanged]
        #[arg(long, value_name = "TEXT")]
        description: Option<String>,
        /// Labels without effect. Comma-separated or repeated. [default: unchanged]
        #[arg(long, value_name = "TAG", value_delimiter = ',')]
        tags: Option<Vec<String>>,
    },
    /// List the stored virtual hosts. Clients can also use others.
    List(OutputArgs),
    /// Delete a virtual host's settings and policies. Its queues and exchanges stay. On a terminal, this asks for confirmation.
    Delete {
        /// Virtual host name.
        name: String,
        /// Confirmation.
        #[command(flatten)]
        confirm: Confirm,
    },
}

/// Runs `tidemill vhost`.
pub fn run(global: &Global, command: VhostCommand) -> Result<(), CliError> {
    connect::run(global, |client| execute(client, command))
}

async fn execute(client: Client, command: VhostCommand) -> Result<(), CliError> {
    let exchanges = client.exchanges();
    let stored = async || exchanges.policies().await.map(|all| all.virtual_hosts);
    match command {
        VhostCommand::Set { name, .. } if name.is_empty() => {
            Err(CliError::usage("set virtual host", "the name is empty")
                .help("the default virtual host is /"))
        }
        VhostCommand::Set { name, default_queue_type, description, tags } => {
            let old = stored().await?.into_iter().find(|host| host.name == name).unwrap_or_default();
            let host = v1::VirtualHost {
                name: name.clone(),
                description: description.unwrap_or(old.description),
                tags: tags.unwrap_or(old.tags).into_iter().filter(|tag| !tag.is_empty()).collect(),
                default_queue_type: default_queue_type.unwrap_or(old.default_queue_type),
                managed_by: String::new(),
            };
            exchanges.change_policy(PolicyChange::SetHost(host), false).await?;
            output::print(&format!("virtual host {} set\n", escape(&name)))
        }
        VhostCommand::List(OutputArgs { output }) => {
            let heads = ["NAME", "DEFAULT-QUEUE-TYPE", "TAGS", "DESCRIPTION"];
            table::print(output, &heads, &["MANAGED-BY"], stored().await?.iter().map(row).collect())
        }
        VhostCommand::Delete { name, confirm } => {
            let label = format!("virtual host {}", escape(&name));
            let change = PolicyChange::DeleteHost(v1::VirtualHost { name, ..v1::VirtualHost::default() });
            if !exchanges.change_policy(change.clone(), true).await? {
                return Err(CliError::usage(change.to_string(), "it is not stored")
                    .help("`tidemill vhost list` shows the virtual hosts"));
            }
            confirm.ask(format!("this deletes the settings and all policies of {label}")).await?;
            exchanges.change_policy(change, false).await?;
            output::print(&format!("{label} deleted\n"))
        }
    }
}

fn row(host: &v1::VirtualHost) -> Row {
    let cell = |text: &String| non_empty(text).unwrap_or("-").to_owned();
    Row {
        name: host.name.clone(),
        columns: [&host.name, &host.default_queue_type, &host.tags.join(","), &host.description]
            .map(cell)
            .into(),
        wide: vec![cell(&host.managed_by)],
        json: json!({
            "name": host.name,
            "defaultQueueType": host.default_queue_type,
            "tags": host.tags,
            "description": host.description,
            "managedBy": non_empty(&host.managed_by),
        }),
    }
}
