//! `tidemill schema config`.

use clap::Args;
use tidemill_cli_common::{
    error::CliError,
    table::{self, Output},
};
use tidemill_client::{Client, v1};

use super::{names, show};

/// `tidemill schema config`.
#[derive(Debug, Args)]
pub struct ConfigArgs {
    /// Subject name. Without it, the settings apply to all subjects that have none of their own.
    #[arg(value_parser = names::subject)]
    subject: Option<String>,
    /// New level: None, Backward, Forward, Full, a transitive form such as FullTransitive, or default. [default: unchanged]
    #[arg(long, value_name = "LEVEL", value_parser = names::parse_level_or_default)]
    compatibility: Option<v1::SchemaCompatibility>,
    /// New mode: ReadWrite, ReadOnly, Import or default. [default: unchanged]
    #[arg(long, value_parser = names::parse_mode, conflicts_with = "compatibility")]
    mode: Option<v1::SubjectMode>,
    /// Start the Import mode although there are versions.
    #[arg(long, requires = "mode")]
    force: bool,
    /// Output format.
    #[arg(long, short, value_enum, default_value = "table")]
    output: Output,
}

pub(super) async fn run(client: Client, args: ConfigArgs) -> Result<(), CliError> {
    let (schemas, name) = (client.schemas(), args.subject.unwrap_or_default());
    if args.compatibility.is_some() || args.mode.is_some() {
        let request = v1::ConfigureSubjectRequest {
            subject: name.clone(),
            compatibility: args.compatibility.map(Into::into),
            mode: args.mode.map(Into::into),
            force: args.force,
        };
        schemas.configure(request).await?;
    }
    let subject = schemas.describe(&name).await?;
    if !name.is_empty() && subject.versions == 0 {
        tidemill_cli_common::output::note(&format!("note: subject {name:?} has no versions"));
    }
    table::object(args.output, &name, &show::settings_text(&subject), &show::settings_json(&subject))
}
