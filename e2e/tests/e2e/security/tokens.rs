//! ServiceAccount and OIDC tokens over gRPC.

use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, bail};
use serde_json::json;
use tidemill_e2e::{
    Issuer,
    security::{SecureCluster, with_token},
};
use tidemill_proto::{
    convert::code_of,
    v1::{self, messages_client::MessagesClient, users_client::UsersClient},
};
use tidemill_types::{ErrorCode, user::Identity};
use tonic::Status;

use crate::orders;

const SERVICE_ACCOUNT: &str = "system:serviceaccount:shop:cart";
/// Only a hang takes this long.
const LIMIT: Duration = Duration::from_secs(120);

/// A cluster that trusts two issuers. `alice` is a subject of one, and `cart` a ServiceAccount of the other.
struct Setup {
    secure: SecureCluster,
    oidc: Issuer,
    kubernetes: Issuer,
}

impl Setup {
    async fn start() -> Result<Self> {
        let (oidc, kubernetes) = (Issuer::oidc()?, Issuer::kubernetes()?);
        let set = [oidc.settings(), kubernetes.settings()].concat();
        let secure = SecureCluster::small(1, &set.iter().map(String::as_str).collect::<Vec<_>>())?;
        for (name, identity) in [
            ("alice", Identity::Oidc { issuer: oidc.name().to_owned(), subject: "1001".to_owned() }),
            ("cart", Identity::ServiceAccount { namespace: "shop".to_owned(), name: "cart".to_owned() }),
        ] {
            let (identities, grants) = (vec![identity.into()], vec!["read:topic:orders".to_owned()]);
            secure
                .apply_user(v1::User { name: name.to_owned(), identities, grants, ..Default::default() })
                .await?;
        }
        Ok(Self { secure, oidc, kubernetes })
    }

    async fn who(&self, token: &str) -> Result<Result<v1::WhoAmIResponse, Status>> {
        let mut users = UsersClient::new(self.secure.channel().await?);
        Ok(users.who_am_i(with_token(token, v1::WhoAmIRequest {})?).await.map(tonic::Response::into_inner))
    }

    /// Checks that a new token of each issuer authenticates as its user.
    async fn authenticate_both(&self, expires: i64) -> Result<()> {
        for (issuer, subject, name, method) in [
            (&self.oidc, "1001", "alice", "oidc"),
            (&self.kubernetes, SERVICE_ACCOUNT, "cart", "service-account"),
        ] {
            let me = self.who(&issuer.token(subject, &json!({"exp": expires}))?).await??;
            assert_eq!((&*me.name, &*me.method, me.expires_ms), (name, method, expires * 1_000));
            assert_eq!(me.grants, ["read:topic:orders"]);
        }
        Ok(())
    }
}

fn code(status: &Status) -> Option<ErrorCode> {
    code_of(status).map(|(code, _)| code)
}

fn now() -> Result<Duration> {
    Ok(SystemTime::UNIX_EPOCH.elapsed()?)
}

#[tokio::test]
async fn only_a_valid_token_of_a_known_identity_authenticates() -> Result<()> {
    use ErrorCode::{PermissionDenied, Unauthenticated};

    let mut setup = Setup::start().await?;
    setup.authenticate_both(4_000_000_000).await?;

    let untrusted = Issuer::oidc()?;
    for (issuer, subject, stranger) in [
        (&setup.oidc, "1001", SERVICE_ACCOUNT),
        (&setup.kubernetes, SERVICE_ACCOUNT, "system:serviceaccount:other:cart"),
    ] {
        let expired = json!({"exp": now()?.as_secs() - 1});
        for (token, expected, why) in [
            (issuer.token(subject, &expired)?, Unauthenticated, "the token expired at"),
            (
                issuer.token(subject, &json!({"aud": "vault"}))?,
                Unauthenticated,
                "\"vault\": expected \"tidemill\"",
            ),
            (untrusted.token(subject, &json!({}))?, Unauthenticated, "unknown issuer"),
            (
                untrusted.token(subject, &json!({"iss": issuer.name()}))?,
                Unauthenticated,
                "signature is not valid",
            ),
            (issuer.unsigned_token(subject)?, Unauthenticated, "algorithm \"none\" is not allowed"),
            (issuer.token(stranger, &json!({}))?, PermissionDenied, "no user has the identity"),
        ] {
            let status =
                setup.who(&token).await?.err().with_context(|| format!("accepted instead of: {why}"))?;
            assert_eq!(code(&status), Some(expected), "{status}");
            assert!(status.message().contains(why) && !status.message().contains(&token), "{status}");
        }
    }

    setup.oidc.stop()?;
    setup.kubernetes.stop()?;
    setup.authenticate_both(4_000_000_001).await
}

#[tokio::test]
async fn the_expiry_of_a_token_ends_its_consume_stream() -> Result<()> {
    let Setup { secure, kubernetes, oidc: _oidc } = Setup::start().await?;
    orders::create(&secure).await?;
    let mut messages = MessagesClient::new(secure.channel().await?);

    // On a slow machine a token may expire before its stream has delivered the record. The next one lives longer.
    for lifetime in [2, 10, 60] {
        let expires = now()?.as_secs() + lifetime;
        let token = kubernetes.token(SERVICE_ACCOUNT, &json!({"exp": expires}))?;
        let mut records = 0;
        let consume = async {
            let mut stream = messages.consume(with_token(&token, orders::consume())?).await?.into_inner();
            while let Some(response) = stream.message().await? {
                records += response.records.len();
            }
            anyhow::Ok(())
        };
        let error = tokio::time::timeout(LIMIT, consume).await?.err().context("the stream ended with OK")?;
        let status = error.downcast::<Status>()?;
        // Timers and the wall clock may differ slightly.
        assert!(now()? + Duration::from_millis(100) >= Duration::from_secs(expires), "too early: {status}");
        if records == 0 {
            continue;
        }
        assert_eq!(code(&status), Some(ErrorCode::AuthenticationExpired), "{status}");

        return orders::read_first(&secure, &kubernetes.token(SERVICE_ACCOUNT, &json!({}))?).await;
    }
    bail!("no stream delivered the record")
}
