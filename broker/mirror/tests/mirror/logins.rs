//! Sources that need TLS, a client certificate and SASL.

use std::{
    path::Path,
    sync::Arc,
    time::{Duration, SystemTime},
};

use rustls::{
    RootCertStore, ServerConfig,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
    server::WebPkiClientVerifier,
};
use tidemill_broker_core::{SaslMechanism, SourceConfig, SourceSasl, SourceTls, api::MirrorProblemKind};
use tidemill_certs::Authority;
use tidemill_types::{
    mirror::{MirrorSpec, NameFilter},
    role::Role,
    user::NamePattern,
};
use tokio_rustls::TlsAcceptor;

use crate::{
    harness::{Site, source},
    scripted::{Scripted, USER},
};

/// A server that requires a client certificate, and the client's settings, whose files are in `dir`.
fn mutual_tls(dir: &Path) -> (TlsAcceptor, SourceTls) {
    let expires = SystemTime::now() + Duration::from_secs(3_600);
    let ca = Authority::generate("test", expires).unwrap();
    let server = ca.issue_role(&[Role::Broker], "test.internal", &["127.0.0.1".to_owned()], expires).unwrap();
    let client = ca.issue_client(USER, expires).unwrap();
    let der = |pem: &str| CertificateDer::from_pem_slice(pem.as_bytes()).unwrap();
    let (provider, mut roots) =
        (Arc::new(rustls::crypto::aws_lc_rs::default_provider()), RootCertStore::empty());
    roots.add(der(&ca.0.certificate)).unwrap();
    let verifier =
        WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider.clone()).build().unwrap();
    let key = PrivateKeyDer::from_pem_slice(server.key.0.as_bytes()).unwrap();
    let builder =
        ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions().unwrap();
    let mut config = builder
        .with_client_cert_verifier(verifier)
        .with_single_cert(vec![der(&server.certificate)], key)
        .unwrap();
    // It refuses a client that asks for another protocol, such as HTTP/2.
    config.alpn_protocols = vec![b"kafka".to_vec()];
    let [ca_file, certificate_file, key_file] =
        [("ca.crt", &ca.0.certificate), ("tls.crt", &client.certificate), ("tls.key", &client.key.0)].map(
            |(name, text)| {
                std::fs::write(dir.join(name), text).unwrap();
                Some(dir.join(name))
            },
        );
    (
        TlsAcceptor::from(Arc::new(config)),
        SourceTls { ca_file, certificate_file, key_file, ..SourceTls::default() },
    )
}

#[test]
fn every_mechanism_logs_in_with_what_its_file_contains_now() {
    use SaslMechanism::{OauthBearer, Plain, ScramSha256, ScramSha512};
    let (dir, mechanisms) = (tempfile::tempdir().unwrap(), [Plain, OauthBearer, ScramSha256, ScramSha512]);
    let (acceptor, tls) = mutual_tls(dir.path());
    let names = mechanisms.map(SaslMechanism::name);
    let kafka = Scripted::start(&names, Some(acceptor));
    kafka.script().secret = Some("right".to_owned());
    let file = dir.path().join("secret");
    let sources = mechanisms.map(|mechanism| {
        let has_user = mechanism != OauthBearer;
        let sasl = SourceSasl {
            username: has_user.then(|| USER.to_owned()),
            password_file: has_user.then(|| file.clone()),
            token_file: (!has_user).then(|| file.clone()),
            ..SourceSasl::new(mechanism)
        };
        SourceConfig { tls: Some(tls.clone()), sasl: Some(sasl), ..source(mechanism.name(), kafka.address) }
    });
    let cluster = Site::new().start(sources.to_vec());

    for name in names {
        let topics = NameFilter { include: vec![NamePattern::parse(name)], exclude: Vec::new() };
        cluster.apply(MirrorSpec { topics, ..MirrorSpec::of_everything(name) });
        if name == Plain.name() {
            cluster.problem(MirrorProblemKind::SourceUnreachable, "cannot read");
            std::fs::write(&file, "wrong\n").unwrap();
            cluster.problem(MirrorProblemKind::SourceUnreachable, "SASL_AUTHENTICATION_FAILED");
            std::fs::write(&file, "right\n").unwrap();
        }
        cluster.caught_up(name, &[2]);
        cluster.delete_mirror();
    }
}
