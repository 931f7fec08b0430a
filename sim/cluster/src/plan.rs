//! What a seed decides before the run: the size of the cluster, the load, and which fault comes when ([`crate::schedule`]).

use std::time::Duration;

use rand::{RngExt, SeedableRng, rngs::StdRng};

use crate::{
    fault::Fault,
    quorum_loss::Backup,
    scenes::scene,
    schedule::{self, FAULTS_FOR},
};

/// How long faults occur in the mixed scenario, whose many partitions cost more CPU time per second.
const MIXED_FAULTS_FOR: Duration = Duration::from_secs(15);
/// Regression seeds that were chosen for the mixed scenario without routing and the progress check. More load would change their runs.
const MIXED_BASIC: [u64; 4] = [43, 395, 1_154, 1_297];

/// A run.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The seed.
    pub seed: u64,
    /// Members of the quorum.
    pub quorum: usize,
    /// Bookies.
    pub bookies: usize,
    /// Brokers.
    pub brokers: usize,
    /// Partitions of the topic.
    pub partitions: u32,
    /// Producers.
    pub producers: u32,
    /// Of each producer between two records.
    pub pause: Duration,
    /// How long producers try before they give a record up.
    pub patience: Duration,
    /// Members of the group that reads the topic at a time; 0: there is none.
    pub members: u32,
    /// Keys of the topic that is compacted; 0: there is none.
    pub keys: u64,
    /// Bytes that a topic with retention keeps; 0: there is none.
    pub kept_bytes: u64,
    /// Operators drain and retire a bookie.
    pub operators: bool,
    /// An operator takes one bookie after the other out of service, the last time when everything is healed.
    pub rotation: bool,
    /// A topic is grown, reconfigured, deleted and re-created under running clients.
    pub churn: bool,
    /// Senders and workers use a standard queue and a FIFO queue as well.
    pub queues: bool,
    /// Brokers offload to an object store that fails too.
    pub offload: bool,
    /// A second cluster is restored from the bucket as it was at a random moment. It needs `offload`.
    pub restore: bool,
    /// Transactional producers and a pipeline run as well.
    pub transactions: bool,
    /// The clients run the mixed scenario.
    pub mixed: bool,
    /// The mixed scenario includes exchanges and AMQP clients.
    pub routing: bool,
    /// The mixed scenario includes lasting obstacles and their remedies.
    pub progress: bool,
    /// The run is one of the packing scenario.
    pub packing: bool,
    /// The run is one of the erasure scenario.
    pub erasure: bool,
    /// The run is one of the zones scenario.
    pub zones: bool,
    /// Set if the quorum is lost, and restored from this.
    pub backup: Option<Backup>,
    /// Connections can be late.
    pub late: bool,
    /// Ledgers are rolled after this time.
    pub roll: Duration,
    /// Entries of the raft log between two snapshots.
    pub snapshot_every: u64,
    /// Slowest message.
    pub latency: Duration,
    /// The faults, in order; times count from the moment at which the load runs.
    pub faults: Vec<(Duration, Fault)>,
    /// When everything is healed.
    pub heal_at: Duration,
}

impl Plan {
    /// The run of a seed; without `faults` nothing goes wrong.
    #[must_use]
    pub fn new(seed: u64, faults: bool) -> Self {
        let mut rng = StdRng::seed_from_u64(seed);
        let mut plan = Self {
            seed,
            quorum: 3,
            bookies: rng.random_range(3..=5),
            brokers: rng.random_range(2..=3),
            partitions: rng.random_range(1..=4),
            producers: rng.random_range(1..=3),
            pause: Duration::from_millis(rng.random_range(20..=120)),
            roll: Duration::from_millis(rng.random_range(1_000..=15_000)),
            snapshot_every: rng.random_range(20..=400),
            latency: Duration::from_millis(rng.random_range(2..=30)),
            members: if rng.random_bool(0.5) { rng.random_range(2..=4) } else { 0 },
            keys: if rng.random_bool(0.4) { rng.random_range(5..=60) } else { 0 },
            kept_bytes: if rng.random_bool(0.3) { rng.random_range(20_000..=150_000) } else { 0 },
            operators: rng.random_bool(0.3),
            rotation: false,
            churn: faults && seed % 4 == 2,
            queues: faults && seed % 7 == 1,
            offload: faults && seed % 6 == 4,
            restore: faults && seed % 6 == 4,
            // Not drawn from `rng`, and true for none of the kept seeds, so that those keep their runs.
            transactions: faults && seed % 5 == 1,
            mixed: false,
            routing: false,
            progress: false,
            packing: false,
            erasure: false,
            zones: false,
            backup: None,
            late: rng.random_bool(0.4),
            patience: Duration::from_millis(if rng.random_bool(0.3) {
                rng.random_range(1_500..=10_000)
            } else {
                20_000
            }),
            faults: Vec::new(),
            heal_at: FAULTS_FOR,
        };
        let staged = if faults { scene(&mut plan, &mut rng) } else { Vec::new() };
        // Three copies have to find their places without the one that goes.
        plan.operators &= plan.bookies > 3;
        if !faults {
            plan.heal_at = Duration::from_secs(5);
            return plan;
        }
        plan.faults = schedule::faults(&plan, rng);
        plan.faults.extend(staged);
        if plan.offload {
            plan.faults.extend(crate::bucket::faults(seed));
        }
        plan.faults.sort_by_key(|(at, _)| *at);
        plan
    }

    /// The mixed scenario of a seed: queues, a group, transactions, compaction, retention and offload in one run. It has its own
    /// random numbers, and little other load.
    #[must_use]
    pub fn mixed(seed: u64, faults: bool) -> Self {
        let mut rng = StdRng::seed_from_u64(seed ^ 0x6d69_7865);
        let mut plan = Self {
            bookies: rng.random_range(3..=4),
            partitions: 1,
            producers: 1,
            pause: Duration::from_secs(1),
            members: 0,
            keys: 0,
            kept_bytes: 0,
            operators: false,
            offload: true,
            mixed: true,
            routing: !MIXED_BASIC.contains(&seed),
            progress: !MIXED_BASIC.contains(&seed),
            roll: Duration::from_millis(rng.random_range(2_000..=8_000)),
            heal_at: MIXED_FAULTS_FOR,
            ..Self::new(seed, false)
        };
        if faults {
            plan.faults = schedule::faults(&plan, rng);
            plan.faults.extend(crate::bucket::faults(seed));
            if plan.progress {
                plan.faults.extend(crate::load::mixed::disk_faults(&plan));
            }
            plan.faults.sort_by_key(|(at, _)| *at);
        }
        plan
    }

    /// All bookies lose their disks at once: more than any promise covers, so the checks have to find it.
    pub fn sabotage(&mut self) {
        let at = self.heal_at / 2;
        self.faults = self.bookie_names().into_iter().map(|b| (at, Fault::Wipe(b, self.seed))).collect();
    }

    /// Names of the members of the quorum.
    #[must_use]
    pub fn metas(&self) -> Vec<String> {
        (0..self.quorum).map(|i| format!("meta-{i}")).collect()
    }

    /// Names of the bookies.
    #[must_use]
    pub fn bookie_names(&self) -> Vec<String> {
        (0..self.bookies).map(|i| format!("bookie-{i}")).collect()
    }

    /// Names of the brokers.
    #[must_use]
    pub fn broker_names(&self) -> Vec<String> {
        (0..self.brokers).map(|i| format!("broker-{i}")).collect()
    }

    /// All hosts.
    #[must_use]
    pub fn names(&self) -> Vec<String> {
        [self.metas(), self.bookie_names(), self.broker_names()].concat()
    }
}
