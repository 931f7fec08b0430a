//! A running producer and group consumer of the Rust client, while certificates, tokens and users change.

use std::{
    fs,
    path::Path,
    time::{Duration, Instant, SystemTime},
};

use anyhow::{Context, Result, bail, ensure};
use serde_json::json;
use tidemill_certs::Authority;
use tidemill_client::{
    Client, ClientConfig, ClientError, ClientTls, ErrorCode, Event, GroupConsumer, GroupConsumerConfig,
    GroupEvent, Pem, ProducerConfig, Security, SendRecord, Start, v1,
};
use tidemill_e2e::{Issuer, Load, Options, check, read_all, security::SecureCluster};
use tidemill_types::{
    role::{DEFAULT_TRUST_DOMAIN, Role},
    user::Identity,
};

/// Only a hang takes this long.
const LIMIT: Duration = Duration::from_secs(120);
const POLL: Duration = Duration::from_millis(100);
const GRANTS: [&str; 2] = ["read,write:topic:orders", "read:group:billing"];

async fn connect(secure: &SecureCluster, security: Security) -> Result<Client, ClientError> {
    let config = ClientConfig { timeout: LIMIT, ..ClientConfig::new([secure.cluster.server()]) };
    Client::connect_with(config, security).await
}

/// Connects as the administrator and creates the topic.
async fn administrator(secure: &SecureCluster) -> Result<Client> {
    let admin = connect(secure, Security::default().ca_file(secure.ca_file()).token(&secure.admin)).await?;
    admin.admin().create_topic("orders", 2, [], true).await?;
    Ok(admin)
}

fn replace(path: &Path, text: &str) -> Result<()> {
    let temporary = path.with_extension("next");
    fs::write(&temporary, text)?;
    Ok(fs::rename(temporary, path)?)
}

async fn join(client: &Client) -> Result<GroupConsumer> {
    let config =
        GroupConsumerConfig { start: Start::Earliest, ..GroupConsumerConfig::new("billing", ["orders"]) };
    Ok(client.group_consumer(config).await?)
}

/// A producer and a group member. Any failure or rebalance is an error.
struct Traffic {
    load: Load,
    member: GroupConsumer,
    read: u64,
}

impl Traffic {
    async fn start(client: &Client) -> Result<Self> {
        Ok(Self { load: Load::start(client, "orders", 64).await?, member: join(client).await?, read: 0 })
    }

    /// Waits until records that are written from now on have been read.
    async fn flows(&mut self) -> Result<()> {
        let (began, wanted) = (Instant::now(), self.load.acked() + 500);
        while self.read < wanted {
            ensure!(
                began.elapsed() < LIMIT,
                "read {} of {wanted}: {:?}",
                self.read,
                self.load.failures().await
            );
            self.count().await?;
        }
        Ok(self.member.commit().await?)
    }

    /// Polls once.
    async fn count(&mut self) -> Result<()> {
        for event in self.member.poll(POLL).await? {
            match event {
                GroupEvent::Read(Event::Batch(batch)) => self.read += batch.records.len() as u64,
                GroupEvent::Assigned(_) if self.read == 0 => {}
                other => bail!("unexpected event: {other:?}"),
            }
        }
        Ok(())
    }

    async fn finish(self, reader: &Client) -> Result<()> {
        let sent = self.load.finish().await?;
        assert!(
            sent.iter().all(|partition| partition.unknown.is_empty() && partition.not_written.is_empty())
        );
        check(&sent, &read_all(reader, "orders", LIMIT).await?)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_ca_and_the_certificates_rotate_without_a_failed_request() -> Result<()> {
    let set = vec!["broker.internal-partitions=2".to_owned()];
    let options =
        Options { bookies: 1, brokers: 2, processes: true, restart: true, set, ..Options::default() };
    let secure = SecureCluster::start(options)?;
    let admin = administrator(&secure).await?;
    let mut traffic = Traffic::start(&admin).await?;
    traffic.flows().await?;

    let (tls, later) = (secure.cluster.data().join("tls"), SystemTime::now() + Duration::from_secs(3_600));
    let (old, new) = (secure.authority()?.0.certificate, Authority::generate("next", later)?);
    let trusting = async |ca: &str| {
        let tls = ClientTls { ca: Some(Pem::Text(ca.to_owned())), ..ClientTls::default() };
        connect(&secure, Security::default().tls(tls).token(&secure.admin)).await
    };
    replace(&secure.ca_file(), &format!("{old}{}", new.0.certificate))?;
    traffic.flows().await?;

    let leaf = new.issue_role(&Role::ALL, DEFAULT_TRUST_DOMAIN, &["127.0.0.1".to_owned()], later)?;
    replace(&tls.join("tls.key"), &leaf.key.0)?;
    replace(&tls.join("tls.crt"), &leaf.certificate)?;
    let began = Instant::now();
    while let Err(error) = trusting(&new.0.certificate).await {
        ensure!(began.elapsed() < LIMIT, "{error}");
        traffic.flows().await?;
    }

    replace(&secure.ca_file(), &new.0.certificate)?;
    assert_eq!(trusting(&old).await.unwrap_err().code, Some(ErrorCode::Unauthenticated));
    // A restart makes new connections, which only the new CA can verify.
    let bookie = secure.cluster.pid("bookie-0")?;
    secure.cluster.terminate("bookie-0")?;
    secure.cluster.restarted("bookie-0", bookie)?;
    traffic.flows().await?;
    traffic.finish(&trusting(&new.0.certificate).await?).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_file_rotates_without_a_failed_request() -> Result<()> {
    let issuer = Issuer::oidc()?;
    let secure = SecureCluster::small(1, &issuer.settings().iter().map(String::as_str).collect::<Vec<_>>())?;
    let admin = administrator(&secure).await?;
    let identity =
        |subject: &str| Identity::Oidc { issuer: issuer.name().to_owned(), subject: subject.to_owned() };
    let grants = GRANTS.map(str::to_owned).to_vec();
    let user = v1::User {
        name: "app".to_owned(),
        identities: vec![identity("app").into()],
        grants,
        ..Default::default()
    };
    secure.apply_user(user).await?;

    let file = secure.cluster.root().join("token");
    let now = || SystemTime::UNIX_EPOCH.elapsed().map(|since| since.as_secs());
    // The client switches to the second token, but its streams were opened with the first and end when that expires.
    let expires = now()? + 8;
    replace(&file, &issuer.token("app", &json!({"exp": expires}))?)?;
    let client = connect(&secure, Security::default().ca_file(secure.ca_file()).token_file(&file)).await?;
    let began = async {
        let mut traffic = Traffic::start(&client).await?;
        traffic.flows().await.map(|()| traffic)
    };
    let rotate = async {
        // As the kubelet does, well before the token expires.
        tokio::time::sleep(Duration::from_secs(3)).await;
        replace(&file, &issuer.token("app", &json!({}))?)
    };
    let (mut traffic, ()) = tokio::try_join!(began, rotate)?;
    while now()? < expires + 3 {
        traffic.flows().await?;
    }
    traffic.finish(&admin).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revoked_token_is_retried_until_its_file_is_replaced() -> Result<()> {
    let secure = SecureCluster::small(1, &[])?;
    let admin = administrator(&secure).await?;
    let file = secure.cluster.root().join("token");
    replace(&file, &secure.user("app", &GRANTS).await?)?;
    let security = Security::default().ca_file(secure.ca_file()).token_file(&file);
    let client = connect(&secure, security.clone()).await?;
    let mut traffic = Traffic::start(&client).await?;
    traffic.flows().await?;

    let token = secure.user("app", &GRANTS).await?;
    assert_eq!(connect(&secure, security).await.unwrap_err().code, Some(ErrorCode::Unauthenticated));
    let began = Instant::now();
    while !traffic.member.last_error().is_some_and(|error| error.message.contains("was revoked")) {
        ensure!(began.elapsed() < LIMIT, "the consumer was not refused");
        traffic.count().await?;
    }
    replace(&file, &token)?;
    traffic.flows().await?;
    traffic.finish(&admin).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_continues_with_its_renewed_certificate() -> Result<()> {
    let secure = SecureCluster::small(1, &[])?;
    let admin = administrator(&secure).await?;
    let identities = vec![Identity::Certificate { common_name: "app".to_owned() }.into()];
    let grants = GRANTS.map(str::to_owned).to_vec();
    secure.apply_user(v1::User { name: "app".to_owned(), identities, grants, ..Default::default() }).await?;

    let (certificate, key) = (secure.cluster.root().join("app.crt"), secure.cluster.root().join("app.key"));
    let issue = |expires: SystemTime| -> Result<()> {
        let issued = secure.authority()?.issue_client("app", expires)?;
        replace(&key, &issued.key.0)?;
        replace(&certificate, &issued.certificate)
    };
    let expires = SystemTime::now() + Duration::from_secs(4);
    issue(expires)?;
    let files = Some((Pem::File(certificate.clone()), Pem::File(key.clone())));
    let client =
        connect(&secure, Security::default().tls(ClientTls { certificate: files, ..secure.tls() })).await?;
    issue(expires + LIMIT)?;
    let mut traffic = Traffic::start(&client).await?;
    while SystemTime::now() < expires {
        traffic.flows().await?;
    }
    traffic.flows().await?;
    traffic.finish(&admin).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_user_stops_its_producer_and_its_group_member() -> Result<()> {
    let secure = SecureCluster::small(1, &[])?;
    let admin = administrator(&secure).await?;
    let token = secure.user("app", &GRANTS).await?;
    let client = connect(&secure, Security::default().ca_file(secure.ca_file()).token(token)).await?;
    // Longer than the test's limit, so that only the refusal can end a delivery.
    let producer =
        client.producer(ProducerConfig { delivery_timeout: 2 * LIMIT, ..Default::default() }).await?;
    let orders = producer.topic("orders").await?;
    let send =
        async || anyhow::Ok(producer.send(&orders, SendRecord::new(Some(b"k"), Some(b"v"))).await?.await);
    send().await??;
    let mut member = join(&client).await?;

    admin.users().delete("app", None).await?;
    let refused = async {
        let mut failures = 0;
        // The later ones need a new producer id, which is refused too.
        while failures < 3 {
            if let Err(error) = send().await? {
                assert_eq!(error.code, Some(ErrorCode::Unauthenticated), "{error}");
                failures += 1;
            }
        }
        loop {
            if let Err(error) = member.poll(POLL).await {
                return anyhow::Ok(error);
            }
        }
    };
    let error = tokio::time::timeout(LIMIT, refused).await.context("the client kept retrying")??;
    assert_eq!(error.code, Some(ErrorCode::Unauthenticated), "{error}");
    Ok(())
}
