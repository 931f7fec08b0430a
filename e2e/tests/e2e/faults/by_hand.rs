//! Roles that a person starts one by one, in the worst order: each says what it waits for, and all of them find each other.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    net::SocketAddr,
    path::PathBuf,
    process::{Child, Stdio},
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};
use rustix::process::{Pid, Signal, kill_process};
use tidemill_e2e::{free, get, program, tidemill};

use super::LIMIT;

/// Processes on one temporary directory; they are killed with it.
struct Roles {
    dir: tempfile::TempDir,
    running: Vec<(String, SocketAddr, Child)>,
}

impl Drop for Roles {
    fn drop(&mut self) {
        for (_, _, child) in &mut self.running {
            // It may have ended by itself.
            drop(child.kill());
            drop(child.wait());
        }
    }
}

impl Roles {
    fn start(&mut self, role: &str, name: &str, keys: &[String]) -> Result<()> {
        let http = free()?;
        let log = File::create(self.dir.path().join(format!("{name}.log")))?;
        let child = program()?
            .arg(role)
            .args([format!("--name={name}"), format!("--http={http}")])
            .args(keys)
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()?;
        self.running.push((name.to_owned(), http, child));
        Ok(())
    }

    fn path(&self, name: &str) -> String {
        self.dir.path().join(name).display().to_string()
    }

    /// Waits until a role's `/readyz` has this status and says this.
    fn says(&self, name: &str, status: u16, text: &str) -> Result<()> {
        let (_, http, _) = self.running.iter().find(|(n, ..)| n == name).context("no such role")?;
        let end = Instant::now() + LIMIT;
        let mut last = None;
        while Instant::now() < end {
            match get(*http, "/readyz") {
                Ok((code, body)) if code == status && body.contains(text) => return Ok(()),
                other => last = other.ok().or(last),
            }
            std::thread::park_timeout(Duration::from_millis(10));
        }
        let log = fs::read_to_string(self.dir.path().join(format!("{name}.log"))).unwrap_or_default();
        bail!("{name} does not say {text:?} but {last:?}\n{log}")
    }

    /// Ends one in order.
    fn stop(&mut self, name: &str) -> Result<()> {
        let at = self.running.iter().position(|(n, ..)| n == name).context("no such role")?;
        let (_, _, mut child) = self.running.remove(at);
        kill_process(Pid::from_child(&child), Signal::TERM)?;
        let status = child.wait()?;
        ensure!(status.success(), "{name} ended with {status}");
        Ok(())
    }
}

#[test]
fn the_order_of_starts_does_not_matter() -> Result<()> {
    let mut roles = Roles { dir: tempfile::tempdir()?, running: Vec::new() };
    let (meta, broker) = (free()?, free()?);
    let at_meta = format!("--meta={meta}");
    let server = format!("--server={broker}");

    roles.start("broker", "broker-0", &[format!("--listen={broker}"), at_meta.clone()])?;
    roles.says("broker-0", 503, "waiting for broker-0/quorum: ")?;
    let bookies = [free()?, free()?, free()?];
    for (i, listen) in bookies.iter().enumerate() {
        let name = format!("bookie-{i}");
        let keys =
            [format!("--listen={listen}"), format!("--data-dirs={}", roles.path(&name)), at_meta.clone()];
        roles.start("bookie", &name, &keys)?;
        roles.says(&name, 503, &format!("waiting for the metadata quorum at {meta}"))?;
    }
    roles.start(
        "meta",
        "meta-0",
        &[format!("--listen={meta}"), format!("--data-dir={}", roles.path("meta-0"))],
    )?;
    roles.says("meta-0", 503, "tidemill cluster init")?;

    let init = ["cluster", "init", &at_meta];
    let id = tidemill(&init, b"", LIMIT)?.ok()?.stdout.trim().to_owned();
    let again = tidemill(&init, b"", LIMIT)?;
    ensure!(again.code == Some(4) && again.stderr.contains(&id), "{again:?}");
    for name in ["meta-0", "bookie-0", "bookie-1", "bookie-2", "broker-0"] {
        roles.says(name, 200, "ok")?;
    }
    tidemill(&["topic", "create", "t", &server], b"", LIMIT)?.ok()?;
    tidemill(&["produce", "t", &server], b"1\n2\n3\n", LIMIT)?.ok()?;
    let read = tidemill(&["consume", "t", "--until-end", &server], b"", LIMIT)?.ok()?.stdout;
    ensure!(read == "1\n2\n3\n", "{read:?}");

    unmounted_disk(&mut roles, bookies[1], &at_meta)?;
    foreign_disks(&mut roles)
}

/// `bookie-1` is started without its disk, and is refused instead of joining as a new bookie.
fn unmounted_disk(roles: &mut Roles, address: SocketAddr, at_meta: &str) -> Result<()> {
    roles.stop("bookie-1")?;
    let (dirs, advertise) =
        (format!("--data-dirs={}", roles.path("unmounted")), format!("--advertise={address}"));
    let bookie = ["bookie", "--name=bookie-1", "--listen=127.0.0.1:0", &advertise, &dirs, at_meta];
    let refused = tidemill(&bookie, b"", LIMIT)?;
    let says = ["Mount its disk", "tidemill admin bookie lost", "(CONFLICT)"];
    ensure!(refused.code == Some(4) && says.iter().all(|s| refused.stderr.contains(s)), "{refused:?}");
    Ok(())
}

/// The disk of a bookie is brought to another cluster, and one has a damaged cookie: each is refused with what was found and
/// what to do, and nothing on it is changed.
fn foreign_disks(roles: &mut Roles) -> Result<()> {
    let other = free()?;
    roles.start(
        "meta",
        "other-0",
        &[format!("--listen={other}"), format!("--data-dir={}", roles.path("other-0"))],
    )?;
    tidemill(&["cluster", "init", &format!("--meta={other}")], b"", LIMIT)?.ok()?;
    roles.stop("bookie-2")?;
    let dir = roles.path("bookie-2");
    let bookie =
        ["bookie", &format!("--data-dirs={dir}"), "--listen=127.0.0.1:0", &format!("--meta={other}")];
    let before = content(&dir)?;
    let foreign = tidemill(&bookie, b"", LIMIT)?;
    let says =
        [&format!("{dir} has the cookie of cluster "), "(WRONG_CLUSTER)", "help: mount this cluster's disks"];
    ensure!(foreign.code == Some(4) && says.iter().all(|s| foreign.stderr.contains(s)), "{foreign:?}");
    ensure!(content(&dir)? == before, "something was written");
    let cookie = fs::read(format!("{dir}/cookie"))?;

    let mut damaged = cookie;
    damaged[30] ^= 1;
    fs::write(format!("{dir}/cookie"), damaged)?;
    let refused = tidemill(&bookie, b"", LIMIT)?;
    let says = ["cannot decode", "restore the file", "(CORRUPT)"];
    ensure!(refused.code == Some(1) && says.iter().all(|s| refused.stderr.contains(s)), "{refused:?}");
    Ok(())
}

/// Every file of a folder.
fn content(dir: &str) -> Result<BTreeMap<PathBuf, Vec<u8>>> {
    let paths = fs::read_dir(dir)?.map(|item| Ok(item?.path()));
    paths.map(|path: Result<PathBuf>| path.and_then(|p| Ok((p.clone(), fs::read(p)?)))).collect()
}
