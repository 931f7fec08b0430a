//! Hosts in network namespaces, with a delay between them.
//!
//! The namespaces have no names and no link to the machine's own network. The kernel removes each with its last process, so a failure
//! leaves nothing behind.

use std::{
    env,
    ffi::OsStr,
    fs,
    net::{Ipv4Addr, SocketAddr, TcpStream},
    os::unix::process::parent_id,
    path::Path,
    process::Command,
    time::{Duration, Instant},
};

use anyhow::{Context, ensure};

use super::{
    helper::{self, Helper},
    process,
};
use crate::{args::Args, outcome::median};

/// No server of the benchmark listens here.
const CLOSED_PORT: u16 = 9;
/// Linux sends smaller packets the longer a round trip takes, and each packet costs the relay CPU. The highest value turns that off.
/// Every network namespace has its own value.
const TSO_RTT_LOG: &str = "/proc/sys/net/ipv4/tcp_tso_rtt_log";

/// Whether the kernel has `net.ipv4.tcp_tso_rtt_log`, which a [`Network`] sets on each of its hosts.
pub(crate) fn has_tso_rtt_log() -> bool {
    Path::new(TSO_RTT_LOG).exists()
}

/// Where a server runs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Host {
    pub(crate) address: Ipv4Addr,
    /// A process in its network namespace, unless that is the benchmark's own.
    holder: Option<u32>,
}

impl Host {
    pub(crate) const LOOPBACK: Self = Self { address: Ipv4Addr::LOCALHOST, holder: None };

    /// A command that runs on this host. The program keeps the process ID of the command.
    pub(crate) fn command(self, program: impl AsRef<OsStr>) -> Command {
        let Some(pid) = self.holder else { return Command::new(program) };
        let mut command = Command::new("nsenter");
        command.arg(format!("--net=/proc/{pid}/ns/net")).arg("--").arg(program);
        command
    }

    pub(crate) fn at(self, port: u16) -> SocketAddr {
        SocketAddr::from((self.address, port))
    }

    fn ip(self, arguments: &str) -> anyhow::Result<()> {
        let mut ip = self.command("ip");
        ip.args(arguments.split(' '));
        process::done(ip).map(drop).with_context(|| format!("ip {arguments}"))
    }
}

/// Runs this program again in a new network namespace, with the same arguments and `--isolated SECTION`.
pub(crate) fn run_isolated(section: &str) -> anyhow::Result<()> {
    let mut command = Command::new("unshare");
    command.args(["--net", "--"]).arg(env::current_exe()?).args(env::args_os().skip(1));
    let status = command.args(["--isolated", section]).status().context("cannot start unshare")?;
    ensure!(status.success(), "the run in a network namespace, which needs root, ended with {status}");
    Ok(())
}

/// The benchmark's own namespace and `N` others. Every packet between two of them passes through `peers/delay.py`.
pub(crate) struct Network<const N: usize> {
    pub(crate) others: [Host; N],
    /// Declared before the holders, so that it exits before its devices vanish.
    relay: Helper,
    _holders: Vec<Helper>,
}

impl<const N: usize> Network<N> {
    /// `delay` applies in each direction. Fails outside of [`run_isolated`].
    pub(crate) fn new(args: &Args, delay: Duration) -> anyhow::Result<Self> {
        let namespace = |pid: u32| fs::read_link(format!("/proc/{pid}/ns/net"));
        ensure!(
            namespace(std::process::id())? != namespace(parent_id())?,
            "the benchmark changes interfaces only in a network namespace of its own"
        );
        let mut relay = Command::new("python3");
        relay.arg(args.clients.join("delay.py")).args([(N + 1).to_string(), delay.as_micros().to_string()]);
        let (mut holders, relay) = (Vec::new(), Helper::start(relay)?);
        let own = connect(1, None)?;
        let mut others = [own; N];
        for (host, number) in others.iter_mut().zip(2..) {
            let mut holder = Command::new("unshare");
            holder.arg("--net").args(helper::WAIT);
            let holder = Helper::start(holder)?;
            *host = connect(number, Some(holder.pid()))?;
            holders.push(holder);
        }
        Ok(Self { others, relay, _holders: holders })
    }

    /// The median time in which another host rejects a TCP connection, which is one round trip.
    pub(crate) fn round_trip(&self) -> anyhow::Result<Duration> {
        let closed = self.others.first().context("no other host")?.at(CLOSED_PORT);
        let mut seconds = Vec::new();
        for _ in 0..21 {
            let begin = Instant::now();
            let result = TcpStream::connect_timeout(&closed, Duration::from_secs(5));
            seconds.push(begin.elapsed().as_secs_f64());
            let is_refused =
                result.as_ref().is_err_and(|e| e.kind() == std::io::ErrorKind::ConnectionRefused);
            ensure!(is_refused, "expected {closed} to refuse a connection, but got {result:?}");
        }
        Ok(Duration::from_secs_f64(median(seconds).context("no round trip")?))
    }

    /// What delaying packets has taken so far.
    pub(crate) fn relay_work(&self) -> anyhow::Result<RelayWork> {
        let pid = self.relay.pid();
        let file = format!("/proc/{pid}/schedstat");
        let schedstat = fs::read_to_string(&file).with_context(|| format!("cannot read {file}"))?;
        let waiting_ns: f64 =
            schedstat.split(' ').nth(1).with_context(|| format!("cannot parse {file}"))?.parse()?;
        Ok(RelayWork {
            cpu_seconds: process::cpu(pid),
            waiting_seconds: waiting_ns / 1e9,
            // It forwards each packet with one write.
            packets: process::field(&format!("/proc/{pid}/io"), "syscw:"),
        })
    }
}

/// The totals of the process that delays the packets.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RelayWork {
    pub(crate) cpu_seconds: f64,
    /// The time in which it had work, but no core.
    pub(crate) waiting_seconds: f64,
    /// A packet has up to 64 KiB.
    pub(crate) packets: f64,
}

impl RelayWork {
    pub(crate) fn since(self, before: Self) -> Self {
        Self {
            cpu_seconds: self.cpu_seconds - before.cpu_seconds,
            waiting_seconds: self.waiting_seconds - before.waiting_seconds,
            packets: self.packets - before.packets,
        }
    }
}

/// Gives a namespace the relay's device with this number, and an address from the range for benchmarks (RFC 2544).
fn connect(number: u8, holder: Option<u32>) -> anyhow::Result<Host> {
    let host = Host { address: Ipv4Addr::new(198, 19, 0, number), holder };
    if let Some(pid) = holder {
        Host::LOOPBACK.ip(&format!("link set host{number} netns {pid}"))?;
    }
    host.ip("link set lo up")?;
    host.ip(&format!("address add {}/24 dev host{number}", host.address))?;
    // The default queue of 500 packets would drop some while the relay waits for a core.
    host.ip(&format!("link set host{number} txqueuelen 20000 up"))?;
    if has_tso_rtt_log() {
        let mut set = host.command("sh");
        set.arg("-c").arg(format!("echo 31 >{TSO_RTT_LOG}"));
        process::done(set).context("cannot set net.ipv4.tcp_tso_rtt_log")?;
    }
    Ok(host)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
    fn no_network_is_created_in_a_shared_namespace() {
        // Without the relay's file, nothing could be created even if the check were missing.
        let args = Args::of(&["--page", "--clients", "/nonexistent"]);
        let error = Network::<1>::new(&args, Duration::ZERO).err().unwrap();
        assert!(error.to_string().contains("a network namespace of its own"), "{error}");
    }
}
