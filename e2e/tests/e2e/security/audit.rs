//! The audit log and its file.

use std::{
    fs,
    io::{Read, Write},
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Result, ensure};
use base64::{Engine, prelude::BASE64_STANDARD};
use serde_json::Value;
use tidemill_e2e::{
    Cluster, Options,
    security::{SecureCluster, tls_stream, with_token},
    tidemill,
};
use tidemill_proto::v1::{self, admin_client::AdminClient};

/// Only a hang takes this long.
const LIMIT: Duration = Duration::from_secs(60);

/// A secure cluster that logs nothing but errors, with an audit file.
struct Audited {
    secure: SecureCluster,
    file: PathBuf,
    _folder: tempfile::TempDir,
}

impl Audited {
    fn start(more: &[&str]) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let (file, kafka, sqs) =
            (folder.path().join("audit.json"), tidemill_e2e::free()?, tidemill_e2e::free()?);
        let flags = [
            format!("--audit-log-file={}", file.display()),
            format!("--kafka={kafka}"),
            format!("--sqs={sqs}"),
        ];
        let args: Vec<&str> = flags.iter().map(String::as_str).chain(["--secure"]).collect();
        let set = more.iter().map(|&value| value.to_owned()).collect();
        let options = Options { bookies: 1, brokers: 1, processes: false, set, ..Options::default() };
        let cluster = Cluster::with_args(options, &args, &[("TIDEMILL_LOG", "error")])?;
        let admin = fs::read_to_string(cluster.data().join("admin.token"))?.trim().to_owned();
        Ok(Self { secure: SecureCluster { cluster, admin, kafka, sqs }, file, _folder: folder })
    }

    fn run(&self, line: &str, input: &str) -> Result<String> {
        let args: Vec<_> = line.split(' ').collect();
        Ok(self.secure.cli(&self.secure.admin, &args, input.as_bytes())?.ok()?.stdout)
    }
}

/// The lines with this message.
pub(super) fn lines(file: &Path, message: &str) -> Result<Vec<Value>> {
    let text = fs::read_to_string(file)?;
    // The last line may be in the middle of being written.
    let complete = text.split_inclusive('\n').filter(|line| line.ends_with('\n'));
    let mut all = complete.map(serde_json::from_str).collect::<Result<Vec<Value>, _>>()?;
    all.retain(|line| line["message"] == message);
    Ok(all)
}

fn summary(line: &Value) -> String {
    ["principal", "action", "resource", "details"]
        .map(|key| line[key].as_str().unwrap_or_default())
        .join(" | ")
}

#[tokio::test(flavor = "multi_thread")]
async fn no_rate_limit_or_filter_drops_a_change() -> Result<()> {
    const TOPICS: usize = 250;
    let audited = Audited::start(&[])?;
    let (client, token) = (AdminClient::new(audited.secure.channel().await?), &audited.secure.admin);
    let create_and_delete = |index: usize| {
        let (mut client, name) = (client.clone(), format!("t{index}"));
        async move {
            let create = v1::CreateTopicRequest { name: name.clone(), partitions: 1, ..Default::default() };
            client.create_topic(with_token(token, create)?).await?;
            client.delete_topic(with_token(token, v1::DeleteTopicRequest { name })?).await?;
            anyhow::Ok(())
        }
    };
    futures::future::try_join_all((0..TOPICS).map(create_and_delete)).await?;

    let changed: Vec<_> = lines(&audited.file, "changed")?.iter().map(summary).collect();
    let log = fs::read_to_string(audited.secure.cluster.root().join("up.log"))?;
    for index in 0..TOPICS {
        assert!(changed.contains(&format!("admin | delete topic | topic:t{index} | ")), "t{index}");
        assert!(log.contains(&format!("action=\"delete topic\" resource=\"topic:t{index}\"")), "t{index}");
    }
    Ok(())
}

#[test]
fn each_line_says_what_changed_and_holds_no_secret() -> Result<()> {
    const PASSWORD: &str = "correct-horse-battery";
    let audited = Audited::start(&[])?;
    for (command, input, expected) in [
        ("topic create orders --retention 90d", "", "create topic | topic:orders | "),
        ("topic alter orders --retention 7d --yes", "", "retention.ms: 7776000000 -> 604800000"),
        ("produce orders", "a\nb\nc\n", ""),
        (
            "group reset billing --topic orders --to 2 --execute --yes",
            "",
            "group:billing | orders/0: (none) -> 2",
        ),
        ("group delete billing --yes", "", "delete group | group:billing"),
        (
            "topic truncate orders --partition 0 --before 2 --yes",
            "",
            "topic:orders | partition: 0; log start: 0 -> 2",
        ),
        ("queue create jobs --lease 1m", "", "create queue | group:jobs"),
        ("queue alter jobs --lease 2m --yes", "", "queue.lease.ms: 60000 -> 120000"),
        ("queue alter jobs --set sqs.url=amqp://app:hunter2@mq --yes", "", "(none) -> amqp://***@mq"),
        ("queue pause jobs", "", "group:jobs | paused: (none) -> true"),
        ("queue purge jobs --yes", "", "purge queue | group:jobs | messages: 0"),
        ("exchange create events", "", "create exchange | exchange:events"),
        ("exchange bind events --queue jobs --key k", "", "bind | exchange:events | destination: queue:jobs"),
        ("exchange unbind events --queue jobs --key k", "", "unbind | exchange:events"),
        ("policy set bounded ^none max-length=5", "", "set policy | policy:bounded"),
        ("policy set bounded ^none max-length=6", "", "max-length: 5 -> 6"),
        ("queue delete jobs --yes", "", "delete topic | topic:jobs"),
        ("schema register s - --type avro", "\"string\"", "apply subject | subject:s | version: 1"),
        ("schema config s --compatibility Full", "", "compatibility: (none) -> FULL"),
        ("tenant set shop --names shop-* --max-queues 3", "", "topic added: shop-*"),
        ("mirror create move --source old --topics a", "", "create mirror | mirror:move"),
        ("mirror delete move --yes", "", "delete mirror | mirror:move"),
        ("user create app --allow read:topic:a", "", "user:app | grant added: read:topic:a; token: set"),
        ("user alter app --revoke read:topic:a --yes", "", "user:app | grant removed: read:topic:a"),
        ("user alter app --password-file - --yes", PASSWORD, "password: replaced"),
        ("user delete app --yes", "", "delete user | user:app"),
    ] {
        let before = lines(&audited.file, "changed")?.len();
        audited.run(command, input)?;
        let mut new: Vec<_> = lines(&audited.file, "changed")?.iter().skip(before).map(summary).collect();
        new.retain(|line| line.starts_with("admin | "));
        let is_logged =
            if expected.is_empty() { new.is_empty() } else { new.iter().any(|line| line.contains(expected)) };
        assert!(is_logged, "{command}: {new:#?}");
    }
    let token = audited.run("user create other -o token", "")?;
    let text = fs::read_to_string(&audited.file)?;
    for secret in [PASSWORD, "hunter2", token.trim(), &audited.secure.admin] {
        assert!(!text.contains(secret), "{secret}");
    }
    Ok(())
}

#[test]
fn logins_are_logged_and_a_rotated_file_is_reopened() -> Result<()> {
    let registry = tidemill_e2e::free()?;
    let audited = Audited::start(&[&format!("broker.schema-registry-listen={registry}")])?;
    let token = audited.run("user create app --allow describe:cluster -o token", "")?;
    let rotated = audited.file.with_extension("1");
    fs::rename(&audited.file, &rotated)?;
    let token = token.trim();
    for credentials in [format!("app:{token}"), "app:wrong".to_owned(), format!("{token}:app")] {
        let mut stream = tls_stream(registry, &audited.secure.ca_file())?;
        let credentials = BASE64_STANDARD.encode(credentials);
        write!(stream, "GET /subjects HTTP/1.0\r\nauthorization: Basic {credentials}\r\n\r\n")?;
        stream.read_to_end(&mut Vec::new())?;
    }
    // A login does not wait for its line, but a change waits for all lines up to its own.
    audited.run("topic create last", "")?;
    let fields = |file: &Path, message: &str, keys: [&str; 2]| -> Result<Vec<String>> {
        let text = |line: &Value| keys.map(|key| line[key].as_str().unwrap_or("-")).join(" ");
        Ok(lines(file, message)?.iter().map(text).collect())
    };
    ensure!(fields(&rotated, "authenticated", ["principal", "listener"])?.contains(&"admin grpc".to_owned()));
    let logins = fields(&audited.file, "authenticated", ["principal", "listener"])?;
    assert_eq!(logins, ["app schema-registry", "admin grpc"]);
    let failed = fields(&audited.file, "authentication failed", ["user", "code"])?;
    assert_eq!(failed, ["app UNAUTHENTICATED", "- UNAUTHENTICATED"]);
    Ok(())
}

#[test]
fn a_change_whose_client_gives_up_is_still_logged() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("audit.json");
    let options = Options { bookies: 1, brokers: 1, metas: 1, processes: true, ..Options::default() };
    let cluster = Cluster::with_args(options, &[&format!("--audit-log-file={}", file.display())], &[])?;
    let server = format!("--server={}", cluster.address());
    tidemill(&[&server, "queue", "create", "jobs"], b"", LIMIT)?.ok()?;
    assert!(
        lines(&file, "changed")?
            .iter()
            .map(summary)
            .any(|line| line.starts_with("system:anonymous | create quorum"))
    );

    cluster.freeze("meta-0")?;
    let created = tidemill(&[&server, "--timeout=2s", "topic", "create", "events"], b"", LIMIT);
    cluster.thaw("meta-0")?;
    ensure!(created?.code != Some(0));
    let end = std::time::Instant::now() + LIMIT;
    let is_logged = |message| {
        Ok::<_, anyhow::Error>(lines(&file, message)?.iter().any(|line| line["resource"] == "topic:events"))
    };
    assert!(is_logged("change requested")?);
    while !is_logged("change outcome unknown")? && !is_logged("changed")? {
        ensure!(std::time::Instant::now() < end, "{}", fs::read_to_string(&file)?);
        std::thread::sleep(Duration::from_millis(20));
    }
    Ok(())
}

#[test]
fn a_file_that_cannot_be_opened_stops_the_start() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let flag = format!("--audit-log-file={}/missing/audit.json", folder.path().display());
    let data = format!("--data-dir={}", folder.path().join("data").display());
    for role in ["up", "meta"] {
        let done = tidemill(&[role, &flag, &data, "--listen=127.0.0.1:0", "--http=127.0.0.1:0"], b"", LIMIT)?;
        assert!(done.code == Some(2) && done.stderr.contains("--audit-log-file: cannot open"), "{done:?}");
    }
    Ok(())
}
