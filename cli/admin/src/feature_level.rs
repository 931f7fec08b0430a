//! `tidemill admin feature-level`: the last step of an upgrade.

use clap::Subcommand;
use serde_json::json;
use tidemill_cli_common::{
    connect,
    error::CliError,
    global::Global,
    output,
    table::{self, OutputArgs},
};
use tidemill_client::{Client, v1};
use tidemill_types::{
    TopicName,
    user::{Grant, USERS_LEVEL, WILDCARDS_LEVEL},
};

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
            warn_of_wider_grants(&client, now.level).await;
            let value = json!({"level": now.level, "highest": (now.highest > 0).then_some(now.highest)});
            table::object(form, &now.level.to_string(), &text(&now), &value)
        }),
        FeatureLevelCommand::Raise { sure } => {
            sure.ask("this raises the feature level, and older versions can no longer join the cluster")?;
            connect::run(global, |client| async move {
                let before = client.control().get_feature_level(ask()).await?;
                warn_of_wider_grants(&client, before.level).await;
                // 0: the highest that every voter knows, as the quorum's leader finds it.
                let request = v1::RaiseFeatureLevelRequest { level: 0 };
                let now = client.control().raise_feature_level(request).await?;
                output::print(&format!("feature level: {}\n", now.level))
            })
        }
    }
}

/// Names the users whose grants will cover more topics once the level is raised from `level`.
async fn warn_of_wider_grants(client: &Client, level: u32) {
    if !(USERS_LEVEL..WILDCARDS_LEVEL).contains(&level) {
        return;
    }
    // A cluster without authentication lists no users, and applies no grants.
    if let Ok(users) = client.users().list().await {
        output::warn(users.iter().filter_map(wider_grant_warning));
    }
}

fn wider_grant_warning(user: &v1::User) -> Option<String> {
    let prefix = TopicName::DEBEZIUM_PREFIX;
    let mut grants = user.grants.iter().filter_map(|text| Grant::parse(text).ok()).flatten();
    let grant = grants.find(|grant| grant.widens_to(prefix))?;
    Some(format!(
        "from feature level {WILDCARDS_LEVEL}, the grant {grant} of user {:?} also covers the topics {prefix}*; \
         to prevent that, add the denial all:topic:{prefix}*",
        user.name
    ))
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
    fn a_user_whose_wildcard_will_cover_more_is_named() {
        let warning = |grant: &str| {
            wider_grant_warning(&v1::User {
                name: "app".into(),
                grants: vec![grant.into()],
                ..v1::User::default()
            })
        };
        assert!(warning("read:topic:*").unwrap().contains("read:topic:* of user \"app\""));
        for grant in
            ["read:topic:a*", "read:topic:__*", "read:group:*", "deny:read:topic:*", "manage:cluster"]
        {
            assert_eq!(warning(grant), None, "{grant}");
        }
    }

    #[test]
    fn the_next_step_is_told() {
        let told = |level, highest| text(&v1::GetFeatureLevelResponse { level, highest });
        assert!(told(6, 7).contains("supports 7: `tidemill admin feature-level raise`"));
        assert!(told(7, 7).ends_with("(the highest that every member of the quorum supports)\n"));
        assert!(told(6, 0).contains("not every member"));
    }
}
