//! An idle cluster sends its quorum no reads, and a revocation still reaches a broker whose watch is broken.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tidemill_client::{Client, ClientConfig, v1};
use tidemill_types::ClusterId;
use tokio::time::{Instant, sleep};

use super::{amqp::Connection, mirror::eventually, record::mix};
use crate::{
    clients::{connect, form},
    fault::Fault,
    faults::Requests,
    hosts::{Host, PORT, SOURCE},
    trace::Trace,
};

pub(crate) const METAS: [&str; 3] = ["meta-0", "meta-1", "meta-2"];
pub(crate) const BOOKIE: &str = "bookie-0";
pub(crate) const BROKER: &str = "broker-0";
/// It has no authentication, so a client without TLS may change users there.
pub(crate) const OPEN_BROKER: &str = "broker-1";
pub(crate) const SOURCE_META: &str = "source-meta";
pub(crate) const SOURCE_BOOKIE: &str = "source-bookie";
pub(crate) const SOURCE_BROKER: &str = "source-broker";

/// The name of the topic, and of the mirror, subject and tenant.
const NAME: &str = "orders";
/// The user and the password that [`Connection`] logs in with.
const GUEST: &str = "guest";
/// It lets ledgers close, and lets a broker return to the members that were cut off.
const SETTLE: Duration = Duration::from_secs(10);
const IDLE: Duration = Duration::from_secs(60);
/// How long a deleted user may still be served.
const MAX_REVOCATION: Duration = Duration::from_secs(2);
/// The same while the leader fails. A read that was sent to it has to time out first.
const MAX_REVOCATION_WITHOUT_LEADER: Duration = Duration::from_secs(3);

/// `metas` are the hosts of [`METAS`]. It writes no records and compares no replicas.
pub(crate) async fn run(
    seed: u64,
    metas: Vec<Host>,
    brokers: Vec<Host>,
    faults: Requests,
    trace: Trace,
) -> Result<(usize, u64)> {
    let source = start(&[SOURCE_META], SOURCE_BROKER, mix(seed)).await?;
    let client = start(&METAS, BROKER, mix(seed) ^ 1).await?;
    Box::pin(fill_tables(&source, &client)).await?;
    let users = Users::connect().await?;
    let mut connection = users.create_and_log_in().await?;
    check_idle(&metas, &mut connection).await?;

    for member in &metas {
        let name = &member.name;
        let peers = || METAS.into_iter().filter(|peer| peer != name).map(str::to_owned);
        let silent = (
            "is silent",
            vec![Fault::Hold(BROKER.to_owned(), name.clone())],
            vec![Fault::Repair(BROKER.to_owned(), name.clone())],
        );
        let isolated = (
            "is cut off from its peers",
            peers().map(|peer| Fault::Cut(name.clone(), peer)).collect(),
            peers().map(|peer| Fault::Repair(name.clone(), peer)).collect(),
        );
        let dead = ("is dead", vec![Fault::Kill(name.clone())], vec![Fault::Start(name.clone())]);
        for (state, begin, end) in [silent, isolated, dead] {
            let leads = member.leads();
            let limit = if leads { MAX_REVOCATION_WITHOUT_LEADER } else { MAX_REVOCATION };
            faults.lock().extend(begin.into_iter().map(|fault| (Duration::ZERO, fault)));
            sleep(Duration::from_millis(20)).await;
            let what = format!("{name} {state} (it leads: {leads})");
            let served =
                users.revoke(&mut connection, limit).await.with_context(|| format!("while {what}"))?;
            trace.line(format_args!("revocation: {what}: served for {served:?}"));
            faults.lock().extend(end.into_iter().map(|fault| (Duration::ZERO, fault)));
            sleep(SETTLE / 2).await;
            connection = users.create_and_log_in().await?;
        }
    }
    check_idle(&metas, &mut connection).await.context("after the faults")?;
    Box::pin(super::idle_queues::check(&client, &brokers, &mut connection)).await?;
    Ok((0, 0))
}

fn addresses(hosts: &[&str]) -> Vec<String> {
    hosts.iter().map(|name| format!("{name}:{PORT}")).collect()
}

async fn start(metas: &[&str], broker: &str, id: u64) -> Result<Client> {
    form(addresses(metas), ClusterId(uuid::Uuid::from_u64_pair(id, 1))).await?;
    connect(&addresses(&[broker]), 1).await
}

/// Creates a tenant, a schema, and a mirror whose topic is promoted.
async fn fill_tables(source: &Client, client: &Client) -> Result<()> {
    let topics = vec![NAME.to_owned()];
    let tenant = v1::Tenant { name: NAME.to_owned(), topics: topics.clone(), ..Default::default() };
    client.users().apply_tenant(tenant).await?;
    let definition = v1::SchemaDefinition {
        r#type: v1::SchemaType::Avro.into(),
        text: r#""string""#.to_owned(),
        ..Default::default()
    };
    let schema = v1::ApplySchemaRequest {
        subject: NAME.to_owned(),
        definition: Some(definition),
        ..Default::default()
    };
    client.schemas().apply(schema).await?;

    source.admin().create_topic(NAME, 1, Vec::<(String, String)>::new(), true).await?;
    let config = v1::MirrorConfig {
        source: SOURCE.to_owned(),
        topics: Some(v1::MirrorFilter { include: topics.clone(), exclude: Vec::new() }),
        ..Default::default()
    };
    let mirrors = client.mirrors();
    let mirror = v1::ApplyMirrorRequest { name: NAME.to_owned(), config: Some(config), ..Default::default() };
    mirrors.apply(mirror).await?;
    wait_for_state(client, "Mirroring").await?;
    mirrors
        .promote(v1::PromoteTopicsRequest { name: NAME.to_owned(), topics, forced: true, cancel: false })
        .await?;
    wait_for_state(client, "Promoted").await
}

async fn wait_for_state(client: &Client, state: &str) -> Result<()> {
    eventually(state, async || {
        let status = client.mirrors().describe(NAME).await?;
        ensure!(status.topics.iter().any(|topic| topic.state == state), "{status:?}");
        Ok(())
    })
    .await
}

/// The reads that all members have served, for brokers and bookies.
fn reads(metas: &[Host]) -> Result<u64> {
    let count = |host: &Host| -> Option<u64> {
        let metrics = host.metrics();
        let line = metrics.lines().find(|line| line.starts_with("tidemill_meta_reads_total"))?;
        line.rsplit(' ').next()?.parse().ok()
    };
    metas.iter().map(count).sum::<Option<u64>>().context("a member does not count its reads")
}

async fn check_idle(metas: &[Host], connection: &mut Connection) -> Result<()> {
    // Waiting on the connection sends its heartbeats.
    connection.next(Instant::now() + SETTLE).await?;
    let before = reads(metas)?;
    ensure!(before > 0, "no read was counted");
    connection.next(Instant::now() + IDLE).await?;
    let sent = reads(metas)? - before;
    ensure!(sent == 0, "an idle cluster sent its quorum {sent} reads in {IDLE:?}");
    Ok(())
}

/// Changes the user through [`OPEN_BROKER`], so that [`BROKER`] learns of it only from the quorum.
struct Users(Client);

impl Users {
    async fn connect() -> Result<Self> {
        let open = format!("{OPEN_BROKER}:{PORT}");
        let connect_to = vec![(format!("{BROKER}:{PORT}"), open.clone())];
        let config = ClientConfig { connect_to, ..ClientConfig::new([open]) };
        Ok(Self(eventually(OPEN_BROKER, async || Ok(Client::connect(config.clone()).await?)).await?))
    }

    async fn create_and_log_in(&self) -> Result<Connection> {
        let grants = vec!["manage:cluster".to_owned()];
        let request = v1::ApplyUserRequest {
            user: Some(v1::User { name: GUEST.to_owned(), grants, ..Default::default() }),
            password: Some(GUEST.to_owned()),
            ..Default::default()
        };
        self.0.users().apply(request).await?;
        let mut connection = eventually("a login", async || Connection::open(BROKER).await).await?;
        // The reads that the new user causes must not be what finds the revocation.
        connection.next(Instant::now() + MAX_REVOCATION).await?;
        Ok(connection)
    }

    /// Deletes the user, and returns for how long the broker has served it after that.
    async fn revoke(&self, connection: &mut Connection, limit: Duration) -> Result<Duration> {
        let deleted = std::cell::Cell::new(None);
        let deleting = async {
            self.0.users().delete(GUEST, None).await?;
            deleted.set(Some(Instant::now()));
            anyhow::Ok(())
        };
        let using = async {
            let mut served = Duration::ZERO;
            loop {
                if let Err(error) = connection.set_prefetch(1).await {
                    ensure!(error.to_string().contains("access has changed"), "{error:#}");
                    return Ok(served);
                }
                served = deleted.get().map_or(Duration::ZERO, |at: Instant| at.elapsed());
                ensure!(served <= limit, "a deleted user was served for {served:?}");
                sleep(Duration::from_millis(20)).await;
            }
        };
        tokio::try_join!(biased; deleting, using).map(|((), served)| served)
    }
}
