//! What each command does.

mod admin;
mod bench;
mod bookie_drain;
mod bookie_inspect;
mod cluster;
mod cluster_init;
pub(crate) mod completion;
mod confirm;
mod connect;
mod consume;
pub(crate) mod context;
mod copy;
mod feature_level;
mod group;
mod health;
mod ledger;
pub(crate) mod manifest;
pub(crate) mod metadata;
pub(crate) mod offload;
mod produce;
mod queue;
mod reachability;
mod table;
mod top;
mod topic;
mod transaction;
mod user;
mod verify;

use clap::{ArgMatches, Subcommand, ValueEnum};

use crate::{
    args::{BookieArgs, BookieCommand, Cli, Command, Global},
    error::CliError,
    roles, up,
};

/// `-o`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Output {
    /// A table.
    Table,
    /// A table with more columns.
    Wide,
    /// One JSON document.
    Json,
    /// YAML.
    Yaml,
    /// Names only.
    Name,
}

/// Commands that talk to a cluster.
#[derive(Debug, Subcommand)]
pub(crate) enum ClientCommand {
    /// Create or update topics and consumer groups from manifests.
    Apply(manifest::ApplyArgs),
    /// List topics or consumer groups, or print them as manifests.
    Get(manifest::GetArgs),
    /// Show the owner, configuration and state of a topic or consumer group.
    Describe(manifest::DescribeArgs),
    /// Delete topics or consumer group objects. A deleted topic can be restored with `apply` until it is purged.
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
    #[command(subcommand)]
    Queue(queue::QueueCommand),
    /// Inspect and abort transactions.
    #[command(subcommand)]
    Transaction(transaction::TransactionCommand),
    /// Create users, and manage their grants, identities and quotas.
    #[command(subcommand)]
    User(user::UserCommand),
    /// Inspect your own credentials.
    #[command(subcommand)]
    Auth(user::AuthCommand),
    /// Write and read test records, and check that none is lost, duplicated or reordered.
    Verify(verify::VerifyArgs),
    /// Show the cluster's health and members, or initialise it.
    #[command(subcommand)]
    Cluster(cluster::ClusterCommand),
    /// Inspect the ledgers that store a partition's records.
    #[command(subcommand)]
    Ledger(ledger::LedgerCommand),
    /// Inspect a partition.
    #[command(subcommand)]
    Partition(ledger::PartitionCommand),
    /// Inspect the bucket of tiered storage.
    #[command(subcommand)]
    Offload(offload::OffloadCommand),
    /// Back up the metadata, and run irreversible recovery and upgrade operations.
    #[command(subcommand)]
    Admin(admin::AdminCommand),
    /// Measure throughput and latency.
    Bench(bench::BenchArgs),
    /// Show live rates, lag and queue depth.
    Top(top::TopArgs),
    /// Show the version of this program, and the cluster's feature level.
    Version {
        /// Output format.
        #[arg(long, short, value_enum, default_value = "table")]
        output: Output,
    },
}

/// Runs what was typed.
pub(crate) fn run(mut cli: Cli, matches: &ArgMatches) -> Result<(), CliError> {
    if cli.global.no_headers {
        table::hide_headers();
    }
    if matches!(
        &cli.command,
        Command::Client(_) | Command::Completion(_) | Command::Bookie(BookieArgs { command: Some(_), .. })
    ) {
        context::apply(&mut cli.global, matches)?;
    }
    if !matches!(cli.command, Command::Up(_)) {
        cli.global.role.install()?;
    }
    match cli.command {
        Command::Up(args) => up::run(&cli.global, args),
        Command::Meta(flags) => roles::run::<roles::meta::Meta>(&cli.global, flags, matches),
        Command::Bookie(args) => match args.command {
            Some(BookieCommand::Inspect { data_dir, check, output }) => {
                bookie_inspect::run(&data_dir, check, output)
            }
            Some(BookieCommand::Drain { bookie, undo, no_wait }) => {
                bookie_drain::run(&cli.global, &bookie, undo, !no_wait)
            }
            Some(BookieCommand::Describe { bookie, output }) => {
                bookie_drain::describe(&cli.global, &bookie, output)
            }
            None => roles::run::<roles::bookie::Bookie>(&cli.global, args.role, matches),
        },
        Command::Broker(flags) => roles::run::<roles::broker::Broker>(&cli.global, flags, matches),
        Command::Client(command) => client(&cli.global, command),
        Command::Context(command) => context::run(&cli.global, command),
        Command::Completion(args) => completion::run(&cli.global, &args),
    }
}

fn client(global: &Global, command: ClientCommand) -> Result<(), CliError> {
    match command {
        ClientCommand::Apply(a) => manifest::apply(global, a),
        ClientCommand::Get(a) => manifest::get(global, a),
        ClientCommand::Describe(a) => manifest::describe(global, a),
        ClientCommand::Delete(a) => manifest::delete(global, a),
        ClientCommand::Diff(a) => manifest::diff(global, a),
        ClientCommand::Topic(c) => topic::run(global, c),
        ClientCommand::Produce(a) => produce::run(global, a),
        ClientCommand::Consume(a) => consume::run(global, a),
        ClientCommand::Group(c) => group::run(global, c),
        ClientCommand::Queue(c) => queue::run(global, c),
        ClientCommand::Copy(a) => copy::run(global, a),
        ClientCommand::Transaction(c) => transaction::run(global, c),
        ClientCommand::User(c) => user::run(global, c),
        ClientCommand::Auth(c) => user::run_auth(global, &c),
        ClientCommand::Verify(a) => verify::run(global, a),
        ClientCommand::Cluster(c) => cluster::run(global, c),
        ClientCommand::Ledger(c) => ledger::run(global, c),
        ClientCommand::Partition(c) => ledger::run_partition(global, c),
        ClientCommand::Offload(c) => offload::run(global, c),
        ClientCommand::Admin(c) => admin::run(global, c),
        ClientCommand::Bench(c) => bench::run(global, c),
        ClientCommand::Top(a) => top::run(global, &a),
        ClientCommand::Version { output } => health::version(global, output),
    }
}

/// A client's error as the user sees it.
pub(crate) fn connect_failed(e: &tidemill_client::ClientError) -> CliError {
    connect::failed(e)
}
