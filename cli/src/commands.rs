//! Runs the command that was typed.

use clap::ArgMatches;
use tidemill_cli_admin::{
    admin, bookie_drain, bookie_inspect, cluster, context, exchange, group, ledger, manifest, mirror,
    offload, policy, queue, schema, stats, tenant, top, topic, transaction, user, vhost,
};
use tidemill_cli_common::{error::CliError, global::Global, table};
use tidemill_cli_records::{consume, copy, produce, publish, send, verify};

use crate::{
    args::{
        AdminCommand, BookieArgs, BookieCommand, Cli, ClientCommand, Command, ExchangeCommand, InVirtualHost,
        QueueCommand,
    },
    completion, roles, up, version,
};

/// Runs what was typed.
pub(crate) fn run(mut cli: Cli, matches: &ArgMatches) -> Result<(), CliError> {
    if let Some(confirmations) = cli.confirmations {
        confirmations.install();
    }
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
        Command::Plan(args) => {
            let connection = tidemill_cli_plan::Connection::of(&cli.global, matches, &args)?;
            tidemill_cli_plan::plan(&args, connection.as_ref())
        }
        Command::Context(command) => context::run(&cli.global, matches, command),
        Command::Completion(args) => completion::run(&cli.global, &args),
    }
}

fn client(global: &Global, command: ClientCommand) -> Result<(), CliError> {
    match command {
        ClientCommand::Apply(a) => manifest::apply(global, a),
        ClientCommand::Get(a) => manifest::get(global, a),
        ClientCommand::Delete(a) => manifest::delete(global, a),
        ClientCommand::Diff(a) => manifest::diff(global, a),
        ClientCommand::Topic(c) => topic::run(global, c),
        ClientCommand::Produce(a) => produce::run(global, a),
        ClientCommand::Consume(a) => consume::run(global, a),
        ClientCommand::Group(c) => group::run(global, c),
        ClientCommand::Queue(InVirtualHost { host, command }) => match command {
            QueueCommand::Send(a) => send::run(global, &host, a),
            QueueCommand::Work(a) => queue::work(global, &host, a),
            QueueCommand::Request(r) => queue::run(global, &host, r),
        },
        ClientCommand::Exchange(InVirtualHost { host, command }) => match command {
            ExchangeCommand::Publish(a) => publish::run(global, &host, a),
            ExchangeCommand::Request(r) => exchange::run(global, &host, r),
        },
        ClientCommand::Mirror(c) => mirror::run(global, c),
        ClientCommand::Copy(a) => copy::run(global, a),
        ClientCommand::Transaction(c) => transaction::run(global, c),
        ClientCommand::Policy(c) => policy::run(global, c),
        ClientCommand::Vhost(c) => vhost::run(global, c),
        ClientCommand::Schema(c) => schema::run(global, c),
        ClientCommand::User(c) => user::run(global, c),
        ClientCommand::Tenant(c) => tenant::run(global, c),
        ClientCommand::Auth(c) => user::run_auth(global, &c),
        ClientCommand::Cluster(c) => cluster::run(global, c),
        ClientCommand::Admin(AdminCommand::Partition(c)) => ledger::run_partition(global, c),
        ClientCommand::Offload(c) => offload::run(global, c),
        ClientCommand::Admin(AdminCommand::Request(c)) => admin::run(global, c),
        ClientCommand::Admin(AdminCommand::Verify(a)) => verify::run(global, *a),
        ClientCommand::Admin(AdminCommand::Bench(a)) => bench(global, *a),
        ClientCommand::Top(a) => top::run(global, &a),
        ClientCommand::Stats(c) => stats::run(global, c),
        ClientCommand::Version { output } => version::version(global, output),
    }
}

fn bench(global: &Global, args: tidemill_cli_bench::BenchArgs) -> Result<(), CliError> {
    version::note_development_build(global);
    tidemill_cli_bench::run(global, args)
}
