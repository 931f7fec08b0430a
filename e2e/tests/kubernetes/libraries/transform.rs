//! A Deployment of three transforms a real file with poison records, while it is scaled and rolled and a broker is killed. Its
//! manifest then pauses and rewinds the group, and resumes it.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use tidemill_e2e::kube::{
    CLUSTER, Namespace, Size, apply, kubectl, list, secure_cluster, seen, together, until,
};

use super::{
    LIMIT, broker_cli,
    pods::{self, ACCOUNT},
};
use crate::programs::{Programs, allow_host_mounts};

const FILE: &str = include_str!("../../../../proto/tidemill/v1/queues.proto");
const GROUP: &str = "copier";
const POISON: &str = "poison";
/// The lines that are published before each disturbance, which take the Deployment several seconds.
const STEP: usize = 300;

/// The values of each key, in order.
type ByKey = BTreeMap<String, Vec<String>>;

#[test]
#[ignore = "minutes: cargo xtask e2e --full"]
fn a_deployment_transforms_each_line_once_and_its_manifest_pauses_and_rewinds_it() -> Result<()> {
    let programs = Programs::new("transform")?;
    programs.build("sdk/python/conformance/build.sh", "python")?;
    let namespace = Namespace::with("transform", &secure_cluster(Size { brokers: 2, ..Size::SMALL }))?;
    let mut scene = Scene { namespace: &namespace, sent: Vec::new() };
    scene.deploy(&programs).and_then(|()| scene.run()).map_err(|error| namespace.explain(&error))
}

struct Scene<'a> {
    namespace: &'a Namespace,
    /// Each key with its value.
    sent: Vec<(String, String)>,
}

fn group(mut spec: Value) -> Value {
    spec["clusterRef"] = json!({ "name": CLUSTER });
    spec["topics"] = json!(["lines"]);
    json!({ "apiVersion": "tidemill.dev/v1alpha1", "kind": "ConsumerGroup", "metadata": { "name": GROUP }, "spec": spec })
}

impl Scene<'_> {
    fn deploy(&self, programs: &Programs) -> Result<()> {
        let ns = self.namespace.name();
        for (topic, partitions) in [("lines", 6), ("copies", 3), ("dead", 1)] {
            self.namespace.add_topic(topic, partitions)?;
        }
        let account =
            json!({ "apiVersion": "v1", "kind": "ServiceAccount", "metadata": { "name": ACCOUNT } });
        // None is for a transactional id.
        let grants = ["read:topic:lines", "write:topic:copies", "write:topic:dead", "read:group:copier"];
        let user = json!({
            "apiVersion": "tidemill.dev/v1alpha1",
            "kind": "User",
            "metadata": { "name": ACCOUNT },
            "spec": { "clusterRef": { "name": CLUSTER }, "serviceAccountName": ACCOUNT, "grants": grants },
        });
        apply(ns, &together([account, user, group(json!({}))]).to_string())?;
        self.namespace.wait_ready("tmu", ACCOUNT, LIMIT)?;
        self.namespace.wait_ready("tmcg", GROUP, LIMIT)?;
        allow_host_mounts(ns)?;
        let arguments = json!({
            "role": "transform", "from": "lines", "to": "copies", "group": GROUP, "handler_ms": 50,
            "dead_letter_topic": "dead", "fail_value": POISON, "reject": true,
        });
        apply(ns, &pods::consumer(programs, ns, &arguments)?.to_string())
    }

    fn run(&mut self) -> Result<()> {
        let ns = self.namespace.name();
        let broker = format!("{CLUSTER}-broker-1");
        for (pods, command) in [
            (3, &["scale", "deployment/consumer", "--replicas=3"][..]),
            (2, &["scale", "deployment/consumer", "--replicas=2"]),
            (3, &["scale", "deployment/consumer", "--replicas=3"]),
            (3, &["rollout", "restart", "deployment/consumer"]),
            (3, &["delete", "pod", &broker, "--grace-period=0", "--force"]),
        ] {
            self.publish()?;
            kubectl(&[command, &["-n", ns]].concat())?.ok()?;
            self.publish()?;
            self.wait_for(&format!("a stable group of {pods}"), |group| {
                let is_deployed = list(ns, "pods", "app=consumer").is_ok_and(|all| all.len() == pods);
                is_deployed
                    && group["state"] == "stable"
                    && group["members"].as_array().map(Vec::len) == Some(pods)
            })?;
        }
        let letters = self.check(1)?;

        let reset = json!({ "id": "again", "to": "earliest" });
        apply(ns, &group(json!({ "consumption": "Paused", "reset": reset })).to_string())?;
        self.wait_for("a paused group at its start", |group| {
            let has_members = group["members"].as_array().map(Vec::len) == Some(3);
            has_members && group["state"] == "paused" && group["lag"] == self.sent.len()
        })?;
        apply(ns, &group(json!({ "consumption": "Active", "reset": reset })).to_string())?;
        self.check(2)?;
        let lines = self.sent.len();
        seen(format!(
            "{lines} lines had one output or one of {letters} dead letters each, and a second after the rewind"
        ))
    }

    fn cli(&self, args: &[&str], input: &str) -> Result<String> {
        Ok(broker_cli(self.namespace.name(), args, input)?.ok()?.stdout)
    }

    /// Publishes the file's next lines. Each value begins with its number, unless it is poison.
    fn publish(&mut self) -> Result<()> {
        let first = self.sent.len();
        let lines = FILE.lines().cycle().enumerate().skip(first).take(STEP);
        self.sent.extend(lines.map(|(n, line)| {
            let value = if n % 97 == 0 { format!("{POISON} {n}") } else { format!("{n} {line}.") };
            (format!("key-{}", n % 31), value)
        }));
        let json = |(key, value): &(String, String)| json!({ "key": key, "value": value }).to_string() + "\n";
        self.cli(&["produce", "lines", "--json"], &self.sent[first..].iter().map(json).collect::<String>())
            .map(drop)
    }

    fn wait_for(&self, what: &str, is_expected: impl Fn(&Value) -> bool) -> Result<()> {
        until(what, LIMIT, || {
            let group: Value =
                serde_json::from_str(&self.cli(&["group", "describe", GROUP, "-o", "json"], "")?)?;
            ensure!(is_expected(&group), "{group}");
            Ok(Some(()))
        })
    }

    /// Waits until the group has caught up, and checks that it has passed each line so many times. Returns the number of letters.
    fn check(&self, passes: usize) -> Result<usize> {
        self.wait_for("no lag", |group| group["state"] == "stable" && group["lag"] == 0)?;
        let mut count = 0;
        for (topic, is_poison) in [("copies", false), ("dead", true)] {
            let (mut expected, mut found) = (ByKey::new(), ByKey::new());
            let sent = self.sent.iter().filter(|(_, value)| value.starts_with(POISON) == is_poison);
            for (key, value) in std::iter::repeat_n(sent, passes).flatten() {
                expected.entry(key.clone()).or_default().push(value.clone());
            }
            let stored = self.cli(&["consume", topic, "--until-end", "-o", "%k %v"], "")?;
            for (key, value) in stored.lines().filter_map(|line| line.split_once(' ')) {
                found.entry(key.to_owned()).or_default().push(value.to_owned());
            }
            count = stored.lines().count();
            let wrong = expected.iter().find(|(key, values)| found.get(*key) != Some(values));
            ensure!(
                found == expected,
                "{topic} has {count} records, and differs at {:?}",
                wrong.map(|(key, _)| key)
            );
        }
        Ok(count)
    }
}
