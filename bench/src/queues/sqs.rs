//! Load on any SQS server on loopback. The client is minimal, because an SDK would use more CPU than the servers.

use std::{
    io::{BufRead, BufReader, Read, Write},
    net::{Ipv4Addr, TcpStream},
    thread,
    time::Instant,
};

use anyhow::{Context, anyhow, ensure};
use serde_json::{Value, json};

use super::{MESSAGE_BYTES, Timing};
use crate::{job::PATIENCE, outcome::Printed};

const CONNECTIONS: usize = 32;
const BATCH: usize = 10;

struct Connection(BufReader<TcpStream>);

/// Each connection sends a batch, and then receives and deletes as many messages.
pub(super) fn throughput(port: u16, timing: Timing) -> anyhow::Result<Printed> {
    let created = Connection::open(port)?.call("CreateQueue", &json!({ "QueueName": "jobs" }))?;
    let url = &created["QueueUrl"];
    let entry = |id: usize| json!({ "Id": id.to_string(), "MessageBody": "x".repeat(MESSAGE_BYTES) });
    let batch = json!({ "QueueUrl": url, "Entries": (0..BATCH).map(entry).collect::<Value>() });
    let start = Instant::now() + timing.warmup;
    let measured = start..start + timing.measured;
    let work = || {
        let (mut connection, mut missing, mut done) = (Connection::open(port)?, 0, 0);
        while Instant::now() < measured.end {
            if missing == 0 {
                connection.call("SendMessageBatch", &batch)?;
                missing = BATCH;
            }
            let receive = json!({ "QueueUrl": url, "MaxNumberOfMessages": missing, "WaitTimeSeconds": 1 });
            let received = connection.call("ReceiveMessage", &receive)?;
            let handle = |(id, m): (usize, &Value)| json!({ "Id": id.to_string(), "ReceiptHandle": m["ReceiptHandle"] });
            let entries: Vec<Value> =
                received["Messages"].as_array().into_iter().flatten().enumerate().map(handle).collect();
            if !entries.is_empty() {
                connection.call("DeleteMessageBatch", &json!({ "QueueUrl": url, "Entries": entries }))?;
            }
            missing -= entries.len();
            done += if measured.contains(&Instant::now()) { entries.len() as u64 } else { 0 };
        }
        anyhow::Ok(done)
    };
    let records = thread::scope(|scope| {
        let workers: Vec<_> = (0..CONNECTIONS).map(|_| scope.spawn(work)).collect();
        workers
            .into_iter()
            .map(|w| w.join().map_err(|_| anyhow!("a worker panicked"))?)
            .sum::<anyhow::Result<u64>>()
    })?;
    Ok(Printed { records, seconds: timing.measured.as_secs_f64(), ..Printed::default() })
}

impl Connection {
    fn open(port: u16) -> anyhow::Result<Self> {
        let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(PATIENCE))?;
        Ok(Self(BufReader::new(stream)))
    }

    /// Fails if the request or any entry of it fails.
    fn call(&mut self, action: &str, input: &Value) -> anyhow::Result<Value> {
        let body = serde_json::to_string(input)?;
        let request = format!(
            "POST / HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Type: application/x-amz-json-1.0\r\n\
             X-Amz-Target: AmazonSQS.{action}\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        );
        self.0.get_mut().write_all(request.as_bytes())?;
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            ensure!(self.0.read_line(&mut head)? > 0, "{action}: the server closed the connection");
        }
        head.make_ascii_lowercase();
        let length = head.lines().find_map(|line| line.strip_prefix("content-length:")?.trim().parse().ok());
        let mut body = vec![0; length.with_context(|| format!("{action}: a response without a length"))?];
        self.0.read_exact(&mut body)?;
        ensure!(head.starts_with("http/1.1 200"), "{action}: {}", String::from_utf8_lossy(&body));
        let output: Value = serde_json::from_slice(&body)?;
        ensure!(output["Failed"].as_array().is_none_or(Vec::is_empty), "{action}: {}", output["Failed"]);
        Ok(output)
    }
}
