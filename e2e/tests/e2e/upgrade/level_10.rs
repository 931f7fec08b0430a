//! Data in the formats of feature level 10 opens whole: users in a snapshot and in the Raft log after it.

use std::{collections::BTreeMap, fs, time::Instant};

use anyhow::{Result, ensure};
use serde::{Deserialize, Serialize};
use tidemill_e2e::security::{SecureCluster, with_token};
use tidemill_proto::v1::{self, messages_client::MessagesClient, users_client::UsersClient};
use tidemill_types::user::Identity;
use tonic::Code;

use super::{
    LIMIT,
    fixture::{Fixture, IN_LOG, IN_SNAPSHOT, is_in_a_snapshot, options},
    recording::snapshot_often,
};
use crate::orders;

const CREDENTIALS: &str = "credentials.json";

/// What the recorded cluster generated.
#[derive(Serialize, Deserialize)]
struct Credentials {
    /// The id and the token, by user.
    valid: BTreeMap<String, (String, String)>,
    revoked: Vec<String>,
}

const FIXTURE: Fixture = Fixture::new(10, &[IN_SNAPSHOT]);

/// A user with every field.
fn user(name: &str) -> v1::User {
    let identities = [
        Identity::ServiceAccount { namespace: "shop".to_owned(), name: name.to_owned() },
        Identity::Oidc { issuer: "https://id.test".to_owned(), subject: name.to_owned() },
        Identity::Certificate { common_name: name.to_owned() },
    ];
    let grants = ["read:topic:orders", "manage:group:billing-*", "write:transaction:*", "describe:cluster"];
    v1::User {
        name: name.to_owned(),
        identities: identities.map(Into::into).to_vec(),
        grants: grants.map(str::to_owned).to_vec(),
        quotas: Some(v1::UserQuotas {
            bytes_in_per_second: 1 << 20,
            bytes_out_per_second: 1 << 33,
            requests_per_second: 3_000,
            connections: 50,
        }),
        claim: Some(v1::UserClaim { uid: format!("uid-{name}"), owner: format!("User shop/{name}") }),
        ..v1::User::default()
    }
}

#[tokio::test]
async fn data_of_feature_level_10_opens_whole() -> Result<()> {
    let mut secure = FIXTURE.start(options())?;
    let data = secure.cluster.data();
    let credentials: Credentials = serde_json::from_slice(&fs::read(data.join(CREDENTIALS))?)?;

    let mut users = UsersClient::new(secure.channel().await?);
    let list = with_token(&secure.admin, v1::ListUsersRequest::default())?;
    let mut stored = users.list_users(list).await?.into_inner().users;
    stored.retain(|user| user.name != "admin");
    let expected = [IN_LOG, IN_SNAPSHOT]
        .map(|name| v1::User { credential_id: credentials.valid[name].0.clone(), ..user(name) });
    assert_eq!(stored, expected);

    for (name, (_, token)) in &credentials.valid {
        assert_eq!(&users.who_am_i(with_token(token, v1::WhoAmIRequest {})?).await?.into_inner().name, name);
        orders::read_first(&secure, token).await?;
        let publish = with_token(token, orders::publish("second"))?;
        let result = MessagesClient::new(secure.channel().await?).publish(publish).await;
        assert_eq!(result.err().map(|status| status.code()), Some(Code::PermissionDenied));
    }
    assert_eq!(credentials.revoked.len(), 2);
    for token in &credentials.revoked {
        let result = users.who_am_i(with_token(token, v1::WhoAmIRequest {})?).await;
        assert_eq!(result.err().map(|status| status.code()), Some(Code::Unauthenticated));
    }
    secure.cluster.kill_all()
}

#[tokio::test]
#[ignore = "writes e2e/fixtures/level-10.tar.gz, which must never change"]
async fn record_feature_level_10() -> Result<()> {
    FIXTURE.check_absent()?;
    let mut secure = SecureCluster::start(snapshot_often(options()))?;
    let data = secure.cluster.data();
    orders::create(&secure).await?;

    let mut applied = vec![secure.apply_user(user(IN_SNAPSHOT)).await?];
    let end = Instant::now() + LIMIT;
    // Each new credential is a log entry, which brings the next snapshot closer.
    let deleted = loop {
        let token = secure.user("deleted", &[]).await?;
        if is_in_a_snapshot(&data, "deleted")? {
            break token;
        }
        ensure!(Instant::now() < end, "no snapshot was written");
    };

    secure.cluster.stop()?;
    *secure.cluster.options_mut() = options();
    secure.cluster.up()?;
    let delete = v1::DeleteUserRequest { name: "deleted".to_owned(), ..Default::default() };
    UsersClient::new(secure.channel().await?).delete_user(with_token(&secure.admin, delete)?).await?;
    let rotated = secure.apply_user(user(IN_LOG)).await?.token;
    applied.push(secure.apply_user(user(IN_LOG)).await?);
    secure.cluster.kill_all()?;

    let valid = applied.into_iter().filter_map(|response| {
        let user = response.user?;
        Some((user.name, (user.credential_id, response.token)))
    });
    let credentials = Credentials { valid: valid.collect(), revoked: vec![deleted, rotated] };
    fs::write(data.join(CREDENTIALS), serde_json::to_vec_pretty(&credentials)?)?;
    FIXTURE.write(&data, &[CREDENTIALS])
}
