//! Kafka's Java client in a pod, through a rolling update.

use std::{fs, path::Path, process::Command, time::Duration};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use tidemill_e2e::kube::{
    CLUSTER, Job, Namespace, Size, checkout, client, cluster, image, kubectl, next_image, patch, resources,
    seen, until,
};

use crate::{
    merge::merged,
    programs::{allow_host_mounts, jdk},
};

const LIMIT: Duration = Duration::from_secs(420);
const POD: &str = "java";

#[test]
#[ignore = "minutes, and needs a JDK and Maven: cargo xtask e2e --full"]
fn a_java_client_sees_no_error_during_a_rolling_update() -> Result<()> {
    let program = Path::new(env!("CARGO_TARGET_TMPDIR")).join("java-client");
    prepare(&program)?;
    let listeners =
        json!({ "spec": { "listeners": [{ "name": "kafka", "port": 9092, "protocol": "Kafka" }] } });
    let namespace =
        Namespace::with("java", &merged(&cluster(Size { brokers: 2, ..Size::SMALL }), &listeners))?;
    let ns = namespace.name();
    namespace.create_topic(CLUSTER, "orders", 4)?;
    // No Java image can be pulled, so the pod mounts this machine's JDK.
    allow_host_mounts(ns)?;
    let job = Job::run_pod(ns, POD, &pod(&program)?)?;
    until("the client to consume its first record", LIMIT, || {
        let log = kubectl(&["logs", "-n", ns, POD])?.ok()?.stdout;
        ensure!(log.contains("consuming"), "{log}");
        Ok(Some(()))
    })?;

    patch(ns, "cluster", CLUSTER, &json!({ "spec": { "image": next_image()? } }))?;
    namespace.wait_ready("cluster", CLUSTER, LIMIT)?;
    ensure!(job.runs()?, "the client ended early: {:?}", job.finish(LIMIT));
    client(ns, CLUSTER, &["produce", "orders"], "stop\n", LIMIT)?;
    let log = job.finish(LIMIT)?;
    let result = log.lines().find(|line| line.starts_with("done: ")).with_context(|| log.clone())?;
    seen(format!("a Java client ran through a rolling update; {result}"))
}

/// Puts the client's source and Kafka's jars into `folder`.
fn prepare(folder: &Path) -> Result<()> {
    fs::create_dir_all(folder)?;
    fs::write(folder.join("RoundTrip.java"), include_str!("RoundTrip.java"))?;
    let status = Command::new("mvn")
        .args(["--quiet", "--batch-mode", "dependency:copy-dependencies", "--file"])
        .arg(checkout("bench/peers/kafka.pom.xml"))
        .arg(format!("-DoutputDirectory={}", folder.display()))
        .status()
        .context("cannot start mvn")?;
    ensure!(status.success(), "mvn failed: {status}");
    Ok(())
}

fn pod(program: &Path) -> Result<Value> {
    let (java, jdk) = jdk()?;
    let mut folders = vec![Path::new("/usr/lib").to_owned(), "/lib".into(), "/lib64".into(), program.into()];
    folders.extend(jdk);
    folders.retain(|folder| folder.exists());
    let (volumes, mounts): (Vec<Value>, Vec<Value>) = folders
        .iter()
        .enumerate()
        .map(|(index, path)| {
            let name = format!("host-{index}");
            (
                json!({ "name": name, "hostPath": { "path": path } }),
                json!({ "name": name, "mountPath": path, "readOnly": true }),
            )
        })
        .unzip();
    let options =
        ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Dorg.slf4j.simpleLogger.defaultLogLevel=error"];
    let run = json!([
        "-cp",
        program.join("*"),
        program.join("RoundTrip.java"),
        format!("{CLUSTER}:9092"),
        "orders"
    ]);
    let mut command = vec![json!(java)];
    command.extend(options.map(Value::from));
    Ok(json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": { "name": POD, "labels": { "tidemill.dev/e2e": "client" } },
        "spec": {
            "restartPolicy": "Never",
            "automountServiceAccountToken": false,
            "containers": [{
                "name": "java",
                "image": image()?,
                "imagePullPolicy": "IfNotPresent",
                "resources": resources(),
                "command": command,
                "args": run,
                "volumeMounts": mounts,
            }],
            "volumes": volumes,
        },
    }))
}
