//! What a batch asks of the allocator from the producer's socket to its acknowledgement: gRPC, the broker, the ledger's writer and the
//! servers of three bookies, all on this thread. The bookies' lanes are threads of their own, and counted by the engine's test.

use allocation_counter::measure;

use crate::{
    harness::{Cluster, batch, values},
    stream::Stream,
};

/// Batches of each size. The median of them leaves out whatever else the cluster does meanwhile.
const BATCHES: u64 = 101;
/// Allocations of one batch, with room for answers that come in more pieces.
const PER_BATCH: u64 = 300;

#[test]
fn a_batch_costs_few_allocations_whatever_its_records() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let cluster = runtime.block_on(Cluster::start(3));
    let broker = runtime.block_on(cluster.broker("broker-0"));
    runtime.block_on(broker.create("t", 1, &[]));
    runtime.block_on(broker.produce("t", 0, &values("first", 1))).unwrap();
    let mut stream = runtime.block_on(Stream::open(&broker));
    let [few, many] = [1, 5_000].map(|records| {
        let bytes = batch(&values("v", records), None);
        let one = |correlation| {
            let answered = async {
                stream.send(correlation, "t", 0, bytes.clone()).await;
                assert_eq!(stream.results(1).await[0].error, None);
            };
            measure(|| runtime.block_on(answered)).count_total
        };
        let mut counts: Vec<u64> = (0..BATCHES).map(one).collect();
        counts.sort_unstable();
        counts[counts.len() / 2]
    });
    #[expect(clippy::print_stdout, reason = "shown with --nocapture, and when the test fails")]
    {
        println!("allocations for a batch of 1 record: {few}; of 5 000: {many}");
    }
    assert!(few.max(many) <= PER_BATCH);
    runtime.block_on(async {
        stream.finish().await;
        broker.handle.stop().await;
        cluster.stop().await;
    });
}
