//! Faults of the quorum, its links and its disks, in simulated time.

use std::time::Duration;

use crate::simulated::{BROKERS, Cluster, METAS, simulate};

const FAST: Duration = Duration::ZERO;
/// After one member or link has failed, every broker is served again within this many seconds.
const RECOVERY: u64 = 15;

/// Applies `fault` to a healthy cluster. It gets the leader and the two followers.
fn survives(fault: impl FnOnce(&mut Cluster, [&'static str; 3]) + Send) {
    simulate(FAST, |c| {
        let roles = c.roles();
        fault(c, roles);
        c.assert_survives(RECOVERY);
    });
}

fn others(host: &str) -> impl Iterator<Item = &'static str> {
    METAS.into_iter().chain(BROKERS).filter(move |other| *other != host)
}

#[test]
fn e1_time_without_a_majority_expires_nobody() {
    // Longer than the grace period of sessions that fall silent together.
    survives(|c, [leader, a, b]| {
        for follower in [a, b] {
            others(follower).for_each(|other| c.sim.hold(follower, other));
        }
        c.run(Duration::from_secs(20));
        assert_eq!(c.metric(leader, "expiries_total"), 0);
        for follower in [a, b] {
            others(follower).for_each(|other| c.sim.release(follower, other));
        }
    });
}

#[test]
fn e2_a_short_loss_of_all_brokers_expires_nobody() {
    survives(|c, _| {
        for broker in BROKERS {
            others(broker).for_each(|other| c.sim.partition(broker, other));
        }
        c.run(Duration::from_secs(4));
        for broker in BROKERS {
            others(broker).for_each(|other| c.sim.repair(broker, other));
        }
    });
}

#[test]
fn e2_one_lost_broker_expires_after_one_timeout_and_all_of_them_after_three() {
    for (lost, seconds) in [(1, 4), (3, 10)] {
        simulate(FAST, |c| {
            let [leader, ..] = c.roles();
            for broker in &BROKERS[..lost] {
                others(broker).for_each(|other| c.sim.partition(*broker, other));
            }
            c.until("their sessions end", seconds, |c| c.metric(leader, "sessions") == 3 - lost as u64);
            assert_eq!(c.roles()[0], leader);
        });
    }
}

#[test]
fn e2_a_leader_that_nobody_can_connect_to_hands_over() {
    survives(|c, [leader, ..]| {
        c.firewall(leader);
        c.until("another member leads", RECOVERY, |c| c.roles()[0] != leader);
    });
}

#[test]
fn e3_brokers_that_are_cut_off_from_the_leader_go_through_a_follower() {
    survives(|c, [leader, ..]| {
        c.sim.partition(BROKERS[0], leader);
        c.sim.partition_oneway(BROKERS[1], leader);
        c.sim.partition_oneway(leader, BROKERS[2]);
        c.assert_survives(RECOVERY);
        assert_eq!(c.roles()[0], leader);
        c.until("the leader closes their connections", 30, |c| c.metric(leader, "brokers_attending") < 3);
        BROKERS.into_iter().for_each(|broker| c.sim.repair(broker, leader));
        c.until("the brokers return to the leader", RECOVERY, |c| c.metric(leader, "brokers_attending") == 3);
    });
}

#[test]
fn e3_watches_leave_a_follower_that_is_cut_off_from_the_leader() {
    // Each member in turn, because any of them may have the watches.
    for follower in [1, 2] {
        survives(|c, roles| c.sim.partition(roles[0], roles[follower]));
    }
    survives(|c, [leader, a, b]| [a, b].into_iter().for_each(|follower| c.sim.partition(leader, follower)));
}

#[test]
fn a_one_way_cut_between_two_members_stops_nothing() {
    survives(|c, [leader, follower, _]| c.sim.partition_oneway(leader, follower));
    survives(|c, [leader, follower, _]| c.sim.partition_oneway(follower, leader));
}

#[test]
fn a_member_that_hears_nobody_does_not_disturb_the_leader() {
    survives(|c, [leader, deaf, _]| {
        let term = c.metric(leader, "term");
        others(deaf).for_each(|other| c.sim.partition_oneway(other, deaf));
        c.assert_survives(RECOVERY);
        assert_eq!(c.metric(leader, "term"), term);
    });
}

#[test]
fn a_leader_that_can_only_send_or_only_receive_is_replaced() {
    survives(|c, [leader, ..]| others(leader).for_each(|other| c.sim.partition_oneway(other, leader)));
    survives(|c, [leader, ..]| others(leader).for_each(|other| c.sim.partition_oneway(leader, other)));
}

#[test]
fn a_member_whose_disk_hangs_stops_nothing() {
    for member in 0..2 {
        survives(|c, roles| c.slow_disk(roles[member], Duration::from_hours(1)));
    }
}

#[test]
fn slow_disks_elect_a_leader_and_commit_each_command_once() {
    for delay in [600, 3_000].map(Duration::from_millis) {
        simulate(delay, |c| {
            let [leader, ..] = c.roles();
            let count = |c: &Cluster| {
                (c.metric(leader, "last_log"), BROKERS.map(|b| c.rounds(b)).iter().sum::<u64>())
            };
            let (term, before, started) = (c.metric(leader, "term"), count(c), c.sim.elapsed());
            c.assert_survives(30);
            let (entries, commands) = (count(c).0 - before.0, count(c).1 - before.1);
            // The leader adds a tick every 10 seconds, and each broker has one command in progress.
            let ticks = (c.sim.elapsed() - started).as_secs() / 10 + 1;
            assert!(entries <= commands + ticks + 3, "{entries} entries for {commands} commands");
            assert_eq!(c.metric(leader, "term"), term);

            others(leader).for_each(|other| c.sim.partition(leader, other));
            c.assert_survives(120);
        });
    }
}

#[test]
fn a_slow_network_elects_a_leader() {
    // A round trip takes almost three heartbeat intervals.
    survives(|c, [leader, a, b]| {
        c.sim.set_link_latency(a, b, Duration::from_millis(200));
        others(leader).for_each(|other| c.sim.partition(leader, other));
        c.assert_serves(60);
    });
}
