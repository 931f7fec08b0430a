//! Records over a stream.

use std::collections::BTreeMap;

use tidemill_proto::v1;
use tidemill_types::ErrorCode;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use crate::harness::{Broker, Cluster, code, values, within};

struct Reader {
    requests: mpsc::Sender<v1::FetchStreamRequest>,
    answers: Streaming<v1::FetchStreamResponse>,
}

fn fetch(places: &[(&str, u32, i64)]) -> v1::FetchRequest {
    let partition = |(topic, partition, offset): &(&str, u32, i64)| v1::FetchPartition {
        topic: (*topic).into(),
        partition: *partition,
        offset: *offset,
        ..v1::FetchPartition::default()
    };
    let partitions = places.iter().map(partition).collect();
    v1::FetchRequest { partitions, as_records: true, ..v1::FetchRequest::default() }
}

impl Reader {
    async fn open(b: &Broker, fetch: Option<v1::FetchRequest>, credit_bytes: u64) -> Self {
        let (requests, rx) = mpsc::channel(10);
        requests.send(v1::FetchStreamRequest { fetch, credit_bytes }).await.unwrap();
        let answers = b.consumer().fetch_stream(ReceiverStream::new(rx)).await.unwrap().into_inner();
        Self { requests, answers }
    }

    async fn say(&self, fetch: Option<v1::FetchRequest>, credit_bytes: u64) {
        self.requests.send(v1::FetchStreamRequest { fetch, credit_bytes }).await.unwrap();
    }

    async fn next(&mut self) -> v1::FetchStreamResponse {
        within("an answer", self.answers.message()).await.unwrap().expect("the stream ended")
    }

    /// Offsets of the next `n` records, by partition.
    async fn records(&mut self, n: usize) -> BTreeMap<u32, Vec<i64>> {
        let mut all: BTreeMap<u32, Vec<i64>> = BTreeMap::new();
        while all.values().map(Vec::len).sum::<usize>() < n {
            for p in self.next().await.partitions {
                assert_eq!(p.error, None);
                all.entry(p.partition).or_default().extend(p.records.iter().map(|r| r.offset));
            }
        }
        all
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_come_as_far_as_the_credit_goes() {
    let c = Cluster::start(3).await;
    let b = c.broker("broker-0").await;
    b.create("t", 2, &[]).await;
    // Ten bytes each.
    let ten = |n| values("value-", n).iter().map(|v| format!("{v:0<10.10}")).collect::<Vec<_>>();
    b.produce("t", 0, &ten(5)).await.unwrap();
    let mut r = Reader::open(&b, Some(fetch(&[("t", 0, 0), ("t", 1, 0)])), 1_000).await;
    assert_eq!(r.records(5).await, [(0, vec![0, 1, 2, 3, 4])].into());
    // What is written now comes without a question.
    b.produce("t", 1, &ten(2)).await.unwrap();
    assert_eq!(r.records(2).await, [(1, vec![0, 1])].into());
    b.produce("t", 0, &ten(1)).await.unwrap();
    assert_eq!(r.records(1).await, [(0, vec![5])].into());

    // Another place, and an error that is told once and stops nothing else.
    r.say(Some(fetch(&[("t", 0, 4), ("t", 7, 0)])), 0).await;
    let mut seen = Vec::new();
    while seen.len() < 3 {
        let answer = r.next().await;
        assert_eq!(answer.fetch, 2);
        for p in answer.partitions {
            seen.extend(p.error.map(|e| e.code));
            seen.extend(p.records.iter().map(|r| r.offset.to_string()));
        }
    }
    seen.sort();
    assert_eq!(seen, ["4", "5", "UNKNOWN_PARTITION"]);

    // Without credit nothing comes, and a client that has said everything is told the end by the end of the stream.
    let few = v1::FetchRequest { max_bytes: 1, ..fetch(&[("t", 0, 0)]) };
    let mut r = Reader::open(&b, Some(few), 25).await;
    assert_eq!(r.records(3).await, [(0, vec![0, 1, 2])].into());
    r.say(None, 10).await;
    assert_eq!(r.records(1).await, [(0, vec![3])].into());
    drop(r.requests);
    assert!(within("the end", r.answers.message()).await.unwrap().is_none());

    let mut r = Reader::open(&b, None, 1).await;
    let refused = within("a refusal", r.answers.message()).await.unwrap_err();
    assert_eq!(code(&refused), ErrorCode::InvalidArgument);
    b.kill().await;
    c.stop().await;
}
