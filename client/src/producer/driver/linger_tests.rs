//! Batches that wait for room on a stream. The tests call the driver step by step, so no timer or network takes part.

use std::sync::Arc;

use tidemill_proto::v1;
use tokio::{sync::mpsc, time::Instant};

use super::{
    Driver,
    link::{LinkState, MAX_FRAMES},
};
use crate::{
    Delivery, NotDelivered, ProducerConfig, SendRecord,
    producer::{accumulator::Identity, shared::Shared},
    testing::Cluster,
    topology::TopicFacts,
};

/// A driver with four partitions, whose only stream takes one frame at a time.
struct Narrow {
    driver: Driver,
    frames: mpsc::Receiver<v1::ProduceFrame>,
    _cluster: Cluster,
}

impl Narrow {
    /// Partition 0 has filled the stream, and partition 1 waits with a closed batch.
    async fn full() -> Self {
        let cluster = Cluster::start(1, 4, 1).await;
        let shared = Shared::new(ProducerConfig::default(), Identity::Known { id: 1, epoch: 0 });
        let facts = TopicFacts {
            id: 0,
            learned: Instant::now(),
            partitions: 4,
            max_message_bytes: 1 << 20,
            generation: 1,
        };
        shared.topic("t", facts);
        let mut driver = Driver::new(cluster.client().await, shared, mpsc::channel(1).0);
        let address: Arc<str> = Arc::from(cluster.world.lock().addresses[0].as_str());
        let at = driver.link_to(&address);
        let (sender, frames) = mpsc::channel(MAX_FRAMES);
        driver.links[at].state = LinkState::Up(tokio::spawn(async {}).abort_handle(), sender);
        driver.links[at].stream_credit = 1;
        // This creates the seats.
        driver.close_all();
        for seat in &mut driver.seats {
            seat.route = Some((at, 1));
        }
        let mut narrow = Self { driver, frames, _cluster: cluster };
        drop(narrow.write(0));
        drop(narrow.write(1));
        narrow
    }

    /// Appends a record and lets its linger time pass.
    fn write(&mut self, lane: usize) -> Delivery {
        let partition = self.driver.seats[lane].partition.clone();
        let record = SendRecord::new(Some(b"key".as_slice()), None);
        let appended = partition.acc.lock().append(partition.index, &record, 1, 0, 1 << 20).unwrap();
        self.driver.linger_over(lane, Instant::now() + self.driver.shared.config.linger);
        Delivery::new(appended.state, appended.index)
    }

    /// Acknowledges the frame on the stream. Returns its partition and its number of records.
    fn acknowledge(&mut self) -> Option<(u32, i32)> {
        let frame = self.frames.try_recv().ok()?;
        let result = v1::ProduceResult { correlation: frame.correlation, ..Default::default() };
        self.driver.answers(0, 0, vec![result]);
        Some((frame.partition, tidemill_record::batches(frame.batches).next().unwrap().unwrap().header.count))
    }
}

#[tokio::test]
async fn records_that_wait_for_a_full_stream_share_one_batch_for_each_partition() {
    let mut narrow = Narrow::full().await;
    for lane in [2, 3, 2, 3, 2] {
        drop(narrow.write(lane));
    }
    let sent: Vec<_> = std::iter::from_fn(|| narrow.acknowledge()).collect();
    assert_eq!(sent, [(0, 1), (1, 1), (2, 3), (3, 2)]);
}

#[tokio::test]
async fn a_batch_that_waits_for_a_full_stream_still_times_out() {
    let mut narrow = Narrow::full().await;
    let delivery = narrow.write(2);
    assert!(narrow.driver.seats[2].deadline_armed);
    narrow.driver.deadline(2, Instant::now() + narrow.driver.shared.config.delivery_timeout);
    assert_eq!(delivery.await.err().map(|e| e.kind), Some(NotDelivered::NotWritten));
    let sent: Vec<_> = std::iter::from_fn(|| narrow.acknowledge()).collect();
    assert_eq!(sent, [(0, 1), (1, 1)]);
}

#[tokio::test]
async fn a_batch_that_waits_for_a_full_stream_is_closed_when_the_stream_ends() {
    let mut narrow = Narrow::full().await;
    drop(narrow.write(2));
    assert!(narrow.driver.seats[2].lane.is_empty());
    narrow.driver.broken(0, 0, &crate::ClientError::deadline("produce stream", None));
    assert_eq!(narrow.driver.seats[2].lane.undecided().map(|batch| batch.count).collect::<Vec<_>>(), [1]);
}
