//! Finds the one user that a bearer token stands for. Grants are never united, and no order decides.

use std::collections::BTreeMap;

use http::HeaderMap;
use tidemill_auth::{credential, jwt::Verified};
use tidemill_types::{ErrorCode, Subcode, user::Identity};

use super::{
    Access, CredentialName, Credentials, Method, Principal,
    accounts::{Accounts, Found, Key},
    authenticate::unauthenticated,
};
use crate::error::{RequestError, quoted};

/// The header or gRPC metadata in which a client with a bearer token names its user.
const USER_HEADER: &str = "tidemill-user";
/// An error lists users until their names have this many bytes. It must fit into a response's headers.
const MAX_LISTED_BYTES: usize = 1_000;

/// The user that a client with a bearer token has named.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NamedUser<'a> {
    /// It has named none.
    None,
    /// A name that its protocol always has, so that it may be a placeholder. It only chooses among several users.
    Preferred(&'a str),
    /// It wants to be this user and no other.
    Required(&'a str),
}

impl<'a> Credentials<'a> {
    /// A bearer token of an HTTP or gRPC request, with the user that its `headers` name.
    #[must_use]
    pub fn bearer(token: &'a str, headers: &'a HeaderMap) -> Self {
        let name = headers.get(USER_HEADER).map(|value| value.to_str().unwrap_or_default());
        Self::Bearer(token.trim(), name.map_or(NamedUser::None, NamedUser::Required))
    }
}

fn denied(why: String) -> RequestError {
    RequestError::new(ErrorCode::PermissionDenied, why)
}

/// The users that a token can stand for, by name.
type Candidates = BTreeMap<String, Found>;

/// The user with the token's subject, or else those with one of its groups.
fn candidates(accounts: &Accounts, token: &Verified) -> Candidates {
    let find = |identity: &Identity| {
        let found = accounts.cached(Key::Identity(identity))?;
        Some((found.record.name.as_str().to_owned(), found))
    };
    match find(&token.identity) {
        Some(own) => [own].into(),
        None => token.groups.as_deref().unwrap_or_default().iter().filter_map(find).collect(),
    }
}

/// Returns the candidates if none of them is the caller.
fn choose(mut candidates: Candidates, named: NamedUser<'_>) -> Result<Found, Candidates> {
    let chosen = match (named, candidates.len()) {
        (NamedUser::None | NamedUser::Preferred(_), 1) => candidates.pop_first().map(|(_, only)| only),
        (NamedUser::Preferred(name) | NamedUser::Required(name), _) => candidates.remove(name),
        (NamedUser::None, _) => None,
    };
    chosen.ok_or(candidates)
}

/// Why a client that has `named` a user is none of the `candidates`, of which there is at least one.
fn not_chosen(candidates: &Candidates, named: NamedUser<'_>) -> RequestError {
    let mut bytes = 0;
    let fits = |name: &&str| {
        bytes += name.len() + 2;
        bytes <= MAX_LISTED_BYTES
    };
    let listed: Vec<&str> = candidates.keys().map(String::as_str).take_while(fits).collect();
    let names = match candidates.len() - listed.len() {
        0 => listed.join(", "),
        more => format!("{} and {more} more", listed.join(", ")),
    };
    let error = match named {
        NamedUser::Required(name) => {
            denied(format!("the token cannot act as user {}, only as {names}", quoted(name)))
        }
        NamedUser::None | NamedUser::Preferred(_) => {
            denied(format!("the token's groups belong to several users; name one of them: {names}"))
                .with_subcode(Subcode::AMBIGUOUS_USER)
        }
    };
    error.with("users", listed.join(",")).with("user_count", candidates.len().to_string())
}

impl Access {
    pub(super) async fn verify_bearer(
        &self,
        token: &str,
        named: NamedUser<'_>,
    ) -> Result<Principal, RequestError> {
        // A JWT has three parts, and a generated token has one.
        if token.contains('.') {
            return Box::pin(self.verify_jwt(token, named)).await;
        }
        let found = self.accounts.find(Key::TokenDigest(&credential::digest(token))).await?;
        let found = found.ok_or_else(|| unauthenticated("the token is not valid or was revoked"))?;
        if matches!(named, NamedUser::Required(name) if name != found.record.name.as_str()) {
            return Err(not_chosen(&[(found.record.name.as_str().to_owned(), found)].into(), named));
        }
        Ok(found.principal(Method::Token, None))
    }

    async fn verify_jwt(&self, token: &str, named: NamedUser<'_>) -> Result<Principal, RequestError> {
        let token = self.verifier.verify(token).await?;
        let mut chosen = choose(candidates(&self.accounts, &token), named);
        if chosen.is_err() {
            // A new user works on every broker at once.
            self.accounts.refresh().await?;
            chosen = choose(candidates(&self.accounts, &token), named);
        }
        let found = match chosen {
            Ok(found) => found,
            Err(candidates) if candidates.is_empty() => return Err(self.without_user(&token)),
            Err(candidates) => return Err(not_chosen(&candidates, named)),
        };
        let method = match token.identity {
            Identity::ServiceAccount { .. } => Method::ServiceAccount,
            _ => Method::Oidc,
        };
        let credential = CredentialName::of_identity(&token.identity, token.person);
        Ok(found.presented(Some(credential.into())).principal(method, Some(token.expires)))
    }

    /// Says what the token has, because an administrator must compare it with the users.
    fn without_user(&self, token: &Verified) -> RequestError {
        let person = token.person.as_deref().map(|name| format!(" ({})", quoted(name))).unwrap_or_default();
        let why = format!("no user has the identity {}{person}", token.identity);
        let Identity::Oidc { issuer, .. } = &token.identity else { return denied(why) };
        let groups = match &token.groups {
            Ok(groups) => groups,
            Err(problem) => return denied(format!("{why}, and {problem}")),
        };
        let name = |identity: &Identity| match identity {
            Identity::OidcGroup { group, .. } => Some(quoted(group)),
            _ => None,
        };
        let names = groups.iter().take(LISTED_GROUPS).filter_map(name).collect::<Vec<_>>().join(", ");
        denied(match groups.len() {
            0 => format!(
                "{why}, and the token has no group in the claim {}",
                self.verifier.group_claim(issuer)
            ),
            1..=LISTED_GROUPS => format!("{why} or one of the token's groups: {names}"),
            all => format!("{why} or one of the token's groups: {names} and {} more", all - LISTED_GROUPS),
        })
    }
}

/// The groups that an error names.
const LISTED_GROUPS: usize = 5;

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use tidemill_types::user::{Quotas, Secret, UserCredentials, UserName, UserRecord};

    use super::{
        NamedUser::{Preferred, Required},
        *,
    };
    use crate::access::metrics::AccessMetrics;

    fn subject(name: &str) -> Identity {
        Identity::Oidc { issuer: "https://id.test".into(), subject: name.into() }
    }

    fn group(name: &str) -> Identity {
        Identity::OidcGroup { issuer: "https://id.test".into(), group: name.into() }
    }

    fn accounts(users: Vec<(String, Vec<Identity>)>) -> Accounts {
        let user = |(name, identities): (String, _)| UserRecord {
            name: UserName::new(&name).unwrap(),
            version: 1,
            identities,
            grants: Vec::new(),
            quotas: Quotas::default(),
            credential: UserCredentials::None,
            signing_key: Secret([1; 32]),
            claim: None,
        };
        let accounts = Accounts::new(None, AccessMetrics::default());
        accounts.replace(Some(1), users.into_iter().map(user).collect());
        accounts
    }

    fn token(name: &str, groups: &[&str]) -> Verified {
        let groups = Ok(groups.iter().copied().map(group).collect());
        Verified { identity: subject(name), groups, person: None, expires: SystemTime::now() }
    }

    #[tokio::test]
    async fn a_caller_is_one_user_whatever_the_order_of_its_groups() {
        let foreign = Identity::OidcGroup { issuer: "https://other.test".into(), group: "ops".into() };
        let accounts = accounts(vec![
            ("shop".into(), vec![group("shop"), group("web")]),
            ("bank".into(), vec![group("bank")]),
            ("ops".into(), vec![foreign, subject("olga")]),
        ]);
        for (name, groups, named, expected) in [
            ("al", &["shop", "web", "x"][..], NamedUser::None, Ok("shop")),
            ("al", &["shop"], Preferred("guest"), Ok("shop")),
            ("al", &["shop"], Preferred("bank"), Ok("shop")),
            ("al", &["shop"], Required("bank"), Err("shop")),
            ("al", &["shop", "bank"], NamedUser::None, Err("bank,shop")),
            ("al", &["shop", "bank"], Preferred("ops"), Err("bank,shop")),
            ("al", &["shop", "bank"], Preferred("shop"), Ok("shop")),
            ("al", &["shop", "bank"], Required("bank"), Ok("bank")),
            ("al", &["Shop", "/shop", "ops", "olga"], Required("ops"), Err("")),
            ("shop", &[], NamedUser::None, Err("")),
            ("olga", &["shop", "bank"], Preferred("shop"), Ok("ops")),
            ("olga", &["shop"], Required("shop"), Err("ops")),
        ] {
            for groups in [groups.to_vec(), groups.iter().rev().copied().collect()] {
                let got = choose(candidates(&accounts, &token(name, &groups)), named)
                    .map(|found| found.record.name.as_str().to_owned())
                    .map_err(|all| all.into_keys().collect::<Vec<_>>().join(","));
                assert_eq!(got.as_deref().map_err(String::as_str), expected, "{name} {groups:?} {named:?}");
            }
        }
        let unusable = |name| Verified { groups: Err("too many".into()), ..token(name, &[]) };
        assert_eq!(
            [unusable("olga"), unusable("al")].map(|token| candidates(&accounts, &token).len()),
            [1, 0]
        );
    }

    #[tokio::test]
    async fn a_refusal_lists_only_as_many_users_as_fit() {
        let names: Vec<String> = (0..500).map(|n| format!("team-{n:03}")).collect();
        let accounts = accounts(names.iter().map(|name| (name.clone(), vec![group(name)])).collect());
        let all = candidates(&accounts, &token("al", &names.iter().map(String::as_str).collect::<Vec<_>>()));
        let error = not_chosen(&all, NamedUser::None);
        assert!(error.has_subcode(Subcode::AMBIGUOUS_USER));
        assert!(error.details().message.ends_with("team-099 and 400 more"), "{error}");
    }
}
