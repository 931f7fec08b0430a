use std::{env, fs, path::Path, time::Duration};

use tidemill_broker_base::{
    api::{HealthReason as Reason, HealthReport, Severity},
    metrics::health::HealthMetrics,
};
use tidemill_ledger::transport::DiskSpace;
use tidemill_meta_client::RepairStatus;
use tidemill_runtime::Metrics;
use tidemill_types::BookieState;

use super::{
    evaluate::{Observations, evaluate},
    finding::{Finding, Subject},
    members::{Asked, Bookie, LedgerCounts, MemberObservations},
};

const DISK: DiskSpace = DiskSpace {
    total_bytes: 100,
    free_bytes: 50,
    writable_bytes: Some(45),
    has_headroom: true,
    spare_headroom_bytes: 0,
    damaged_segments: 0,
    damaged_entries: 0,
    is_stalled: false,
    is_log_behind: false,
    is_erasure_overdue: false,
    sync_time: None,
};

fn report(findings: Vec<Finding>, members: Option<MemberObservations>) -> HealthReport {
    evaluate(Observations { findings, members, reported: Vec::new() }, "b", |f| f.message("b", |_| None))
}

fn one_bookie() -> MemberObservations {
    let bookie = Bookie {
        name: "a".to_owned(),
        state: BookieState::Rw,
        has_session: true,
        is_marked_stalled: false,
        disk: Asked::Response(DISK),
    };
    MemberObservations {
        bookies: vec![bookie],
        quorum: Vec::new(),
        unreachable_voters: Vec::new(),
        repair: Some(RepairStatus::default()),
        ledgers: Asked::NotNeeded,
    }
}

/// The findings after a change to a healthy cluster.
fn after(change: impl FnOnce(&mut MemberObservations)) -> Vec<String> {
    let mut members = one_bookie();
    change(&mut members);
    let findings = report(Vec::new(), Some(members)).findings.into_iter();
    findings.map(|p| format!("{} {}: {}", p.severity.label(), p.reason, p.message)).collect()
}

fn repairing(waiting_ms: u64) -> RepairStatus {
    RepairStatus { ledgers: 3, waiting_ms: Some(waiting_ms), ..RepairStatus::default() }
}

#[test]
fn a_repair_counts_after_a_delay_unless_a_bookie_is_lost_or_draining() {
    let missing = ["problem ReducedRedundancy: 3 ledgers are under-replicated"];
    assert_eq!(after(|m| m.repair = Some(repairing(14_999))), [""; 0]);
    assert_eq!(after(|m| m.repair = Some(repairing(15_000))), missing);
    let counted = |state, repair, with_dead, incomplete| {
        after(|m| {
            m.bookies[0].state = state;
            m.repair = repair;
            m.ledgers = Asked::Response(LedgerCounts { with_dead, incomplete });
        })
    };
    for repair in [None, Some(RepairStatus::default()), Some(repairing(0))] {
        assert_eq!(counted(BookieState::Lost, repair, 3, 0), missing);
    }
    assert_eq!(counted(BookieState::Lost, Some(repairing(0)), 0, 3), [""; 0]);
    assert_eq!(counted(BookieState::Draining, Some(repairing(60_000)), 0, 0), [""; 0]);
    assert_eq!(counted(BookieState::Draining, Some(repairing(60_000)), 0, 3), missing);
}

#[test]
fn unknown_redundancy_is_a_problem_unless_a_missing_quorum_explains_it() {
    let changes: [fn(&mut MemberObservations); 3] =
        [|m| m.repair = None, |m| m.ledgers = Asked::NoResponse, |m| m.bookies[0].disk = Asked::NoResponse];
    for change in changes {
        let found = after(change);
        assert!(matches!(&found[..], [only] if only.starts_with("problem RedundancyUnknown: ")), "{found:?}");
        let mut members = one_bookie();
        change(&mut members);
        let no_quorum = Finding::new(Reason::QuorumUnavailable, Subject::ThisBroker, "");
        assert!(!report(vec![no_quorum], Some(members)).has(Reason::RedundancyUnknown));
    }
}

#[test]
fn damaged_entries_are_a_problem_and_a_filling_disk_is_a_warning() {
    let disk = DiskSpace { damaged_entries: 22_746, free_bytes: 9, ..DISK };
    let found = after(|m| m.bookies[0].disk = Asked::Response(disk));
    assert_eq!(found[0], "problem DataDamaged: bookie a has 22746 damaged entries that await repair");
    assert!(found[1].starts_with("warning DiskFilling: bookie a is at 91%"), "{found:?}");
    let with_room = |bytes| {
        after(|m| m.bookies[0].disk = Asked::Response(DiskSpace { writable_bytes: Some(bytes), ..DISK }))
    };
    assert_eq!(with_room(16), Vec::<String>::new());
    assert!(with_room(15)[0].starts_with("warning DiskFilling: bookie a has room for only 15"));
}

#[test]
fn a_bookie_that_is_late_with_an_erasure_is_a_warning() {
    let found =
        after(|m| m.bookies[0].disk = Asked::Response(DiskSpace { is_erasure_overdue: true, ..DISK }));
    let text = "bookie a has kept deleted records for more than its half of the erasure time";
    assert_eq!(found, [format!("warning ErasureOverdue: {text}")]);
}

#[test]
fn every_reason_reaches_the_report_and_the_metric_after_its_delay() {
    let (metrics, health) = (Metrics::new(), HealthMetrics::default());
    metrics.register("broker", &[("member", "b")], |registry| health.fill(registry));
    for &reason in Reason::ALL {
        let (row, finding) = (reason.row(), Finding::new(reason, Subject::Cluster, "fails"));
        if let Some(early) = row.delay.checked_sub(Duration::from_millis(1)) {
            assert_eq!(report(vec![finding.clone().lasting(early)], None), HealthReport::default());
        }
        let found = report(vec![finding.clone().lasting(row.delay)], None);
        assert_eq!(found, report(vec![finding], None));
        assert_eq!(found.findings[0].runbook(), row.runbook);
        assert_eq!(found.problems().count(), usize::from(row.severity != Severity::Warning));
        health.show(&found);
        let text = metrics.encode();
        let raised: Vec<&str> = text
            .lines()
            .filter(|line| line.starts_with("tidemill_broker_health{") && line.ends_with(" 1"))
            .collect();
        let labels = format!("reason=\"{}\",severity=\"{}\"", row.name, row.severity.label());
        assert!(matches!(raised[..], [only] if only.contains(&labels)), "{labels}: {raised:?}");
    }
}

/// With `UPDATE_DOCS` set, it writes the tables first. The manual's own tests then check the links to the runbooks.
#[test]
fn the_manual_lists_every_reason() {
    const HEAD: &str = "| Reason | Meaning | Delay | Runbook |\n| --- | --- | --- | --- |\n";
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let path = root.join("docs/ops/health.md");
    let page = fs::read_to_string(&path).unwrap();
    let mut parts = page.split(HEAD);
    let mut generated = parts.next().unwrap().to_owned();
    for label in ["problem", "warning"] {
        generated.push_str(HEAD);
        for row in Reason::ALL.iter().map(|reason| reason.row()).filter(|row| row.severity.label() == label) {
            let delay =
                if row.delay.is_zero() { "none".to_owned() } else { format!("{} s", row.delay.as_secs()) };
            let (file, _) = row.runbook.split_once('#').unwrap_or((row.runbook, ""));
            let runbook = fs::read_to_string(root.join(file)).unwrap();
            let title = runbook.lines().next().unwrap().trim_start_matches("# ");
            let link = row.runbook.replace("docs/ops/", "").replace("docs/", "../");
            generated += &format!("| `{}` | {} | {delay} | [{title}]({link}) |\n", row.name, row.meaning);
        }
        generated
            .extend(parts.next().unwrap().split_inclusive('\n').skip_while(|line| line.starts_with('|')));
    }
    if env::var_os("UPDATE_DOCS").is_some() {
        fs::write(&path, &generated).unwrap();
    }
    assert!(fs::read_to_string(&path).unwrap() == generated, "run this test with UPDATE_DOCS=1");
}
