//! Two clusters on loopback, of which the second has the first as a source.

use std::time::Duration;

use anyhow::ensure;
use serde_json::json;
use tidemill_client::{Client, ClientConfig, v1};
use tokio::{
    task::JoinSet,
    time::{Instant, sleep},
};

use super::{
    delay,
    stream::{PARTITIONS, TOPIC},
};
use crate::{
    args::Args,
    machine::{job::PATIENCE, process},
    system::{Owners, Running, System, Tidemill},
};

/// The name of the mirror, and of its source.
const MIRROR: &str = "bench";
/// Closing an idle ledger writes to it once. By default that would take 10 minutes.
const IDLE_CLOSE: Duration = Duration::from_secs(10);

pub(crate) struct Site {
    pub(crate) system: Tidemill,
    pub(crate) running: Running,
    pub(super) client: Client,
}

pub(crate) struct Pair {
    pub(crate) source: Site,
    pub(crate) target: Site,
    _link: JoinSet<()>,
}

impl Pair {
    /// The mirror's connections to the source get this round-trip time. Both clusters get `flags`.
    pub(crate) async fn start(args: &Args, round_trip: Duration, flags: &[&str]) -> anyhow::Result<Self> {
        let (port, mut link) = (process::ports(1)?[0], JoinSet::new());
        let reached =
            if round_trip.is_zero() { port } else { delay::start(port, round_trip / 2, &mut link).await? };
        let address = format!("127.0.0.1:{reached}");
        let source = system(args, "source", &format!("kafka-advertise={address}"), flags)?.with_kafka(port);
        let source = Site::start(source).await?;
        let sources = json!([{ "name": MIRROR, "bootstrap-servers": [address] }]);
        let target =
            Site::start(system(args, "target", &format!("mirror-sources={sources}"), flags)?).await?;
        Ok(Self { source, target, _link: link })
    }

    /// Creates [`TOPIC`], and returns once the mirror follows it.
    pub(super) async fn mirror_topic(&self) -> anyhow::Result<()> {
        self.source.client.admin().create_topic(TOPIC, PARTITIONS, [], true).await?;
        self.target.create_mirror().await?;
        let follows = |status: &v1::MirrorStatus| {
            let partitions = status.topics.iter().flat_map(|topic| &topic.partitions);
            partitions.filter(|p| p.lag_offsets.is_some()).count() == PARTITIONS as usize
        };
        self.target.wait_for("the topic", &follows).await
    }
}

/// A cluster with folders of its own, and one more key for its brokers.
fn system(args: &Args, name: &str, key: &str, flags: &[&str]) -> anyhow::Result<Tidemill> {
    let mut own = args.clone();
    own.data.push(name);
    own.out.push(name);
    let idle_close = format!("--set=broker.idle-close-ms={}", IDLE_CLOSE.as_millis());
    let mut all = vec![idle_close, format!("--set=broker.{key}")];
    all.extend(flags.iter().map(|flag| (*flag).to_owned()));
    Ok(Tidemill::new(&own)?.with_flags(all))
}

impl Site {
    async fn start(system: Tidemill) -> anyhow::Result<Self> {
        system.fetch()?;
        let running = system.start(Owners::Usual)?;
        let client = Client::connect(ClientConfig::new([running.address.as_str()])).await?;
        Ok(Self { system, running, client })
    }

    pub(super) async fn create_mirror(&self) -> anyhow::Result<()> {
        let topics = Some(v1::MirrorFilter { include: vec![format!("{TOPIC}*")], ..Default::default() });
        let config = Some(v1::MirrorConfig { source: MIRROR.to_owned(), topics, ..Default::default() });
        self.client
            .mirrors()
            .apply(v1::ApplyMirrorRequest { name: MIRROR.to_owned(), config, ..Default::default() })
            .await?;
        Ok(())
    }

    pub(super) async fn wait_for(
        &self,
        what: &str,
        is_done: &dyn Fn(&v1::MirrorStatus) -> bool,
    ) -> anyhow::Result<()> {
        let (mirrors, end) = (self.client.mirrors(), Instant::now() + PATIENCE);
        loop {
            let status = mirrors.describe(MIRROR).await?;
            if is_done(&status) {
                return Ok(());
            }
            ensure!(Instant::now() < end, "waited {PATIENCE:?} for {what}: {:?}", status.problems);
            sleep(process::LOOK).await;
        }
    }
}
