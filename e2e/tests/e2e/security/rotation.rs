//! Rotations that keep the previous credential.

use std::time::Duration;

use anyhow::Result;
use serde_json::Value;
use tidemill_e2e::security::{SecureCluster, with_token};
use tidemill_proto::v1::{self, messages_client::MessagesClient, users_client::UsersClient};
use tonic::{Code, Status};

/// Only a hang takes this long.
const LIMIT: Duration = Duration::from_secs(60);
const HOUR_MS: u64 = 3_600_000;

fn admin(secure: &SecureCluster, line: &str) -> Result<String> {
    let args: Vec<&str> = line.split(' ').collect();
    Ok(secure.cli(&secure.admin, &args, b"one\n")?.ok()?.stdout.trim().to_owned())
}

/// Which of the tokens the broker accepts.
async fn accepted(secure: &SecureCluster, tokens: &[&str]) -> Result<Vec<bool>> {
    let (mut users, mut all) = (UsersClient::new(secure.channel().await?), Vec::new());
    for token in tokens {
        all.push(match users.who_am_i(with_token(token, v1::WhoAmIRequest {})?).await {
            Err(status) if status.code() == Code::Unauthenticated => false,
            result => result.map(|_| true)?,
        });
    }
    Ok(all)
}

/// Rotates the user `app`, which may read the topic `orders`.
async fn rotate(secure: &SecureCluster, keep_previous_ms: u64, keep: &str) -> Result<v1::ApplyUserResponse> {
    let grants = vec!["read:topic:orders".to_owned()];
    let request = v1::ApplyUserRequest {
        user: Some(v1::User { name: "app".to_owned(), grants, ..Default::default() }),
        credential: v1::CredentialAction::Generate.into(),
        keep_previous_ms,
        keep_credential_id: keep.to_owned(),
        ..Default::default()
    };
    let mut users = UsersClient::new(secure.channel().await?);
    Ok(users.apply_user(with_token(&secure.admin, request)?).await?.into_inner())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_cli_keeps_one_previous_token_until_a_plain_rotation_or_a_removal() -> Result<()> {
    let secure = SecureCluster::small(1, &[])?;
    let keeping = || admin(&secure, "user rotate app --keep-previous 1h -o token");
    let first = admin(&secure, "user create app -o token")?;
    let second = keeping()?;
    assert_eq!(accepted(&secure, &[&first, &second]).await?, [true, true]);
    assert!(admin(&secure, "user describe app")?.contains(", valid until 2"));
    assert!(std::fs::read_to_string(secure.cluster.root().join("up.log"))?.contains("overlap: 1h"));
    admin(&secure, "user alter app --allow read:topic:orders")?;
    assert_eq!(accepted(&secure, &[&first]).await?, [true]);

    let third = keeping()?;
    assert_eq!(accepted(&secure, &[&first, &second, &third]).await?, [false, true, true]);
    let fourth = admin(&secure, "user rotate app -o token")?;
    assert_eq!(accepted(&secure, &[&second, &third, &fourth]).await?, [false, false, true]);
    let fifth = keeping()?;
    admin(&secure, "user alter app --remove-token")?;
    assert_eq!(accepted(&secure, &[&fourth, &fifth]).await?, [false, false]);

    assert!(admin(&secure, "user rotate app --keep-previous 31d").is_err());
    for (keep_ms, id) in [(31 * 24 * HOUR_MS, ""), (0, "an-id")] {
        let status = rotate(&secure, keep_ms, id).await.unwrap_err().downcast::<Status>()?;
        assert!(status.code() == Code::InvalidArgument && status.message().contains("keep_previous_ms"));
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_outlasts_repeated_rotations_and_ends_with_the_overlap() -> Result<()> {
    let secure = SecureCluster::small(1, &[])?;
    admin(&secure, "topic create orders --partitions 1")?;
    let first = rotate(&secure, HOUR_MS, "").await?;
    let id = first.user.unwrap_or_default().credential_id;
    let request = v1::ConsumeRequest { topics: vec!["orders".to_owned()], ..Default::default() };
    let mut messages = MessagesClient::new(secure.channel().await?);
    let mut stream = messages.consume(with_token(&first.token, request)?).await?.into_inner();

    let (lost, delivered) = (rotate(&secure, HOUR_MS, &id).await?, rotate(&secure, HOUR_MS, &id).await?);
    assert_eq!(accepted(&secure, &[&first.token, &lost.token, &delivered.token]).await?, [true, false, true]);
    admin(&secure, "produce orders")?;
    let read = async {
        while stream.message().await?.is_some_and(|response| response.records.is_empty()) {}
        anyhow::Ok(())
    };
    tokio::time::timeout(LIMIT, read).await??;

    let last = rotate(&secure, 500, &id).await?;
    let ended = async {
        while stream.message().await?.is_some() {}
        Ok::<(), Status>(())
    };
    let status = tokio::time::timeout(LIMIT, ended).await?.unwrap_err();
    assert!(status.message().contains("authenticate again"), "{status}");
    assert_eq!(accepted(&secure, &[&first.token, &last.token]).await?, [false, true]);
    let described: Value = serde_json::from_str(&admin(&secure, "user describe app -o json")?)?;
    assert_eq!(described["previousCredentialId"], Value::Null);
    Ok(())
}
