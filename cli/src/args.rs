//! What can be typed.

use std::{path::PathBuf, sync::LazyLock};

use clap::{
    ArgMatches, Args, CommandFactory, FromArgMatches, Parser, Subcommand,
    error::{ContextKind, ContextValue, ErrorKind},
};
use clap_complete::Shell;
use tidemill_cli_admin::{
    admin, cluster, exchange, group, ledger, manifest, mirror, offload, policy, queue, schema, stats, tenant,
    top, topic, transaction, user, vhost,
};
use tidemill_cli_bench::BenchArgs;
use tidemill_cli_common::{error::CliError, global::Global, output, stored_name::VirtualHost, table::Output};
use tidemill_cli_records::{consume, copy, produce, publish, send, verify};

use crate::{
    roles::{self, RoleFlags},
    up::args::UpArgs,
};

/// Run and use a Tidemill cluster.
#[derive(Debug, Parser)]
#[command(
    name = "tidemill",
    version = VERSION.as_str(),
    about,
    propagate_version = true,
    subcommand_required = true,
    arg_required_else_help = true
)]
pub(crate) struct Cli {
    #[command(flatten)]
    pub(crate) global: Global,
    /// For `kubectl tidemill`, whose terminal this process cannot see.
    #[arg(long, hide = true, value_enum)]
    pub(crate) confirmations: Option<tidemill_cli_admin::confirm::Confirmations>,
    #[command(subcommand)]
    pub(crate) command: Command,
}

/// Version, commit (empty when it was built from no checkout), and the highest feature level that it knows.
pub(crate) static VERSION: LazyLock<String> = LazyLock::new(|| {
    let commit = match env!("TIDEMILL_COMMIT") {
        "" => String::new(),
        commit => format!("commit {commit}, "),
    };
    format!("{} ({commit}feature level {})", env!("CARGO_PKG_VERSION"), tidemill_meta::FEATURE_LEVEL)
});

/// The command line with the configuration keys of the roles as flags.
pub(crate) fn command() -> clap::Command {
    let command = Cli::command()
        .mut_subcommand("meta", roles::with_keys::<roles::meta::Meta>)
        .mut_subcommand("bookie", roles::with_keys::<roles::bookie::Bookie>)
        .mut_subcommand("broker", roles::with_keys::<roles::broker::Broker>);
    crate::help::complete(crate::choices::in_any_case(command))
}

/// What was typed; wrong usage ends the process with exit code 2. It warns about ambiguous values, and returns an error
/// for one that would be misread.
pub(crate) fn parse() -> Result<(Cli, ArgMatches), CliError> {
    let mut definition = command();
    let matches = definition
        .try_get_matches_from_mut(std::env::args_os())
        .unwrap_or_else(|error| with_server_tip(error).exit());
    output::warn(crate::ambiguous::check(&definition, &matches)?);
    match Cli::from_arg_matches(&matches) {
        Ok(cli) => Ok((cli, matches)),
        Err(e) => e.format(&mut command()).exit(),
    }
}

/// Users of Kafka's tools type their flag for the brokers' address.
fn with_server_tip(mut error: clap::Error) -> clap::Error {
    const KAFKA_FLAGS: [&str; 3] = ["--bootstrap-server", "--bootstrap-servers", "--broker-list"];
    const TIP: &str = "use --server with a broker's gRPC address (port 7450 by default), not its Kafka port";
    let Some(ContextValue::String(flag)) = error.get(ContextKind::InvalidArg) else { return error };
    if error.kind() == ErrorKind::UnknownArgument && KAFKA_FLAGS.contains(&flag.as_str()) {
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![TIP.into()]));
    }
    error
}

/// The commands.
#[derive(Debug, Subcommand)]
#[expect(clippy::large_enum_variant, reason = "a process parses one command")]
pub(crate) enum Command {
    /// Run a complete cluster on this machine, with its data in one directory.
    Up(UpArgs),
    /// Run a member of the metadata quorum.
    Meta(RoleFlags),
    /// Run a bookie (a storage node), or drain or inspect one.
    #[command(args_conflicts_with_subcommands = true)]
    Bookie(BookieArgs),
    /// Run a broker.
    Broker(RoleFlags),
    #[command(flatten)]
    Client(ClientCommand),
    /// Check a change of manifests, and say what it would do. It needs no cluster, but reads one that --server or a context names.
    /// The exit code is 0 if the change is safe, 1 if it destroys data or access, opens a Cluster or exposes an open one, and 2 if it
    /// is invalid or would be refused.
    Plan(tidemill_cli_plan::PlanArgs),
    /// Save clusters and their credentials under names, and choose the current one.
    #[command(subcommand)]
    Context(tidemill_cli_admin::context::ContextCommand),
    /// Print a shell completion script. In bash, zsh and fish it also completes the names of topics, groups, queues, exchanges, mirrors and subjects.
    Completion(CompletionArgs),
}

/// `tidemill bookie`.
#[derive(Debug, Args)]
pub(crate) struct BookieArgs {
    #[command(flatten)]
    pub(crate) role: RoleFlags,
    #[command(subcommand)]
    pub(crate) command: Option<BookieCommand>,
}

/// Below `tidemill bookie`.
#[derive(Debug, Subcommand)]
pub(crate) enum BookieCommand {
    /// Inspect the files of a stopped bookie: its identity, segments, ledgers and any corruption.
    Inspect {
        /// The bookie's data directories, comma-separated.
        #[arg(long, required = true, value_delimiter = ',')]
        data_dir: Vec<PathBuf>,
        /// Verify the checksums of every sealed segment, and exit with code 1 if any is corrupt.
        #[arg(long)]
        check: bool,
        /// Output format.
        #[arg(long, short, value_enum, default_value = "table")]
        output: Output,
    },
    /// Move a bookie's ledgers to the other bookies so that it can be removed.
    Drain {
        /// Name or UUID of the bookie.
        #[arg(value_name = "UUID|NAME")]
        bookie: String,
        /// Cancel the drain.
        #[arg(long)]
        undo: bool,
        /// Return immediately instead of waiting until the bookie is empty.
        #[arg(long, conflicts_with = "undo")]
        no_wait: bool,
    },
    /// Show a bookie's state and the ledgers that still depend on it.
    Describe {
        /// Name or UUID of the bookie.
        #[arg(value_name = "UUID|NAME")]
        bookie: String,
        /// Output format.
        #[arg(long, short, value_enum, default_value = "table")]
        output: Output,
    },
}

/// `tidemill completion`.
#[derive(Debug, Args)]
pub(crate) struct CompletionArgs {
    /// Shell to generate the script for.
    pub(super) shell: Shell,
    /// The words before the cursor. With them, the names that can follow are printed instead.
    #[arg(last = true, hide = true)]
    pub(super) words: Vec<String>,
}

/// Commands that talk to a cluster.
#[derive(Debug, Subcommand)]
pub(crate) enum ClientCommand {
    /// Create or update topics, groups, queues, exchanges, mirrors and users from manifests.
    Apply(manifest::ApplyArgs),
    /// Export objects as manifests with --export, or show which manifests manage them.
    Get(manifest::GetArgs),
    /// Delete the objects in manifests. A deleted topic can be restored with `apply` until it is purged. On a terminal, this asks for confirmation.
    Delete(manifest::DeleteArgs),
    /// Show what `apply` would change, and exit with code 1 if there are changes.
    Diff(manifest::DiffArgs),
    /// Create, list, describe, alter, truncate and delete topics.
    #[command(subcommand)]
    Topic(topic::TopicCommand),
    /// Write records to a topic, one per input line.
    Produce(produce::ProduceArgs),
    /// Read records from topics and print one per line.
    Consume(consume::ConsumeArgs),
    /// Copy records from one topic to another exactly once.
    Copy(copy::CopyArgs),
    /// Inspect consumer groups and manage their offsets.
    #[command(subcommand)]
    Group(group::GroupCommand),
    /// Create work queues, and send, receive and acknowledge their messages.
    Queue(InVirtualHost<QueueCommand>),
    /// Route messages to queues and topics by their keys and headers.
    Exchange(InVirtualHost<ExchangeCommand>),
    /// Copy topics from a Kafka or Tidemill cluster with their offsets, and promote them.
    #[command(subcommand)]
    Mirror(mirror::MirrorCommand),
    /// Inspect and abort transactions.
    #[command(subcommand)]
    Transaction(transaction::TransactionCommand),
    /// Give limits and dead-letter exchanges to the queues whose names match a pattern.
    #[command(subcommand)]
    Policy(policy::PolicyCommand),
    /// Manage the settings of AMQP virtual hosts.
    #[command(subcommand)]
    Vhost(vhost::VhostCommand),
    /// Register, check and inspect Protobuf, Avro and JSON schemas.
    // `--version 2` looks like a schema's version, but would print the program's and succeed.
    #[command(subcommand, disable_version_flag = true)]
    Schema(schema::SchemaCommand),
    /// Create users, and manage their grants, identities and quotas.
    #[command(subcommand)]
    User(user::UserCommand),
    /// Limit the partitions, queues and stored bytes of a set of names.
    #[command(subcommand)]
    Tenant(tenant::TenantCommand),
    /// Inspect your own credentials.
    #[command(subcommand)]
    Auth(user::AuthCommand),
    /// Show the cluster's health and members, or initialise it.
    #[command(subcommand)]
    Cluster(cluster::ClusterCommand),
    /// Inspect the bucket of tiered storage.
    #[command(subcommand)]
    Offload(offload::OffloadCommand),
    /// Back up, recover, upgrade, inspect, test and benchmark a cluster.
    #[command(subcommand)]
    Admin(AdminCommand),
    /// Show live rates, lag and queue depth.
    Top(top::TopArgs),
    /// Show the connections, workers and recent traffic of the whole cluster.
    #[command(subcommand)]
    Stats(stats::StatsCommand),
    /// Show the version of this program, and what the cluster supports.
    Version {
        /// Output format.
        #[arg(long, short, value_enum, default_value = "table")]
        output: Output,
    },
}

/// Below `tidemill admin`.
#[derive(Debug, Subcommand)]
pub(crate) enum AdminCommand {
    #[command(flatten)]
    Request(admin::AdminCommand),
    /// Inspect a partition.
    #[command(subcommand)]
    Partition(ledger::PartitionCommand),
    /// Write and read test records, and check that none is lost, duplicated or reordered.
    Verify(Box<verify::VerifyArgs>),
    /// Measure throughput and latency.
    Bench(Box<BenchArgs>),
}

/// Subcommands that all accept `--vhost`.
#[derive(Debug, Args)]
#[command(subcommand_required = true, arg_required_else_help = true)]
pub(crate) struct InVirtualHost<C: Subcommand> {
    #[command(flatten)]
    pub(crate) host: VirtualHost,
    #[command(subcommand)]
    pub(crate) command: C,
}

/// Below `tidemill queue`.
#[derive(Debug, Subcommand)]
pub(crate) enum QueueCommand {
    /// Send messages, one per argument or one per input line.
    Send(send::SendArgs),
    /// Run a command for each message, and acknowledge the message if the command exits with code 0.
    ///
    /// The command reads the body from standard input. TIDEMILL_QUEUE, TIDEMILL_MESSAGE_ID, TIDEMILL_MESSAGE_KEY and
    /// TIDEMILL_DELIVERIES are in its environment. The lease is extended while it runs. If it fails, the message is released
    /// with the end of its standard error as the reason. The first signal lets running commands finish, and the
    /// second kills them.
    Work(queue::WorkArgs),
    #[command(flatten)]
    Request(queue::Request),
}

/// Below `tidemill exchange`.
#[derive(Debug, Subcommand)]
pub(crate) enum ExchangeCommand {
    /// Publish messages, one per argument or one per input line.
    Publish(publish::PublishArgs),
    #[command(flatten)]
    Request(exchange::Request),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        command().debug_assert();
    }

    #[test]
    fn kafkas_flag_for_the_brokers_gets_a_tip() {
        for (line, has_tip) in [
            ("tidemill --bootstrap-server h:9092 topic list", true),
            ("tidemill topic list --bootstrap-server=h:9092", true),
            ("tidemill consume t --bootstrap-servers h:9092", true),
            ("tidemill topic list --colour", false),
        ] {
            let error = with_server_tip(command().try_get_matches_from(line.split(' ')).unwrap_err());
            assert_eq!(error.to_string().contains("tip: use --server"), has_tip, "{line}: {error}");
            assert_eq!(error.exit_code(), 2, "{line}");
        }
    }

    #[test]
    fn schema_commands_reject_the_version_flag() {
        for sub in command().find_subcommand("schema").unwrap().get_subcommands() {
            let line = ["tidemill", "schema", sub.get_name(), "--version", "2"];
            assert_eq!(command().try_get_matches_from(line).unwrap_err().exit_code(), 2, "{line:?}");
        }
    }

    #[test]
    fn every_role_names_the_commit() {
        // An archive of the source has none.
        if std::path::Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.git")).exists() {
            assert!(VERSION.contains(" (commit "), "{}", *VERSION);
        }
        for line in
            [&["tidemill", "--version"][..], &["tidemill", "meta", "-V"], &["tidemill", "bookie", "-V"]]
        {
            let shown = command().try_get_matches_from(line).unwrap_err().to_string();
            assert!(shown.trim_end().ends_with(VERSION.as_str()), "{line:?}: {shown}");
        }
    }
}
