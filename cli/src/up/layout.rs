//! The data directory of `tidemill up`.
//!
//! | path | content |
//! | --- | --- |
//! | `LOCK` | held while a cluster runs on the directory |
//! | `up.json` | number of members and their ports, so that a restart finds the same ones |
//! | `meta-N/`, `bookie-N/` | the data of each member |
//! | `logs/NAME.log`, `pids/NAME.pid` | with `--processes`; a member holds a lock on its log as long as it lives |

use std::{
    collections::{BTreeMap, HashSet},
    fs::{self, File},
    io::Write,
    net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket},
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use rustix::fs::{FlockOperation, flock};
use serde::{Deserialize, Serialize};
use tidemill_cli_common::error::CliError;
use tidemill_types::ErrorCode;

/// A process that was killed holds its locks until the kernel has taken it down, which is seconds with much memory on a busy machine.
pub(crate) const GRACE: Duration = Duration::from_secs(5);
/// Between two looks whether it has gone.
const LOOK: Duration = Duration::from_millis(20);

/// What `up.json` holds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct State {
    /// Format version, 1.
    pub(crate) version: u32,
    /// Loopback port of each member by name.
    pub(crate) ports: BTreeMap<String, u16>,
    /// The cluster was initialised: its quorum must not be empty any more.
    pub(crate) initialised: bool,
}

/// The opened, locked directory.
#[derive(Debug)]
pub(crate) struct Layout {
    root: PathBuf,
    pub(crate) state: State,
    /// What `up.json` holds, when there is one.
    saved: Option<State>,
    /// Ports that the user gave to others than the members.
    given: Vec<u16>,
    /// See [`claim`].
    claims: Vec<UdpSocket>,
    _lock: File,
}

impl Layout {
    /// Creates or opens `root` and takes its lock. A process that holds it may be ending: `waits` is called once, and it gets `grace`.
    pub(crate) async fn open(root: &Path, grace: Duration, waits: impl FnOnce()) -> Result<Self, CliError> {
        let what = format!("data directory {}", root.display());
        let fail = |e: std::io::Error| {
            CliError::new(&what, e.to_string(), ErrorCode::BadDirectory)
                .help("choose a writable directory with --data-dir")
        };
        fs::create_dir_all(root).map_err(fail)?;
        let lock =
            File::options().create(true).write(true).truncate(false).open(root.join("LOCK")).map_err(fail)?;
        let end = Instant::now() + grace;
        let mut waits = Some(waits);
        while flock(&lock, FlockOperation::NonBlockingLockExclusive).is_err() {
            if Instant::now() >= end {
                return Err(CliError::new(
                    &what,
                    "another process is running a cluster in it",
                    ErrorCode::Conflict,
                )
                .help("stop that process, or choose another directory with --data-dir"));
            }
            if let Some(waits) = waits.take() {
                waits();
            }
            tokio::time::sleep(LOOK).await;
        }
        let file = root.join("up.json");
        let invalid = |why: String| CliError::usage(file.display().to_string(), why);
        let saved = match fs::read_to_string(&file) {
            Ok(text) => Some(serde_json::from_str::<State>(&text).map_err(|e| invalid(e.to_string()))?),
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => None,
            Err(e) => return Err(fail(e)),
        };
        let state = saved.clone().unwrap_or_else(|| State { version: 1, ..State::default() });
        if state.version != 1 {
            return Err(invalid(format!("unsupported version {}: expected 1", state.version)));
        }
        Ok(Self { root: root.to_owned(), state, saved, given: Vec::new(), claims: Vec::new(), _lock: lock })
    }

    /// The directory.
    pub(crate) fn root(&self) -> &Path {
        &self.root
    }

    /// How many members of the quorum run: as many as were asked for, else as many as it has.
    pub(crate) fn metas(&self, wanted: Option<u8>) -> Result<u8, CliError> {
        let ports = &self.state.ports;
        let known = (0..u8::MAX).take_while(|i| ports.contains_key(&format!("meta-{i}")));
        let has = if self.state.initialised { known.map(|i| i + 1).last().unwrap_or(0) } else { 0 };
        match wanted {
            None => Ok(has.max(1)),
            // The rest would be no majority, and would wait for ever.
            Some(wanted) if wanted < has => Err(CliError::new(
                format!("data directory {}", self.root.display()),
                format!("its quorum has {has} members, but --metas {wanted} would start fewer"),
                ErrorCode::Conflict,
            )
            .help(format!("start it with --metas {has}, or without --metas"))),
            Some(wanted) => Ok(wanted),
        }
    }

    /// The data directory of a member.
    pub(crate) fn member_dir(&self, name: &str) -> PathBuf {
        self.root.join(name)
    }

    /// The log of a member that is a process of its own.
    pub(crate) fn log_file(root: &Path, name: &str) -> PathBuf {
        root.join("logs").join(format!("{name}.log"))
    }

    /// Whether no process of an earlier run under this name is left. Members inside of a process ended with the one that held
    /// `LOCK`; each of the others has held the lock of its log through its standard output since before it ran.
    pub(crate) fn is_gone(&self, name: &str) -> bool {
        match File::options().append(true).open(Self::log_file(&self.root, name)) {
            Ok(log) => flock(&log, FlockOperation::NonBlockingLockExclusive).is_ok(),
            Err(e) => e.kind() == std::io::ErrorKind::NotFound,
        }
    }

    /// No member gets these ports.
    pub(crate) fn keep_free(&mut self, ports: impl IntoIterator<Item = u16>) {
        self.given.extend(ports);
    }

    /// Reserves a loopback port for this cluster, unless it is in use or another cluster has reserved it.
    pub(crate) fn claim_if_free(&mut self, port: u16) -> bool {
        let is_unassigned = !self.given.contains(&port);
        self.keep_free([port]);
        let claim =
            claim(port).filter(|_| is_unassigned && TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok());
        claim.map(|claim| self.claims.push(claim)).is_some()
    }

    /// The member's port: the one of the last run while nobody else took it, else a free one. None of the others has it: they do not
    /// listen yet, so a look at the port alone would not show that.
    pub(crate) fn port(&mut self, name: &str) -> Result<u16, CliError> {
        let others = self.state.ports.iter().filter(|(other, _)| *other != name).map(|(_, port)| *port);
        let taken: HashSet<u16> = others.chain(self.given.iter().copied()).collect();
        if let Some(&port) = self.state.ports.get(name)
            && !taken.contains(&port)
            && TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok()
        {
            // The run before may not have let go of it yet; that is no reason to move.
            self.claims.extend(claim(port));
            return Ok(port);
        }
        let (port, claim) = free_port(&taken)?;
        self.claims.push(claim);
        self.state.ports.insert(name.to_owned(), port);
        Ok(port)
    }

    /// Stores `up.json` when it changed: temporary file, sync, rename, sync of the directory. A busy disk takes seconds for each sync.
    pub(crate) fn save(&mut self) -> Result<(), CliError> {
        if self.saved.as_ref() == Some(&self.state) {
            return Ok(());
        }
        let write = || -> std::io::Result<()> {
            let temp = self.root.join("up.json.tmp");
            let mut f = File::create(&temp)?;
            f.write_all(&serde_json::to_vec_pretty(&self.state)?)?;
            f.sync_all()?;
            fs::rename(&temp, self.root.join("up.json"))?;
            File::open(&self.root)?.sync_all()
        };
        write().map_err(|e| CliError::internal(self.root.join("up.json").display().to_string(), e))?;
        self.saved = Some(self.state.clone());
        Ok(())
    }
}

/// Where the ports of outgoing connections begin on Linux when nobody changed it.
const EPHEMERAL_FROM: u16 = 32_768;
/// Lowest port that is given to a member.
const LOWEST_PORT: u16 = 20_000;
const PORT_TRIES: usize = 64;

/// Keeps other clusters on this machine from choosing a port while its member does not listen: before its start, and while it is down.
/// The UDP port of the same number serves as the lock, since it needs no shared directory and ends with the process.
fn claim(port: u16) -> Option<UdpSocket> {
    UdpSocket::bind((Ipv4Addr::LOCALHOST, port)).ok()
}

/// A port that nobody listens on, below those that outgoing connections get: between this look and the member's own `bind`, and while a
/// member is down, no connection can take it.
fn free_port(taken: &HashSet<u16>) -> Result<(u16, UdpSocket), CliError> {
    let range = fs::read_to_string("/proc/sys/net/ipv4/ip_local_port_range").unwrap_or_default();
    let from = range.split_whitespace().next().and_then(|n| n.parse().ok()).unwrap_or(EPHEMERAL_FROM);
    let width = from.saturating_sub(LOWEST_PORT);
    for _ in 0..if width == 0 { 0 } else { PORT_TRIES } {
        let random = uuid::Uuid::new_v4().as_u64_pair().1 % u64::from(width);
        let port = LOWEST_PORT + u16::try_from(random).unwrap_or(0);
        if !taken.contains(&port)
            && let Some(claim) = claim(port)
            && TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok()
        {
            return Ok((port, claim));
        }
    }
    // A machine with another range, or a very busy one: what the system gives.
    let fail = |e: std::io::Error| CliError::internal("loopback port", e);
    // Held until one is found, so that none comes twice.
    let mut held = Vec::new();
    loop {
        let listener = TcpListener::bind(SocketAddr::from((Ipv4Addr::LOCALHOST, 0))).map_err(fail)?;
        let port = listener.local_addr().map_err(fail)?.port();
        if !taken.contains(&port)
            && let Some(claim) = claim(port)
        {
            return Ok((port, claim));
        }
        held.push(listener);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tidemill_cli_common::error::Exit;

    async fn open(root: &Path) -> Result<Layout, CliError> {
        Layout::open(root, Duration::ZERO, || {}).await
    }

    #[tokio::test]
    async fn one_process_a_directory_and_the_ports_stay() {
        let dir = tempfile::tempdir().unwrap();
        let mut first = open(dir.path()).await.unwrap();
        let port = first.port("bookie-0").unwrap();
        first.save().unwrap();
        let e = open(dir.path()).await.unwrap_err();
        assert_eq!(e.exit, Exit::Conflict);
        drop(first);
        let mut again = open(dir.path()).await.unwrap();
        assert_eq!(again.port("bookie-0").unwrap(), port);
        let file = dir.path().join("up.json");
        fs::remove_file(&file).unwrap();
        again.save().unwrap();
        assert!(!file.exists(), "written though nothing changed");
        again.state.initialised = true;
        again.save().unwrap();
        assert!(file.exists());
    }

    #[tokio::test]
    async fn no_two_members_get_the_same_port() {
        let dir = tempfile::tempdir().unwrap();
        let mut layout = open(dir.path()).await.unwrap();
        // Nor those of two clusters that start together.
        let other_dir = tempfile::tempdir().unwrap();
        let mut other = open(other_dir.path()).await.unwrap();
        let of_both = |n| [&mut layout, &mut other].map(|l| l.port(&format!("m-{n}")).unwrap());
        assert_eq!((0..300).flat_map(of_both).collect::<HashSet<u16>>().len(), 600);
        // Nor one that the user gave away, nor one that an older directory has twice.
        let port = layout.port("m-0").unwrap();
        layout.state.ports.insert("m-1".to_owned(), port);
        assert_ne!(layout.port("m-1").unwrap(), port);
        layout.keep_free([port]);
        assert_ne!(layout.port("m-0").unwrap(), port);
    }

    #[tokio::test]
    async fn a_port_that_is_bound_or_reserved_cannot_be_claimed() {
        let dirs = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
        let (mut layout, mut other) =
            (open(dirs[0].path()).await.unwrap(), open(dirs[1].path()).await.unwrap());
        let bound = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        assert!(!layout.claim_if_free(bound.local_addr().unwrap().port()));
        assert!(!layout.claim_if_free(other.port("m-0").unwrap()));
    }

    #[tokio::test]
    async fn a_process_that_is_ending_is_waited_for() {
        let dir = tempfile::tempdir().unwrap();
        let first = open(dir.path()).await.unwrap();
        let path = dir.path().to_owned();
        let (tell, told) = tokio::sync::oneshot::channel();
        let second = tokio::spawn(async move {
            Layout::open(&path, Duration::from_secs(3_600), || tell.send(()).unwrap()).await.map(drop)
        });
        told.await.unwrap();
        assert!(!second.is_finished(), "the directory is in use");
        drop(first);
        second.await.unwrap().unwrap();
    }

    #[tokio::test]
    async fn a_directory_keeps_the_size_of_its_quorum() {
        let dir = tempfile::tempdir().unwrap();
        let mut layout = open(dir.path()).await.unwrap();
        assert_eq!((layout.metas(None).unwrap(), layout.metas(Some(5)).unwrap()), (1, 5));
        for i in 0..3 {
            layout.port(&format!("meta-{i}")).unwrap();
            layout.port(&format!("meta-{i}-http")).unwrap();
        }
        assert_eq!(layout.metas(Some(1)).unwrap(), 1, "no quorum was made");
        layout.state.initialised = true;
        assert_eq!((layout.metas(None).unwrap(), layout.metas(Some(5)).unwrap()), (3, 5));
        let e = layout.metas(Some(1)).unwrap_err();
        assert_eq!(e.exit, Exit::Conflict);
        assert!(e.help.unwrap().contains("--metas 3"));
    }

    #[tokio::test]
    async fn a_state_of_another_version_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("up.json"), "{\"version\":2,\"ports\":{},\"initialised\":false}").unwrap();
        assert_eq!(open(dir.path()).await.unwrap_err().exit, Exit::Usage);
    }
}
