//! `tidemill cluster init`: makes the metadata quorum of roles that were started by hand. `tidemill up` and the operator do it
//! by themselves.

use std::time::{Duration, Instant};

use clap::Args;
use tidemill_cli_common::{connect, error::CliError, global::Global, output};
use tidemill_meta_client::{MetaClient, MetaClientConfig, MetaStatus};
use tidemill_runtime::{Health, Supervisor};
use tidemill_types::{ClusterId, ErrorCode};
use uuid::Uuid;

const AGAIN: Duration = Duration::from_millis(100);

/// `tidemill cluster init`.
#[derive(Clone, Debug, Args)]
pub struct InitArgs {
    /// Addresses of all initial quorum members (1, 3 or 5). They must be running and empty.
    #[arg(long, required = true, value_delimiter = ',', value_name = "HOST:PORT[,HOST:PORT]", value_parser = |text: &str| Ok::<_, String>(text.trim().to_owned()))]
    meta: Vec<String>,
    /// ID of the new cluster. With a fixed ID the command is safe to repeat. [default: a random UUID]
    #[arg(long, value_name = "UUID")]
    cluster: Option<Uuid>,
}

/// Runs it; prints the id of the cluster.
pub(crate) fn run(global: &Global, args: &InitArgs) -> Result<(), CliError> {
    connect::run_without_client(global, async {
        let sup = Supervisor::new(Health::new());
        let config =
            MetaClientConfig { give_up_after: global.timeout, ..MetaClientConfig::new(args.meta.clone()) };
        let made = make(&MetaClient::connect(config, &sup), args, global).await;
        sup.stop().await;
        output::print(&format!("{}\n", made?))
    })
}

async fn make(client: &MetaClient, args: &InitArgs, global: &Global) -> Result<ClusterId, CliError> {
    let until = Instant::now() + global.timeout;
    for address in &args.meta {
        let status = answer(client, address, until, global.quiet).await?;
        if let Some(known) = status.cluster.filter(|c| Some(c.0) != args.cluster) {
            let why = format!("{address} already belongs to cluster {known}");
            return Err(CliError::new("initialise the cluster", why, ErrorCode::Conflict).help(
                "the quorum is initialised only once; start bookies and brokers with --meta to join it",
            ));
        }
    }
    let id = ClusterId(args.cluster.unwrap_or_else(Uuid::new_v4));
    let made = client.initialize(id, &args.meta).await;
    made.map(|()| id).map_err(|e| CliError::new("initialise the cluster", e.to_string(), e.code()))
}

/// What a member says, once it runs; meanwhile the user hears who is waited for.
async fn answer(
    client: &MetaClient,
    address: &str,
    until: Instant,
    quiet: bool,
) -> Result<MetaStatus, CliError> {
    let mut told = quiet;
    loop {
        let e = match client.status_of(address).await {
            Ok(status) => return Ok(status),
            Err(e) => e,
        };
        if Instant::now() >= until {
            return Err(CliError::new("initialise the cluster", e.to_string(), e.code())
                .help("start every member of the quorum first: `tidemill meta --listen HOST:PORT`"));
        }
        if !std::mem::replace(&mut told, true) {
            output::note(&format!("waiting for {address}: {e}"));
        }
        tokio::time::sleep(AGAIN).await;
    }
}
