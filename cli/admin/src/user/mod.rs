//! `tidemill user` and `tidemill auth`.

mod password;
pub(crate) mod route_effects;
pub(crate) mod routes;
mod settings;
pub(crate) mod show;

use clap::Subcommand;
use tidemill_cli_common::{
    connect,
    error::CliError,
    global::Global,
    output,
    table::{Output, OutputArgs},
};
use tidemill_client::{Client, ErrorCode, v1};
use tidemill_types::{
    units,
    user::{EVERYONE, Password, PreviousCredential},
};

pub(crate) use self::settings::plain_grant;
use self::{
    password::PasswordFile,
    settings::{Additions, Removals},
    show::SecretOutput,
};
use crate::confirm::Confirm;

/// Below `tidemill user`.
#[derive(Debug, Subcommand)]
pub enum UserCommand {
    /// Create a user. It gets a generated token, which is shown only once, unless it has a password or another identity.
    Create {
        /// User name: 1 to 253 letters, digits and '.', '_', '-' or '@'. The grants of '*' apply to all users.
        name: String,
        /// Grants, identities and quotas to add.
        #[command(flatten)]
        additions: Additions,
        /// The password to set.
        #[command(flatten)]
        password: PasswordFile,
        /// Confirmation.
        #[command(flatten)]
        confirm: Confirm,
        /// Output format. "token" prints only the token, and always generates one.
        #[arg(long, short, value_enum, default_value = "table")]
        output: SecretOutput,
    },
    /// Add or remove a user's grants and identities, or change its password or quotas. On a terminal, this asks before it stops a route.
    #[command(name = "alter")]
    Update {
        /// User name.
        name: String,
        /// Grants, identities and quotas to add.
        #[command(flatten)]
        additions: Additions,
        /// Grants and identities to remove.
        #[command(flatten)]
        removals: Removals,
        /// The password to set.
        #[command(flatten)]
        password: PasswordFile,
        /// Remove the password.
        #[arg(long, conflicts_with = "password_file")]
        remove_password: bool,
        /// Confirmation.
        #[command(flatten)]
        confirm: Confirm,
        /// Output format.
        #[arg(long, short, value_enum, default_value = "table")]
        output: Output,
    },
    /// Generate a new token and SQS secret key for a user. Its password stops working at once, and so do the previous token and key unless you keep them. On a terminal, this asks for confirmation.
    Rotate {
        /// User name.
        name: String,
        /// Keep the current token and key valid for this long, up to 30d, so that clients can change over. Those that an earlier rotation kept stop working.
        #[arg(long, value_name = "DURATION", default_value = "0s", value_parser = parse_overlap)]
        keep_previous: u64,
        /// Confirmation.
        #[command(flatten)]
        confirm: Confirm,
        /// Output format. "token" prints only the token.
        #[arg(long, short, value_enum, default_value = "table")]
        output: SecretOutput,
    },
    /// List the users.
    List(OutputArgs),
    /// Show a user's identities, grants and quotas.
    Describe {
        /// User name.
        name: String,
        /// Output format.
        #[arg(long, short, value_enum, default_value = "table")]
        output: Output,
    },
    /// List bindings, alternates and dead-letter routes with their owners. A route is stopped while it would give its owner access that the owner has lost.
    Routes {
        /// User name. Without it, the routes of all users are listed.
        name: Option<String>,
        /// List only the routes that are stopped.
        #[arg(long)]
        stopped: bool,
        /// List only the routes without an owner, which no revocation stops.
        #[arg(long, conflicts_with_all = ["name", "stopped"])]
        unowned: bool,
        /// Output format.
        #[arg(long, short, value_enum, default_value = "table")]
        output: Output,
    },
    /// Delete a user and end its open requests. Its working routes continue without an owner, and its stopped routes stay stopped. On a terminal, this asks for confirmation.
    Delete {
        /// User name.
        name: String,
        /// Confirmation.
        #[command(flatten)]
        confirm: Confirm,
    },
}

/// Below `tidemill auth`.
#[derive(Debug, Subcommand)]
pub enum AuthCommand {
    /// Show which user the credentials belong to, with its grants and quotas.
    Whoami(OutputArgs),
}

/// Brokers with an `auth-admin-token-file` define a user with this name. They describe it, unless a stored user has the name too,
/// but never list it.
pub(crate) const ADMIN: &str = "admin";

/// Runs `tidemill user`.
pub fn run(global: &Global, command: UserCommand) -> Result<(), CliError> {
    let password = match &command {
        UserCommand::Create { password, .. } | UserCommand::Update { password, .. } => password.read()?,
        _ => None,
    };
    if let UserCommand::Update { additions, removals, remove_password: false, .. } = &command
        && password.is_none()
        && *additions == Additions::default()
        && *removals == Removals::default()
    {
        return Err(CliError::usage("update user", "nothing to change").help(
            "give --allow, --deny, --revoke, --password-file, an identity or a quota; `tidemill user alter --help` lists them",
        ));
    }
    connect::run(global, |client| execute(client, command, password, global.quiet))
}

/// Runs `tidemill auth`.
pub fn run_auth(global: &Global, command: &AuthCommand) -> Result<(), CliError> {
    let AuthCommand::Whoami(OutputArgs { output }) = *command;
    connect::run(global, |client| async move { show::caller(&client.users().whoami().await?, output) })
}

/// Whether `tidemill apply` holds the claim. No operator then generates the user's token, or restores the user.
fn is_manifest(claim: &v1::UserClaim) -> bool {
    tidemill_crd::plan::is_manifest_uid(&claim.uid)
}

/// What a user loses when its token is replaced or removed.
fn secrets(user: &v1::User) -> &'static str {
    match (user.credential_id.is_empty(), user.password_id.is_empty()) {
        (_, true) => "token and SQS secret key",
        (true, false) => "password",
        (false, false) => "password, token and SQS secret key",
    }
}

/// Parses `--keep-previous` into milliseconds.
fn parse_overlap(text: &str) -> Result<u64, String> {
    let ms = units::parse_millis(text).map_err(|error| error.to_string())?;
    PreviousCredential::check_keep_ms(ms).map(|()| ms).map_err(|_| "expected at most 30d".to_owned())
}

/// What a rotation of a user with a token or a password revokes, and when.
fn rotation_effect(user: &v1::User, keep_ms: u64) -> String {
    let name = &user.name;
    let mut effect = if keep_ms == 0 || user.credential_id.is_empty() {
        format!("this revokes the current {} of user {name}", secrets(user))
    } else {
        let password = if user.password_id.is_empty() { "" } else { ", and its password now" };
        let after = units::format_millis(keep_ms);
        format!("this revokes the current token and SQS secret key of user {name} in {after}{password}")
    };
    if !user.previous_credential_id.is_empty() {
        effect += "; the token that the last rotation kept stops working now";
    }
    effect
}

async fn execute(
    client: Client,
    command: UserCommand,
    password: Option<Password>,
    quiet: bool,
) -> Result<(), CliError> {
    let users = client.users();
    let remove_password = matches!(command, UserCommand::Update { remove_password: true, .. });
    let keep_previous_ms =
        if let UserCommand::Rotate { keep_previous, .. } = command { keep_previous } else { 0 };
    let apply = async |user: v1::User, credential: v1::CredentialAction, expected: Option<v1::User>| {
        // Without its claim, the broker refuses to change a user that an object manages. A manifest's user gets its secrets here.
        let only_sets_secret = credential == v1::CredentialAction::Generate
            || ((password.is_some() || remove_password) && expected.as_ref() == Some(&user));
        let claim = user.claim.filter(|claim| only_sets_secret && is_manifest(claim));
        let user = Some(v1::User { claim, ..user });
        let credential = credential.into();
        let create_only = expected.is_none();
        let request = v1::ApplyUserRequest {
            user,
            credential,
            create_only,
            update_only: !create_only,
            expected,
            password: password.as_ref().map(|password| password.expose().to_owned()),
            remove_password,
            keep_previous_ms,
            keep_credential_id: String::new(),
            current_token: String::new(),
        };
        users.apply(request).await
    };
    match command {
        UserCommand::Create { name, additions, confirm, output, .. } => {
            let mut user = v1::User { name, ..v1::User::default() };
            additions.add_to(&mut user);
            let generates = password.is_none() && user.identities.is_empty() && user.name != EVERYONE
                || output == SecretOutput::Token;
            let action = if generates { v1::CredentialAction::Generate } else { Default::default() };
            // Other users own no routes yet.
            let affects_routes = user.name == EVERYONE;
            if affects_routes {
                Box::pin(route_effects::confirm_grants(&client, &user, confirm)).await?;
            }
            let revokes = affects_routes && routes::revokes(&[], &user.grants);
            let applied = apply(user, action, None).await?;
            if affects_routes {
                Box::pin(routes::warn_of_stopped(&client, EVERYONE)).await;
            }
            if revokes {
                Box::pin(routes::warn_of_unowned(&client)).await;
            }
            show::with_secrets(applied, output, quiet)
        }
        UserCommand::Update { name, additions, removals, confirm, output, .. } => {
            let before = describe(&client, &name).await?;
            let mut user = before.clone();
            removals.remove_from(&mut user)?;
            additions.add_to(&mut user);
            if removals.credential() == v1::CredentialAction::Remove {
                confirm.ask(format!("this revokes the {} of user {name}", secrets(&before))).await?;
            }
            // A new grant can stop a route too, if it lets the user read the destination.
            let affects_routes = user.grants != before.grants;
            if affects_routes {
                Box::pin(route_effects::confirm_grants(&client, &user, confirm)).await?;
            }
            let revokes = routes::revokes(&before.grants, &user.grants);
            let user = apply(user, removals.credential(), Some(before)).await?.user.unwrap_or_default();
            if affects_routes {
                Box::pin(routes::warn_of_stopped(&client, &name)).await;
            }
            if revokes {
                Box::pin(routes::warn_of_unowned(&client)).await;
            }
            if (password.is_some() || remove_password) && !user.credential_id.is_empty() {
                output::note(&format!(
                    "warning: user {name} can still log in with its token, also in place of a password, and with its SQS \
                     secret key; repeat the command with --remove-token to revoke them"
                ));
            }
            removals.still_allowed(&user).iter().for_each(|warning| output::note(warning));
            show::one(&user, output)
        }
        UserCommand::Rotate { name, keep_previous, confirm, output } => {
            let user = describe(&client, &name).await?;
            if !user.credential_id.is_empty() || !user.password_id.is_empty() {
                confirm.ask(rotation_effect(&user, keep_previous)).await?;
            }
            let applied = apply(user.clone(), v1::CredentialAction::Generate, Some(user)).await?;
            show::with_secrets(applied, output, quiet)
        }
        UserCommand::List(OutputArgs { output }) => show::all(&users.list().await?, output),
        UserCommand::Describe { name, output } => show::one(&users.describe(&name).await?, output),
        UserCommand::Routes { name, stopped, unowned, output } => {
            Box::pin(routes::list(&client, name.as_deref(), (stopped, unowned), output)).await
        }
        UserCommand::Delete { name, confirm } => Box::pin(delete(&client, &name, confirm)).await,
    }
}

async fn describe(client: &Client, name: &str) -> Result<v1::User, CliError> {
    client.users().describe(name).await.map_err(|e| connect::lookup_failed(&e, "manage:cluster"))
}

async fn delete(client: &Client, name: &str, confirm: Confirm) -> Result<(), CliError> {
    let users = client.users();
    output::warn(Box::pin(route_effects::of_deletion(client, name)).await);
    if confirm.is_needed() {
        describe(client, name).await?;
        confirm.ask(format!("this deletes user {name} and disconnects its clients")).await?;
    }
    let mut deleted = users.delete(name, None).await;
    if deleted.as_ref().is_err_and(|e| e.code == Some(ErrorCode::UserClaimed))
        && let Some(claim) = describe(client, name).await?.claim.filter(is_manifest)
    {
        deleted = users.delete(name, Some(claim.owner.as_str())).await;
    }
    deleted?;
    Box::pin(routes::warn_of_stopped(client, name)).await;
    output::print(&format!("user {name} deleted\n"))
}
