//! Decides whether a plan asks a cluster. The default address is never tried, because a cluster that happens to run on this
//! machine has nothing to do with the manifests.

use std::time::Duration;

use clap::{ArgMatches, Args, parser::ValueSource};
use tidemill_cli_admin::context;
use tidemill_cli_common::{
    connect,
    error::{CliError, Exit},
    global::Global,
};
use tidemill_client::{Client, ErrorCode};

use crate::PlanArgs;

/// How long a plan waits for a cluster that only the environment names, before it continues without one.
const OPTIONAL_WAIT: Duration = Duration::from_secs(5);

/// The flags of the comparison with a live cluster.
#[derive(Debug, Args)]
pub(crate) struct LiveArgs {
    /// Do not ask a cluster, even if --server, `TIDEMILL_SERVER` or a context names one.
    #[arg(long, conflicts_with = "cluster")]
    offline: bool,
    /// The Cluster that the connection leads to, if the manifests refer to several. [default: the only one]
    #[arg(long, value_name = "NAMESPACE/NAME")]
    cluster: Option<String>,
}

/// The cluster that a plan asks.
#[derive(Debug)]
pub struct Connection {
    pub(super) global: Global,
    /// `--cluster`.
    pub(super) cluster: Option<String>,
    /// Whether a flag asks for the comparison, and not only a variable or the current context.
    pub(super) is_explicit: bool,
}

impl Connection {
    /// `None` if nothing names a cluster.
    pub fn of(global: &Global, matches: &ArgMatches, args: &PlanArgs) -> Result<Option<Self>, CliError> {
        if args.live.offline {
            return Ok(None);
        }
        let mut global = global.clone();
        let is_named = context::apply(&mut global, matches).map_err(|error| error.exit(Exit::Usage))?;
        let source = matches.value_source("server");
        let cluster = args.live.cluster.clone();
        let is_explicit =
            source == Some(ValueSource::CommandLine) || global.context.is_some() || cluster.is_some();
        if is_explicit && !is_named {
            return Err(CliError::usage("--cluster", "there is no connection")
                .help("give the cluster's address with --server or TIDEMILL_SERVER, or name a --context"));
        }
        Ok(is_named.then_some(Self { global, cluster, is_explicit }))
    }

    pub(super) async fn open(&self) -> Result<Client, CliError> {
        let opening = connect::open(&self.global);
        if self.is_explicit {
            return opening.await;
        }
        tokio::time::timeout(OPTIONAL_WAIT, opening).await.unwrap_or_else(|_| {
            let why = format!("no broker is ready at {}", self.global.server.join(", "));
            Err(CliError::new("connect", why, ErrorCode::DeadlineExceeded))
        })
    }
}
