//! Clusters of `tidemill up --secure`, and clients for them.

use std::{
    io::{Read, Write},
    net::{SocketAddr, TcpStream},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use anyhow::{Context, Result};
use rustls::{
    ClientConfig, ClientConnection, RootCertStore, StreamOwned,
    pki_types::{CertificateDer, pem::PemObject},
};
use tidemill_certs::{Authority, KeyedCertificate};
use tidemill_proto::v1::{self, users_client::UsersClient};
use tidemill_runtime::net::{
    self, Dialer,
    tls::{ClientTls, Pem},
};
use tidemill_types::user::Secret;
use tonic::{Request, transport::Channel};

use crate::{Cluster, Finished, Options, program, run};

/// Only a hang takes this long.
const LIMIT: Duration = Duration::from_secs(60);

/// A running secure cluster. Its Kafka and SQS listeners are on free ports.
#[derive(Debug)]
pub struct SecureCluster {
    /// Its processes.
    pub cluster: Cluster,
    /// The administrator's token.
    pub admin: String,
    /// The first broker's Kafka listener.
    pub kafka: SocketAddr,
    /// The first broker's SQS listener.
    pub sqs: SocketAddr,
}

impl SecureCluster {
    /// Starts one process with one bookie and `brokers` brokers. `set` has values for `--set`.
    ///
    /// # Errors
    /// As [`Cluster::start`].
    pub fn small(brokers: u8, set: &[&str]) -> Result<Self> {
        let set = ["broker.internal-partitions=2"].iter().chain(set).map(|&s| s.to_owned()).collect();
        Self::start(Options { bookies: 1, brokers, processes: false, set, ..Options::default() })
    }

    /// Starts a cluster and waits until it serves.
    ///
    /// # Errors
    /// As [`Cluster::start`].
    pub fn start(options: Options) -> Result<Self> {
        let (kafka, sqs) = (crate::free()?, crate::free()?);
        let cluster = Cluster::with_args(
            options,
            &["--secure", &format!("--kafka={kafka}"), &format!("--sqs={sqs}")],
            &[],
        )?;
        let admin = std::fs::read_to_string(cluster.data().join("admin.token"))?.trim().to_owned();
        Ok(Self { cluster, admin, kafka, sqs })
    }

    /// The file with the CA's certificate.
    #[must_use]
    pub fn ca_file(&self) -> PathBuf {
        self.cluster.data().join("tls/ca.crt")
    }

    /// The CA, which also signs client certificates.
    ///
    /// # Errors
    /// Its files cannot be read.
    pub fn authority(&self) -> Result<Authority> {
        let key = Secret(std::fs::read_to_string(self.cluster.data().join("tls/ca.key"))?);
        Ok(Authority(KeyedCertificate { certificate: std::fs::read_to_string(self.ca_file())?, key }))
    }

    /// The settings of a client that trusts the CA and has no certificate.
    #[must_use]
    pub fn tls(&self) -> ClientTls {
        ClientTls { ca: Some(Pem::File(self.ca_file())), ..ClientTls::default() }
    }

    /// A new TLS connection to the first broker.
    ///
    /// # Errors
    /// It cannot be made.
    pub async fn channel(&self) -> Result<Channel> {
        Ok(Dialer::with_tls(&self.tls())?
            .connect(&net::endpoint(&self.cluster.address().to_string())?)
            .await?)
    }

    /// Creates or replaces a user, with a new credential.
    ///
    /// # Errors
    /// The broker refuses it.
    pub async fn apply_user(&self, user: v1::User) -> Result<v1::ApplyUserResponse> {
        let credential = v1::CredentialAction::Generate.into();
        let request = v1::ApplyUserRequest { user: Some(user), credential, ..Default::default() };
        Ok(UsersClient::new(self.channel().await?)
            .apply_user(with_token(&self.admin, request)?)
            .await?
            .into_inner())
    }

    /// Creates or replaces a user that has only grants. Returns its token.
    ///
    /// # Errors
    /// The broker refuses it.
    pub async fn user(&self, name: &str, grants: &[&str]) -> Result<String> {
        let grants = grants.iter().map(|&grant| grant.to_owned()).collect();
        Ok(self.apply_user(v1::User { name: name.to_owned(), grants, ..Default::default() }).await?.token)
    }

    /// Runs the CLI with `token`.
    ///
    /// # Errors
    /// As [`run`].
    pub fn cli(&self, token: &str, args: &[&str], input: &[u8]) -> Result<Finished> {
        let mut command = program()?;
        command.env("TIDEMILL_SERVER", self.cluster.address().to_string());
        run(
            command.env("TIDEMILL_CA_FILE", self.ca_file()).env("TIDEMILL_TOKEN", token).args(args),
            input,
            LIMIT,
        )
    }
}

/// A gRPC request with a bearer token.
///
/// # Errors
/// The token is not valid in a header.
pub fn with_token<T>(token: &str, message: T) -> Result<Request<T>> {
    let mut request = Request::new(message);
    request.metadata_mut().insert("authorization", format!("Bearer {token}").parse()?);
    Ok(request)
}

/// A blocking TLS connection that trusts the CA in `ca_file`.
///
/// # Errors
/// It cannot be made.
pub fn tls_stream(address: SocketAddr, ca_file: &Path) -> Result<StreamOwned<ClientConnection, TcpStream>> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(ca_file)?)?;
    let config = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_no_client_auth();
    let stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(LIMIT))?;
    stream.set_nodelay(true)?;
    Ok(StreamOwned::new(ClientConnection::new(Arc::new(config), address.ip().into())?, stream))
}

/// The status and the body of an HTTPS GET.
///
/// # Errors
/// There is no complete response.
pub fn https_get(address: SocketAddr, ca_file: &Path, path: &str) -> Result<(u16, String)> {
    let mut stream = tls_stream(address, ca_file)?;
    write!(stream, "GET {path} HTTP/1.0\r\nhost: {address}\r\n\r\n")?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    let (head, body) = response.split_once("\r\n\r\n").context("a response without a body")?;
    Ok((head.split(' ').nth(1).context("a response without a status")?.parse()?, body.to_owned()))
}
