//! SQS, Kafka and schema registry listeners, used from outside the Kubernetes cluster through node ports.

use std::{
    collections::BTreeSet,
    io::{Read, Write},
    net::{SocketAddr, TcpStream},
    sync::{
        Mutex,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::Duration,
};

use anyhow::{Context, Result, anyhow, ensure};
use bytes::Buf;
use serde_json::{Value, json};
use tidemill_e2e::kube::{
    CLUSTER, Namespace, Size, apply, client, cluster, get, kubectl, produce_numbers, seen, together, topic,
    until,
};

use crate::merge::merged;

const LIMIT: Duration = Duration::from_secs(300);
const REQUEST: Duration = Duration::from_secs(15);
const JOBS: u32 = 500;
const WORKERS: usize = 20;

fn with_listeners(prefix: &str, listeners: &[Value]) -> Result<Namespace> {
    let base = cluster(Size { brokers: 2, ..Size::SMALL });
    Namespace::with(prefix, &merged(&base, &json!({ "spec": { "listeners": listeners } })))
}

/// The node port of a Service, on the node of the first broker.
pub(crate) fn node_address(ns: &str, service: &str) -> Result<SocketAddr> {
    let pod = get(ns, "pod", &format!("{CLUSTER}-broker-0"))?.context("no broker")?;
    let service = get(ns, "service", &format!("{CLUSTER}-{service}"))?.context("no Service")?;
    let ip = pod["status"]["hostIP"].as_str().context("no node")?;
    Ok(format!("{ip}:{}", service["spec"]["ports"][0]["nodePort"]).parse()?)
}

fn connect(address: SocketAddr) -> Result<TcpStream> {
    let stream = TcpStream::connect_timeout(&address, REQUEST)?;
    stream.set_read_timeout(Some(REQUEST))?;
    Ok(stream)
}

fn sqs(address: SocketAddr, action: &str, body: &Value) -> Result<Value> {
    let headers = format!("Content-Type: application/x-amz-json-1.0\r\nX-Amz-Target: AmazonSQS.{action}");
    post(address, "/", &headers, body).with_context(|| action.to_owned())
}

fn post(address: SocketAddr, path: &str, headers: &str, body: &Value) -> Result<Value> {
    let body = body.to_string();
    let request = format!(
        "POST {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n{headers}\r\n\
         Content-Length: {}\r\n\r\n{body}",
        body.len()
    );
    let mut stream = connect(address)?;
    stream.write_all(request.as_bytes())?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    ensure!(response.starts_with("HTTP/1.1 200"), "{response}");
    let (_, body) = response.split_once("\r\n\r\n").context("no body")?;
    Ok(if body.is_empty() { Value::Null } else { serde_json::from_str(body)? })
}

fn is_poison(job: u32) -> bool {
    job.is_multiple_of(100)
}

/// Receives and processes some jobs. A poison job is released. Every seventh job is dropped on its first delivery, as by a worker
/// that is killed.
fn work(address: SocketAddr, url: &Value, done: &Mutex<BTreeSet<u32>>) -> Result<()> {
    let request =
        json!({ "QueueUrl": url, "MaxNumberOfMessages": 5, "WaitTimeSeconds": 2, "AttributeNames": ["All"] });
    for message in sqs(address, "ReceiveMessage", &request)?["Messages"].as_array().into_iter().flatten() {
        let job: u32 = message["Body"].as_str().context("no body")?.parse()?;
        let mut receipt = json!({ "QueueUrl": url, "ReceiptHandle": message["ReceiptHandle"] });
        if is_poison(job) {
            receipt["VisibilityTimeout"] = json!(0);
            sqs(address, "ChangeMessageVisibility", &receipt)?;
        } else if !job.is_multiple_of(7) || message["Attributes"]["ApproximateReceiveCount"] != "1" {
            // Done before it is acknowledged: a broker may store the acknowledgement and be killed before it responds.
            done.lock().map_err(|_| anyhow!("a worker panicked"))?.insert(job);
            sqs(address, "DeleteMessage", &receipt)?;
        }
    }
    Ok(())
}

#[test]
#[ignore = "minutes: cargo xtask e2e --full"]
fn workers_finish_a_declared_queue_while_brokers_are_killed() -> Result<()> {
    let listener =
        json!({ "name": "sqs", "port": 9324, "protocol": "SQS", "external": { "type": "NodePort" } });
    let namespace = with_listeners("queue", &[listener])?;
    let ns = namespace.name();
    let delivery = json!({ "leaseDuration": "10s", "maxDeliveries": 10, "deadLetterTopic": "dead" });
    let queue = json!({
        "apiVersion": "tidemill.dev/v1alpha1",
        "kind": "ConsumerGroup",
        "metadata": { "name": "jobs" },
        "spec": { "clusterRef": { "name": CLUSTER }, "mode": "Queue", "topics": ["jobs"], "delivery": delivery },
    });
    let jobs = merged(&topic("jobs", 4), &json!({ "spec": { "dedupWindow": "5m", "deleteOnAck": true } }));
    apply(ns, &together([queue, jobs, topic("dead", 1)]).to_string())?;
    namespace.wait_topics(2, LIMIT)?;
    namespace.wait_ready("tmcg", "jobs", LIMIT)?;
    let address = node_address(ns, "sqs")?;
    let url = until("the queue's URL", LIMIT, || {
        Ok(Some(sqs(address, "GetQueueUrl", &json!({ "QueueName": "jobs" }))?["QueueUrl"].take()))
    })?;

    let (done, stop) = (Mutex::new(BTreeSet::new()), AtomicBool::new(false));
    thread::scope(|scope| {
        for _ in 0..WORKERS {
            scope.spawn(|| {
                while !stop.load(Ordering::Relaxed) {
                    // Requests fail while a broker is down. A job that is never done fails the test below.
                    if work(address, &url, &done).is_err() {
                        thread::sleep(Duration::from_millis(200));
                    }
                }
            });
        }
        let result = feed_and_kill(&namespace).and_then(|()| all_settled(ns, address, &url));
        stop.store(true, Ordering::Relaxed);
        result
    })?;
    let dead = client(ns, CLUSTER, &["consume", "dead", "--from=earliest", "--until-end"], "", LIMIT)?;
    let mut dead = dead.lines().map(str::parse).collect::<Result<Vec<u32>, _>>()?;
    dead.sort_unstable();
    ensure!(dead == (1..=JOBS).filter(|job| is_poison(*job)).collect::<Vec<_>>(), "dead letters: {dead:?}");
    let done = done.into_inner().map_err(|_| anyhow!("a worker panicked"))?;
    let missing: Vec<u32> = (1..=JOBS).filter(|job| !is_poison(*job) && !done.contains(job)).collect();
    ensure!(missing.is_empty(), "never done: {missing:?}");
    seen(format!(
        "{WORKERS} workers did {} jobs while both brokers were killed; {} are dead letters",
        done.len(),
        dead.len()
    ))
}

fn feed_and_kill(namespace: &Namespace) -> Result<()> {
    let ns = namespace.name();
    for (broker, jobs) in [(0, 1..=JOBS / 2), (1, JOBS / 2 + 1..=JOBS)] {
        produce_numbers(ns, CLUSTER, "jobs", jobs, LIMIT)?;
        let pod = format!("{CLUSTER}-broker-{broker}");
        kubectl(&["delete", "pod", &pod, "-n", ns, "--grace-period=0", "--force"])?.ok()?;
        namespace.looked_at()?;
        namespace.wait_ready("tmc", CLUSTER, LIMIT)?;
    }
    Ok(())
}

fn all_settled(ns: &str, address: SocketAddr, url: &Value) -> Result<()> {
    until(&format!("the queue in {ns} to be empty"), LIMIT, || {
        let response =
            sqs(address, "GetQueueAttributes", &json!({ "QueueUrl": url, "AttributeNames": ["All"] }))?;
        for count in ["", "NotVisible", "Delayed"] {
            ensure!(
                response["Attributes"][format!("ApproximateNumberOfMessages{count}")] == "0",
                "{response}"
            );
        }
        Ok(Some(()))
    })
}

/// The brokers in the response to a Metadata request of version 4 for no topics, as ID and address.
fn kafka_brokers(address: SocketAddr) -> Result<Vec<(i32, SocketAddr)>> {
    let mut stream = connect(address)?;
    // Length, API key, version, correlation ID, no client ID, no topics, no automatic creation.
    stream.write_all(&[0, 0, 0, 15, 0, 3, 0, 4, 0, 0, 0, 1, 255, 255, 0, 0, 0, 0, 0])?;
    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    let mut response = vec![0; usize::try_from(u32::from_be_bytes(length))?];
    stream.read_exact(&mut response)?;
    let mut rest = response.get(8..).context("a short response")?;
    let string = |rest: &mut &[u8]| -> Result<String> {
        let length = usize::try_from(rest.try_get_i16()?).unwrap_or(0);
        Ok(String::from_utf8(rest.split_off(..length).context("a short response")?.to_vec())?)
    };
    let mut brokers = Vec::new();
    for _ in 0..rest.try_get_i32()? {
        let (id, host, port) = (rest.try_get_i32()?, string(&mut rest)?, rest.try_get_i32()?);
        let _rack = string(&mut rest)?;
        brokers.push((id, format!("{host}:{port}").parse()?));
    }
    brokers.sort_unstable();
    Ok(brokers)
}

#[test]
#[ignore = "a minute: cargo xtask e2e --full"]
fn each_kafka_broker_is_reachable_at_the_address_that_it_advertises() -> Result<()> {
    let external = json!({ "type": "NodePort", "nodePort": 30010 });
    let kafka = json!({ "name": "kafka", "port": 9092, "protocol": "Kafka", "external": external });
    let external = json!({ "type": "NodePort" });
    let schemas =
        json!({ "name": "schemas", "port": 80, "protocol": "SchemaRegistry", "external": external });
    let namespace = with_listeners("kafka", &[kafka, schemas])?;
    let registry = node_address(namespace.name(), "schemas")?;
    let schema = json!({ "schema": "\"string\"" });
    let id = until("a schema to be registered", LIMIT, || {
        Ok(post(registry, "/subjects/a/versions", "Content-Type: application/json", &schema)?["id"].as_u64())
    })?;
    ensure!(id == 1, "the first schema has id {id}");
    let bootstrap = node_address(namespace.name(), "kafka")?;
    let brokers = until("both brokers to be advertised and reachable", LIMIT, || {
        let brokers = kafka_brokers(bootstrap)?;
        let ports: Vec<_> = brokers.iter().map(|(id, address)| (*id, address.port())).collect();
        ensure!(ports == [(0, 30011), (1, 30012)], "{brokers:?}");
        for (_, address) in &brokers {
            ensure!(kafka_brokers(*address)? == brokers, "{address} lists other brokers");
        }
        Ok(Some(brokers))
    })?;
    seen(format!("Kafka brokers respond at {brokers:?}"))
}
