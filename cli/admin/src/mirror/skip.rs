//! `tidemill mirror skip`.

use clap::Args;
use tidemill_cli_common::{error::CliError, output};
use tidemill_client::{Mirrors, v1};

use crate::confirm::Confirm;

/// The arguments of `tidemill mirror skip`.
#[derive(Debug, Args)]
pub struct SkipArgs {
    /// Mirror name.
    name: String,
    /// The topic that has stopped.
    topic: String,
    /// The partition that `tidemill mirror describe` names in the topic's problem.
    #[arg(long, value_name = "N")]
    partition: u32,
    /// The offset that it names.
    #[arg(long, value_parser = clap::value_parser!(i64).range(0..))]
    offset: i64,
    #[command(flatten)]
    confirm: Confirm,
}

pub(super) async fn run(mirrors: &Mirrors, args: SkipArgs) -> Result<(), CliError> {
    let SkipArgs { name, topic, partition, offset, confirm } = args;
    let batch = format!("the batch at offset {offset} of {}/{partition}", topic.escape_debug());
    confirm.ask(format!("this leaves all records of {batch} out of the copy")).await?;
    let request = v1::SkipBatchRequest { name: name.clone(), topic, partition, offset };
    if mirrors.skip_batch(request).await? {
        output::note(&format!("note: `tidemill mirror describe {name}` counts its offsets as lost"));
        output::print(&format!("{batch} is skipped\n"))
    } else {
        output::note(&format!("note: the mirror has already passed {batch}; nothing was changed"));
        Ok(())
    }
}
