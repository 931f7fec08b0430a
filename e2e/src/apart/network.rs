//! Namespaces on a bridge, made with `ip`(8). Needs root.

use std::{net::Ipv4Addr, path::Path, process::Command};

use anyhow::{Context, Result, bail, ensure};

use super::host;

/// A neighbour that nobody is: frames to it are lost.
const NOBODY: &str = "02:00:00:00:00:01";

/// A bridge with a namespace for each name; dropping it removes all of them.
#[derive(Debug)]
pub(super) struct Network {
    /// Chooses the addresses, and the names on this machine.
    number: u8,
    names: Vec<String>,
}

/// What this process lacks to make one.
pub(super) fn missing() -> Option<String> {
    if !rustix::process::geteuid().is_root() {
        return Some("network namespaces need root".to_owned());
    }
    let probe = format!("tmprobe{}", std::process::id());
    let made = ip(&["netns", "add", &probe]);
    drop(ip(&["netns", "delete", &probe]));
    made.err().map(|e| format!("no network namespaces here: {e:#}"))
}

impl Network {
    pub(super) fn new(names: Vec<String>) -> Result<Self> {
        ensure!(names.len() < 200, "more members than addresses");
        // The bridge of another test has another number: whoever makes it first has it.
        let number = (0..=u8::MAX)
            .map(|n| n.wrapping_add(u8::try_from(std::process::id() % 256).unwrap_or(0)))
            .find(|n| ip(&["link", "add", &bridge(*n), "type", "bridge"]).is_ok())
            .context("no bridge can be made")?;
        let network = Self { number, names };
        ip(&["address", "add", &format!("{}/24", host(number)), "dev", &bridge(number)])?;
        ip(&["link", "set", &bridge(number), "up"])?;
        for name in &network.names {
            let (space, cable) = (network.space(name), network.cable(name)?);
            let address = format!("{}/24", network.address(name)?);
            ip(&["netns", "add", &space])?;
            ip(&["link", "add", &cable, "type", "veth", "peer", "name", "eth0", "netns", &space])?;
            ip(&["link", "set", &cable, "master", &bridge(number), "up"])?;
            ip(&["-n", &space, "address", "add", &address, "dev", "eth0"])?;
            ip(&["-n", &space, "link", "set", "eth0", "up"])?;
            ip(&["-n", &space, "link", "set", "lo", "up"])?;
        }
        Ok(network)
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.names.iter().map(String::as_str)
    }

    fn index(&self, name: &str) -> Result<u8> {
        let at = self.names.iter().position(|n| n == name).with_context(|| format!("no member {name}"))?;
        Ok(u8::try_from(at)?)
    }

    pub(super) fn address(&self, name: &str) -> Result<Ipv4Addr> {
        Ok(Ipv4Addr::new(198, 19, self.number, 10 + self.index(name)?))
    }

    fn space(&self, name: &str) -> String {
        format!("tm{}-{name}", self.number)
    }

    /// The end of its cable at the bridge: a name has at most 15 bytes.
    fn cable(&self, name: &str) -> Result<String> {
        Ok(format!("tm{}c{}", self.number, self.index(name)?))
    }

    /// A program that runs in the namespace of a member.
    pub(super) fn inside(&self, name: &str, program: &Path) -> Result<Command> {
        self.index(name)?;
        let mut command = Command::new("nsenter");
        command.arg(format!("--net=/run/netns/{}", self.space(name))).arg("--").arg(program);
        Ok(command)
    }

    pub(super) fn cut(&self, from: &str, to: &str) -> Result<()> {
        let (space, to) = (self.space(from), self.address(to)?.to_string());
        ip(&["-n", &space, "neigh", "replace", &to, "lladdr", NOBODY, "dev", "eth0", "nud", "permanent"])
    }

    pub(super) fn mend(&self, from: &str, to: &str) -> Result<()> {
        let (space, to) = (self.space(from), self.address(to)?.to_string());
        ip(&["-n", &space, "neigh", "delete", &to, "dev", "eth0"])
    }

    pub(super) fn plug(&self, name: &str, plugged: bool) -> Result<()> {
        ip(&["link", "set", &self.cable(name)?, if plugged { "up" } else { "down" }])
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        for name in &self.names {
            // The kernel removes a namespace's cable in the background, and the next network may need its name at once.
            drop(self.cable(name).and_then(|cable| ip(&["link", "delete", &cable])));
            drop(ip(&["netns", "delete", &self.space(name)]));
        }
        drop(ip(&["link", "delete", &bridge(self.number)]));
    }
}

fn bridge(number: u8) -> String {
    format!("tm{number}")
}

fn ip(args: &[&str]) -> Result<()> {
    let out = Command::new("ip").args(args).output().context("ip(8)")?;
    if out.status.success() {
        return Ok(());
    }
    bail!("ip {}: {}", args.join(" "), String::from_utf8_lossy(&out.stderr).trim())
}
