//! The watchdog with its task, and on a real disk.

use super::*;
use crate::io::RealDisk;

const KEY: &str = "bookie/b/disk";

#[tokio::test(start_paused = true)]
async fn one_hung_operation_makes_the_member_unready_although_others_return() {
    let (watchdog, supervisor) = (DiskWatchdog::default(), Supervisor::new(Health::new()));
    watchdog.start(watchdog.watch(Arc::new(RealDisk)), &supervisor, KEY.to_owned());
    let health = supervisor.health();
    let hung = watchdog.begin("read", Path::new("/a/1.seg"));
    let mut seconds = 0;
    while health.is_ready() {
        assert!(seconds < 30);
        let _other = watchdog.begin("sync", Path::new("/b/2.seg"));
        tokio::time::sleep(Duration::from_secs(1)).await;
        seconds += 1;
    }
    assert!(seconds >= STALL_SECONDS, "{seconds}");
    let why = "the disk has stalled: a read of /a/1.seg does not return";
    assert_eq!(health.waiting(), [(KEY.to_owned(), why.to_owned())]);
    assert_eq!(watchdog.gauges()[0].2, 1);

    drop(hung);
    tokio::time::timeout(Duration::from_secs(30), health.ready()).await.unwrap();
    assert_eq!(watchdog.condition(), DiskCondition::Working);
}

#[test]
fn a_watched_disk_reports_its_operations_and_probes_its_locked_directories() {
    let (dir, watchdog) = (tempfile::tempdir().unwrap(), DiskWatchdog::default());
    let (disk, lock_file) = (watchdog.watch(Arc::new(RealDisk)), dir.path().join("LOCK"));
    let _lock = disk.lock(&lock_file).unwrap();
    let file = disk.create(&dir.path().join("data"), 0).unwrap();
    file.write_parts_at(&[b"a", b"b"], 0).unwrap();
    file.sync_data().unwrap();
    let mut bytes = [0; 2];
    file.read_exact_at(&mut bytes, 0).unwrap();
    assert_eq!(&bytes, b"ab");

    let lock_files = watchdog.state.lock().lock_files.clone();
    sync_all(&*disk, &lock_files).unwrap();
    // The probe has not released the lock.
    assert_eq!(disk.lock(&lock_file).unwrap_err().kind(), io::ErrorKind::WouldBlock);
    let state = watchdog.state.lock();
    assert_eq!((state.next_id, state.running.len()), (6, 0));
}
