use std::{
    cell::Cell,
    fs,
    io::Read,
    os::unix::fs::OpenOptionsExt,
    path::PathBuf,
    sync::{Arc, mpsc},
};

use futures::FutureExt;
use parking_lot::Mutex;
use proptest::prelude::*;
use serde_json::Value;

use super::*;

thread_local! {
    /// Takes the place of the logs of the process.
    pub(super) static OF_THREAD: Cell<Option<&'static Logs>> = const { Cell::new(None) };
}

/// Only a hang takes this long.
fn eventually() -> Instant {
    Instant::now() + Duration::from_secs(60)
}

fn parse(text: &str) -> Vec<Value> {
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

pub(crate) fn messages(lines: &[Value]) -> Vec<&str> {
    lines.iter().map(|line| line["message"].as_str().unwrap()).collect()
}

/// The logs of this thread, in two files.
pub(crate) struct Logged {
    logs: &'static Logs,
    folder: tempfile::TempDir,
}

impl Logged {
    pub(crate) fn start() -> Self {
        let folder = tempfile::tempdir().unwrap();
        fs::create_dir(folder.path().join("logs")).unwrap();
        let (stderr, file) = (folder.path().join("stderr"), folder.path().join("logs/audit"));
        let config = LogConfig {
            format: LogFormat::Json,
            filter: "off",
            prints_audit_lines: true,
            audit_file: Some(&file),
        };
        let logs = Logs::open(&config, Stream::new(fs::File::create(stderr).unwrap())).unwrap();
        let logs = &*Box::leak(Box::new(logs));
        OF_THREAD.set(Some(logs));
        Self { logs, folder }
    }

    fn read(&self, destination: &Destination, name: &str) -> Vec<Value> {
        assert_eq!(destination.flush(eventually()), 0);
        parse(&fs::read_to_string(self.folder.path().join(name)).unwrap())
    }

    pub(crate) fn stderr(&self) -> Vec<Value> {
        self.read(&self.logs.stderr, "stderr")
    }

    pub(crate) fn file(&self) -> Vec<Value> {
        self.read(self.logs.audit_file().unwrap(), "logs/audit")
    }
}

/// An output that hangs in each write until it gets a permit, or until the sender of the permits is dropped.
struct Gated {
    permits: mpsc::Receiver<()>,
    text: Arc<Mutex<String>>,
}

impl Output for Gated {
    fn write(&mut self, line: &[u8]) -> io::Result<()> {
        let _open = self.permits.recv();
        self.text.lock().push_str(std::str::from_utf8(line).unwrap());
        Ok(())
    }
}

fn gated() -> (Destination, mpsc::Sender<()>, Arc<Mutex<String>>) {
    let ((permit, permits), text) = (mpsc::channel(), Arc::<Mutex<String>>::default());
    let output = Gated { permits, text: text.clone() };
    (Destination::start("the test", LogFormat::Json, output).unwrap(), permit, text)
}

/// A JSON line with this number and about this size.
fn numbered(number: usize, bytes: usize) -> String {
    format!("{{\"number\":{number}}}{}\n", " ".repeat(bytes))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn every_line_is_written_in_order_or_counted_in_its_place(
        steps in prop::collection::vec((0..3_usize, 0..700_000_usize, prop::bool::weighted(0.2)), 1..40),
    ) {
        let (destination, permit, text) = gated();
        for (number, (priority, bytes, is_read)) in steps.iter().enumerate() {
            let priority = [Priority::Ordinary, Priority::Thinned, Priority::Change][*priority];
            destination.push(numbered(number, *bytes).as_bytes(), priority);
            if *is_read {
                permit.send(()).unwrap();
            }
        }
        drop(permit);
        prop_assert_eq!(destination.flush(eventually()), 0);
        let (mut next, mut missing) = (0, 0);
        for line in parse(&std::mem::take(&mut *text.lock())) {
            if let Some(count) = line["missing"].as_u64() {
                (next, missing) = (next + count, missing + count);
            } else {
                prop_assert_eq!(line["number"].as_u64(), Some(next));
                next += 1;
            }
        }
        prop_assert_eq!(next, steps.len() as u64);
        prop_assert_eq!((destination.backlog().dropped, destination.is_behind()), (missing, missing > 0));
    }
}

#[test]
fn a_flood_of_other_lines_leaves_room_for_changes() {
    let (destination, _permit, _) = gated();
    let line = numbered(0, (1 << 20) - 100);
    for (priority, pending) in [(Priority::Ordinary, 2), (Priority::Thinned, 4), (Priority::Change, 8)] {
        for _ in 0..20 {
            destination.push(line.as_bytes(), priority);
        }
        assert_eq!(destination.backlog().lines, pending);
    }
    assert_eq!(destination.flush(Instant::now()), 60);
}

#[tokio::test]
async fn a_change_waits_for_its_line_but_not_for_a_destination_that_is_behind() {
    let (destination, permit, text) = gated();
    destination.push(b"first\n", Priority::Change);
    // Nothing is written, so only the timeout ends this.
    destination.written().await;
    assert!(destination.backlog().delay >= Duration::from_secs(1));
    destination.push(b"second\n", Priority::Change);
    assert_eq!(destination.written().now_or_never(), Some(()));
    assert_eq!(*text.lock(), "");
    drop(permit);
    assert_eq!(destination.flush(eventually()), 0);
    assert_eq!(*text.lock(), "first\nsecond\n");
}

#[test]
fn lines_wait_for_a_missing_folder_and_those_beyond_the_limit_are_counted() {
    let (logged, metrics) = (Logged::start(), Metrics::new());
    register(&metrics);
    // The writer creates the file again at any time, so the folder cannot be emptied first.
    let folder = logged.folder.path().join("logs");
    fs::rename(&folder, logged.folder.path().join("gone")).unwrap();
    let line = numbered(0, Priority::Change.max_bytes() / 2 - 100);
    for _ in 0..5 {
        logged.logs.audit_file().unwrap().push(line.as_bytes(), Priority::Change);
    }
    let page = metrics.encode();
    for sample in
        ["audit_file_pending_lines 2", "audit_file_dropped_lines_total 3", "log_dropped_lines_total 0"]
    {
        assert!(page.contains(&format!("\ntidemill_{sample}\n")), "{page}");
    }
    assert!(is_behind());
    fs::create_dir(folder).unwrap();
    let audit = logged.file();
    assert_eq!((audit.len(), &audit[2]["missing"]), (3, &3.into()));
    assert_eq!(audit[2]["message"], "lines are missing from the audit file");
}

#[test]
fn text_from_a_client_stays_in_its_field() {
    let address = "127.0.0.1:9".parse().ok();
    let line = Line::new("denied").text("user", "a\" b=\n\u{1b}").address("remote", address).number("n", 7);
    let text = line.render(LogFormat::Plain);
    let expected = r#"Z  INFO audit: denied user="a\" b=\\n\\u{1b}" remote=127.0.0.1:9 n=7"#;
    assert!(text.ends_with(&format!("{expected}\n")), "{text}");
    let json = &parse(&line.render(LogFormat::Json))[0];
    assert_eq!((&json["user"], &json["remote"]), (&"a\" b=\\n\\u{1b}".into(), &"127.0.0.1:9".into()));
    assert_eq!((&json["level"], &json["n"]), (&"INFO".into(), &7.into()));
}

#[test]
fn a_renamed_or_truncated_file_is_followed() {
    let folder = tempfile::tempdir().unwrap();
    let (path, rotated) = (folder.path().join("audit"), folder.path().join("audit.1"));
    fs::write(&path, "torn").unwrap();
    let mut file = LogFile::open(&path).unwrap();
    file.write(b"one\n").unwrap();
    fs::rename(&path, &rotated).unwrap();
    file.write(b"two\n").unwrap();
    assert_eq!([&rotated, &path].map(|file| fs::read_to_string(file).unwrap()), ["torn\none\n", "two\n"]);
    fs::write(&path, "").unwrap();
    file.write(b"three\n").unwrap();
    assert_eq!(fs::read_to_string(&path).unwrap(), "three\n");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs a pipe of limited size")]
fn a_line_that_was_written_in_part_is_completed() {
    let folder = tempfile::tempdir().unwrap();
    let path: PathBuf = folder.path().join("pipe");
    assert!(std::process::Command::new("mkfifo").arg(&path).status().unwrap().success());
    assert!(LogFile::open(&path).is_err(), "nobody reads it");
    let nonblocking = rustix::fs::OFlags::NONBLOCK.bits().cast_signed();
    let mut reader = fs::File::options().read(true).custom_flags(nonblocking).open(&path).unwrap();
    let (mut file, mut received, mut attempts) = (LogFile::open(&path).unwrap(), Vec::new(), 0);
    let line = format!("{}\n", "x".repeat(3 << 20));
    let mut is_written = false;
    while !is_written {
        (is_written, attempts) = (file.write(line.as_bytes()).is_ok(), attempts + 1);
        assert_eq!(reader.read_to_end(&mut received).unwrap_err().kind(), io::ErrorKind::WouldBlock);
    }
    assert!(attempts > 1 && received == line.as_bytes());
}
