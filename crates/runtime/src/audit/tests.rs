use std::{
    fs,
    io::{Read, Write},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
};

use serde_json::Value;
use tidemill_types::ErrorCode;
use tracing_subscriber::EnvFilter;

use super::{
    line::MAX_FIELD_BYTES,
    sink::{MAX_PENDING_BYTES, Sink},
    *,
};
use crate::telemetry::{LogFormat, Metrics, subscriber};

fn read(path: &Path) -> Vec<Value> {
    fs::read_to_string(path).unwrap().lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

fn messages(lines: &[Value]) -> Vec<&str> {
    lines.iter().map(|line| line["message"].as_str().unwrap()).collect()
}

/// Runs `work` with all logging turned off. Returns the lines of the general log and those of the audit file.
fn logged(work: impl FnOnce(&AuditFile, &Path)) -> (Vec<Value>, Vec<Value>) {
    let folder = tempfile::tempdir().unwrap();
    let (general, audit) = (folder.path().join("general"), folder.path().join("logs/audit"));
    fs::create_dir(folder.path().join("logs")).unwrap();
    let (output, file) = (fs::File::create(&general).unwrap(), AuditFile::open(&audit).unwrap());
    let filter = EnvFilter::new("off,audit=off");
    let subscriber = subscriber(LogFormat::Json, filter, output, Some(file.clone()));
    tracing::subscriber::with_default(subscriber, || work(&file, &audit));
    (read(&general), read(&audit))
}

fn deletion() -> Change {
    Change::new("delete topic", "topic:orders".to_owned())
}

#[test]
fn no_filter_hides_a_change_and_the_file_gets_only_audit_lines() {
    let (general, audit) = logged(|_, _| {
        deletion().with("partitions", 3).begin(Actor::internal()).finish(&Outcome::Changed);
        tracing::info!(target: TARGET, "denied");
        tracing::error!("something else");
    });
    assert_eq!(messages(&general), ["change requested", "changed"]);
    assert_eq!(messages(&audit), ["change requested", "changed", "denied"]);
    assert_eq!(audit[0]["change"], audit[1]["change"]);
    assert_eq!(
        (&audit[1]["resource"], &audit[1]["details"]),
        (&"topic:orders".into(), &"partitions: 3".into())
    );
}

#[test]
fn an_abandoned_change_has_an_unknown_outcome() {
    let (_, audit) = logged(|_, _| drop(deletion().begin(Actor::internal())));
    assert_eq!(messages(&audit), ["change requested", "change outcome unknown"]);
}

#[test]
fn an_unexpected_change_is_logged_unless_it_had_no_effect() {
    let (_, audit) = logged(|_, _| {
        let error = |code| Outcome::of_error(code, "why".to_owned());
        let (refused, unknown) = (error(ErrorCode::TopicExists), error(ErrorCode::DeadlineExceeded));
        for outcome in [Outcome::Unchanged, refused, unknown, Outcome::Changed] {
            Change { is_expected: false, ..deletion() }.begin(Actor::internal()).finish(&outcome);
        }
    });
    assert_eq!(messages(&audit), ["change outcome unknown", "changed"]);
}

#[test]
fn many_details_are_spread_over_bounded_lines() {
    let (_, audit) = logged(|_, _| {
        let change = (0..1_000).fold(deletion(), |change, i| change.with("grant", format_args!("t{i}.")));
        let change = Change { is_expected: false, ..change.with("long", "é\n".repeat(5_000)) };
        change.begin(Actor::internal()).finish(&Outcome::Changed);
    });
    let details: Vec<_> = audit.iter().map(|line| line["details"].as_str().unwrap()).collect();
    assert!(details.iter().all(|text| text.len() <= MAX_FIELD_BYTES && !text.contains('\n')));
    assert_eq!(details.concat().matches("grant: t").count(), 1_000);
    assert_eq!(audit[0]["part"], format!("1/{}", audit.len()));
}

#[test]
fn a_renamed_or_truncated_file_is_followed() {
    let folder = tempfile::tempdir().unwrap();
    let (path, rotated) = (folder.path().join("audit"), folder.path().join("audit.1"));
    fs::write(&path, "torn").unwrap();
    let mut sink = Sink::open(&path).unwrap();
    sink.append(b"one\n");
    fs::rename(&path, &rotated).unwrap();
    sink.append(b"two\n");
    assert_eq!([&rotated, &path].map(|file| fs::read_to_string(file).unwrap()), ["torn\none\n", "two\n"]);
    fs::write(&path, "").unwrap();
    sink.append(b"three\n");
    assert_eq!(fs::read_to_string(&path).unwrap(), "three\n");
}

#[test]
fn lines_wait_for_the_file_and_those_beyond_the_limit_are_counted() {
    let line = format!("{{\"message\":\"{}\"}}\n", "x".repeat(MAX_PENDING_BYTES / 2 - 100));
    let (_, audit) = logged(|file, path| {
        let (metrics, folder) = (Metrics::new(), path.parent().unwrap());
        file.register(&metrics);
        fs::remove_dir_all(folder).unwrap();
        for _ in 0..5 {
            file.clone().write_all(line.as_bytes()).unwrap();
        }
        file.flush();
        let page = metrics.encode();
        assert!(page.contains("pending_lines 2") && page.contains("dropped_lines_total 3"), "{page}");
        fs::create_dir(folder).unwrap();
        file.flush();
        file.flush();
    });
    assert_eq!((audit.len(), &audit[2]["missing"]), (3, &3.into()));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs a pipe of limited size")]
fn a_line_that_was_written_in_part_is_completed() {
    let folder = tempfile::tempdir().unwrap();
    let path: PathBuf = folder.path().join("pipe");
    assert!(std::process::Command::new("mkfifo").arg(&path).status().unwrap().success());
    assert!(Sink::open(&path).is_err(), "nobody reads it");
    let nonblocking = rustix::fs::OFlags::NONBLOCK.bits().cast_signed();
    let mut reader = fs::File::options().read(true).custom_flags(nonblocking).open(&path).unwrap();
    let (mut sink, mut received) = (Sink::open(&path).unwrap(), Vec::new());
    let lines = [format!("{}\n", "x".repeat(3 << 20)), "next\n".to_owned()];
    for line in &lines {
        sink.append(line.as_bytes());
    }
    assert_eq!(sink.pending_lines(), 2);
    let mut is_written = false;
    while !is_written {
        is_written = sink.write_pending().is_ok();
        assert_eq!(reader.read_to_end(&mut received).unwrap_err().kind(), std::io::ErrorKind::WouldBlock);
    }
    assert!(received == lines.concat().as_bytes());
}
