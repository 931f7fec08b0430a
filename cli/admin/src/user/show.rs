//! Prints users.

use clap::ValueEnum;
use serde_json::{Value, json};
use tidemill_cli_common::{
    error::CliError,
    output, progress,
    table::{self, Output, Row},
};
use tidemill_client::v1::{self, user_identity::Kind};
use tidemill_types::{text::escape, units};

/// Grants in a row of `user list`.
const LISTED_GRANTS: usize = 3;
/// The formatter of times fails beyond the year 9999.
const PRINTABLE_MS: std::ops::Range<i64> = 1..253_402_300_800_000;

pub(super) fn all(users: &[v1::User], form: Output) -> Result<(), CliError> {
    let row = |user: &v1::User| {
        let mut grants: Vec<String> = user.grants.iter().take(LISTED_GRANTS).cloned().collect();
        grants.extend((!user.rabbitmq_permissions.is_empty()).then(|| "(RabbitMQ)".to_owned()));
        if user.grants.len() > LISTED_GRANTS {
            grants.push(format!("+{}", user.grants.len() - LISTED_GRANTS));
        }
        Row {
            name: user.name.clone(),
            columns: vec![user.name.clone(), cell(&identities(user)), cell(&grants)],
            wide: vec![cell(&quotas(user.quotas)), cell(&owner(user))],
            json: document(user),
        }
    };
    table::print(
        form,
        &["NAME", "IDENTITIES", "GRANTS"],
        &["QUOTAS", "OWNER"],
        users.iter().map(row).collect(),
    )
}

pub(super) fn one(user: &v1::User, form: Output) -> Result<(), CliError> {
    table::object(form, &user.name, &description(user), &document(user))
}

/// Prints a user with the secrets that were just generated, if there are any.
pub(super) fn with_secrets(
    applied: v1::ApplyUserResponse,
    form: SecretOutput,
    quiet: bool,
) -> Result<(), CliError> {
    let form = match form {
        SecretOutput::Token => return output::print(&format!("{}\n", applied.token)),
        SecretOutput::Table => Output::Table,
        SecretOutput::Json => Output::Json,
        SecretOutput::Yaml => Output::Yaml,
    };
    let user = applied.user.unwrap_or_default();
    let (mut text, mut value) = (description(&user), document(&user));
    if applied.token.is_empty() {
        return table::object(form, &user.name, &text, &value);
    }
    for (label, key, secret) in [
        ("Token", "token", applied.token),
        ("SQS access key id", "sqsAccessKeyId", user.name.clone()),
        ("SQS secret key", "sqsSecretKey", applied.sqs_secret_key),
    ] {
        text += &field(label, std::slice::from_ref(&secret));
        value[key] = secret.into();
    }
    table::object(form, &user.name, &text, &value)?;
    if form == Output::Table && !quiet {
        output::note("save the token and the secret key now: they are not shown again");
    }
    Ok(())
}

pub(super) fn caller(me: &v1::WhoAmIResponse, form: Output) -> Result<(), CliError> {
    let mut text = field("Name", std::slice::from_ref(&me.name))
        + &field("Method", std::slice::from_ref(&me.method))
        + &field("Grants", &me.grants)
        + &field("Quotas", &quotas(me.quotas));
    if PRINTABLE_MS.contains(&me.expires_ms) {
        text += &field("Expires", &[progress::time(me.expires_ms)]);
    }
    let value = json!({
        "name": me.name,
        "method": me.method,
        "grants": me.grants,
        "quotas": quotas_document(me.quotas),
        "expiresMs": (me.expires_ms > 0).then_some(me.expires_ms),
    });
    table::object(form, &me.name, &text, &value)
}

fn description(user: &v1::User) -> String {
    let previous = previous_expiry(user).map(|ms| {
        let text = format!("{}, valid until {}", user.previous_credential_id, progress::time(ms));
        field("Previous token", &[text])
    });
    let advice = "omitted from a backup; rotate the token before using SQS";
    let missing = user.lacks_sqs_secret_key.then(|| field("SQS secret key", &[advice.to_owned()]));
    let text = field("Name", std::slice::from_ref(&user.name))
        + &field("Identities", &identities(user))
        + &previous.unwrap_or_default()
        + &missing.unwrap_or_default()
        + &field("Grants", &user.grants)
        + &field("Quotas", &quotas(user.quotas));
    let text = if user.rabbitmq_permissions.is_empty() {
        text
    } else {
        text + &field("From RabbitMQ", &user.rabbitmq_permissions)
    };
    if user.claim.is_some() { text + &field("Owner", &owner(user)) } else { text }
}

fn previous_expiry(user: &v1::User) -> Option<i64> {
    Some(user.previous_credential_expires_ms).filter(|ms| PRINTABLE_MS.contains(ms))
}

/// A label with one value on each line.
fn field(label: &str, values: &[String]) -> String {
    const WIDTH: usize = 20;
    let values: Vec<_> = values.iter().map(|value| escape(value)).collect();
    let text = if values.is_empty() { "none".to_owned() } else { values.join(&format!("\n{:WIDTH$}", "")) };
    format!("{:WIDTH$}{text}\n", format!("{label}:"))
}

fn cell(values: &[String]) -> String {
    if values.is_empty() { "-".to_owned() } else { values.join(",") }
}

fn owner(user: &v1::User) -> Vec<String> {
    user.claim.iter().map(|claim| claim.owner.clone()).collect()
}

fn identities(user: &v1::User) -> Vec<String> {
    let token = (!user.credential_id.is_empty()).then(|| format!("token:{}", user.credential_id));
    let password = (!user.password_id.is_empty()).then(|| format!("password:{}", user.password_id));
    token.into_iter().chain(password).chain(user.identities.iter().map(identity)).collect()
}

pub(crate) fn identity(identity: &v1::UserIdentity) -> String {
    match &identity.kind {
        Some(Kind::ServiceAccount(name)) => format!("service-account:{name}"),
        Some(Kind::Oidc(oidc)) if !oidc.group.is_empty() => {
            format!("oidc-group:{}#{}", oidc.issuer, oidc.group)
        }
        Some(Kind::Oidc(oidc)) => format!("oidc:{}#{}", oidc.issuer, oidc.subject),
        Some(Kind::Certificate(name)) => format!("certificate:{name}"),
        None => "unknown".to_owned(),
    }
}

pub(crate) fn quotas(quotas: Option<v1::UserQuotas>) -> Vec<String> {
    let q = quotas.unwrap_or_default();
    let rate = |bytes| format!("{}B/s", units::format_size(bytes));
    let all = [
        (q.bytes_in_per_second, format!("bytes-in={}", rate(q.bytes_in_per_second))),
        (q.bytes_out_per_second, format!("bytes-out={}", rate(q.bytes_out_per_second))),
        (q.requests_per_second, format!("requests={}/s", q.requests_per_second)),
        (q.connections, format!("connections={}", q.connections)),
    ];
    all.into_iter().filter(|(limit, _)| *limit > 0).map(|(_, text)| text).collect()
}

fn quotas_document(quotas: Option<v1::UserQuotas>) -> Value {
    let (q, limit) = (quotas.unwrap_or_default(), |value: u64| (value > 0).then_some(value));
    json!({
        "bytesInPerSecond": limit(q.bytes_in_per_second),
        "bytesOutPerSecond": limit(q.bytes_out_per_second),
        "requestsPerSecond": limit(q.requests_per_second),
        "connections": limit(q.connections),
    })
}

fn document(user: &v1::User) -> Value {
    let identity = |identity: &v1::UserIdentity| match &identity.kind {
        Some(Kind::ServiceAccount(name)) => json!({ "serviceAccount": name }),
        Some(Kind::Oidc(oidc)) if !oidc.group.is_empty() => {
            json!({ "oidcGroup": { "issuer": oidc.issuer, "group": oidc.group } })
        }
        Some(Kind::Oidc(oidc)) => json!({ "oidc": { "issuer": oidc.issuer, "subject": oidc.subject } }),
        Some(Kind::Certificate(name)) => json!({ "certificate": name }),
        None => json!({}),
    };
    json!({
        "name": user.name,
        "identities": user.identities.iter().map(identity).collect::<Vec<_>>(),
        "credentialId": Some(&user.credential_id).filter(|id| !id.is_empty()),
        "previousCredentialId": Some(&user.previous_credential_id).filter(|id| !id.is_empty()),
        "previousCredentialExpiresMs": previous_expiry(user),
        "lacksSqsSecretKey": user.lacks_sqs_secret_key,
        "passwordId": Some(&user.password_id).filter(|id| !id.is_empty()),
        "grants": user.grants,
        "rabbitmqPermissions": user.rabbitmq_permissions,
        "quotas": quotas_document(user.quotas),
        "owner": user.claim.as_ref().map(|claim| &claim.owner),
    })
}

/// `-o` of a command that can generate a token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum SecretOutput {
    /// The user and its credentials.
    Table,
    /// Only the token.
    Token,
    /// One JSON document.
    Json,
    /// YAML.
    Yaml,
}
