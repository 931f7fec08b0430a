//! What can be typed.

use std::{net::SocketAddr, path::PathBuf, sync::LazyLock};

use clap::{ArgMatches, Args, CommandFactory, FromArgMatches, Parser, Subcommand, ValueEnum};
use tidemill_types::units;

use crate::{
    logs::Format,
    roles::{self, RoleFlags},
    up::{child::Restart, listeners::Listen},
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
    crate::help::complete(command)
}

/// What was typed; wrong usage ends the process with exit code 2.
pub(crate) fn parse() -> (Cli, ArgMatches) {
    let matches = command().get_matches();
    match Cli::from_arg_matches(&matches) {
        Ok(cli) => (cli, matches),
        Err(e) => e.format(&mut command()).exit(),
    }
}

/// Flags of every command.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Global options")]
pub(crate) struct Global {
    /// Brokers to connect to. One reachable broker is enough to discover the others. The port defaults to 7450. With https://, a CA or
    /// credentials, every connection uses TLS.
    #[arg(
        long,
        global = true,
        env = "TIDEMILL_SERVER",
        default_value = "http://127.0.0.1:7450",
        value_delimiter = ',',
        value_name = "URL[,URL]",
 value_parser = server
    )]
    pub(crate) server: Vec<String>,
    /// Connect to the cluster that `tidemill context add` saved under this name. [default: the current context]
    #[arg(long, global = true, value_name = "NAME")]
    pub(crate) context: Option<String>,
    /// Connect to a broker at a different address than it advertises, for example through `kubectl port-forward`:
    /// demo-broker-0=127.0.0.1:7460. BROKER is its advertised address, host, or leading DNS labels. Repeatable.
    /// [default: none]
    #[arg(long, global = true, value_name = "BROKER=ADDRESS", value_parser = detour)]
    pub(crate) connect_to: Vec<(String, String)>,
    /// Timeout for one request, including retries. Produced records use --delivery-timeout instead.
    #[arg(long, global = true, default_value = "30s", value_name = "DURATION", value_parser = units::parse_duration)]
    pub(crate) timeout: std::time::Duration,
    /// Do not print progress or summaries.
    #[arg(long, short, global = true)]
    pub(crate) quiet: bool,
    /// Print tables without their header line.
    #[arg(long, global = true)]
    pub(crate) no_headers: bool,
    /// Log more to stderr (-v for info, -vv for debug).
    #[arg(long, short, global = true, action = clap::ArgAction::Count)]
    pub(crate) verbose: u8,
    /// Log format.
    #[arg(long, global = true, value_enum, default_value = "text")]
    pub(crate) log_format: Format,
    /// When to colour text logs.
    #[arg(long, global = true, value_enum, default_value = "auto")]
    pub(crate) color: Color,
    #[arg(skip)]
    pub(crate) saved: Option<crate::security::Saved>,
    #[command(flatten)]
    pub(crate) client: crate::security::ClientSettings,
    #[command(flatten)]
    pub(crate) role: crate::tls::RoleCertificate,
}

/// One address of `--server`.
pub(crate) fn server(value: &str) -> Result<String, String> {
    match value.trim() {
        "" => Err("expected HOST:PORT, such as 127.0.0.1:7450".to_owned()),
        address => {
            let (scheme, host) = match address.split_once("://") {
                Some((scheme, host)) if scheme.eq_ignore_ascii_case("https") => ("https://", host),
                Some(("http", host)) => ("", host),
                _ => ("", address),
            };
            let is_host = (!host.contains([':', '/']) && host.parse::<u16>().is_err()) || host.ends_with(']');
            Ok(if is_host {
                format!("{scheme}{host}:{}", tidemill_runtime::defaults::PORT_GRPC)
            } else if scheme.is_empty() {
                address.to_owned()
            } else {
                format!("{scheme}{host}")
            })
        }
    }
}

/// The value of a flag that takes a size.
pub(crate) fn size(value: &str) -> Result<bytesize::ByteSize, String> {
    units::parse_size(value).map(bytesize::ByteSize).map_err(|e| e.to_string())
}

/// A value of `--connect-to`.
fn detour(value: &str) -> Result<(String, String), String> {
    match value.split_once('=') {
        Some((broker, address)) if !broker.is_empty() && address.contains(':') => {
            Ok((broker.to_owned(), address.to_owned()))
        }
        _ => Err("expected BROKER=HOST:PORT, such as demo-broker-0=127.0.0.1:7460".to_owned()),
    }
}

/// `--color`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Color {
    /// On a terminal, unless `NO_COLOR` is set.
    Auto,
    /// Always.
    Always,
    /// Never.
    Never,
}

/// The commands.
#[derive(Debug, Subcommand)]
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
    Client(crate::commands::ClientCommand),
    /// Save the addresses and credentials of clusters under names, and choose the current one.
    #[command(subcommand)]
    Context(crate::commands::context::ContextCommand),
    /// Print a shell completion script. In bash, zsh and fish it also completes the names of topics, groups and queues.
    Completion(crate::commands::completion::CompletionArgs),
}

/// `tidemill up`.
#[derive(Clone, Debug, Args)]
pub(crate) struct UpArgs {
    /// Directory for the cluster's data.
    #[arg(long, default_value = "./tidemill-data", env = "TIDEMILL_DATA_DIR")]
    pub(crate) data_dir: PathBuf,
    /// Listen address of the first broker. Other brokers use free ports.
    #[arg(long, default_value = "127.0.0.1:7450", value_parser = units::parse_listen_address)]
    pub(crate) listen: SocketAddr,
    /// HTTP address for the console at /ui/, /metrics, /livez and /readyz.
    #[arg(long, default_value = "127.0.0.1:7451", value_parser = units::parse_listen_address)]
    pub(crate) http: SocketAddr,
    /// Address on which the first broker serves the Kafka protocol, or "off". [default: 127.0.0.1:9092 if that port is free]
    #[arg(long, value_name = "IP:PORT|off", value_parser = Listen::parse)]
    pub(crate) kafka: Option<Listen>,
    /// Address on which the first broker serves the SQS API, or "off". [default: 127.0.0.1:9324 if that port is free]
    #[arg(long, value_name = "IP:PORT|off", value_parser = Listen::parse)]
    pub(crate) sqs: Option<Listen>,
    /// Serve TLS only and require credentials. Writes tls/ca.crt and admin.token into the data directory.
    #[arg(long)]
    pub(crate) secure: bool,
    /// Number of bookies, 1 to 32. With fewer than 3, the replication factor is reduced to match.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=32))]
    pub(crate) bookies: u8,
    /// Number of brokers, 1 to 32.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=32))]
    pub(crate) brokers: u8,
    /// Size of the metadata quorum: 1, 3 or 5. A larger value adds members to an existing quorum. [default: the
    /// size stored in the data directory, or 1]
    #[arg(long, value_parser = parse_metas)]
    pub(crate) metas: Option<u8>,
    /// Run each member as a separate process with its own log and pid file.
    #[arg(long)]
    pub(crate) processes: bool,
    /// With --processes, whether to restart a member that exits.
    #[arg(long, value_enum, default_value = "always")]
    pub(crate) restart: Restart,
    /// Set a configuration key for all members of a role, such as bookie.gc-pass-ms=1m. Repeatable. [default: none]
    #[arg(long = "set", value_name = "ROLE.KEY=VALUE", value_parser = parse_set)]
    pub(crate) set: Vec<Setting>,
    /// Manifests to apply once the cluster is ready. Repeatable. [default: none]
    #[arg(short = 'f', long = "filename", value_name = "FILE|DIR|-")]
    pub(crate) manifests: Vec<PathBuf>,
    #[command(flatten)]
    pub(crate) bucket: crate::up::bucket::BucketArgs,
}

/// One `--set`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Setting {
    pub(crate) role: String,
    pub(crate) key: String,
    pub(crate) value: String,
}

fn parse_set(text: &str) -> Result<Setting, String> {
    let (left, value) = text.split_once('=').ok_or("expected ROLE.KEY=VALUE")?;
    let (role, key) = left.split_once('.').ok_or("expected ROLE.KEY=VALUE")?;
    if !["meta", "bookie", "broker"].contains(&role) {
        return Err(format!("unknown role {role:?}: expected meta, bookie or broker"));
    }
    Ok(Setting { role: role.to_owned(), key: key.to_owned(), value: value.to_owned() })
}

fn parse_metas(text: &str) -> Result<u8, String> {
    match text {
        "1" => Ok(1),
        "3" => Ok(3),
        "5" => Ok(5),
        _ => Err("expected 1, 3 or 5".to_owned()),
    }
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
        output: crate::commands::Output,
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
        output: crate::commands::Output,
    },
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        command().debug_assert();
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

    #[test]
    fn https_is_kept_and_gets_the_default_port() {
        for (typed, address) in
            [("https://h", "https://h:7450"), ("HTTPS://h:1", "https://h:1"), ("http://h", "h:7450")]
        {
            assert_eq!(server(typed).as_deref(), Ok(address));
        }
    }

    #[test]
    fn settings() {
        let want = Setting { role: "bookie".into(), key: "segment-bytes".into(), value: "1".into() };
        assert_eq!(parse_set("bookie.segment-bytes=1"), Ok(want));
        assert!(parse_set("x.y=1").is_err() && parse_set("bookie=1").is_err() && parse_metas("2").is_err());
    }
}
