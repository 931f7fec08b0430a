//! A Spring Boot service publishes and a gunicorn service consumes, through the changes that a month in production brings.

use std::{collections::BTreeSet, os::unix::fs::symlink, time::Duration};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use tidemill_e2e::{
    Finished,
    kube::{
        CLUSTER, Namespace, Operator, apply, checkout, condition, get, kubectl, list, patch, seen, together,
        until,
    },
};

use crate::{
    certificates::{bundle, file, set_tls},
    libraries::broker_cli,
    programs::{Application, Programs, Token, allow_host_mounts, jdk},
    security::{annotate, refused},
    tree::{Event, Tree, distinct, events},
};

const LIMIT: Duration = Duration::from_secs(420);
const HERE: &str = "e2e/tests/kubernetes/frameworks";
/// The file whose lines are published, as often as the test needs.
const SOURCE: &str = "CONTRIBUTING.md";
const TOPIC: &str = "orders";
/// The name of the Spring Boot service, and of its User and Secret. A rotation keeps its previous token for a while.
const SHOP: &str = "shop";
/// The same for the gunicorn service. A rotation revokes its token at once.
const BILLING: &str = "billing";
/// gunicorn's workers, each of which has a client.
const WORKERS: usize = 2;
/// The lines that wait for the shop, which last for several seconds.
const BACKLOG: usize = 50;
const REVOKED: &str = "the token is not valid or was revoked";

#[test]
#[ignore = "minutes, and needs a JDK and Maven: cargo xtask e2e --full"]
fn spring_boot_and_gunicorn_outlast_rotations_new_brokers_and_restarts() -> Result<()> {
    let programs = build()?;
    let tree = Tree::read_file(SOURCE, &programs.input())?;
    Operator::installed()?;
    let namespace = Namespace::create("frameworks")?;
    let mut scene = Scene { namespace: &namespace, programs, tree, pods: BTreeSet::new() };
    let result = scene.deploy().and_then(|()| scene.run());
    result.map_err(|error| namespace.explain(&error))
}

fn build() -> Result<Programs> {
    let mut programs = Programs::new("frameworks")?;
    programs.build("sdk/java/hosts/spring-boot/build.sh", SHOP)?;
    programs.build(&format!("{HERE}/build.sh"), "python")?;
    let (java, folders) = jdk()?;
    programs.read_only.extend(folders);
    let link = programs.folder.join("java");
    if link.is_symlink() {
        std::fs::remove_file(&link)?;
    }
    symlink(java, link)?;
    Ok(programs)
}

struct Scene<'a> {
    namespace: &'a Namespace,
    programs: Programs,
    tree: Tree,
    /// Every pod that the two services have had.
    pods: BTreeSet<String>,
}

impl<'a> Scene<'a> {
    fn ns(&self) -> &'a str {
        self.namespace.name()
    }

    fn deploy(&self) -> Result<()> {
        let ns = self.ns();
        apply(ns, &std::fs::read_to_string(checkout(&format!("{HERE}/objects.yaml")))?)?;
        for (kind, name) in [("cluster", CLUSTER), ("topic", TOPIC), ("tmu", SHOP), ("tmu", BILLING)] {
            self.namespace.wait_ready(kind, name, LIMIT)?;
        }
        allow_host_mounts(ns)?;
        let start = self.programs.folder.join("python/start.sh");
        let container = |name: &'static str| (name, json!([start, name, WORKERS.to_string()]));
        let deployment = |name: &str, containers: &[(&str, Value)]| {
            let application = Application { name, token: Token::Secret(name), containers, grace_seconds: 30 };
            self.programs.deployment(ns, &application)
        };
        let shop = deployment(SHOP, &[container(SHOP), container("customer")])?;
        apply(ns, &together([shop, deployment(BILLING, &[container(BILLING)])?]).to_string())
    }

    fn run(&mut self) -> Result<()> {
        self.wait_for_progress()?;
        let kept = self.rotate_tokens_and_ca()?;
        self.alter_topic()?;
        self.add_broker()?;
        self.restart_brokers()?;
        // Only now is it certain that the shop has changed to its new token.
        self.publish_until("the kept token to expire", |scene| refused(&scene.whoami(&kept)?, REVOKED))?;
        self.wait_for_progress()?;

        let handled = self.tree.finish(&self.programs, LIMIT)?;
        self.check_services()?;
        let mut sent: Vec<&str> = self.tree.sent.iter().map(|(_, value)| value.as_str()).collect();
        sent.sort_unstable();
        let values: BTreeSet<&str> = handled.iter().map(|event| event.value.as_str()).collect();
        ensure!(values.iter().eq(&sent), "the handled lines differ from the published ones");
        let stored = broker_cli(self.ns(), &["consume", TOPIC, "--until-end"], "")?.ok()?.stdout;
        let mut stored: Vec<&str> = stored.lines().collect();
        stored.sort_unstable();
        ensure!(
            stored == sent,
            "{} records are stored for {} lines, or they differ",
            stored.len(),
            sent.len()
        );
        let (lines, repeated) = (sent.len(), handled.len() - sent.len());
        seen(format!(
            "Spring Boot published {lines} lines without a failure, and each is stored once; gunicorn handled all of them, \
             {repeated} of them again; neither service restarted"
        ))
    }

    /// Returns the shop's previous token. The kubelet updates the pods' files at its usual pace, so one wait serves both rotations.
    fn rotate_tokens_and_ca(&mut self) -> Result<String> {
        let ns = self.ns();
        let old_ca = bundle(ns)?;
        annotate(ns, "cluster", CLUSTER, "tidemill.dev/rotate-ca", "1")?;
        self.publish_until("a new CA", |_| {
            ensure!(bundle(ns)? != old_ca, "the ConfigMap is unchanged");
            Ok(())
        })?;
        let kept = self.rotate_token(SHOP)?;
        let revoked = self.rotate_token(BILLING)?;
        self.publish_until("the revocation", |scene| refused(&scene.whoami(&revoked)?, REVOKED))?;
        self.whoami(&kept)?.ok().context("the previous token was not kept")?;

        for name in [SHOP, BILLING] {
            self.publish_until(&format!("the kubelet to update the files of {name}"), |scene| {
                ensure!(scene.mounted(name, "token")? == file(ns, name, "token")?, "it has the old token");
                ensure!(scene.mounted(name, "ca.crt")? == bundle(ns)?, "it has the old CA");
                Ok(())
            })?;
        }
        // A slow kubelet could miss any fixed delay, so it ends when the pods have the new CA.
        set_tls(ns, &json!({ "rotationDelay": "0s" }))?;
        self.publish_until("the old CA to be removed", |_| {
            ensure!(!bundle(ns)?.contains(old_ca.trim()), "the ConfigMap still has it");
            Ok(())
        })?;
        self.wait_for_progress()?;
        let log = kubectl(&["logs", "-n", ns, &format!("deployment/{BILLING}")])?.ok()?.stdout;
        let refusals = log.lines().filter(|line| line.contains(REVOKED)).count();
        seen(format!(
            "the CA and both tokens were rotated; gunicorn warned {refusals} times of its revoked token"
        ))?;
        Ok(kept)
    }

    /// Returns the previous token.
    fn rotate_token(&mut self, user: &str) -> Result<String> {
        let ns = self.ns();
        let old = file(ns, user, "token")?;
        annotate(ns, "tmu", user, "tidemill.dev/rotate-credential", "1")?;
        self.publish_until(&format!("a new token for {user}"), |_| {
            ensure!(file(ns, user, "token")? != old, "the Secret is unchanged");
            Ok(())
        })?;
        Ok(old)
    }

    fn alter_topic(&mut self) -> Result<()> {
        let spec = json!({ "partitions": self.partitions()? + 2, "retention": { "time": "3d" } });
        patch(self.ns(), "topic", TOPIC, &json!({ "spec": spec }))?;
        self.wait_for_progress()?;
        self.namespace.wait_ready("topic", TOPIC, LIMIT)?;
        seen("the topic was altered, and both services use its new partitions")
    }

    fn add_broker(&mut self) -> Result<()> {
        let ns = self.ns();
        let before = self.repeated()?;
        patch(ns, "cluster", CLUSTER, &json!({ "spec": { "brokers": { "replicas": 2 } } }))?;
        self.publish_until("the first broker to renew the connection of each client", |_| {
            let renewed = renewed_connections(ns)?;
            ensure!(renewed > WORKERS, "it has renewed {renewed}");
            Ok(())
        })?;
        self.wait_for_progress()?;
        let repeated = self.repeated()? - before;
        ensure!(repeated == 0, "adding a broker repeated {repeated} lines");
        seen("a broker was added, and the clients renewed their connections without repeating a line")
    }

    /// Restarts them together, so that every client has to verify a certificate of the new CA.
    fn restart_brokers(&mut self) -> Result<()> {
        let ns = self.ns();
        let selector = "app.kubernetes.io/component=broker";
        let old = list(ns, "pods", selector)?;
        kubectl(&["delete", "pods", "-n", ns, "-l", selector, "--wait=false"])?.ok()?;
        self.publish_until("new broker pods", |_| {
            let is_new =
                |pod: &&Value| old.iter().all(|old| old["metadata"]["uid"] != pod["metadata"]["uid"]);
            let is_ready =
                |pod: &&Value| condition(pod, "Ready").is_some_and(|(status, ..)| status == "True");
            let ready = list(ns, "pods", selector)?.iter().filter(is_new).filter(is_ready).count();
            ensure!(ready == old.len(), "{ready} of {} are ready", old.len());
            Ok(())
        })?;
        self.wait_for_progress()?;
        seen(format!("all {} brokers restarted at once", old.len()))
    }

    fn wait_for_progress(&mut self) -> Result<()> {
        let (before, partitions) = (events(&self.programs.results(), "result")?.len(), self.partitions()?);
        let later = |event: &&Event| {
            event.value.split_once(':').is_some_and(|(id, _)| id.parse().is_ok_and(|id: usize| id > before))
        };
        self.publish_until("a new line to be handled in every partition", |scene| {
            let active: BTreeSet<u64> =
                scene.handled()?.iter().filter(later).map(|event| event.partition.into()).collect();
            ensure!(active.iter().copied().eq(0..partitions), "only {active:?} have one");
            Ok(())
        })
    }

    /// Keeps the shop busy until `check` succeeds, and gives up as soon as a service has failed.
    fn publish_until(&mut self, what: &str, check: impl Fn(&Self) -> Result<()>) -> Result<()> {
        until(what, LIMIT, || {
            if let Err(failure) = self.check_services() {
                return Ok(Some(Err(failure)));
            }
            if self.tree.sent.len() < events(&self.programs.results(), "result")?.len() + BACKLOG {
                self.tree.send(BACKLOG)?;
            }
            check(self).map(|()| Some(Ok(())))
        })?
        .with_context(|| format!("while waiting for {what}"))
    }

    /// No publish has failed, and no pod, container or worker process was replaced.
    fn check_services(&mut self) -> Result<()> {
        let results = events(&self.programs.results(), "result")?;
        let failed = results.iter().find(|result| result.outcome != "written");
        ensure!(failed.is_none(), "a publish failed: {failed:?}");
        let workers = events(&self.programs.handled(), "ready")?.len();
        ensure!(workers <= WORKERS, "gunicorn has started {workers} workers");
        for pod in until("the services' pods", LIMIT, || list(self.ns(), "pods", "app").map(Some))? {
            self.pods.insert(pod["metadata"]["name"].to_string());
            for container in pod["status"]["containerStatuses"].as_array().into_iter().flatten() {
                ensure!(container["restartCount"] == 0, "a container was restarted: {container}");
            }
        }
        ensure!(self.pods.len() <= 2, "a pod was replaced: {:?}", self.pods);
        Ok(())
    }

    fn handled(&self) -> Result<Vec<Event>> {
        events(&self.programs.handled(), "handled")
    }

    fn repeated(&self) -> Result<usize> {
        self.handled().map(|handled| handled.len() - distinct(&handled))
    }

    fn partitions(&self) -> Result<u64> {
        let topic = get(self.ns(), "topic", TOPIC)?.context("the Topic is gone")?;
        topic["spec"]["partitions"].as_u64().context("the Topic has no partitions")
    }

    fn whoami(&self, token: &str) -> Result<Finished> {
        let name = format!("--tls-server-name={CLUSTER}.{}.svc", self.ns());
        let args = ["auth", "whoami", "--token-file=/dev/stdin", "--ca-file=/etc/tidemill/tls/ca.crt", &name];
        broker_cli(self.ns(), &args, token)
    }

    /// A file of the projected volume, as a service sees it.
    fn mounted(&self, service: &str, name: &str) -> Result<String> {
        let (deployment, path) = (format!("deployment/{service}"), format!("/var/run/tidemill/{name}"));
        Ok(kubectl(&["exec", "-n", self.ns(), &deployment, "-c", service, "--", "cat", &path])?.ok()?.stdout)
    }
}

fn renewed_connections(namespace: &str) -> Result<usize> {
    let path = format!("/api/v1/namespaces/{namespace}/pods/https:{CLUSTER}-broker-0:7451/proxy/metrics");
    let metrics = kubectl(&["get", "--raw", &path])?.ok()?.stdout;
    let mut sum = 0;
    for line in
        metrics.lines().filter(|line| line.starts_with("tidemill_broker_listener_renewed_connections"))
    {
        sum += line.rsplit(' ').next().unwrap_or(line).parse::<usize>().with_context(|| line.to_owned())?;
    }
    Ok(sum)
}
