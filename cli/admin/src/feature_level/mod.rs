//! `tidemill admin feature-level`: the last step of an upgrade.

mod actions;

use clap::Subcommand;
use serde_json::json;
use tidemill_cli_common::{
    connect,
    error::CliError,
    global::Global,
    output,
    table::{self, OutputArgs},
};
use tidemill_client::v1;

use crate::confirm::Sure;

/// Below `tidemill admin feature-level`.
#[derive(Clone, Copy, Debug, Subcommand)]
pub enum FeatureLevelCommand {
    /// Show the current level and the highest one that every quorum member supports.
    Show(OutputArgs),
    /// Raise the level to the highest one that every quorum member supports. This cannot be undone: older
    /// versions can no longer join.
    Raise {
        #[command(flatten)]
        sure: Sure,
    },
}

/// Runs it.
pub(super) fn run(global: &Global, command: FeatureLevelCommand) -> Result<(), CliError> {
    let ask = v1::GetFeatureLevelRequest::default;
    match command {
        FeatureLevelCommand::Show(OutputArgs { output: form }) => connect::run(global, |client| async move {
            let now = client.control().get_feature_level(ask()).await?;
            let actions = actions::above(&client, now.level).await;
            output::warn(actions.iter().map(|action| action.message.clone()));
            let actions: Vec<_> = actions
                .iter()
                .map(|action| json!({"level": action.level, "message": action.message}))
                .collect();
            let highest = (now.highest > 0).then_some(now.highest);
            let value = json!({"level": now.level, "highest": highest, "actions": actions});
            table::object(form, &now.level.to_string(), &text(&now), &value)
        }),
        FeatureLevelCommand::Raise { sure } => {
            let what = "this raises the feature level, and older versions can no longer join the cluster";
            sure.check(what)?;
            connect::run(global, |client| async move {
                let before = client.control().get_feature_level(ask()).await?;
                let actions = actions::above(&client, before.level).await.into_iter();
                let is_reached = |level| before.highest == 0 || level <= before.highest;
                output::warn(actions.filter(|action| is_reached(action.level)).map(|action| action.message));
                sure.ask_async(what).await?;
                // 0: the highest that every voter knows, as the quorum's leader finds it.
                let request = v1::RaiseFeatureLevelRequest { level: 0 };
                let now = client.control().raise_feature_level(request).await?;
                output::print(&format!("feature level: {}\n", now.level))
            })
        }
    }
}

fn text(now: &v1::GetFeatureLevelResponse) -> String {
    let rest = match now.highest {
        0 => "not every member of the quorum is reachable, so it cannot be raised now".to_owned(),
        highest if highest > now.level => format!(
            "every member of the quorum supports {highest}: `tidemill admin feature-level raise` completes the upgrade"
        ),
        _ => "the highest that every member of the quorum supports".to_owned(),
    };
    format!("feature level: {} ({rest})\n", now.level)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_step_is_told() {
        let told = |level, highest| text(&v1::GetFeatureLevelResponse { level, highest });
        assert!(told(6, 7).contains("supports 7: `tidemill admin feature-level raise`"));
        assert!(told(7, 7).ends_with("(the highest that every member of the quorum supports)\n"));
        assert!(told(6, 0).contains("not every member"));
    }
}
