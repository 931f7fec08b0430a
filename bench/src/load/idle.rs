//! Clusters whose queues or partitions were used once, and that have no clients any more.

use std::{fmt, time::Duration};

use tidemill_client::{Client, ClientConfig};
use tokio::runtime::Runtime;

use super::{
    mirror::{self, Pair},
    native_queues, partitions,
};
use crate::{
    args::Args,
    machine::job::PATIENCE,
    system::{Owners, Running, System, Tidemill},
};

const TOPIC: &str = "idle";
/// Only the first cluster would get the listeners' default ports. Segments are preallocated, and thirty bookies run at once.
const FLAGS: [&str; 3] = ["--amqp=off", "--schema-registry=off", "--set=bookie.segment-bytes=64MiB"];

/// What a cluster holds.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Contents {
    Empty,
    Queues(u32),
    /// Of one topic.
    Partitions(u32),
    /// Topics of one partition, which a mirror copies from another cluster.
    Mirrored(u32),
}

impl fmt::Display for Contents {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Empty => write!(f, "Empty cluster"),
            Self::Queues(count) => write!(f, "{count} idle queues"),
            Self::Partitions(count) => write!(f, "{count} idle partitions"),
            Self::Mirrored(count) => write!(f, "{count} mirrored partitions"),
        }
    }
}

/// It runs until it is dropped.
pub(crate) struct Cluster {
    pub(crate) contents: Contents,
    pub(crate) system: Tidemill,
    /// Its own servers, and those of a mirror's source.
    _running: Vec<Running>,
}

impl Cluster {
    pub(crate) fn prepare(args: &Args, contents: Contents) -> anyhow::Result<Self> {
        let args = args.for_build(&contents.to_string().replace(' ', "-"), &args.binary);
        // The clients' connections and tasks end with this runtime.
        Runtime::new()?.block_on(Box::pin(Self::fill(&args, contents)))
    }

    async fn fill(args: &Args, contents: Contents) -> anyhow::Result<Self> {
        if let Contents::Mirrored(count) = contents {
            let pair = Pair::start(args, Duration::ZERO, &FLAGS).await?;
            mirror::copy_topics(&pair, count).await?;
            let Pair { source, target, .. } = pair;
            return Ok(Self {
                contents,
                system: target.system,
                _running: vec![target.running, source.running],
            });
        }
        let system = Tidemill::new(args)?.with_flags(FLAGS.map(str::to_owned).to_vec());
        let running = system.start(Owners::Usual)?;
        let address = running.address.as_str();
        match contents {
            Contents::Queues(count) => native_queues::create_and_use(address, count).await?,
            Contents::Partitions(count) => {
                let config = ClientConfig { timeout: PATIENCE, ..ClientConfig::new([address]) };
                Client::connect(config).await?.admin().create_topic(TOPIC, count, [], true).await?;
                partitions::write_to_each(address, TOPIC, PATIENCE).await?;
            }
            Contents::Empty | Contents::Mirrored(_) => {}
        }
        Ok(Self { contents, system, _running: vec![running] })
    }
}
