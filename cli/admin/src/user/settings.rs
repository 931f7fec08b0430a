//! The flags that change a user's grants, identities and quotas.

use clap::Args;
use tidemill_cli_common::{error::CliError, output, patterns::grant_problems};
use tidemill_client::v1::{self, user_identity::Kind};
use tidemill_types::{
    units,
    user::{DENY, Grant},
};

use super::show;

/// What `user create` and `user alter` add or set.
#[derive(Clone, Debug, Default, PartialEq, Args)]
pub struct Additions {
    /// Grant PERMISSION:KIND:NAME, such as write:topic:orders or 'read:group:billing-*'. Permissions: describe, read, write,
    /// manage, all. Kinds: topic, group, queue, exchange, subject, transaction, and cluster without a name. Repeat the flag for
    /// each grant: commas separate only permissions, as in read,write:topic:orders. [default: none]
    #[arg(long, value_name = "GRANT", value_parser = grants)]
    allow: Vec<Grants>,
    /// Deny PERMISSION:KIND:NAME, whatever any grant allows. The user '*' stands for all users. Repeatable. [default: none]
    #[arg(long, value_name = "GRANT", value_parser = denials)]
    deny: Vec<Grants>,
    /// Let a Kubernetes ServiceAccount authenticate as this user. Comma-separated or repeated. [default: none]
    #[arg(long, value_name = "NAMESPACE/NAME", value_parser = service_account, value_delimiter = ',')]
    service_account: Vec<Kind>,
    /// Let a subject of an OIDC issuer authenticate as this user. Repeatable. [default: none]
    #[arg(long, value_name = "ISSUER#SUBJECT", value_parser = oidc)]
    oidc: Vec<Kind>,
    /// Let the members of an OIDC issuer's group authenticate as this user. They share its quotas. Repeatable. [default: none]
    #[arg(long, value_name = "ISSUER#GROUP", value_parser = oidc_group)]
    oidc_group: Vec<Kind>,
    /// Let client certificates with this common name authenticate as this user. subject:CN=app,O=shop requires that
    /// whole subject. Repeatable. [default: none]
    #[arg(long, value_name = "COMMON_NAME", value_parser = certificate)]
    certificate: Vec<Kind>,
    /// Request bytes per second on each broker, such as 10MiB, or "unlimited". [default: unchanged, or unlimited]
    #[arg(long, value_name = "SIZE", value_parser = byte_rate)]
    quota_bytes_in: Option<u64>,
    /// Response bytes per second on each broker, or "unlimited". [default: unchanged, or unlimited]
    #[arg(long, value_name = "SIZE", value_parser = byte_rate)]
    quota_bytes_out: Option<u64>,
    /// Requests per second on each broker, or "unlimited". [default: unchanged, or unlimited]
    #[arg(long, value_name = "N", value_parser = count)]
    quota_requests: Option<u64>,
    /// Open connections to each broker, or "unlimited". [default: unchanged, or unlimited]
    #[arg(long, value_name = "N", value_parser = count)]
    quota_connections: Option<u64>,
}

/// What `user alter` takes away.
#[derive(Clone, Debug, Default, PartialEq, Args)]
pub struct Removals {
    /// Remove a grant, or a denial such as deny:read:topic:payroll. Repeatable. [default: none]
    #[arg(long, value_name = "GRANT", value_parser = grants)]
    revoke: Vec<Grants>,
    /// Remove a ServiceAccount. Comma-separated or repeated. [default: none]
    #[arg(long, value_name = "NAMESPACE/NAME", value_parser = service_account, value_delimiter = ',')]
    remove_service_account: Vec<Kind>,
    /// Remove a subject of an OIDC issuer. Repeatable. [default: none]
    #[arg(long, value_name = "ISSUER#SUBJECT", value_parser = oidc)]
    remove_oidc: Vec<Kind>,
    /// Remove a group of an OIDC issuer. Repeatable. [default: none]
    #[arg(long, value_name = "ISSUER#GROUP", value_parser = oidc_group)]
    remove_oidc_group: Vec<Kind>,
    /// Remove a certificate's common name or subject. Repeatable. [default: none]
    #[arg(long, value_name = "COMMON_NAME", value_parser = certificate)]
    remove_certificate: Vec<Kind>,
    /// Revoke the generated token, the SQS secret key and the password.
    #[arg(long)]
    remove_token: bool,
}

/// The grants that one value stands for.
#[derive(Clone, Debug, PartialEq)]
struct Grants(Vec<Grant>);

/// A grant with its permissions and kind in lower case.
pub(crate) fn plain_grant(text: &str) -> String {
    let is_denial = text.to_ascii_lowercase().starts_with(DENY);
    let (words, name) = text
        .split_at(text.match_indices(':').nth(1 + usize::from(is_denial)).map_or(text.len(), |(at, _)| at));
    words.to_ascii_lowercase() + name
}

fn grants(text: &str) -> Result<Grants, String> {
    // Commas before the first colon separate permissions.
    let has_commas =
        text.trim_start_matches(DENY).split_once(':').map_or(text, |(_, rest)| rest).contains(',');
    let expected = |allowed: &str| {
        format!("expected {allowed}{}", if has_commas { "; repeat the flag for each grant" } else { "" })
    };
    let grants = Grant::parse(&plain_grant(text)).map_err(|e| expected(&e.allowed))?;
    let is_topic_name = |name: &str| name.bytes().all(|b| b.is_ascii_alphanumeric() || b"._-".contains(&b));
    let is_list = |name: &str| name.split(',').skip(1).any(|rest| Grant::parse(&plain_grant(rest)).is_ok());
    for grant in &grants {
        let name = grant.pattern.text();
        if is_list(name) {
            return Err(expected("one grant"));
        }
        if grant.kind == tidemill_types::user::ResourceKind::Topic && !is_topic_name(name) {
            return Err(expected("a topic name of letters, digits and . _ -, which may end in *"));
        }
    }
    Ok(Grants(grants))
}

fn denials(text: &str) -> Result<Grants, String> {
    grants(&format!("{DENY}{}", text.strip_prefix(DENY).unwrap_or(text)))
}

fn service_account(text: &str) -> Result<Kind, String> {
    match text.split('/').collect::<Vec<_>>()[..] {
        [namespace, name] if !namespace.is_empty() && !name.is_empty() => {
            Ok(Kind::ServiceAccount(text.to_owned()))
        }
        _ => Err("expected NAMESPACE/NAME, such as shop/checkout".to_owned()),
    }
}

/// An issuer's URL has no fragment, so the first `#` ends it.
fn of_issuer(text: &str) -> Option<(String, String)> {
    let (issuer, name) =
        text.split_once('#').filter(|(issuer, name)| !issuer.is_empty() && !name.is_empty())?;
    Some((issuer.to_owned(), name.to_owned()))
}

fn oidc(text: &str) -> Result<Kind, String> {
    let (issuer, subject) =
        of_issuer(text).ok_or("expected ISSUER#SUBJECT, such as https://login.example.com#alice")?;
    Ok(Kind::Oidc(v1::OidcSubject { issuer, subject, group: String::new() }))
}

fn oidc_group(text: &str) -> Result<Kind, String> {
    let (issuer, group) =
        of_issuer(text).ok_or("expected ISSUER#GROUP, such as https://login.example.com#shop")?;
    Ok(Kind::Oidc(v1::OidcSubject { issuer, subject: String::new(), group }))
}

fn certificate(text: &str) -> Result<Kind, String> {
    match text.strip_prefix("CN=").unwrap_or(text) {
        "" => Err("expected the common name of a certificate".to_owned()),
        name => Ok(Kind::Certificate(name.to_owned())),
    }
}

/// A warning for an identity that looks like a list. It is not split, because a subject or a common name can contain commas.
fn joined_identities(identity: &Kind) -> Option<String> {
    let (flag, text) = match identity {
        Kind::Oidc(oidc) => ("--oidc", &oidc.subject),
        Kind::Certificate(name) if name.starts_with("subject:") => return None,
        Kind::Certificate(name) => ("--certificate", name),
        Kind::ServiceAccount(_) => return None,
    };
    let is_list = text.split(',').skip(1).any(|rest| !rest.starts_with(' '));
    is_list.then(|| format!("{flag} takes {text:?} as one name; repeat the flag for each identity"))
}

fn byte_rate(text: &str) -> Result<u64, String> {
    if text.eq_ignore_ascii_case("unlimited") {
        return Ok(0);
    }
    units::parse_size(text.strip_suffix("/s").unwrap_or(text)).map_err(|e| e.to_string()).and_then(positive)
}

fn count(text: &str) -> Result<u64, String> {
    if text.eq_ignore_ascii_case("unlimited") {
        return Ok(0);
    }
    let number = text.strip_suffix("/s").unwrap_or(text).parse();
    number.map_err(|_| "expected a whole number, or \"unlimited\"".to_owned()).and_then(positive)
}

/// The API takes 0 for no limit, which is the opposite of what someone who types it may want.
fn positive(quota: u64) -> Result<u64, String> {
    if quota == 0 { Err("expected at least 1, or \"unlimited\"".to_owned()) } else { Ok(quota) }
}

impl Additions {
    /// The broker drops duplicates.
    pub(super) fn add_to(self, user: &mut v1::User) {
        output::warn(self.allow.iter().chain(&self.deny).flat_map(|grants| grant_problems(&grants.0)));
        output::warn(self.oidc.iter().chain(&self.certificate).filter_map(joined_identities));
        user.grants
            .extend(self.allow.iter().chain(&self.deny).flat_map(|grants| &grants.0).map(Grant::to_string));
        let identities =
            [self.service_account, self.oidc, self.oidc_group, self.certificate].into_iter().flatten();
        user.identities.extend(identities.map(|kind| v1::UserIdentity { kind: Some(kind) }));
        let quotas = user.quotas.get_or_insert_default();
        quotas.bytes_in_per_second = self.quota_bytes_in.unwrap_or(quotas.bytes_in_per_second);
        quotas.bytes_out_per_second = self.quota_bytes_out.unwrap_or(quotas.bytes_out_per_second);
        quotas.requests_per_second = self.quota_requests.unwrap_or(quotas.requests_per_second);
        quotas.connections = self.quota_connections.unwrap_or(quotas.connections);
    }
}

impl Removals {
    /// Fails if a value matches nothing, because a typo would leave the access in place.
    pub(super) fn remove_from(&self, user: &mut v1::User) -> Result<(), CliError> {
        let before = user.clone();
        let missing = |what: String| {
            CliError::usage(format!("update user {}", before.name), format!("it has no {what}"))
                .help(format!("`tidemill user describe {}` shows what it has", before.name))
        };
        for Grants(grants) in &self.revoke {
            let texts: Vec<String> = grants.iter().map(Grant::to_string).collect();
            if !texts.iter().any(|text| before.grants.contains(text)) {
                return Err(missing(format!("grant {}", texts.join(" or "))));
            }
            user.grants.retain(|grant| !texts.contains(grant));
        }
        let kinds = [
            &self.remove_service_account,
            &self.remove_oidc,
            &self.remove_oidc_group,
            &self.remove_certificate,
        ];
        for kind in kinds.into_iter().flatten() {
            let identity = v1::UserIdentity { kind: Some(kind.clone()) };
            if !before.identities.contains(&identity) {
                return Err(missing(format!("identity {}", show::identity(&identity))));
            }
            user.identities.retain(|other| *other != identity);
        }
        Ok(())
    }

    pub(super) fn credential(&self) -> v1::CredentialAction {
        if self.remove_token { v1::CredentialAction::Remove } else { v1::CredentialAction::Unspecified }
    }

    /// A warning for each revoked grant that a wider one includes.
    pub(super) fn still_allowed(&self, user: &v1::User) -> Vec<String> {
        let held: Vec<Grant> =
            user.grants.iter().filter_map(|text| Grant::parse(text).ok()).flatten().collect();
        let warning = |revoked: &Grant| {
            let wider = held.iter().find(|grant| grant.covers(revoked))?;
            Some(format!("warning: {wider} still allows {revoked}"))
        };
        self.revoke
            .iter()
            .flat_map(|grants| &grants.0)
            .filter(|grant| !grant.is_denial())
            .filter_map(warning)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotas_have_units_and_zero_is_refused() {
        assert_eq!([byte_rate("1MiB/s"), byte_rate("unlimited"), count("50")], [Ok(1 << 20), Ok(0), Ok(50)]);
        assert!(byte_rate("0").is_err() && count("0").is_err() && count("1.5").is_err());
        assert!(byte_rate("-1").is_err() && count("-1").is_err());
    }

    #[test]
    fn a_grant_that_can_match_nothing_is_refused() {
        for text in ["write:topic:a,read:topic:b", "read:group:g,read:topic:b", "write:topic:a b"] {
            assert!(grants(text).is_err(), "{text}");
        }
        assert!(grants("read,write:topic:a-*").is_ok() && grants("read:group:a,b").is_ok());
    }

    #[test]
    fn a_list_in_one_value_is_told_to_repeat_the_flag() {
        for text in ["a,b", "read:topic:a,b", "read:topic:a,read:group:b", "describe:cluster,read:topic:a"] {
            assert!(grants(text).unwrap_err().ends_with("; repeat the flag for each grant"), "{text}");
        }
        assert!(!grants("read,eat:topic:a").unwrap_err().contains("repeat"));
        let warns = |identity: Result<Kind, String>| joined_identities(&identity.unwrap()).is_some();
        assert!(warns(certificate("a,b")) && warns(oidc("https://i#a,https://i#b")));
        assert!(!warns(certificate("Acme, Inc.")));
    }

    #[test]
    fn a_revocation_that_changes_nothing_is_reported() {
        let held = ["write:topic:a", "write:topic:*"].map(str::to_owned).to_vec();
        let mut user = v1::User { grants: held, ..v1::User::default() };
        let revoke = |text| Removals { revoke: vec![grants(text).unwrap()], ..Removals::default() };
        assert!(revoke("write:topic:b").remove_from(&mut user).is_err());
        let removals = revoke("write:topic:a");
        removals.remove_from(&mut user).unwrap();
        assert_eq!(user.grants, ["write:topic:*"]);
        assert_eq!(removals.still_allowed(&user), ["warning: write:topic:* still allows write:topic:a"]);
    }
}
