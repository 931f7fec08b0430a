//! Random requests that are repeated, changed and interleaved, against a model that knows nothing about batches.
//!
//! `TIDEMILL_SEED` repeats a run or starts another one.

use rand::{RngExt, SeedableRng, rngs::SmallRng};
use tidemill_proto::{convert::code_of, v1::admin_client::AdminClient};
use tidemill_types::ErrorCode;

use super::*;

/// Small batches, so that small requests have more of them than a partition remembers.
const MAX_BATCH: [&str; 2] = ["2048", "3072"];
const SMALL: &str = "small";
const SMALL_PARTITIONS: u32 = 2;
const TRACERS: [&str; 10] = [
    "traceparent",
    "b3",
    "X-B3-SpanId",
    "uber-trace-id",
    "x-datadog-parent-id",
    "X-Amzn-Trace-Id",
    "ot-tracer-spanid",
    "sentry-trace",
    "newrelic",
    "baggage",
];

/// What makes a record the same as another: its key, its value, and the value of its header `kind`.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Content {
    key: String,
    value: String,
    kind: u8,
}

impl Content {
    fn partition(&self) -> u32 {
        tidemill_record::partition_for_key(self.key.as_bytes(), SMALL_PARTITIONS.try_into().unwrap())
    }
}

struct Run {
    random: SmallRng,
    /// What each partition must have.
    log: BTreeMap<u32, Vec<Content>>,
}

impl Run {
    fn content(&mut self) -> Content {
        let size = [0, 30, 500, 1_300][self.random.random_range(0..4)];
        let value =
            format!("{:x}{}", self.random.random::<u32>(), "v".repeat(self.random.random_range(0..=size)));
        Content { key: self.random.random_range(0..4).to_string(), value, kind: 0 }
    }

    fn contents(&mut self, most: usize) -> Vec<Content> {
        (0..self.random.random_range(1..=most)).map(|_| self.content()).collect()
    }

    /// Mostly the same request, and otherwise a shorter, a longer or a different one.
    fn variant(&mut self, mut contents: Vec<Content>) -> Vec<Content> {
        let at = self.random.random_range(0..contents.len());
        match self.random.random_range(0..10) {
            0 => contents.truncate(at + 1),
            1 => contents.extend(self.contents(10)),
            2 => contents[at] = self.content(),
            3 => contents[at].kind += 1,
            4 => contents.rotate_left(at),
            _ => {}
        }
        contents
    }

    /// Each attempt has its own trace headers, which move the cuts between batches.
    fn request(&mut self, contents: &[Content]) -> v1::PublishRequest {
        let header =
            |key: &str, value: Vec<u8>| v1::Header { key: key.to_owned(), value: Some(value.into()) };
        let mut traced = |content: &Content| {
            let mut headers = vec![header("kind", vec![content.kind])];
            for _ in 0..self.random.random_range(0..3) {
                let name = TRACERS[self.random.random_range(0..TRACERS.len())];
                let value = vec![b't'; self.random.random_range(0..200)];
                headers.insert(self.random.random_range(0..=headers.len()), header(name, value));
            }
            v1::Record { headers, ..record(content.key.clone(), content.value.clone()) }
        };
        to_topic(SMALL, contents.iter().map(&mut traced).collect())
    }

    fn append(&mut self, content: &Content) -> usize {
        let log = self.log.entry(content.partition()).or_default();
        log.push(content.clone());
        log.len() - 1
    }

    /// The offset of each record, or `None` if it must be refused. `used` has the publisher's offsets in each partition.
    fn expect(&mut self, used: &mut BTreeMap<u32, Vec<usize>>, contents: &[Content]) -> Vec<Option<usize>> {
        let mut expected = vec![None; contents.len()];
        for partition in 0..SMALL_PARTITIONS {
            let own: Vec<usize> =
                (0..contents.len()).filter(|i| contents[*i].partition() == partition).collect();
            let used = used.entry(partition).or_default();
            if own.iter().zip(&*used).any(|(i, offset)| contents[*i] != self.log[&partition][*offset]) {
                continue;
            }
            for (position, i) in own.into_iter().enumerate() {
                if position == used.len() {
                    used.push(self.append(&contents[i]));
                }
                expected[i] = Some(used[position]);
            }
        }
        expected
    }

    /// The offset of each record, or `None` if it was refused because its publisher was used for others.
    async fn send(&mut self, t: &Three, request: v1::PublishRequest) -> Vec<Option<usize>> {
        let (count, b) = (request.records.len(), &t.brokers[self.random.random_range(0..t.brokers.len())]);
        let offset = |result: &v1::PublishResult| match &result.error {
            Some(error) => {
                assert_eq!(error.code, "OUT_OF_ORDER_SEQUENCE", "{error:?}");
                None
            }
            None => Some(usize::try_from(result.offset).unwrap()),
        };
        match stub(b).publish(request).await {
            Ok(response) => response.get_ref().results.iter().map(offset).collect(),
            Err(status) => {
                assert_eq!(code_of(&status).unwrap().0, ErrorCode::OutOfOrderSequence, "{status:?}");
                vec![None; count]
            }
        }
    }

    /// Another producer writes in between.
    async fn interleave(&mut self, t: &Three) {
        let contents = self.contents(4);
        let expected: Vec<_> = contents.iter().map(|content| Some(self.append(content))).collect();
        let request = self.request(&contents);
        assert_eq!(self.send(t, request).await, expected);
    }

    /// Uses one publisher, or else one idempotency key, for several requests. `disturb` comes after the first.
    async fn round(&mut self, t: &mut Three, number: usize, disturb: bool) {
        let init = v1::InitPublisherRequest { topic: SMALL.into(), ..Default::default() };
        let publisher = stub(&t.brokers[0]).init_publisher(init).await.unwrap().into_inner().publisher;
        let has_key = number % 4 == 3;
        let (mut used, mut keyed) = (BTreeMap::new(), Vec::<(Vec<Content>, Vec<Option<usize>>)>::new());
        let whole = self.contents(60);
        // A shorter start is what an attempt leaves behind that its broker did not finish.
        let mut contents = whole[..self.random.random_range(1..=2 * whole.len()).min(whole.len())].to_vec();
        for attempt in 0..5 {
            let mut request = self.request(&contents);
            let expected = if has_key {
                request.idempotency_key = number.to_string();
                if keyed.iter().all(|(earlier, _)| *earlier != contents) {
                    keyed.push((contents.clone(), contents.iter().map(|c| Some(self.append(c))).collect()));
                }
                keyed.iter().find(|(earlier, _)| *earlier == contents).unwrap().1.clone()
            } else {
                request.publisher = publisher;
                self.expect(&mut used, &contents)
            };
            assert_eq!(self.send(t, request).await, expected, "round {number}, attempt {attempt}");
            if disturb && attempt == 0 {
                fail_over(t).await;
            }
            if self.random.random_bool(0.5) {
                self.interleave(t).await;
            }
            contents = self.variant(whole.clone());
        }
    }
}

/// Raises the size of batches, and kills the owner of the first partition.
async fn fail_over(t: &mut Three) {
    let config = [("max.message.bytes".to_owned(), MAX_BATCH[1].to_owned())].into();
    let alter = v1::AlterTopicRequest { name: SMALL.into(), config, ..Default::default() };
    AdminClient::new(t.brokers[0].channel()).alter_topic(alter).await.unwrap();
    let owner = t.brokers[0].owners_when(SMALL, |owners| !owners[0].is_empty()).await.remove(0);
    let index = t.brokers.iter().position(|b| b.address == owner).unwrap();
    t.brokers.remove(index).kill().await;
    for b in &t.brokers {
        b.owners_when(SMALL, |owners| owners.iter().all(|o| !o.is_empty() && *o != owner)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn exactly_the_confirmed_records_are_stored_wherever_batches_are_cut() {
    let seed = std::env::var("TIDEMILL_SEED").map_or(1, |seed| seed.parse().unwrap());
    let rounds = if std::env::var_os("TIDEMILL_FULL").is_some() { 400 } else { 24 };
    let mut run = Run { random: SmallRng::seed_from_u64(seed), log: BTreeMap::new() };
    let mut t = Three::start().await;
    let config = [("max.message.bytes", MAX_BATCH[0]), ("dedup.window.ms", "3600000")];
    t.brokers[0].create(SMALL, SMALL_PARTITIONS, &config).await;
    for number in 0..rounds {
        Box::pin(run.round(&mut t, number, number == rounds / 2)).await;
    }

    let request = v1::ConsumeRequest { topics: vec![SMALL.into()], ..Default::default() };
    // A surplus record would come before this one in its partition.
    let ends: Vec<_> = (0..4).map(|key| Content { key: key.to_string(), ..run.content() }).collect();
    let expected: Vec<_> = ends.iter().map(|content| Some(run.append(content))).collect();
    let last = run.request(&ends);
    assert_eq!(run.send(&t, last).await, expected);
    let count = run.log.values().map(Vec::len).sum();
    for r in receive(&mut consume(&t.brokers[0], request).await, count).await.0 {
        let content = &run.log[&r.partition][usize::try_from(r.offset).unwrap()];
        let kind = r.headers.iter().find(|h| h.key == "kind").unwrap();
        assert_eq!((r.value(), kind.value()), (content.value.as_bytes(), &[content.kind][..]));
    }
    t.stop().await;
}
