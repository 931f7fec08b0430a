//! Two Clusters fail over and back by changes to manifests alone. The first is the one that the test of exchanges has started.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use tidemill_e2e::kube::{
    CLUSTER, Namespace, Size, apply, client, cluster, condition, get, produce_numbers, ready, seen, together,
    topic, until,
};

use crate::{merge::merged, schemas};

const LIMIT: Duration = Duration::from_secs(240);
const STANDBY: &str = "standby";
const TOPIC: &str = "orders";
const GROUP: &str = "billing";

/// The patch that lets a Cluster mirror `other`. Its listener must serve Kafka's protocol on port 9092.
fn source(other: &str) -> Value {
    json!({ "spec": { "mirrorSources": [{ "name": "peer", "bootstrapServers": [format!("{other}:9092")] }] } })
}

/// What the first Cluster needs. Adding it later would restart the brokers.
pub(crate) fn with_standby_source(first: &Value) -> Value {
    merged(first, &source(STANDBY))
}

fn standby() -> Value {
    let own = json!({
        "metadata": { "name": STANDBY },
        "spec": {
            "listeners": [{ "name": "kafka", "port": 9092, "protocol": "Kafka" }],
            "config": { "broker.max-copies": "1", "broker.internal-partitions": "1" },
        },
    });
    let mut source = source(CLUSTER);
    source["spec"]["mirrorSources"][0]["schemaRegistry"] = json!({ "url": format!("http://{CLUSTER}:8081") });
    merged(&merged(&cluster(Size { metas: 1, bookies: 1, brokers: 1 }), &own), &source)
}

/// One Cluster. Its Topic and its Mirror are objects named after it.
struct Region<'a> {
    namespace: &'a Namespace,
    cluster: &'a str,
}

impl Region<'_> {
    fn topic(&self, read_only: bool) -> Value {
        let spec =
            json!({ "clusterRef": { "name": self.cluster }, "topicName": TOPIC, "readOnly": read_only });
        merged(&topic(self.cluster, 2), &json!({ "spec": spec }))
    }

    fn mirror(&self, promote: bool) -> Value {
        let mut mirror = json!({
            "apiVersion": "tidemill.dev/v1alpha1",
            "kind": "Mirror",
            "metadata": { "name": self.cluster },
            "spec": {
                "clusterRef": { "name": self.cluster },
                "source": "peer",
                "topics": { "include": [TOPIC] },
                "groups": { "include": [GROUP] },
            },
        });
        if promote {
            mirror["spec"]["promote"] = json!({ "topics": [TOPIC], "mode": "Planned" });
        }
        mirror
    }

    /// Waits until the Mirror is Ready and has its topic in this state, and the Topic is Ready too.
    fn wait_for(&self, state: &str) -> Result<Value> {
        let mirror = until(&format!("{} to be {state}", self.cluster), LIMIT, || {
            let mirror = get(self.namespace.name(), "mirror", self.cluster)?.context("there is no Mirror")?;
            ensure!(ready(&mirror) && mirror["status"]["topics"][state] == 1, "{}", mirror["status"]);
            Ok(Some(mirror))
        })?;
        self.namespace.wait_ready("topic", self.cluster, LIMIT)?;
        Ok(mirror)
    }

    fn write(&self, numbers: std::ops::RangeInclusive<u32>) -> Result<()> {
        produce_numbers(self.namespace.name(), self.cluster, TOPIC, numbers, LIMIT)
    }

    fn refuses_writes(&self) -> Result<()> {
        let error =
            self.write(0..=0).err().with_context(|| format!("{} has accepted a write", self.cluster))?;
        ensure!(format!("{error:#}").contains("read-only"), "{error:#}");
        Ok(())
    }

    fn read(&self, flag: &str) -> Result<Vec<String>> {
        let args = ["consume", TOPIC, "--until-end", flag];
        Ok(client(self.namespace.name(), self.cluster, &args, "", LIMIT)?
            .lines()
            .map(str::to_owned)
            .collect())
    }

    /// The group reads exactly these numbers, and commits.
    fn bill(&self, numbers: std::ops::RangeInclusive<u32>) -> Result<()> {
        let lines = self.read(&format!("--group={GROUP}"))?;
        let mut read = lines.iter().map(|line| line.parse()).collect::<Result<Vec<u32>, _>>()?;
        read.sort_unstable();
        ensure!(
            read.iter().copied().eq(numbers.clone()),
            "the group read {read:?} in {}, not {numbers:?}",
            self.cluster
        );
        Ok(())
    }
}

pub(crate) fn fail_over_and_back(namespace: &Namespace) -> Result<()> {
    let [east, west] = [CLUSTER, STANDBY].map(|cluster| Region { namespace, cluster });
    let commit = |objects: Vec<Value>| apply(namespace.name(), &together(objects).to_string());
    commit(vec![standby(), east.topic(false), west.topic(false), west.mirror(false)])?;
    namespace.wait_ready("topic", CLUSTER, LIMIT)?;
    east.write(1..=20)?;
    east.bill(1..=20)?;
    east.write(21..=30)?;
    let mirror = west.wait_for("mirroring")?;
    let is_true = |kind| condition(&mirror, kind).is_some_and(|(status, ..)| status == "True");
    ensure!(is_true("SourceReachable") && is_true("LagWithinLimit"), "{}", mirror["status"]);
    west.refuses_writes()?;
    schemas::adopts_the_copy(namespace, STANDBY)?;

    let begin = Instant::now();
    commit(vec![east.topic(true), west.mirror(true)])?;
    west.wait_for("promoted")?;
    let failover = begin.elapsed();
    namespace.wait_ready("topic", CLUSTER, LIMIT)?;
    east.refuses_writes()?;
    west.write(31..=40)?;
    west.bill(21..=40)?;
    west.write(41..=50)?;

    commit(vec![east.mirror(false)])?;
    east.wait_for("mirroring")?;
    commit(vec![west.topic(true), east.mirror(true), east.topic(false)])?;
    east.wait_for("promoted")?;
    east.write(51..=60)?;
    east.bill(41..=60)?;
    ensure!(east.read("--from=earliest")?.len() == 60, "the first Cluster does not have each record once");
    seen(format!(
        "two Clusters failed over in {failover:.0?} and back; the group skipped and repeated nothing"
    ))
}
