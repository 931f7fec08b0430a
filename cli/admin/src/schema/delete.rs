//! `tidemill schema delete` and `erase`.

use clap::Args;
use tidemill_cli_common::{connect, error::CliError, global::Global, output};
use tidemill_client::{Client, v1};

use super::names;
use crate::confirm::{Confirm, Sure};

/// `tidemill schema delete`.
#[derive(Debug, Args)]
pub struct DeleteArgs {
    /// Subject name.
    #[arg(value_parser = names::subject)]
    subject: String,
    /// Version number. Without it, all versions and the subject's settings are deleted.
    #[arg(value_name = "VERSION", value_parser = clap::value_parser!(u32).range(1..))]
    number: Option<u32>,
    /// Permanently delete what an earlier command has soft-deleted.
    #[arg(long)]
    permanent: bool,
    #[command(flatten)]
    confirm: Confirm,
}

/// `tidemill schema erase`.
#[derive(Debug, Args)]
pub struct EraseArgs {
    /// Schema id.
    #[arg(value_parser = clap::value_parser!(u32).range(1..))]
    id: u32,
    #[command(flatten)]
    sure: Sure,
}

pub(super) async fn run(client: Client, args: DeleteArgs) -> Result<(), CliError> {
    let DeleteArgs { subject, number, permanent, confirm } = args;
    let what =
        number.map_or_else(|| format!("subject {subject}"), |n| format!("version {n} of subject {subject}"));
    let how = if permanent { "permanently " } else { "" };
    confirm
        .ask(format!("this {how}deletes {what}; stored records stay readable, but its producers can fail"))
        .await?;
    let request = v1::DeleteSubjectRequest { subject, version: number, permanent, claim_uid: String::new() };
    let deleted = client.schemas().delete(request).await?;
    output::print(&format!("{what} {}deleted\n", if deleted.is_empty() { "was already " } else { how }))
}

pub(super) fn erase(global: &Global, &EraseArgs { id, sure }: &EraseArgs) -> Result<(), CliError> {
    sure.ask(&format!("records that were written with schema {id} become unreadable"))?;
    connect::run(global, |client| async move {
        client.schemas().erase(id).await?;
        output::print(&format!("schema {id} erased\n"))
    })
}
