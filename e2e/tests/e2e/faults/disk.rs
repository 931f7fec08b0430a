//! Damaged and foreign files on a bookie's disk.

use std::{
    fs,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, ensure};
use tidemill_e2e::{Cluster, Options, check, client, read_all, tidemill};

use super::{LIMIT, Scene, TOPIC};

/// Stops a cluster with data in it.
async fn stopped() -> Result<(Cluster, Vec<tidemill_e2e::Sent>)> {
    let scene = Scene::start(Options::default(), 2).await?;
    let (mut cluster, _client, sent) = scene.end().await?;
    let cluster = tokio::task::spawn_blocking(move || cluster.stop().map(|()| cluster)).await??;
    Ok((cluster, sent))
}

async fn again(mut cluster: Cluster, sent: &[tidemill_e2e::Sent]) -> Result<Cluster> {
    let cluster = tokio::task::spawn_blocking(move || cluster.up().map(|()| cluster)).await??;
    let client = client(&cluster.server()).await?;
    check(sent, &read_all(&client, TOPIC, LIMIT).await?)?;
    Ok(cluster)
}

fn segments(cluster: &Cluster, bookie: &str) -> Result<Vec<PathBuf>> {
    let mut out: Vec<PathBuf> = fs::read_dir(cluster.data().join(bookie))?
        .filter_map(|i| i.ok().map(|i| i.path()))
        .filter(|p| p.extension().is_some_and(|e| e == "seg"))
        .collect();
    out.sort();
    Ok(out)
}

/// A flipped bit in a record: the check names it and ends with 1, nothing is denied, everything is readable from the others.
#[tokio::test(flavor = "multi_thread")]
async fn a_flipped_bit_loses_nothing() -> Result<()> {
    let (cluster, sent) = stopped().await?;
    let path = segments(&cluster, "bookie-0")?.into_iter().next().context("no segment")?;
    let dir = format!("--data-dir={}", cluster.data().join("bookie-0").display());
    let check = || tidemill(&["bookie", "inspect", "--check", &dir], b"", LIMIT);
    let clean = check()?.ok()?.stdout;
    ensure!(clean.contains("damage: none"), "{clean}");
    let mut bytes = fs::read(&path)?;
    // The values of the load are numbers behind blanks.
    let at = bytes.windows(64).position(|w| w.iter().all(|b| *b == b' ')).context("no record in it")?;
    bytes[at] ^= 4;
    fs::write(&path, bytes)?;
    let damaged = check()?;
    let name = path.file_name().context("a name")?.to_string_lossy();
    let named = damaged.stdout.lines().any(|l| l.starts_with("damage: ") && l.contains(&*name));
    ensure!(damaged.code == Some(1) && named && damaged.stderr.contains("(CORRUPT)"), "{damaged:?}");
    again(cluster, &sent).await?.stop()
}

/// A group that was begun and never synced, as a crash in the middle of a write leaves it: dropped, because nobody was told of
/// it, and no reason for limbo (R19).
#[tokio::test(flavor = "multi_thread")]
async fn a_torn_tail_is_dropped_and_nothing_else() -> Result<()> {
    let mut scene = Scene::start(Options::default(), 2).await?;
    scene.cluster.kill_all()?;
    let path = segments(&scene.cluster, "bookie-0")?.pop().context("no segment")?;
    let file = fs::File::options().read(true).write(true).open(&path)?;
    let (end, next) = last_group(&file)?;
    // docs/formats/segment.md: a header that is whole, with the checksum of records of which only half came.
    let mut torn = next;
    torn.extend([7; 3_000]);
    file.write_all_at(&torn, end)?;
    file.sync_all()?;
    let dir = format!("--data-dir={}", scene.cluster.data().join("bookie-0").display());
    let shown = tidemill(&["bookie", "inspect", "--check", &dir], b"", LIMIT)?.ok()?.stdout;
    ensure!(shown.contains("torn groups dropped: 1") && shown.contains("limbo: false"), "{shown}");
    let mut cluster = scene.cluster;
    scene.cluster = tokio::task::spawn_blocking(move || cluster.up().map(|()| cluster)).await??;
    let (mut cluster, ..) = scene.end().await?;
    cluster.stop()
}

/// The end of the last group of a segment, and the header that the next one would have, for 6 000 bytes.
fn last_group(file: &fs::File) -> Result<(u64, Vec<u8>)> {
    let (mut at, mut last) = (4_096, None);
    loop {
        let mut head = [0u8; 48];
        file.read_exact_at(&mut head, at)?;
        if &head[..4] != b"TMGR" {
            break;
        }
        let length = u32::from_be_bytes(head[32..36].try_into()?);
        at += (48 + u64::from(length)).next_multiple_of(4_096);
        last = Some(head);
    }
    let mut head = last.context("no group in it")?.to_vec();
    let number = u64::from_be_bytes(head[24..32].try_into()?);
    head[5] = 0;
    head[24..32].copy_from_slice(&(number + 1).to_be_bytes());
    head[32..36].copy_from_slice(&6_000u32.to_be_bytes());
    Ok((at, head))
}

/// A missing segment: limbo, and the inspection names the file.
#[tokio::test(flavor = "multi_thread")]
async fn a_missing_segment_loses_nothing() -> Result<()> {
    let (cluster, sent) = stopped().await?;
    let path = segments(&cluster, "bookie-2")?.into_iter().next().context("no segment")?;
    fs::remove_file(&path)?;
    let dir = format!("--data-dir={}", cluster.data().join("bookie-2").display());
    let shown = tidemill(&["bookie", "inspect", &dir], b"", LIMIT)?;
    ensure!(shown.code == Some(1) && shown.stdout.contains("is missing"), "{shown:?}");
    ensure!(
        shown.stdout.contains("limbo: from its next start") && shown.stderr.contains("start the bookie"),
        "{shown:?}"
    );
    again(cluster, &sent).await?.stop()
}

/// An emptied disk is another bookie: the others have everything (R15, R26), and whoever mounted the wrong one is told.
#[tokio::test(flavor = "multi_thread")]
async fn a_new_disk_behind_an_old_address_is_a_stranger() -> Result<()> {
    let (cluster, sent) = stopped().await?;
    fs::remove_dir_all(cluster.data().join("bookie-1"))?;
    let mut cluster = again(cluster, &sent).await?;
    cluster.await_line(&[
        " WARN ",
        "bookie-1 at ",
        "replaces an earlier bookie",
        "has no cookie",
        "mount it",
    ])?;
    cluster.stop()
}

/// A disk without its cookie that is not empty is refused, and so is one with a damaged cookie: with what was found and what to do, and
/// before anything else is started.
#[tokio::test(flavor = "multi_thread")]
async fn a_disk_without_its_cookie_is_refused() -> Result<()> {
    let (cluster, _sent) = stopped().await?;
    let dir = cluster.data().join("bookie-0");
    let (data, vote) =
        (format!("--data-dir={}", cluster.data().display()), cluster.data().join("meta-0/vote"));
    let before = fs::metadata(&vote)?.modified()?;
    let up = |name: &str, code, says: &[&str]| -> Result<()> {
        for how in ["--restart=always", "--processes"] {
            let done =
                tidemill(&["up", &data, "--listen=127.0.0.1:0", "--http=127.0.0.1:0", how], b"", LIMIT)?;
            let all = says.iter().all(|s| done.stderr.contains(s));
            ensure!(
                done.code == Some(code) && all && done.stderr.contains(&format!("error: {name}: ")),
                "{how}: {done:?}"
            );
        }
        ensure!(fs::metadata(&vote)?.modified()? == before, "the quorum was started");
        Ok(())
    };
    let mut cookie = fs::read(dir.join("cookie"))?;
    // Another bookie's cookie: with it that bookie would take these segments for its own.
    let other = cluster.data().join("bookie-1");
    fs::copy(other.join("cookie"), dir.join("cookie"))?;
    up("bookie-0", 4, &["the data next to it is from disk", "restore the matching cookie", "(CONFLICT)"])?;
    fs::write(dir.join("cookie"), &cookie)?;
    // Segments of two bookies in each other's place: a boot that took them for damaged would write over them.
    let name = segments(&cluster, "bookie-0")?.pop().context("no segment")?;
    let name = name.file_name().context("a name")?.to_owned();
    let (own, foreign, aside) = (dir.join(&name), other.join(&name), cluster.data().join("aside"));
    let swap = || -> Result<()> {
        fs::rename(&own, &aside)?;
        fs::rename(&foreign, &own)?;
        Ok(fs::rename(&aside, &foreign)?)
    };
    swap()?;
    up("bookie-0", 4, &["of another disk or position", "restore the original file", "(CONFLICT)"])?;
    swap()?;
    // A whole disk of another bookie beside the original.
    let kept = cluster.data().join("kept");
    fs::rename(&other, &kept)?;
    copy(&dir, &other)?;
    up("bookie-1", 4, &["that of bookie-0 both belong", "restore the original disk", "(CONFLICT)"])?;
    fs::remove_dir_all(&other)?;
    fs::rename(&kept, &other)?;

    cookie[20] ^= 1;
    fs::write(dir.join("cookie"), cookie)?;
    up("bookie-0", 1, &["cannot decode", "bookie-0/cookie", "restore the file", "(CORRUPT)"])?;
    fs::remove_file(dir.join("cookie"))?;
    up("bookie-0", 4, &["has no cookie but is not empty", "mount the bookie's disk here", "(CONFLICT)"])?;
    let shown = tidemill(&["bookie", "inspect", &format!("--data-dir={}", dir.display())], b"", LIMIT)?;
    ensure!(shown.code != Some(0) && shown.stderr.contains("has no cookie but is not empty"), "{shown:?}");
    Ok(())
}

/// The files of a folder, which has no others below it.
fn copy(from: &Path, to: &Path) -> Result<()> {
    fs::create_dir(to)?;
    for item in fs::read_dir(from)? {
        let item = item?;
        fs::copy(item.path(), to.join(item.file_name()))?;
    }
    Ok(())
}
