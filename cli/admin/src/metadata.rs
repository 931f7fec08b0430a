//! `tidemill admin metadata`: backups and members of the metadata quorum.

use std::{
    fs::File,
    io::BufReader,
    path::{Path, PathBuf},
};

use clap::Subcommand;
use futures::future::BoxFuture;
use tidemill_cli_common::{
    connect,
    error::{CliError, unreadable},
    from::now_ms,
    global::Global,
    output, progress,
    store::{StoreArgs, store_failed},
};
use tidemill_meta_client::{MetaClient, MetaClientConfig, MetaError};
use tidemill_metadata::State;
use tidemill_offload::Location;
use tidemill_runtime::{Health, Supervisor};
use tidemill_types::{
    ClusterId, ErrorCode, Replication,
    restore::{ImportScope, REVOKED_ACCESS_RETURNS},
};

use crate::{
    backup_folder::{self, FolderArgs},
    backup_stream,
    confirm::Sure,
    quorum_members::{self, MembersCommand},
};

const RESTORE: &str = "restore the metadata";

/// Below `tidemill admin metadata`.
#[derive(Debug, Subcommand)]
pub enum MetadataCommand {
    /// Write a snapshot of the metadata quorum to a file.
    Export {
        /// The file to write, or `-` for standard output. An existing file is replaced only by a complete snapshot.
        file: PathBuf,
        /// Addresses of the quorum's members. [default: those that --server reports]
        #[arg(long, value_delimiter = ',', value_name = "HOST:PORT[,HOST:PORT]")]
        meta: Vec<String>,
    },
    /// Add a snapshot of the metadata quorum to a folder, and delete the oldest ones.
    Backup {
        /// Where the snapshots are kept.
        #[command(flatten)]
        folder: FolderArgs,
        /// Addresses of the quorum's members. [default: those that --server reports]
        #[arg(long, value_delimiter = ',', value_name = "HOST:PORT[,HOST:PORT]")]
        meta: Vec<String>,
    },
    /// Rebuild a lost quorum from a backup, while all bookies and brokers are stopped. Changes after the backup are lost, including revocations of passwords, tokens and grants.
    Restore {
        /// A file from `admin metadata export`, `-` for standard input, a folder from `admin metadata backup`, or the cluster's
        /// --offload URL. The newest backup in a folder or bucket is used.
        #[arg(value_name = "FILE|URL")]
        backup: String,
        /// Addresses of all members of the new quorum (1, 3 or 5). They must be running and empty.
        #[arg(long, required = true, value_delimiter = ',', value_name = "HOST:PORT[,HOST:PORT]")]
        meta: Vec<String>,
        /// Accept only a backup of the cluster with this ID. [default: any]
        #[arg(long, value_name = "UUID")]
        cluster_id: Option<uuid::Uuid>,
        /// How to reach the bucket.
        #[command(flatten)]
        store: StoreArgs,
        /// Confirmation.
        #[command(flatten)]
        sure: Sure,
    },
    /// The commands that change the quorum's members.
    #[command(flatten)]
    Members(MembersCommand),
}

/// Runs it.
pub(super) fn run(global: &Global, command: MetadataCommand) -> Result<(), CliError> {
    connect::run_without_client(global, async {
        let sup = Supervisor::new(Health::new());
        let quorum = |addresses| {
            MetaClient::connect(
                MetaClientConfig { give_up_after: global.timeout, ..MetaClientConfig::new(addresses) },
                &sup,
            )
        };
        let text = match command {
            MetadataCommand::Export { file, meta } => {
                if backup_stream::is_stdout(&file) {
                    backup_stream::check_stdout()?;
                }
                export(&quorum(addresses(global, meta).await?), &file, global.quiet).await?
            }
            MetadataCommand::Backup { folder, meta } => {
                let (state, bytes) = snapshot(&quorum(addresses(global, meta).await?)).await?;
                format!("wrote {} to {}\n", summary(&state), folder.add(&state, &bytes)?.display())
            }
            MetadataCommand::Restore { backup, meta, cluster_id, store, sure } => {
                let cluster = cluster_id.map(ClusterId);
                let state = load_of(cluster, &backup, &store).await?;
                if let Some(wanted) = cluster.filter(|_| cluster != state.cluster()) {
                    let why = format!("{backup} holds {}, not that of cluster {wanted}", summary(&state));
                    return Err(CliError::new(RESTORE, why, ErrorCode::WrongCluster));
                }
                let summary = summary(&state);
                warn_of_revoked_access(&state);
                sure.ask(&format!("this restores {summary}; all bookies and brokers must be stopped"))?;
                let needed = bookies_needed(&state).copies;
                restore(&quorum(meta.clone()), &meta, state).await?;
                format!(
                    "restored {summary}; start the bookies, then the brokers\nbookies that its topics need: {needed}\n"
                )
            }
            MetadataCommand::Members(command) => quorum_members::run(command, &quorum).await?,
        };
        sup.stop().await;
        output::print(&text)
    })
}

/// The `given` addresses of the quorum, or else those that a broker reports.
async fn addresses(global: &Global, given: Vec<String>) -> Result<Vec<String>, CliError> {
    if !given.is_empty() {
        return Ok(given);
    }
    let client = connect::open(global).await?;
    // A cluster that authenticates its clients always has mutual TLS between the roles.
    if global.role.tls_dir.is_none() && client.users().whoami().await.is_ok_and(|me| me.method != "none") {
        return Err(CliError::usage("export the metadata", "the quorum accepts only a role's certificate")
            .help("pass --tls-dir, such as tidemill-data/tls, or run the command in a broker's pod"));
    }
    let status = client.admin().cluster_status().await?;
    Ok(status.quorum.into_iter().map(|member| member.address).collect())
}

/// The quorum's state and its encoding. Decoding it proves that the backup can be read.
async fn snapshot(quorum: &MetaClient) -> Result<(State, Vec<u8>), CliError> {
    const WHAT: &str = "export the metadata";
    let bytes = quorum.export().await.map_err(|e| CliError::new(WHAT, e.to_string(), e.code()))?.bytes;
    let state = State::decode(&bytes).map_err(|e| CliError::new(WHAT, e.to_string(), ErrorCode::Corrupt))?;
    Ok((state, bytes))
}

/// Returns the text for standard output.
async fn export(quorum: &MetaClient, file: &Path, quiet: bool) -> Result<String, CliError> {
    let (state, bytes) = snapshot(quorum).await?;
    if backup_stream::is_stdout(file) {
        backup_stream::write(&bytes)?;
        if !quiet {
            output::note(&format!("wrote {} to standard output", summary(&state)));
        }
        return Ok(String::new());
    }
    // A backup holds the users' SQS secret keys.
    tidemill_cli_common::files::replace(file, &bytes, tidemill_cli_common::files::PRIVATE)
        .map_err(|e| CliError::usage(format!("write {}", file.display()), e.to_string()))?;
    Ok(format!("wrote {} to {}\n", summary(&state), file.display()))
}

/// Describes a backup in a few words.
pub fn summary(state: &State) -> String {
    format!(
        "the metadata of cluster {} as of {} ({} topics, {} ledgers)",
        state.cluster().map_or_else(|| "?".to_owned(), |id| id.to_string()),
        progress::time(state.wall_ms()),
        state.topics().count(),
        state.ledgers().count(),
    )
}

/// The highest replication factor and the highest ack quorum among the topics.
pub(crate) fn bookies_needed(state: &State) -> Replication {
    let highest =
        |of: fn(&Replication) -> u8| state.topics().map(|t| of(&t.config.replication)).max().unwrap_or(0);
    Replication { copies: highest(|r| r.copies), ack_quorum: highest(|r| r.ack_quorum) }
}

/// Warns that a backup with users brings back their credentials and grants.
pub fn warn_of_revoked_access(state: &State) {
    if state.user_count() > 0 {
        output::note(&format!("warning: {REVOKED_ACCESS_RETURNS}"));
    }
}

/// Warns if the topics of a restore into `tidemill up` need more bookies than it runs.
pub fn warn_of_too_few_bookies(state: &State, bookies: usize) {
    let Replication { copies, ack_quorum } = bookies_needed(state);
    if bookies >= usize::from(copies) {
        return;
    }
    let effect = if bookies < usize::from(ack_quorum) { "cannot be written" } else { "get too few replicas" };
    output::note(&format!(
        "warning: the restored topics need {copies} bookies, but this cluster has {bookies}, so some {effect}; start it with \
         --bookies {copies}, or lower their `copies` and `ackQuorum` with `tidemill topic alter`"
    ));
}

/// Reads a backup from a file, from standard input, from a folder of backups, or from the newest catalog under a prefix.
pub fn load<'a>(backup: &'a str, store: &'a StoreArgs) -> BoxFuture<'a, Result<State, CliError>> {
    Box::pin(load_of(None, backup, store))
}

/// `cluster` selects among the backups in a folder.
async fn load_of(cluster: Option<ClusterId>, backup: &str, store: &StoreArgs) -> Result<State, CliError> {
    if backup == "-" {
        return backup_stream::read().await;
    }
    let path = Path::new(backup);
    let newest = if path.is_dir() { backup_folder::newest(path, cluster)? } else { None };
    let path = newest.as_deref().unwrap_or(path);
    let decoded = if backup.contains("://") || path.is_dir() {
        let location: Location = backup.parse().map_err(|e| CliError::usage(RESTORE, format!("{e}")))?;
        let store = store.open(&location)?;
        let key = store.latest_catalog().await.map_err(|e| store_failed(&location, &e))?;
        let key =
            key.ok_or_else(|| CliError::usage(RESTORE, format!("there is no catalog in {location}")))?;
        State::decode(&store.get_catalog(key).await.map_err(|e| store_failed(&location, &e))?.snapshot)
    } else {
        State::read_from(BufReader::new(File::open(path).map_err(|e| unreadable(path, &e))?))
    };
    decoded.map_err(|e| CliError::new(format!("read {}", path.display()), e.to_string(), ErrorCode::Corrupt))
}

/// Creates a quorum of the empty members at `addresses`, with the cluster ID and the state of the backup.
pub fn restore<'a>(
    quorum: &'a MetaClient,
    addresses: &'a [String],
    mut state: State,
) -> BoxFuture<'a, Result<ClusterId, CliError>> {
    Box::pin(async move {
        let failed = |e: MetaError| CliError::new(RESTORE, e.to_string(), e.code());
        let cluster =
            state.cluster().ok_or_else(|| CliError::usage(RESTORE, "the backup is of an empty quorum"))?;
        state.prepare_quorum_restore(now_ms());
        let bytes = state.snapshot().encode().map_err(|e| CliError::internal(RESTORE, e))?;
        quorum.initialize(cluster, addresses).await.map_err(failed)?;
        quorum.import(&bytes, ImportScope::Quorum).await.map_err(failed)?.map_err(|rejection| {
            CliError::new(RESTORE, rejection.to_string(), ErrorCode::Conflict).help(
                "stop all bookies and brokers, and start the quorum's members with empty data directories",
            )
        })?;
        Ok(cluster)
    })
}
