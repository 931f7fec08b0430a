//! `group pause` and `group resume`.

use tidemill_cli_common::{error::CliError, output};
use tidemill_client::Groups;
use tidemill_types::text::escape;

pub(super) async fn set(groups: &Groups, name: &str, paused: bool) -> Result<(), CliError> {
    groups.set_paused(name, paused).await?;
    output::print(&format!("group {} {}\n", escape(name), if paused { "paused" } else { "resumed" }))
}
