//! Who runs in a cluster of `tidemill up`, and with which configuration.

use std::net::SocketAddr;

use tidemill_cli_common::error::CliError;

use super::{
    args::{Setting, UpArgs},
    layout::Layout,
    listeners,
};

/// A member to start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Member {
    /// `meta`, `bookie` or `broker`.
    pub(crate) role: &'static str,
    /// Such as `bookie-0`.
    pub(crate) name: String,
    /// Where it listens.
    pub(crate) listen: SocketAddr,
    /// Its HTTP port, when it is a process of its own.
    pub(crate) http: SocketAddr,
    /// Its configuration as key and value, before `--set`.
    pub(crate) keys: Vec<(String, String)>,
}

/// All members in the order in which they are started.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Plan {
    pub(crate) metas: Vec<Member>,
    pub(crate) bookies: Vec<Member>,
    pub(crate) brokers: Vec<Member>,
}

/// Copies of a topic unless it says otherwise.
const COPIES: u8 = 3;
/// Memory budget of a broker of `up`, bytes: a quarter of that of a broker with a machine of its own.
pub(super) const BROKER_MEMORY: u64 = 256 << 20;
/// With its reserve, a new bookie then takes 28 MiB instead of 280.
const FIRST_SEGMENT_BYTES: u64 = 16 << 20;

impl Plan {
    /// Chooses names, ports and configuration.
    pub(crate) fn new(args: &UpArgs, layout: &mut Layout) -> Result<Self, CliError> {
        layout.keep_free([args.listen.port(), args.http.port()]);
        let kafka = listeners::address(args.kafka, "kafka", tidemill_kafka::DEFAULT_PORT, layout)?;
        let others = listeners::keys(args, layout)?;
        let metas = members(layout.metas(args.metas)?, "meta", layout, |layout, name| {
            vec![("data-dir".to_owned(), layout.member_dir(name).display().to_string())]
        })?;
        let meta_list = metas.iter().map(|m| m.listen.to_string()).collect::<Vec<_>>().join(",");
        let bookies = members(args.bookies, "bookie", layout, |layout, name| {
            let mut keys = vec![
                ("data-dirs".to_owned(), layout.member_dir(name).display().to_string()),
                ("meta".to_owned(), meta_list.clone()),
            ];
            // Sizes that the user has chosen hold from the start.
            let is_size = |s: &Setting| ["segment-bytes", "disk-reserve-bytes"].contains(&s.key.as_str());
            if !args.settings().iter().any(is_size) {
                keys.push(("first-segment-bytes".to_owned(), FIRST_SEGMENT_BYTES.to_string()));
            }
            keys
        })?;
        let mirror_source = args.mirror.broker_key(&args.settings())?;
        let mut brokers = members(args.brokers, "broker", layout, |layout, _| {
            let mut keys = vec![("meta".to_owned(), meta_list.clone())];
            keys.push(("memory-bytes".to_owned(), BROKER_MEMORY.to_string()));
            keys.extend(args.bucket.broker_keys());
            keys.extend(mirror_source.clone());
            // Ports change when another program takes them, and a copy of the directory has the same ones.
            let site = std::fs::canonicalize(layout.root()).unwrap_or_else(|_| layout.root().to_owned());
            keys.push(("offload-site".to_owned(), site.display().to_string()));
            if args.secure {
                keys.extend(super::secure_files::Files::of(layout.root()).broker_keys());
            }
            if args.insecure {
                keys.push(("insecure".to_owned(), true.to_string()));
            }
            if !args.passwords_without_tls.is_empty() {
                let listeners = args.passwords_without_tls.join(",");
                keys.push(("auth-passwords-without-tls".to_owned(), listeners));
            }
            if args.http.ip().is_loopback() {
                keys.push(("console".to_owned(), "actions".to_owned()));
            }
            if args.bookies < COPIES {
                keys.push(("max-copies".to_owned(), args.bookies.to_string()));
            }
            keys
        })?;
        if let Some(first) = kafka {
            serve_kafka(&mut brokers, first, args.kafka.is_none(), layout)?;
        }
        if let Some(first) = brokers.first_mut() {
            first.keys.extend(others);
            let chosen = first.listen.port();
            first.listen = args.listen;
            if first.listen.port() == 0 {
                // What it gets is told to clients and looked for by `ready`, so it is chosen here.
                first.listen.set_port(chosen);
            }
        }
        let mut plan = Self { metas, bookies, brokers };
        for member in plan.metas.iter_mut().chain(&mut plan.bookies).chain(&mut plan.brokers) {
            member.finish(&args.settings());
        }
        plan.check_targets(&args.settings())?;
        Ok(plan)
    }

    fn check_targets(&self, set: &[Setting]) -> Result<(), CliError> {
        let members = self.metas.iter().chain(&self.bookies).chain(&self.brokers);
        let names: Vec<&str> = members.map(|m| m.name.as_str()).collect();
        match set.iter().find(|s| s.target.contains('-') && !names.contains(&s.target.as_str())) {
            None => Ok(()),
            Some(unknown) => Err(CliError::usage(
                "invalid --set",
                format!("unknown member {:?}: expected one of {}", unknown.target, names.join(", ")),
            )),
        }
    }

    /// Addresses of the quorum's members.
    pub(crate) fn meta_addresses(&self) -> Vec<String> {
        self.metas.iter().map(|m| m.listen.to_string()).collect()
    }
}

impl Member {
    fn finish(&mut self, set: &[Setting]) {
        self.keys.push(("name".to_owned(), self.name.clone()));
        self.keys.push(("listen".to_owned(), self.listen.to_string()));
        for s in set.iter().filter(|s| s.target == self.role || s.target == self.name) {
            self.keys.retain(|(k, _)| *k != s.key);
            self.keys.push((s.key.clone(), s.value.clone()));
        }
    }

    /// The value of one of its configuration keys.
    pub(crate) fn key(&self, name: &str) -> Option<&str> {
        self.keys.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    /// The command line of its process.
    pub(crate) fn args(&self) -> Vec<String> {
        let mut args = vec![self.role.to_owned(), format!("--http={}", self.http)];
        args.extend(self.keys.iter().map(|(k, v)| format!("--{k}={v}")));
        args
    }
}

/// Gives every broker a Kafka listener, because clients connect to each partition's owner. An `optional` one may fail to bind.
fn serve_kafka(
    brokers: &mut [Member],
    first: SocketAddr,
    optional: bool,
    layout: &mut Layout,
) -> Result<(), CliError> {
    for (i, broker) in brokers.iter_mut().enumerate() {
        let mut listen = first;
        if i > 0 {
            listen.set_port(layout.port(&format!("{}-kafka", broker.name))?);
        }
        let mut keys = vec![
            ("kafka-listen", listen.to_string()),
            ("kafka-auto-create-topics", true.to_string()),
            ("kafka-optional", optional.to_string()),
        ];
        if listen.ip().is_unspecified() {
            keys.push(("kafka-advertise", format!("localhost:{}", listen.port())));
        }
        broker.keys.extend(keys.into_iter().map(|(key, value)| (key.to_owned(), value)));
    }
    Ok(())
}

fn members(
    count: u8,
    role: &'static str,
    layout: &mut Layout,
    keys: impl Fn(&Layout, &str) -> Vec<(String, String)>,
) -> Result<Vec<Member>, CliError> {
    (0..count)
        .map(|i| {
            let name = format!("{role}-{i}");
            let listen = SocketAddr::from(([127, 0, 0, 1], layout.port(&name)?));
            let http = SocketAddr::from(([127, 0, 0, 1], layout.port(&format!("{name}-http"))?));
            Ok(Member { role, keys: keys(layout, &name), name, listen, http })
        })
        .collect()
}
