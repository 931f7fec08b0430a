//! Backups and buckets without secret keys, and their restores.

use std::{
    fmt::Write as _,
    fs,
    io::{Read, Write},
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, bail};
use aws_lc_rs::{digest, hmac};
use serde_json::{Value, json};
use tidemill_e2e::{
    Cluster, Options, free,
    security::{SecureCluster, tls_stream, with_token},
};
use tidemill_metadata::State;
use tidemill_proto::v1::{self, users_client::UsersClient};
use tidemill_types::{
    meta::{Answer, ControlAnswer, ControlQuery, Query},
    user::UserRecord,
};
use tonic::Code;

const OMIT: &str = "--set=meta.omit-keys-from-backups=true";
const PASSWORD: &str = "a chosen password of the test";
const REPORT: &str = "before they can use SQS: app, rotated";

fn start(args: &[&str]) -> Result<SecureCluster> {
    let (kafka, sqs) = (free()?, free()?);
    let set = ["broker.internal-partitions=2", "meta.snapshot-every=10"].map(str::to_owned).to_vec();
    let options = Options { bookies: 1, brokers: 1, processes: false, set, ..Options::default() };
    let cluster = Cluster::with_args(options, &[&["--secure", &format!("--sqs={sqs}")], args].concat(), &[])?;
    let admin = fs::read_to_string(cluster.data().join("admin.token"))?.trim().to_owned();
    Ok(SecureCluster { cluster, admin, kafka, sqs })
}

/// Restores the quorum of a stopped cluster.
fn rebuild(secure: &mut SecureCluster, backup: &str, args: &[&str]) -> Result<()> {
    fs::remove_dir_all(secure.cluster.data().join("meta-0"))?;
    let sqs = format!("--sqs={}", secure.sqs);
    secure.cluster.set_args(&[&["--secure", &sqs, "--restore-metadata", backup], args].concat());
    secure.cluster.up()
}

fn run(secure: &SecureCluster, token: &str, line: &str) -> Result<String> {
    Ok(secure.cli(token, &line.split(' ').collect::<Vec<_>>(), b"")?.ok()?.stdout.trim().to_owned())
}

fn admin(secure: &SecureCluster, line: &str) -> Result<String> {
    run(secure, &secure.admin, line)
}

/// Runs `admin metadata ARGS` as a role.
fn metadata(secure: &SecureCluster, args: &str) -> Result<String> {
    admin(secure, &format!("admin metadata {args} --tls-dir {}", secure.cluster.data().join("tls").display()))
}

/// The users of a stopped cluster, with all their keys.
fn stored_users(secure: &SecureCluster) -> Result<Vec<UserRecord>> {
    let (file, member) = (secure.cluster.root().join("complete"), secure.cluster.data().join("meta-0"));
    metadata(secure, &format!("export {} --data-dir {}", file.display(), member.display()))?;
    let query = Query::Control(ControlQuery::Users { after: None, unless_version: None });
    match State::decode(&fs::read(file)?)?.query(&query) {
        Answer::Control(ControlAnswer::Users(page)) => Ok(page.users),
        other => bail!("unexpected response: {other:?}"),
    }
}

fn files(folder: &Path) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        found.extend(if path.is_dir() { files(&path)? } else { vec![path] });
    }
    Ok(found)
}

fn contains(files: &[PathBuf], needle: &[u8]) -> Result<bool> {
    let contents = files.iter().map(fs::read).collect::<Result<Vec<_>, _>>()?;
    Ok(contents.iter().any(|bytes| bytes.windows(needle.len()).any(|window| window == needle)))
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        write!(text, "{byte:02x}").unwrap();
        text
    })
}

/// The response to `ListQueues`, signed with this secret key.
fn sqs(secure: &SecureCluster, user: &str, key: &str) -> Result<String> {
    const SIGNED: &str = "host;x-amz-date;x-amz-target";
    let sha256 = |text: &str| hex(digest::digest(&digest::SHA256, text.as_bytes()).as_ref());
    let time = jiff::Timestamp::now().strftime("%Y%m%dT%H%M%SZ").to_string();
    let scope = format!("{}/us-east-1/sqs/aws4_request", &time[..8]);
    let headers = format!("host:{}\nx-amz-date:{time}\nx-amz-target:AmazonSQS.ListQueues\n", secure.sqs);
    let request = sha256(&format!("POST\n/\n\n{headers}\n{SIGNED}\n{}", sha256("{}")));
    let text = format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{request}");
    let signature =
        scope.split('/').chain([text.as_str()]).fold(format!("AWS4{key}").into_bytes(), |key, part| {
            hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), part.as_bytes()).as_ref().to_vec()
        });
    let mut stream = tls_stream(secure.sqs, &secure.ca_file())?;
    write!(
        stream,
        "POST / HTTP/1.1\r\n{}authorization: AWS4-HMAC-SHA256 Credential={user}/{scope}, SignedHeaders={SIGNED}, Signature={}\r\n\
         content-type: application/x-amz-json-1.0\r\nconnection: close\r\ncontent-length: 2\r\n\r\n{{}}",
        headers.replace('\n', "\r\n"),
        hex(&signature)
    )?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    Ok(response)
}

fn accepts(secure: &SecureCluster, user: &str, key: &str) -> Result<bool> {
    Ok(sqs(secure, user, key)?.starts_with("HTTP/1.1 200 "))
}

/// A token with its SQS secret key.
struct Issued {
    user: &'static str,
    token: String,
    key: String,
}

fn issue(secure: &SecureCluster, user: &'static str, line: &str) -> Result<Issued> {
    let shown: Value = serde_json::from_str(&admin(secure, &format!("user {line} -o json"))?)?;
    let text = |key: &str| shown[key].as_str().map(str::to_owned).with_context(|| format!("no {key}"));
    Ok(Issued { user, token: text("token")?, key: text("sqsSecretKey")? })
}

/// A user as the operator stores it.
fn managed() -> v1::User {
    let claim = Some(v1::UserClaim { uid: "7".to_owned(), owner: "User shop/managed".to_owned() });
    v1::User { name: "managed".to_owned(), claim, ..Default::default() }
}

async fn apply(
    secure: &SecureCluster,
    request: v1::ApplyUserRequest,
) -> Result<Result<v1::User, tonic::Status>> {
    let response =
        UsersClient::new(secure.channel().await?).apply_user(with_token(&secure.admin, request)?).await;
    Ok(response.map(|response| response.into_inner().user.unwrap_or_default()))
}

/// Tokens and routes work after a restore, and SQS accepts no key.
fn check_restored(secure: &SecureCluster, issued: &[Issued]) -> Result<()> {
    for Issued { user, token, key } in issued {
        assert_eq!(run(secure, token, "auth whoami -o name")?, *user);
        for key in [key.as_str(), ""] {
            let response = sqs(secure, user, key)?;
            assert!(
                response.contains("UnrecognizedClientException") && response.contains("user rotate"),
                "{response}"
            );
        }
    }
    let routes = |filter: &str| admin(secure, &format!("user routes {filter} -o name"));
    assert_eq!(
        [routes("app")?, routes("--stopped")?, routes("--unowned")?],
        ["exchange events -> queue jobs", "", ""]
    );
    let app: Value = serde_json::from_str(&admin(secure, "user describe app -o json")?)?;
    assert_eq!(app["lacksSqsSecretKey"], json!(true));
    Ok(())
}

/// SQS works again after a rotation, or once the token is presented as the operator does.
async fn check_new_keys(secure: &SecureCluster, issued: &[Issued]) -> Result<()> {
    let rotated = issue(secure, "app", "rotate app --keep-previous 1h")?;
    assert!(accepts(secure, "app", &rotated.key)? && !accepts(secure, "app", "")?);

    let complete = |token: &str| v1::ApplyUserRequest {
        user: Some(managed()),
        current_token: token.to_owned(),
        ..Default::default()
    };
    let refused = apply(secure, complete(&rotated.token)).await?.unwrap_err();
    assert!(
        refused.code() == Code::InvalidArgument && !refused.message().contains(&rotated.token),
        "{refused}"
    );
    let own = issued.last().context("no user")?;
    assert!(!apply(secure, complete(&own.token)).await??.lacks_sqs_secret_key);
    assert!(accepts(secure, own.user, &own.key)?);
    secure.cluster.await_line(&["user:managed", "SQS secret key: set"])
}

#[tokio::test(flavor = "multi_thread")]
async fn backups_and_the_bucket_omit_secret_keys_on_request_and_restore_everything_else() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let [bucket, folder, file, survivor] =
        ["bucket", "backups", "export", "survivor"].map(|name| dir.path().join(name).display().to_string());
    let mut old = start(&[OMIT, "--offload", &bucket])?;
    let mut issued = vec![
        issue(&old, "app", "create app --allow manage:cluster")?,
        issue(&old, "rotated", "create rotated")?,
        issue(&old, "rotated", "rotate rotated --keep-previous 1h")?,
    ];
    let applied = old.apply_user(managed()).await?;
    issued.push(Issued { user: "managed", token: applied.token, key: applied.sqs_secret_key });
    let user = Some(v1::User { name: "person".to_owned(), ..Default::default() });
    apply(&old, v1::ApplyUserRequest { user, password: Some(PASSWORD.to_owned()), ..Default::default() })
        .await??;
    for line in
        ["exchange create events --type fanout", "queue create jobs", "exchange bind events --queue jobs"]
    {
        run(&old, &issued[0].token, line)?;
    }
    for Issued { user, key, .. } in &issued {
        assert!(accepts(&old, user, key)?, "{user}");
    }
    admin(&old, "topic create orders --partitions 1")?;
    old.cli(&old.admin, &["produce", "orders"], b"kept\n")?.ok()?;
    admin(&old, "topic offload orders --wait")?;
    assert!(metadata(&old, &format!("export {file}"))?.contains("without secret keys"));
    metadata(&old, &format!("backup {folder}"))?;
    old.cluster.await_line(&["audit", "export metadata", "Meta/Export", "secret keys: omitted"])?;
    old.cluster.stop()?;
    let member = old.cluster.data().join("meta-0");
    metadata(&old, &format!("export {survivor} --omit-keys --data-dir {}", member.display()))?;

    let (users, copies) = (stored_users(&old)?, files(dir.path())?);
    let raft = [files(&member.join("log"))?, files(&member.join("snapshot"))?].concat();
    for file in &raft {
        assert_eq!(fs::metadata(file)?.permissions().mode() & 0o007, 0, "{}", file.display());
    }
    let keys =
        users.iter().map(|user| &user.signing_key.0[16..]).chain(issued.iter().map(|i| i.key.as_bytes()));
    for key in keys {
        assert!(contains(&raft, key)? && !contains(&copies, key)?);
    }
    for secret in issued.iter().map(|i| i.token.as_str()).chain([PASSWORD, &old.admin]) {
        assert!(!contains(&copies, secret.as_bytes())?);
    }
    assert!(contains(&files(Path::new(&bucket))?, b"User shop/managed")?);

    let mut new = start(&["--restore-from", &bucket])?;
    new.cluster.await_line(&["left out", REPORT])?;
    check_restored(&new, &issued)?;
    check_new_keys(&new, &issued).await?;
    metadata(&new, &format!("export {}", new.cluster.root().join("export").display()))?;
    new.cluster.await_line(&["audit", "export metadata", "secret keys: included"])?;
    new.cluster.stop()?;

    // The new cluster lacks the setting, so its export has the SQS secret key that was presented again.
    let presented = &issued.last().context("no user")?.key;
    assert!(contains(&[new.cluster.root().join("export")], presented.as_bytes())?);

    let mut all = [users, stored_users(&new)?].concat();
    for backup in [&bucket, &folder] {
        fs::remove_file(old.cluster.root().join("up.log"))?;
        rebuild(&mut old, backup, &[OMIT, "--offload", &bucket])?;
        old.cluster.await_line(&["warning: the backup omits", REPORT])?;
        check_restored(&old, &issued)?;
        check_new_keys(&old, &issued).await?;
        assert_eq!(admin(&old, "consume orders --from earliest --until-end")?, "kept");
        old.cluster.stop()?;
        all.extend(stored_users(&old)?);
    }
    // Four users in four clusters, and no two have the same signing key.
    let distinct: std::collections::BTreeSet<_> = all.iter().map(|user| &user.signing_key.0[16..]).collect();
    assert!(distinct.len() == 16 && !all.iter().any(UserRecord::lacks_signing_key));
    Ok(())
}
