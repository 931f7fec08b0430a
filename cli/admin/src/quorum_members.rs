//! The commands of `tidemill admin metadata` that change the quorum's members.

use clap::{Args, Subcommand};
use futures::future::{join_all, try_join_all};
use tidemill_cli_common::error::CliError;
use tidemill_meta_client::{MemberChange, MetaClient, MetaError, MetaStatus};
use tidemill_types::ErrorCode;

use crate::confirm::Confirm;

/// The quorum that a command changes.
#[derive(Debug, Args)]
pub struct QuorumArgs {
    /// Current addresses of the quorum's members.
    #[arg(long, required = true, value_delimiter = ',', value_name = "HOST:PORT[,HOST:PORT]")]
    meta: Vec<String>,
}

/// Below `tidemill admin metadata`.
#[derive(Debug, Subcommand)]
pub enum MembersCommand {
    /// Add a running member with an empty directory to the quorum. It votes once it has caught up.
    AddMember {
        /// Address of the new member.
        #[arg(value_name = "HOST:PORT")]
        address: String,
        /// The quorum.
        #[command(flatten)]
        quorum: QuorumArgs,
    },
    /// Remove a voter from the quorum. Fails if the others would have no majority.
    RemoveMember {
        /// Address of the voter, as shown by `tidemill cluster status`. It need not be running.
        #[arg(value_name = "HOST:PORT")]
        address: String,
        /// The quorum.
        #[command(flatten)]
        quorum: QuorumArgs,
        /// Confirmation.
        #[command(flatten)]
        confirm: Confirm,
    },
    /// Record the new addresses of members that have moved with their data. All listed members must be running.
    Readdress {
        /// The quorum.
        #[command(flatten)]
        quorum: QuorumArgs,
    },
}

/// Runs the command and returns its output. `connect` returns a client of the members at the given addresses.
pub(crate) async fn run(
    command: MembersCommand,
    connect: &dyn Fn(Vec<String>) -> MetaClient,
) -> Result<String, CliError> {
    match command {
        MembersCommand::AddMember { address, quorum } => {
            let added = connect(quorum.meta).change_members(&MemberChange::Add(address.clone())).await;
            added.map_err(|e| failed(&format!("add {address} to the quorum"), &e))?;
            Ok(format!("{address} is a voter\n"))
        }
        MembersCommand::RemoveMember { address, quorum, confirm } => {
            let (what, client) = (format!("remove {address} from the quorum"), connect(quorum.meta));
            let node = voter_at(&client, &address, &what).await?;
            confirm
                .ask(format!(
                    "this removes {address} from the quorum; it can rejoin only with an empty directory"
                ))
                .await?;
            client.change_members(&MemberChange::Remove(node)).await.map_err(|e| failed(&what, &e))?;
            Ok(format!("{address} is removed from the quorum\n"))
        }
        MembersCommand::Readdress { quorum } => {
            readdress(&quorum.meta, connect).await?;
            Ok(format!("the members know each other at {}\n", quorum.meta.join(", ")))
        }
    }
}

fn failed(what: &str, error: &MetaError) -> CliError {
    CliError::new(what, error.to_string(), error.code())
}

/// The node that the quorum expects at `address`. An emptied member at that address is another node.
async fn voter_at(client: &MetaClient, address: &str, what: &str) -> Result<u64, CliError> {
    let statuses = client.status_of_all().await.into_iter().filter_map(|(_, status)| status.ok());
    let newest = statuses.filter(|s| !s.voters.is_empty()).max_by_key(|s| (s.term, s.applied));
    let Some(MetaStatus { voters, .. }) = newest else {
        return Err(CliError::new(what, "no member of a quorum responds", ErrorCode::QuorumUnavailable)
            .help("check the addresses in --meta"));
    };
    voters.iter().find(|voter| voter.address == address).map(|voter| voter.node).ok_or_else(|| {
        let addresses: Vec<&str> = voters.iter().map(|voter| voter.address.as_str()).collect();
        CliError::usage(what, format!("it is not a voter; the voters are {}", addresses.join(", ")))
    })
}

async fn readdress(
    addresses: &[String],
    connect: &dyn Fn(Vec<String>) -> MetaClient,
) -> Result<(), CliError> {
    const WHAT: &str = "change the quorum's addresses";
    let client = connect(addresses.to_vec());
    let statuses = try_join_all(addresses.iter().map(|address| client.status_of(address))).await;
    let statuses = statuses.map_err(|e| failed(WHAT, &e))?;
    let cluster = statuses.iter().find_map(|status| status.cluster);
    let mut changes = Vec::new();
    for (address, status) in addresses.iter().zip(&statuses) {
        if status.cluster != cluster || status.voters.iter().all(|voter| voter.node != status.node) {
            let why = format!("{address} is not a voter of this quorum");
            return Err(CliError::new(WHAT, why, ErrorCode::Conflict)
                .help("leave it out; `tidemill admin metadata add-member` adds an empty member"));
        }
        changes.push(MemberChange::Readdress { node: status.node, address: address.clone() });
    }
    // Without a leader, each member stores a change only for itself, and no request ends before a majority has them.
    let mut requests = Vec::new();
    for member in addresses {
        for change in &changes {
            let client = connect(vec![member.clone()]);
            requests.push(async move { client.change_members(change).await });
        }
    }
    join_all(requests).await.into_iter().try_for_each(|done| done.map_err(|e| failed(WHAT, &e)))
}
