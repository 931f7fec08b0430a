//! `tidemill schema`.

mod check;
mod delete;
mod file;
pub(crate) mod generate;
pub(crate) mod import;
mod imports;
pub(crate) mod names;
mod offline;
mod register;
mod report;
pub(crate) mod resolve;
pub mod set;
mod settings;
pub(crate) mod show;

use clap::Subcommand;
use tidemill_cli_common::{connect, error::CliError, global::Global, table::Output};

/// Below `tidemill schema`.
#[derive(Debug, Subcommand)]
pub enum SchemaCommand {
    /// Register a schema file and the files that it imports. If one is incompatible, none is registered.
    Register(register::RegisterArgs),
    /// Check whether a change is compatible, with the cluster or with earlier files. Exit code 4 means that it is not.
    Check(check::CheckArgs),
    /// Print Schema manifests for a file and its imports. This needs no cluster.
    Manifest(generate::ManifestArgs),
    /// List the subjects.
    List {
        /// List only subjects that start with this. [default: all subjects]
        #[arg(long, value_name = "TEXT")]
        prefix: Option<String>,
        /// Also list soft-deleted subjects.
        #[arg(long)]
        deleted: bool,
        /// Output format.
        #[arg(long, short, value_enum, default_value = "table")]
        output: Output,
    },
    /// Show a subject's settings and versions.
    Describe {
        /// Subject name.
        #[arg(value_parser = names::subject)]
        subject: String,
        /// Output format.
        #[arg(long, short, value_enum, default_value = "table")]
        output: Output,
    },
    /// Print a schema's definition.
    Get(show::GetArgs),
    /// Show or change the compatibility level or the mode, of one subject or of all.
    Config(settings::ConfigArgs),
    /// Delete a subject or one version. Its records stay readable. On a terminal, this asks for confirmation.
    Delete(delete::DeleteArgs),
    /// Free the space of a permanently deleted schema. Its records become unreadable.
    Erase(delete::EraseArgs),
    /// Copy another registry with its ids. Exit code 4 means that something conflicts or is not supported.
    Import(Box<import::SchemaImportArgs>),
}

/// Runs `tidemill schema`.
pub fn run(global: &Global, command: SchemaCommand) -> Result<(), CliError> {
    match command {
        SchemaCommand::Register(args) => register::run(global, &args),
        SchemaCommand::Check(args) => check::run(global, &args),
        SchemaCommand::Manifest(args) => generate::run(&args),
        SchemaCommand::List { prefix, deleted, output } => {
            connect::run(global, |client| show::list(client, prefix.unwrap_or_default(), deleted, output))
        }
        SchemaCommand::Describe { subject, output } => {
            connect::run(global, |client| async move { show::describe(&client, &subject, output).await })
        }
        SchemaCommand::Get(args) => connect::run(global, |client| show::get(client, args)),
        SchemaCommand::Config(args) => connect::run(global, |client| settings::run(client, args)),
        SchemaCommand::Delete(args) => connect::run(global, |client| delete::run(client, args)),
        SchemaCommand::Erase(args) => delete::erase(global, &args),
        SchemaCommand::Import(args) => connect::run_without_client(global, import::run(global, *args)),
    }
}
