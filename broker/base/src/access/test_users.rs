//! Authenticated users for tests.

use std::time::SystemTime;

use tidemill_types::user::{Grant, Quotas, Secret, UserCredentials, UserName, UserRecord};

use super::{
    Method, Principal,
    accounts::{Accounts, Key},
    metrics::AccessMetrics,
};

/// A user named `app` without grants.
pub async fn user(method: Method, quotas: Quotas) -> Principal {
    authenticate(method, quotas, None).await
}

/// A user named `app` with these grants.
pub async fn granted(grants: &[&str]) -> Principal {
    let grants = grants.iter().flat_map(|grant| Grant::parse(grant).unwrap()).collect();
    principal(grants, Method::Token, Quotas::default(), None).await
}

/// A user named `app` whose credentials have expired.
pub async fn expired_user() -> Principal {
    authenticate(Method::Oidc, Quotas::default(), Some(SystemTime::UNIX_EPOCH)).await
}

/// A user named `app` whose credentials expire at `expires`.
pub async fn authenticate(method: Method, quotas: Quotas, expires: Option<SystemTime>) -> Principal {
    principal(Vec::new(), method, quotas, expires).await
}

async fn principal(
    grants: Vec<Grant>,
    method: Method,
    quotas: Quotas,
    expires: Option<SystemTime>,
) -> Principal {
    let record = UserRecord {
        name: UserName::new("app").unwrap(),
        version: 1,
        identities: Vec::new(),
        grants,
        quotas,
        credential: UserCredentials::None,
        signing_key: Secret([1; 32]),
        claim: None,
    };
    let accounts = Accounts::new(None, AccessMetrics::default());
    accounts.replace(Some(1), vec![record]);
    accounts.find(Key::Name("app")).await.unwrap().unwrap().principal(method, expires).with_bill(None)
}
