//! `up --secure`: a CA, one certificate for all members and the administrator's token, in the data directory.

use std::{
    fs::{self, OpenOptions},
    io::{self, Write},
    net::IpAddr,
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use tidemill_certs::{Authority, KeyedCertificate};
use tidemill_runtime::net::tls::Mode;
use tidemill_types::{
    ErrorCode,
    role::{DEFAULT_TRUST_DOMAIN, Role},
    user::Secret,
};

use super::plan::Plan;
use crate::{
    args::UpArgs,
    error::CliError,
    output,
    tls::{ListenerCertificate, RoleCertificate},
};

const YEAR: Duration = Duration::from_secs(365 * 24 * 3_600);
const PRIVATE: u32 = 0o600;
const PUBLIC: u32 = 0o644;

/// The files of a secure cluster.
pub(super) struct Files {
    tls: PathBuf,
    ca: PathBuf,
    token: PathBuf,
}

impl Files {
    pub(super) fn of(root: &Path) -> Self {
        Self { tls: root.join("tls"), ca: root.join("tls/ca.crt"), token: root.join("admin.token") }
    }

    /// The configuration of brokers.
    pub(super) fn broker_keys(&self) -> [(String, String); 2] {
        [("auth", "required".to_owned()), ("auth-admin-token-file", self.token.display().to_string())]
            .map(|(key, value)| (key.to_owned(), value))
    }

    /// The flags of members that are processes of their own.
    pub(super) fn member_flags(&self) -> [String; 3] {
        [
            format!("--tls-dir={}", self.tls.display()),
            format!("--tls-client-ca-file={}", self.ca.display()),
            "--http-tls=required".to_owned(),
        ]
    }

    /// Creates what is missing, issues a new certificate, and makes this process use it.
    pub(super) fn install(&self, args: &UpArgs, plan: &Plan) -> Result<(), CliError> {
        self.create(&hosts(args, plan)).map_err(|e| {
            CliError::new("create the certificates", format!("{e:#}"), ErrorCode::BadDirectory)
        })?;
        let role = RoleCertificate {
            tls_dir: Some(self.tls.clone()),
            tls_domain: DEFAULT_TRUST_DOMAIN.to_owned(),
            internal_tls: Mode::Required,
        };
        role.install()?;
        let tls_client_ca_file = Some(self.ca.clone());
        ListenerCertificate { tls_public_dir: None, tls_client_ca_file, http_tls: Mode::Required }
            .install(&role)
    }

    fn create(&self, hosts: &[String]) -> anyhow::Result<()> {
        let (now, key_file) = (SystemTime::now(), self.tls.join("ca.key"));
        fs::create_dir_all(&self.tls).map_err(at(&self.tls))?;
        // The CA's certificate is written last, so an interrupted first start begins again.
        if !self.ca.exists() {
            let Authority(ca) = Authority::generate("tidemill local CA", now + 10 * YEAR)?;
            write(&key_file, &ca.key.0, PRIVATE)?;
            write(&self.ca, &ca.certificate, PUBLIC)?;
        }
        let read = |path: &Path| fs::read_to_string(path).map_err(at(path));
        let ca = Authority(KeyedCertificate { certificate: read(&self.ca)?, key: Secret(read(&key_file)?) });
        let own = ca
            .issue_role(&Role::ALL, DEFAULT_TRUST_DOMAIN, hosts, now + YEAR)
            .map_err(|e| anyhow::anyhow!("{e}; remove {} to get a new CA", self.tls.display()))?;
        write(&self.tls.join("tls.key"), &own.key.0, PRIVATE)?;
        write(&self.tls.join("tls.crt"), &own.certificate, PUBLIC)?;
        if !self.token.exists() {
            write(&self.token, &format!("{}\n", tidemill_auth::credential::generate_token()?.0), PRIVATE)?;
        }
        Ok(())
    }

    /// Prints how to connect to a secure cluster.
    pub(super) fn announce(&self, args: &UpArgs) {
        let quote = |path: &Path| format!("'{}'", path.display().to_string().replace('\'', r"'\''"));
        let (ca, token) = (quote(&self.ca), quote(&self.token));
        if args.secure {
            output::note(&format!(
                "to connect: export TIDEMILL_CA_FILE={ca} TIDEMILL_TOKEN=\"$(cat {token})\""
            ));
        }
    }

    /// Warns if the cluster is open although it is reachable from other machines, or was secure before.
    pub(super) fn warn_if_open(&self, args: &UpArgs, plan: &Plan) {
        if args.secure {
            return;
        }
        if let Some(ip) = listen_ips(args, plan).find(|ip| !ip.is_loopback()) {
            output::note(&format!(
                "warning: listening on {ip} without --secure: anybody who can connect can read and delete all data"
            ));
        } else if self.token.exists() {
            output::note("warning: this cluster ran with --secure before; now it checks no credentials");
        }
    }
}

fn listen_ips<'a>(args: &UpArgs, plan: &'a Plan) -> impl Iterator<Item = IpAddr> + use<'a> {
    let keys = plan.brokers.iter().flat_map(|broker| &broker.keys).filter(|(key, _)| key.ends_with("listen"));
    let addresses = keys.filter_map(|(_, value)| value.parse::<std::net::SocketAddr>().ok());
    addresses.chain([args.http]).map(|address| address.ip())
}

/// Every name and address at which clients reach the cluster.
fn hosts(args: &UpArgs, plan: &Plan) -> Vec<String> {
    let keys =
        plan.brokers.iter().flat_map(|broker| &broker.keys).filter(|(key, _)| key.ends_with("advertise"));
    let advertised =
        keys.filter_map(|(_, value)| Some(value.rsplit_once(':')?.0.trim_matches(['[', ']']).to_owned()));
    let bound = listen_ips(args, plan).filter(|ip| !ip.is_unspecified()).map(|ip| ip.to_string());
    let mut hosts: Vec<String> = ["localhost", "127.0.0.1", "::1"]
        .map(str::to_owned)
        .into_iter()
        .chain(bound)
        .chain(advertised)
        .collect();
    hosts.sort();
    hosts.dedup();
    hosts
}

fn at(path: &Path) -> impl FnOnce(io::Error) -> anyhow::Error {
    move |error| anyhow::anyhow!("{}: {error}", path.display())
}

/// Replaces a file atomically. It never exists with wider permissions than `mode`.
fn write(path: &Path, text: &str, mode: u32) -> anyhow::Result<()> {
    let temporary = path.with_added_extension("new");
    let replace = || {
        if temporary.exists() {
            fs::remove_file(&temporary)?;
        }
        let mut file = OpenOptions::new().write(true).create_new(true).mode(mode).open(&temporary)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        fs::rename(&temporary, path)
    };
    replace().map_err(at(path))
}
