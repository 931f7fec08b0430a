//! A Go and a Python Deployment have only the operator's ConfigMap and a projected token. One publishes a source tree, and the
//! other consumes it while it is scaled and while brokers are killed.

mod pods;
mod transform;

use std::{collections::BTreeSet, time::Duration};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use tidemill_e2e::{
    Finished,
    kube::{
        CLUSTER, Namespace, Size, apply, condition, exec, get, kubectl, list, secure_cluster, seen, together,
        until,
    },
};

use crate::{
    programs::{Programs, allow_host_mounts},
    tree::{Event, Tree, distinct, events},
};
use pods::ACCOUNT;

const LIMIT: Duration = Duration::from_secs(420);
/// The folder whose lines are published.
const SOURCE: &str = "operator/src/plan";
const TOPIC: &str = "source";
const PARTITIONS: u32 = 6;
const GROUP: &str = "readers";
/// The consumers have between one and two times this many lines to do, which takes one pod several seconds.
const BACKLOG: usize = 600;
const HANDLER_MS: u32 = 5;

#[test]
#[ignore = "minutes: cargo xtask e2e --full"]
fn go_and_python_deployments_carry_a_source_tree_through_scaling_and_kills() -> Result<()> {
    let programs = pods::build()?;
    let tree = Tree::read(SOURCE, &programs.input())?;
    let secure = secure_cluster(Size { brokers: 2, ..Size::SMALL });
    let namespace = Namespace::with("libraries", &secure)?;
    let mut scene = Scene { namespace: &namespace, programs, tree };
    let result = scene.deploy().and_then(|()| scene.run());
    result.map_err(|error| namespace.explain(&error))
}

struct Scene<'a> {
    namespace: &'a Namespace,
    programs: Programs,
    tree: Tree,
}

impl Scene<'_> {
    fn deploy(&self) -> Result<()> {
        let ns = self.namespace.name();
        self.namespace.add_topic(TOPIC, PARTITIONS)?;
        let account =
            json!({ "apiVersion": "v1", "kind": "ServiceAccount", "metadata": { "name": ACCOUNT } });
        let grants = [format!("read,write:topic:{TOPIC}"), format!("read:group:{GROUP}")];
        let user = json!({
            "apiVersion": "tidemill.dev/v1alpha1",
            "kind": "User",
            "metadata": { "name": ACCOUNT },
            "spec": { "clusterRef": { "name": CLUSTER }, "serviceAccountName": ACCOUNT, "grants": grants },
        });
        apply(ns, &together([account, user]).to_string())?;
        self.namespace.wait_ready("tmu", ACCOUNT, LIMIT)?;
        allow_host_mounts(ns)?;
        let publish = json!({ "role": "publish", "topic": TOPIC });
        let consume =
            json!({ "role": "consume", "topics": [TOPIC], "group": GROUP, "handler_ms": HANDLER_MS });
        let deployments =
            [pods::publisher(&self.programs, ns, &publish)?, pods::consumer(&self.programs, ns, &consume)?];
        apply(ns, &together(deployments).to_string())
    }

    fn run(&mut self) -> Result<()> {
        for pods in [1, 3, 1] {
            self.scale(pods)?;
        }
        let handled = self.tree.finish(&self.programs, LIMIT)?;
        self.tree.check(handled.iter().map(pair)).context("every line must be handled once and in order")?;
        let calm = handled.len();

        self.scale(3)?;
        for broker in self.namespace.pods("broker")? {
            self.kill(&broker)?;
        }
        self.scale(1)?;
        let handled = self.tree.finish(&self.programs, LIMIT)?;
        let mut values = BTreeSet::new();
        let first_times = handled.iter().map(pair).filter(|(_, value)| values.insert(*value));
        self.tree.check(first_times).context("every line must be handled at least once, and in order")?;
        let stored = self.cli(&["consume", TOPIC, "--until-end", "-o", "%k %v"])?;
        let records = stored.lines().map(|line| line.split_once(' ').unwrap_or((line, "")));
        self.tree.check(records).context("every line must be stored once")?;

        let (results, consumers) = (self.programs.results(), self.programs.handled());
        let starts = (events(&results, "ready")?.len(), events(&consumers, "ready")?.len());
        ensure!(
            starts == (1, 5),
            "a container was restarted: publishers and consumers started {starts:?} times"
        );
        let (lines, repeated) = (self.tree.sent.len() - calm, handled.len() - self.tree.sent.len());
        seen(format!(
            "Python handled {calm} lines from Go once and in order while it was scaled to 3 pods and back; with each \
             broker killed, {lines} more were stored once and {repeated} were handled again"
        ))
    }

    fn cli(&self, args: &[&str]) -> Result<String> {
        Ok(broker_cli(self.namespace.name(), args, "")?.ok()?.stdout)
    }

    fn handled(&self) -> Result<Vec<Event>> {
        events(&self.programs.handled(), "handled")
    }

    /// Keeps the consumers busy until `check` succeeds.
    fn publish_until(&mut self, what: &str, check: impl Fn(&Self) -> Result<()>) -> Result<()> {
        until(what, LIMIT, || {
            if self.tree.sent.len() < distinct(&self.handled()?) + BACKLOG {
                self.tree.send(BACKLOG)?;
            }
            check(self).map(Some)
        })
    }

    /// Scales the consumers, and waits until they all have partitions and every partition has advanced since.
    fn scale(&mut self, pods: usize) -> Result<()> {
        let ns = self.namespace.name();
        kubectl(&["scale", "deployment/consumer", "-n", ns, &format!("--replicas={pods}")])?.ok()?;
        self.publish_until(&format!("a stable group of {pods}"), |scene| {
            let existing = list(ns, "pods", "app=consumer")?.len();
            ensure!(existing == pods, "there are {existing} pods");
            let group: Value =
                serde_json::from_str(&scene.cli(&["group", "describe", GROUP, "-o", "json"])?)?;
            let members = group["members"].as_array().map_or(0, Vec::len);
            ensure!(group["state"] == "stable" && members == pods, "{group}");
            Ok(())
        })?;
        self.wait_for_progress()
    }

    fn wait_for_progress(&mut self) -> Result<()> {
        let before = self.handled()?.len();
        self.publish_until("every partition to advance", |scene| {
            let active: BTreeSet<u32> =
                scene.handled()?[before..].iter().map(|event| event.partition).collect();
            ensure!(active.into_iter().eq(0..PARTITIONS), "some have not");
            Ok(())
        })
    }

    fn kill(&mut self, broker: &str) -> Result<()> {
        let ns = self.namespace.name();
        let old = get(ns, "pod", broker)?.with_context(|| format!("{broker} does not exist"))?;
        self.tree.send(BACKLOG)?;
        kubectl(&["delete", "pod", broker, "-n", ns, "--grace-period=0", "--force"])?.ok()?;
        self.publish_until(&format!("a new {broker}"), |_| {
            let pod = get(ns, "pod", broker)?.context("the pod does not exist")?;
            let is_ready = condition(&pod, "Ready").is_some_and(|(status, ..)| status == "True");
            ensure!(is_ready && pod["metadata"]["uid"] != old["metadata"]["uid"], "{}", pod["status"]);
            Ok(())
        })?;
        self.wait_for_progress()
    }
}

/// Runs `tidemill` in a broker's pod, where it has full access unless `args` name a credential.
pub(crate) fn broker_cli(namespace: &str, args: &[&str], input: &str) -> Result<Finished> {
    exec(namespace, &format!("{CLUSTER}-broker-0"), &[&["tidemill"], args].concat(), input.as_bytes())
}

fn pair(event: &Event) -> (&str, &str) {
    (&event.key, &event.value)
}
