//! One `kubectl apply` creates a routing topology. Stock AMQP and Kafka clients use it while the brokers are killed.
//! The Cluster then takes part in [`crate::schemas`] and [`crate::mirrors`], which saves starting others.

use std::{
    collections::BTreeSet,
    fs,
    io::{BufRead, BufReader, Write},
    net::SocketAddr,
    process::{Child, ChildStdout, Command, Stdio},
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::Duration,
};

use anyhow::{Context, Result, anyhow, ensure};
use serde_json::json;
use tidemill_e2e::{
    kube::{
        CLUSTER, Namespace, Size, apply, checkout, client, cluster, delete, kubectl, list, patch, ready,
        seen, until,
    },
    run,
};

use crate::{listeners::node_address, merge::merged, mirrors, schemas};

const LIMIT: Duration = Duration::from_secs(180);
const BROKERS: u8 = 2;
/// The objects of the example.
const OBJECTS: usize = 9;
/// Between two messages, which leaves the CPU to the brokers that restart.
const PACE: Duration = Duration::from_millis(15);

fn clients(arguments: &[&str]) -> Result<Command> {
    let python =
        std::env::var_os("TIDEMILL_E2E_PYTHON").context("`cargo xtask e2e` sets TIDEMILL_E2E_PYTHON")?;
    let mut command = Command::new(python);
    command.arg(checkout("e2e/tests/kubernetes/exchanges_clients.py")).args(arguments);
    Ok(command)
}

/// An AMQP client that publishes to the exchange `logs`.
struct Publisher {
    child: Child,
    confirms: BufReader<ChildStdout>,
    /// The routing key and the body of each confirmed message.
    confirmed: Vec<(String, String)>,
    retries: usize,
}

impl Publisher {
    fn start(address: SocketAddr) -> Result<Self> {
        let mut command = clients(&["publish", &address.to_string(), "logs"])?;
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let confirms = BufReader::new(child.stdout.take().context("the publisher's output")?);
        Ok(Self { child, confirms, confirmed: Vec::new(), retries: 0 })
    }

    /// Returns once the broker has confirmed the line.
    fn publish(&mut self, line: &str) -> Result<()> {
        let service = if line.contains("broker") { "billing" } else { "shop" };
        let key = format!("{service}.{}", if line.contains('`') { "error" } else { "info" });
        let body = format!("{} {line}", self.confirmed.len());
        writeln!(self.child.stdin.as_mut().context("the publisher's input")?, "{key}\t{body}")?;
        let mut attempts = String::new();
        self.confirms.read_line(&mut attempts)?;
        self.retries += attempts.trim().parse::<usize>().context("the publisher has given up")? - 1;
        self.confirmed.push((key, body));
        Ok(())
    }
}

impl Drop for Publisher {
    fn drop(&mut self) {
        // Waiting closes its input, which ends it.
        drop(self.child.wait());
    }
}

fn kill_each_broker(namespace: &Namespace) -> Result<()> {
    for broker in 0..BROKERS {
        let pod = format!("{CLUSTER}-broker-{broker}");
        kubectl(&["delete", "pod", &pod, "-n", namespace.name(), "--grace-period=0", "--force"])?.ok()?;
        namespace.looked_at()?;
        namespace.wait_ready("tmc", CLUSTER, LIMIT)?;
    }
    Ok(())
}

/// Publishes the whole file, and repeats it until every broker has been killed.
fn publish_while_killing(namespace: &Namespace, publisher: &mut Publisher) -> Result<()> {
    let file = fs::read_to_string(checkout("ARCHITECTURE.md"))?;
    let lines: Vec<&str> = file.lines().collect();
    publisher.publish(lines[0])?;
    let killed = AtomicBool::new(false);
    thread::scope(|scope| {
        let publishing = scope.spawn(|| -> Result<()> {
            while publisher.confirmed.len() < lines.len() || !killed.load(Ordering::Relaxed) {
                let line = lines[publisher.confirmed.len() % lines.len()];
                publisher.publish(line)?;
                thread::sleep(PACE);
            }
            Ok(())
        });
        let kills = kill_each_broker(namespace);
        killed.store(true, Ordering::Relaxed);
        kills.and(publishing.join().map_err(|_| anyhow!("the publisher panicked"))?)
    })
}

#[test]
fn every_confirmed_line_reaches_its_queues_and_the_topic() -> Result<()> {
    let listeners = json!([
        { "name": "amqp", "port": 5672, "protocol": "AMQP", "external": { "type": "NodePort" } },
        { "name": "kafka", "port": 9092, "protocol": "Kafka", "external": { "type": "NodePort", "nodePort": 30020 } },
        { "name": "registry", "port": 8081, "protocol": "SchemaRegistry", "external": { "type": "NodePort" } },
    ]);
    let base = mirrors::with_standby_source(&cluster(Size { brokers: BROKERS, ..Size::SMALL }));
    let namespace =
        Namespace::with("exchanges", &merged(&base, &json!({ "spec": { "listeners": listeners } })))?;
    let ns = namespace.name();
    let example = fs::read_to_string(checkout("examples/exchanges/logs.yaml"))?;
    apply(ns, &example.replace("{name: demo}", &format!("{{name: {CLUSTER}}}")))?;
    until("the example to be Ready", LIMIT, || {
        let mut objects = Vec::new();
        for kind in ["exchanges", "topics", "consumergroups"] {
            objects.extend(list(ns, kind, "")?);
        }
        let waiting: Vec<_> = objects.iter().filter(|object| !ready(object)).map(|o| &o["status"]).collect();
        ensure!(objects.len() == OBJECTS && waiting.is_empty(), "{waiting:?}");
        Ok(Some(()))
    })?;
    let (amqp, kafka) = (node_address(ns, "amqp")?, node_address(ns, "kafka")?);

    let mut publisher = Publisher::start(amqp)?;
    publish_while_killing(&namespace, &mut publisher).map_err(|error| namespace.explain(&error))?;
    ensure!(publisher.retries > 0, "the publisher never lost its broker");
    for (command, address, name, (service, level)) in [
        ("ack", amqp, "logs-billing", ("billing.", "")),
        ("reject", amqp, "logs-errors", ("", ".error")),
        ("ack", amqp, "logs-dead", ("", ".error")),
        ("replay", kafka, "logs", ("", "")),
    ] {
        let matching =
            publisher.confirmed.iter().filter(|(key, _)| key.starts_with(service) && key.ends_with(level));
        let expected: BTreeSet<&str> = matching.map(|(_, body)| body.as_str()).collect();
        let arguments = [command, &address.to_string(), name, &expected.len().to_string()];
        let printed = run(&mut clients(&arguments)?, b"", LIMIT)?.ok().context(name)?.stdout;
        let found: BTreeSet<&str> = printed.lines().collect();
        let wrong: Vec<_> = found.symmetric_difference(&expected).take(5).collect();
        ensure!(!expected.is_empty() && wrong.is_empty(), "{name} lacks or should not have {wrong:?}");
    }

    a_queue_follows_the_policies_of_its_cluster(ns)?;
    removes_only_what_it_has_claimed(&namespace)?;
    seen(format!(
        "{} lines were confirmed, with {} retries, while both brokers were killed; the queues and the topic have their lines",
        publisher.confirmed.len(),
        publisher.retries
    ))?;
    drop(publisher);
    schemas::validate_and_evolve(&namespace).map_err(|error| namespace.explain(&error))?;
    mirrors::fail_over_and_back(&namespace).map_err(|error| namespace.explain(&error))
}

fn a_queue_follows_the_policies_of_its_cluster(ns: &str) -> Result<()> {
    let policy =
        json!({ "name": "bounded", "pattern": "^logs-billing$", "definition": { "message-ttl": 70_000 } });
    for hosts in [json!([{ "name": "/", "policies": [policy] }]), json!(null)] {
        patch(ns, "tmc", CLUSTER, &json!({ "spec": { "virtualHosts": hosts } }))?;
        until("the queue to follow the Cluster's policies", LIMIT, || {
            let status = list(ns, "tmc", "")?.first().context("no Cluster")?["status"].to_string();
            let queue = client(ns, CLUSTER, &["queue", "describe", "logs-billing"], "", LIMIT)?;
            let found = [status.contains("PoliciesApplied"), queue.contains("queue.ttl.ms=70000")];
            ensure!(found == [!hosts.is_null(); 2], "{status}\n{queue}");
            Ok(Some(()))
        })?;
    }
    Ok(())
}

fn removes_only_what_it_has_claimed(namespace: &Namespace) -> Result<()> {
    let ns = namespace.name();
    let cli = |line: &str| client(ns, CLUSTER, &line.split(' ').collect::<Vec<_>>(), "", LIMIT);
    cli("exchange bind logs --queue logs-errors --key fatal")?;
    patch(ns, "tmcg", "logs-errors", &json!({ "spec": { "bindings": null } }))?;
    namespace.wait_ready("tmcg", "logs-errors", LIMIT)?;
    let left = cli("exchange bindings --queue logs-errors -o name")?;
    ensure!(left == "exchange logs -> queue logs-errors, key \"fatal\"\n", "{left}");
    delete(ns, "tmx", "logs", LIMIT)?;
    let left = cli("exchange list -o name")?;
    ensure!(left == "logs-dead\n", "{left}");
    Ok(())
}
