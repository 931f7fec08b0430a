//! Members whose disks hang, in simulated time.

use std::time::Duration;

use crate::simulated::{METAS, simulate};

/// Long enough for a stall, and for the leader to act on it.
const HANG: Duration = Duration::from_secs(45);

#[test]
fn a_leader_whose_disk_hangs_hands_over_and_follows_once_it_has_recovered() {
    simulate(Duration::ZERO, |c| {
        let [old, ..] = c.roles();
        c.slow_disk(old, HANG);
        c.until("it reports the stall", 30, |c| c.metric(old, "disk_stalled") == 1);
        c.slow_disk(old, Duration::ZERO);
        // The old leader's own gauge depends on a clock, and metrics are read outside the simulated time.
        c.until("another member leads", 15, |c| c.roles()[0] != old && c.metric(c.roles()[0], "leads") == 1);
        let [new, ..] = c.roles();
        let term = c.metric(new, "term");
        c.assert_serves(15);
        c.until("it has recovered", 60, |c| c.metric(old, "disk_stalled") == 0);
        assert_eq!((c.roles()[0], c.metric(old, "term"), c.expiries()), (new, term, 0));
        assert_eq!(c.metric(old, "leads"), 0);
    });
}

#[test]
fn the_leader_stays_when_all_disks_hang() {
    simulate(Duration::ZERO, |c| {
        let [leader, ..] = c.roles();
        let term = c.metric(leader, "term");
        METAS.into_iter().for_each(|member| c.slow_disk(member, HANG));
        c.until("all report the stall", 30, |c| METAS.iter().all(|m| c.metric(m, "disk_stalled") == 1));
        c.run(Duration::from_secs(10));
        assert_eq!(METAS.map(|member| c.metric(member, "term")), [term; 3]);
        METAS.into_iter().for_each(|member| c.slow_disk(member, Duration::ZERO));
        c.assert_serves(60);
    });
}
