//! `tidemill meta|bookie|broker`: one role in the foreground, configured by file, environment and flags.

pub(crate) mod allocator;
pub(crate) mod bookie;
pub(crate) mod broker;
mod fronts;
pub(crate) mod keys;
pub(crate) mod meta;
mod predecessor;
pub(crate) mod role;

use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
};

use clap::{Arg, ArgMatches, Args, Command};
use tidemill_cli_common::{
    error::{CliError, code_at_end},
    global::Global,
    logs,
    runtime::runtime_on,
};
use tidemill_runtime::{
    Health, Metrics, Supervisor,
    config::{ConfigError, Layers},
    http,
    metrics_token::MetricsToken,
};
use tidemill_types::ErrorCode;

use self::role::Role;
use crate::signals;

/// Variables with the prefix `TIDEMILL_` that are not configuration keys of a role.
pub(crate) const OTHER_VARIABLES: [&str; 2] = ["TIDEMILL_SERVER", logs::LOG_ENV];

/// Flags of every role; the configuration keys come on top, each as a flag of its own.
#[derive(Clone, Debug, Args)]
pub(crate) struct RoleFlags {
    /// YAML configuration file. Environment variables and flags override it. [default: none]
    #[arg(long, value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,
    /// Validate the configuration, print every value with its source, and exit.
    #[arg(long)]
    pub(crate) print_config: bool,
    /// HTTP address for /metrics, /livez, /readyz and a broker's console. [default: disabled]
    #[arg(long, value_parser = tidemill_types::units::parse_listen_address)]
    pub(crate) http: Option<SocketAddr>,
    /// File with the bearer tokens that /metrics requires, one on each line. Changes apply at once. [default: none]
    #[arg(long, value_name = "FILE")]
    pub(crate) metrics_token_file: Option<PathBuf>,
    /// File to which audit lines are also appended, as JSON. It is reopened after it is rotated. [default: none]
    #[arg(long, value_name = "FILE")]
    pub(crate) audit_log_file: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) tls: tidemill_cli_common::tls::ListenerCertificate,
    /// End when standard input ends.
    #[arg(long, hide = true)]
    pub(crate) exit_with_parent: bool,
}

/// Adds one flag per configuration key to the role's command.
pub(crate) fn with_keys<R: Role>(command: Command) -> Command {
    keys::of::<R>().into_iter().fold(command, |command, key| {
        let help = format!("{} [default: {}]", key.description, key.default);
        let arg = Arg::new(key.name).long(key.name).help(help).value_name(key.value_name);
        let arg =
            if key.name == "insecure" { arg.num_args(0..=1).default_missing_value("true") } else { arg };
        command.arg(arg.help_heading(keys::HEADING))
    })
}

/// The keys of [`with_keys`] that were given.
fn given<R: Role>(matches: &ArgMatches) -> Vec<(&'static str, String)> {
    let Some(matches) = matches.subcommand_matches(R::NAME) else { return Vec::new() };
    R::KEYS
        .iter()
        .filter_map(|(key, _)| Some((*key, keys::plain_value(key, matches.get_one::<String>(key)?))))
        .collect()
}

/// The layers of a role: defaults, file, environment, flags.
fn layers<R: Role>(flags: &RoleFlags, given: &[(&str, String)]) -> Result<Layers, CliError> {
    let mut defaults =
        tidemill_runtime::memory::cgroup_limit().map_or_else(R::Config::default, R::defaults_within);
    // These have no prefix, because older versions reject unknown `TIDEMILL_` variables. `ZONE` alone may mean something else.
    let variable = |name| std::env::var_os(name).unwrap_or_default().to_string_lossy().into_owned();
    let node = variable("NODE_NAME");
    if !node.is_empty() {
        R::locate(&mut defaults, node, variable("ZONE"));
    }
    let mut layers = Layers::new(&defaults).map_err(config_error)?;
    if let Some(file) = &flags.config {
        layers.file(file).map_err(config_error)?;
    }
    let vars = std::env::vars_os().filter_map(|(k, v)| Some((k.into_string().ok()?, v.into_string().ok()?)));
    layers
        .env(
            vars,
            &[
                &OTHER_VARIABLES[..],
                &tidemill_cli_common::tls::VARIABLES,
                &tidemill_cli_common::credentials::VARIABLES,
            ]
            .concat(),
        )
        .map_err(config_error)?;
    for (key, value) in given {
        layers.flag(key, value).map_err(config_error)?;
    }
    Ok(layers)
}

/// A configuration error as the user sees it.
#[expect(clippy::needless_pass_by_value, reason = "used with map_err")]
pub(crate) fn config_error(e: ConfigError) -> CliError {
    let code = match e {
        ConfigError::UnknownKey { .. } => ErrorCode::UnknownConfigKey,
        ConfigError::File { .. } | ConfigError::Value { .. } => ErrorCode::InvalidArgument,
    };
    CliError::new("configuration", e.to_string(), code)
        .help("`tidemill ROLE --help` lists the keys of a role (meta, bookie or broker)")
}

/// Runs the role until a signal or a fatal error.
#[expect(clippy::needless_pass_by_value, reason = "the flags end here")]
pub(crate) fn run<R: Role>(global: &Global, flags: RoleFlags, matches: &ArgMatches) -> Result<(), CliError> {
    let layers = layers::<R>(&flags, &given::<R>(matches))?;
    let config: R::Config = layers.build().map_err(config_error)?;
    if flags.print_config {
        // Printed first, because it shows where a rejected value came from.
        tidemill_cli_common::output::print(&layers.print())?;
    } else {
        logs::start_server(global, logs::level(global, logs::SERVER), true, flags.audit_log_file.as_deref())?;
    }
    if !flags.print_config
        && let Some(settings) = R::allocator_settings(&config)
        && let Err(error) = allocator::restart_with(&settings, flags.config.as_deref())
    {
        tracing::warn!(%error, "cannot configure the allocator; the process may exceed its memory budget");
    }
    flags.tls.install(&global.role)?;
    global.role.check_role(R::NAME)?;
    if flags.print_config {
        return R::check(&config).and_then(|()| R::check_with_tls(&config));
    }
    tidemill_runtime::open_files::raise_limit();
    let runtime = runtime_on(R::CORES_PER_WORKER)?;
    if R::SERVES_READERS {
        bulk_threads(&runtime)?;
    }
    R::start_own_threads().map_err(|e| CliError::internal("runtime", e))?;
    let done = runtime.block_on(serve::<R>(&flags, config));
    // The thread that reads standard input for `--exit-with-parent` waits for ever: a role that did not start must end all
    // the same, so that its parent sees it and starts it again.
    runtime.shutdown_background();
    done
}

async fn serve<R: Role>(args: &RoleFlags, mut config: R::Config) -> Result<(), CliError> {
    let health = Health::new();
    // Before anybody can ask: what a role waits for it says itself, once it has begun.
    health.waits_for("start", "the process is starting");
    let sup = Supervisor::new(health.clone());
    signals::watch(&sup, args.exit_with_parent)?;
    if !args.exit_with_parent {
        R::runs_without_up(&mut config);
    }
    let metrics = process_metrics();
    // The HTTP server has a supervisor of its own: it answers until the role has drained.
    let pages = Supervisor::new(health.clone());
    if let Some(listen) = args.http {
        R::serves_routes(&mut config, listen);
        let title = format!("tidemill {}", R::NAME);
        let token = metrics_token(args.metrics_token_file.as_deref())?;
        http::serve_with(&pages, listen, &title, health, metrics.clone(), token, R::routes(listen))
            .await
            .map_err(|e| bind_error(&e))?;
    }
    let part = sup.apart();
    let handle = tokio::select! {
        started = R::start(config, &part, &metrics) => started?,
        () = sup.token().cancelled() => return ended(&sup),
    };
    sup.health().has("start");
    tracing::info!(role = R::NAME, "{}", R::describe(&handle));
    sup.token().cancelled().await;
    R::stop(handle).await;
    part.stop().await;
    pages.stop().await;
    ended(&sup)
}

/// A registry with the metrics that belong to no role.
pub(crate) fn process_metrics() -> Metrics {
    let metrics = Metrics::new();
    tidemill_runtime::logs::register(&metrics);
    metrics
}

/// The result of a role that has ended.
pub(crate) fn ended(sup: &Supervisor) -> Result<(), CliError> {
    match sup.fatal_reason() {
        None => Ok(()),
        Some(why) => {
            let code = code_at_end(&why).unwrap_or(ErrorCode::Internal);
            let help = match code {
                ErrorCode::WrongCluster => {
                    "mount this cluster's disks, or set --meta to the quorum that these disks belong to; the disks were not modified"
                }
                ErrorCode::DiskFull => {
                    "enlarge that volume or delete other files on it, then restart; do not delete files in the data directory"
                }
                _ => "see the log above for the first error; the data on disk is recovered at the next start",
            };
            Err(CliError::new("the process cannot continue", why, code).help(help))
        }
    }
}

/// Checks the file of `--metrics-token-file`.
pub(crate) fn metrics_token(file: Option<&Path>) -> Result<Option<MetricsToken>, CliError> {
    let Some(file) = file else { return Ok(None) };
    let unusable =
        |e: std::io::Error| CliError::usage("--metrics-token-file", format!("cannot use {file:?}: {e}"));
    MetricsToken::open(file).map(Some).map_err(unusable)
}

/// An address that cannot be bound.
pub(crate) fn bind_error(e: &tidemill_runtime::net::BindError) -> CliError {
    CliError::usage("start", e.to_string())
}

/// As many threads for catch-up reads and uploads as `beside` has for all else.
pub(crate) fn bulk_threads(beside: &tokio::runtime::Runtime) -> Result<(), CliError> {
    tidemill_runtime::bulk::start(beside.handle()).map_err(|e| CliError::internal("runtime", e))
}

#[cfg(test)]
mod tests {
    use tidemill_runtime::telemetry::{LogFormat, init_logs};
    use tracing::{Level, enabled};

    use super::*;

    #[test]
    fn a_server_logs_the_warnings_of_raft_except_those_of_abandoned_responses() {
        init_logs(LogFormat::Plain, logs::SERVER).unwrap();
        let logs_responder =
            enabled!(target: "openraft::raft::responder::impls::progress_responder", Level::WARN);
        let logs_core = enabled!(target: "openraft::core::raft_core", Level::WARN);
        assert_eq!((logs_responder, logs_core), (false, true));
    }

    fn every_key_is_a_flag<R: Role>() {
        let shown = Layers::new(&R::Config::default()).unwrap().print();
        let keys: Vec<&str> = shown.lines().filter_map(|l| l.split_once(": ").map(|(k, _)| k)).collect();
        let mut flags: Vec<&str> = R::KEYS.iter().map(|(k, _)| *k).collect();
        flags.sort_unstable();
        assert_eq!(keys, flags, "{}", R::NAME);
    }

    #[test]
    fn a_memory_limit_lowers_the_budgets_and_they_stay_valid() {
        for (limit, broker_mib, queue_mib) in [(32 << 20, 64, 8), (256 << 20, 128, 32), (64 << 30, 1_024, 64)]
        {
            let (broker, bookie) =
                (broker::Broker::defaults_within(limit), bookie::Bookie::defaults_within(limit));
            assert_eq!((broker.memory_bytes >> 20, bookie.add_queue_bytes >> 20), (broker_mib, queue_mib));
            broker.check().unwrap();
            bookie.check().unwrap();
        }
    }

    #[test]
    fn the_default_budget_of_a_container_keeps_its_broker_within_the_limit() {
        for limit in [160 << 20, 512 << 20, 1 << 30, 1_600 << 20, 8 << 30] {
            let budget = broker::Broker::defaults_within(limit).memory_bytes;
            assert!(tidemill_broker::max_resident_bytes(budget) <= limit, "{budget} for {limit}");
        }
    }

    #[test]
    fn every_configuration_key_is_a_flag() {
        every_key_is_a_flag::<meta::Meta>();
        every_key_is_a_flag::<bookie::Bookie>();
        every_key_is_a_flag::<broker::Broker>();
    }
}
