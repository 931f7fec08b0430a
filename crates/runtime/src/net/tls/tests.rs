use std::{
    net::SocketAddr,
    path::Path,
    sync::Arc,
    time::{Duration, SystemTime},
};

use futures::StreamExt;
use tempfile::TempDir;
use tidemill_certs::{Authority, KeyedCertificate};
use tidemill_types::role::Role;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::*;
use crate::net::{Dialer, bind};

const DOMAIN: &str = "test.internal";

fn later() -> SystemTime {
    SystemTime::now() + Duration::from_secs(3_600)
}

fn authority() -> Authority {
    Authority::generate("test", later()).unwrap()
}

fn issue(ca: &Authority, role: Role) -> KeyedCertificate {
    ca.issue_role(&[role], DOMAIN, &["127.0.0.1".to_owned()], later()).unwrap()
}

fn write(dir: &Path, trusted: &str, own: &KeyedCertificate) {
    for (name, text) in [("ca.crt", trusted), ("tls.crt", &own.certificate), ("tls.key", &own.key.0)] {
        std::fs::write(dir.join(name), text).unwrap();
    }
}

/// Answers each connection's first byte with what it knows of the peer.
async fn serve(ca: &Authority, role: Role, protocol: Protocol, mode: Mode) -> (SocketAddr, TempDir) {
    let dir = TempDir::new().unwrap();
    write(dir.path(), &ca.0.certificate, &issue(ca, role));
    let tls = ServerTls::load(dir.path(), None, Some(&dir.path().join("ca.crt")), DOMAIN, mode).unwrap();
    (listen(tls, protocol).await, dir)
}

async fn listen(tls: ServerTls, protocol: Protocol) -> SocketAddr {
    let listener = bind("test", "127.0.0.1:0".parse().unwrap()).await.unwrap();
    let address = listener.local_addr();
    let mut incoming = listener.with_acceptor(Arc::new(tls).acceptor(protocol)).incoming();
    tokio::spawn(async move {
        while let Some(Ok(mut socket)) = incoming.next().await {
            if socket.read(&mut [0; 4_096]).await.is_ok() {
                let peer = format!("{:?}", socket.peer());
                socket.write_all(peer.as_bytes()).await.unwrap();
                socket.shutdown().await.ok();
            }
        }
    });
    address
}

async fn ask(dialer: &Dialer, address: SocketAddr) -> Result<String, String> {
    let exchange = async {
        let mut io = dialer.open(&format!("http://{address}").parse().unwrap()).await?;
        io.write_all(b"?").await?;
        io.flush().await?;
        let mut peer = String::new();
        io.read_to_string(&mut peer).await?;
        if peer.is_empty() { Err(std::io::Error::other("closed")) } else { Ok(peer) }
    };
    exchange.await.map_err(|e| e.to_string())
}

fn settings(ca: &Authority, own: Option<&KeyedCertificate>) -> ClientTls {
    let certificate = own.map(|c| (Pem::Text(c.certificate.clone()), Pem::Text(c.key.0.clone())));
    ClientTls { ca: Some(Pem::Text(ca.0.certificate.clone())), certificate, server_name: None }
}

fn as_role(ca: &Authority, own: &KeyedCertificate, to: Role, mode: Mode) -> Dialer {
    RoleTls::new(&settings(ca, Some(own)), DOMAIN, mode).unwrap().dialer(to)
}

#[tokio::test]
async fn an_internal_port_accepts_only_roles_of_its_own_cluster() {
    let ca = authority();
    let (address, _dir) = serve(&ca, Role::Bookie, Protocol::Internal, Mode::Required).await;
    let dial = |own: &KeyedCertificate| as_role(&ca, own, Role::Bookie, Mode::Required);
    assert_eq!(ask(&dial(&issue(&ca, Role::Broker)), address).await.unwrap(), "Internal([Broker])");
    for refused in [
        dial(&ca.issue_client(&Role::Broker.dns_name(DOMAIN), later()).unwrap()),
        dial(&ca.issue_role(&[], DOMAIN, &[format!("*.{DOMAIN}")], later()).unwrap()),
        dial(&ca.issue_role(&[Role::Broker], "other.internal", &[], later()).unwrap()),
        dial(
            &ca.issue_role(&[Role::Broker], DOMAIN, &[], SystemTime::now() - Duration::from_secs(9)).unwrap(),
        ),
        dial(&issue(&authority(), Role::Broker)),
        Dialer::with_tls(&settings(&ca, None)).unwrap(),
        Dialer::default(),
    ] {
        assert!(ask(&refused, address).await.is_err());
    }
}

#[tokio::test]
async fn a_server_must_have_the_expected_name_and_ca() {
    let ca = authority();
    let (address, _dir) = serve(&ca, Role::Bookie, Protocol::Internal, Mode::Optional).await;
    let own = issue(&ca, Role::Broker);
    let error = ask(&as_role(&ca, &own, Role::Meta, Mode::Optional), address).await.unwrap_err();
    assert!(error.contains("not valid for name \"meta.test.internal\""), "{error}");
    let error = ask(&as_role(&authority(), &own, Role::Bookie, Mode::Optional), address).await.unwrap_err();
    assert!(error.contains("not signed by a trusted CA"), "{error}");
}

#[tokio::test]
async fn a_certificate_without_an_alternative_name_has_to_be_reissued() {
    let (ca, dir, public) = (authority(), TempDir::new().unwrap(), TempDir::new().unwrap());
    write(dir.path(), &ca.0.certificate, &issue(&ca, Role::Broker));
    write(public.path(), &ca.0.certificate, &ca.issue_role(&[], DOMAIN, &[], later()).unwrap());
    let tls = ServerTls::load(dir.path(), Some(public.path()), None, DOMAIN, Mode::Required).unwrap();
    let address = listen(tls, Protocol::Broker).await;
    let error = ask(&Dialer::with_tls(&settings(&ca, None)).unwrap(), address).await.unwrap_err();
    assert!(error.contains("reissue it as version 3"), "{error}");
}

#[tokio::test]
async fn a_rejection_keeps_its_type_through_a_channel() {
    let ca = authority();
    let dialer = Dialer::with_tls(&settings(&authority(), None)).unwrap();
    let untrusted = Rejection::ServerCertificate("it is not signed by a trusted CA".to_owned());
    for (mode, expected) in [(Mode::Required, untrusted), (Mode::Off, Rejection::NoTls)] {
        let (address, _dir) = serve(&ca, Role::Bookie, Protocol::Internal, mode).await;
        let endpoint = crate::net::endpoint(&address.to_string()).unwrap();
        let error = dialer.connect(&endpoint).await.unwrap_err();
        assert_eq!(Rejection::find(&error), Some(expected), "{error:?}");
    }
}

#[tokio::test]
async fn a_brokers_port_tells_its_peers_apart() {
    let ca = authority();
    let (address, _dir) = serve(&ca, Role::Broker, Protocol::Broker, Mode::Required).await;
    let client = |own| Dialer::with_tls(&settings(&ca, own)).unwrap();
    let (broker, alice) = (issue(&ca, Role::Broker), ca.issue_client("alice", later()).unwrap());
    assert_eq!(ask(&Dialer::default(), address).await.unwrap(), "Plaintext");
    assert_eq!(ask(&client(None), address).await.unwrap(), "Client(None)");
    assert!(ask(&client(Some(&alice)), address).await.unwrap().contains("common_name: \"alice\""));
    assert!(ask(&client(Some(&broker)), address).await.unwrap().starts_with("Client("));
    assert!(ask(&as_role(&ca, &alice, Role::Broker, Mode::Required), address).await.is_err());
    let peer = ask(&as_role(&ca, &broker, Role::Broker, Mode::Required), address).await.unwrap();
    assert_eq!(peer, "Internal([Broker])");
}

#[tokio::test]
async fn a_name_that_only_the_roles_certificate_has_gets_that_certificate() {
    let (inside, outside) = (authority(), authority());
    let (dir, public_dir) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let hosts = ["*.pods.test", "both.test", "127.0.0.1"].map(str::to_owned);
    write(
        dir.path(),
        &inside.0.certificate,
        &inside.issue_role(&[Role::Broker], DOMAIN, &hosts, later()).unwrap(),
    );
    let hosts = ["outside.test", "both.test", "127.0.0.1"].map(str::to_owned);
    write(public_dir.path(), "", &outside.issue_role(&[], DOMAIN, &hosts, later()).unwrap());
    let client_ca = dir.path().join("ca.crt");
    let tls = ServerTls::load(dir.path(), Some(public_dir.path()), Some(&client_ca), DOMAIN, Mode::Required)
        .unwrap();
    let address = listen(tls, Protocol::Broker).await;
    let alice = inside.issue_client("alice", later()).unwrap();
    for (name, ca) in [
        ("broker-0.pods.test", &inside),
        ("outside.test", &outside),
        ("both.test", &outside),
        ("127.0.0.1", &outside),
    ] {
        let client = ClientTls { server_name: Some(name.to_owned()), ..settings(ca, Some(&alice)) };
        let peer = ask(&Dialer::with_tls(&client).unwrap(), address).await.unwrap();
        assert!(peer.starts_with("Client(") && peer.contains("alice"), "{name}: {peer}");
    }
}

#[tokio::test]
async fn plain_http_to_a_secure_http_port_is_explained() {
    let (ca, dir) = (authority(), TempDir::new().unwrap());
    write(dir.path(), &ca.0.certificate, &issue(&ca, Role::Broker));
    let tls = ServerTls::load(dir.path(), None, None, DOMAIN, Mode::Required).unwrap();
    let address = listen(tls.with_http(Mode::Required), Protocol::Monitoring).await;
    let mut client = tokio::net::TcpStream::connect(address).await.unwrap();
    client.write_all(b"GET /console/ HTTP/1.1\r\nHost: localhost\r\n\r\n").await.unwrap();
    let mut response = String::new();
    client.read_to_string(&mut response).await.unwrap();
    assert!(response.starts_with("HTTP/1.1 400 ") && response.contains("Use https://"), "{response}");
}

#[tokio::test]
async fn only_the_optional_mode_falls_back_to_plain_text() {
    let ca = authority();
    let (address, _dir) = serve(&ca, Role::Bookie, Protocol::Internal, Mode::Off).await;
    let dial = |mode| as_role(&ca, &issue(&ca, Role::Broker), Role::Bookie, mode);
    assert_eq!(ask(&dial(Mode::Optional), address).await.unwrap(), "Plaintext");
    assert_eq!(ask(&dial(Mode::Required), address).await.unwrap_err(), "the server does not use TLS");
}

#[tokio::test(start_paused = true)]
async fn only_a_kafka_port_takes_a_silent_client_for_plain_text() {
    let (ca, dir) = (authority(), TempDir::new().unwrap());
    write(dir.path(), &ca.0.certificate, &issue(&ca, Role::Broker));
    let tls = Arc::new(ServerTls::load(dir.path(), None, None, DOMAIN, Mode::Optional).unwrap());
    for (protocol, is_served) in [
        (Protocol::Broker, false),
        (Protocol::Internal, false),
        (Protocol::Amqp, false),
        (Protocol::Http, false),
        (Protocol::Monitoring, false),
        (Protocol::Kafka { plaintext: false }, false),
        (Protocol::Kafka { plaintext: true }, true),
    ] {
        let listener = bind("test", "127.0.0.1:0".parse().unwrap()).await.unwrap();
        let mut client = tokio::net::TcpStream::connect(listener.local_addr()).await.unwrap();
        let mut incoming = listener.with_acceptor(tls.acceptor(protocol)).incoming();
        let served = tokio::select! {
            socket = incoming.next() => socket.unwrap().is_ok(),
            byte = client.read_u8() => byte.is_ok(),
        };
        assert_eq!(served, is_served, "{protocol:?}");
    }
}

#[tokio::test]
async fn new_files_are_used_and_broken_ones_are_not() {
    let (old, new) = (authority(), authority());
    let (address, dir) = serve(&old, Role::Broker, Protocol::Broker, Mode::Required).await;
    let [old_client, new_client] = [&old, &new].map(|ca| Dialer::with_tls(&settings(ca, None)).unwrap());
    std::fs::write(dir.path().join("tls.crt"), issue(&new, Role::Broker).certificate).unwrap();
    let until = std::time::Instant::now() + Duration::from_millis(600);
    while std::time::Instant::now() < until {
        ask(&old_client, address).await.unwrap();
    }
    write(dir.path(), &new.0.certificate, &issue(&new, Role::Broker));
    let reloaded = async { while ask(&new_client, address).await.is_err() {} };
    tokio::time::timeout(Duration::from_secs(30), reloaded).await.unwrap();
    assert!(ask(&old_client, address).await.is_err());
}

#[test]
fn only_a_certificate_of_an_old_version_is_reported_as_one() {
    use rustls::pki_types::{CertificateDer, pem::PemObject};

    let (ca, dir) = (authority(), TempDir::new().unwrap());
    let own = issue(&ca, Role::Meta);
    let der = CertificateDer::from_pem_slice(own.certificate.as_bytes()).unwrap().to_vec();
    let version = der.windows(5).position(|field| field == [0xa0, 3, 2, 1, 2]).unwrap() + 4;
    for (at, expected) in [(version, "expected an X.509 version 3"), (0, "expected a valid X.509")] {
        let mut changed = der.clone();
        changed[at] = 0;
        let body = base64::Engine::encode(&base64::prelude::BASE64_STANDARD, changed);
        let certificate = format!("-----BEGIN CERTIFICATE-----\n{body}\n-----END CERTIFICATE-----\n");
        write(dir.path(), &ca.0.certificate, &KeyedCertificate { certificate, key: own.key.clone() });
        let error = ServerTls::load(dir.path(), None, None, DOMAIN, Mode::Off).unwrap_err().to_string();
        assert!(error.contains(&format!("tls.crt\": {expected}")), "{error}");
    }
}

#[test]
fn unusable_files_are_named() {
    let (ca, dir) = (authority(), TempDir::new().unwrap());
    let error = || ServerTls::load(dir.path(), None, None, DOMAIN, Mode::Required).unwrap_err().to_string();
    assert!(error().contains("tls.crt"), "{}", error());
    write(dir.path(), &ca.0.certificate, &ca.issue_client("alice", later()).unwrap());
    assert!(error().contains("names no role"), "{}", error());
    write(dir.path(), "", &issue(&ca, Role::Meta));
    assert!(error().contains("ca.crt\": expected one or more"), "{}", error());
    let mixed = KeyedCertificate { key: ca.0.key.clone(), ..issue(&ca, Role::Meta) };
    write(dir.path(), &ca.0.certificate, &mixed);
    assert!(error().contains("tls.key\": expected the key of the certificate"), "{}", error());
}

/// A server that sends `text` and closes. Returns the client's end with TLS, and its socket for reading the records instead.
async fn download(protocol: Protocol, text: Vec<u8>) -> (crate::world::BoxIo, tokio::net::TcpStream) {
    let (ca, dir) = (authority(), TempDir::new().unwrap());
    write(dir.path(), &ca.0.certificate, &issue(&ca, Role::Broker));
    let tls = Arc::new(ServerTls::load(dir.path(), None, None, DOMAIN, Mode::Off).unwrap());
    let listener = bind("test", "127.0.0.1:0".parse().unwrap()).await.unwrap();
    let socket = std::net::TcpStream::connect(listener.local_addr()).unwrap();
    let mut incoming = listener.with_acceptor(tls.acceptor(protocol)).incoming();
    tokio::spawn(async move {
        let mut socket = incoming.next().await.unwrap().unwrap();
        socket.read_u8().await.unwrap();
        socket.write_all(&text).await.unwrap();
        socket.shutdown().await.unwrap();
    });
    socket.set_nonblocking(true).unwrap();
    let raw = tokio::net::TcpStream::from_std(socket.try_clone().unwrap()).unwrap();
    let socket = Box::new(tokio::net::TcpStream::from_std(socket).unwrap());
    let connector = Connector::new(&settings(&ca, None)).unwrap();
    let mut client = connector.handshake_without_alpn("127.0.0.1", socket).await.unwrap();
    client.write_all(b"?").await.unwrap();
    client.flush().await.unwrap();
    (client, raw)
}

/// The size of the plain text in each TLS 1.3 record that the server sends for `bytes`, without the closing alert.
async fn record_sizes(protocol: Protocol, bytes: usize) -> Vec<usize> {
    const HEADER: usize = 5;
    const TYPE_AND_TAG: usize = 17;
    let (_client, mut raw) = download(protocol, vec![0; bytes]).await;
    let (mut wire, mut sizes, mut at) = (Vec::new(), Vec::new(), 0);
    raw.read_to_end(&mut wire).await.unwrap();
    while at < wire.len() {
        let len = usize::from(u16::from_be_bytes([wire[at + 3], wire[at + 4]]));
        sizes.push(len - TYPE_AND_TAG);
        at += HEADER + len;
    }
    assert_eq!(sizes.pop(), Some(2));
    sizes
}

#[tokio::test]
async fn only_a_kafka_connection_starts_with_small_records() {
    use super::small_records::{RECORD_BYTES, RECORDS};

    let (kafka, bytes) = (Protocol::Kafka { plaintext: false }, RECORDS * RECORD_BYTES + 16_384);
    let sizes = record_sizes(kafka, bytes).await;
    assert!(sizes[..RECORDS].iter().all(|size| *size == 1_024));
    assert_eq!(sizes[RECORDS..], [16_384]);
    assert_eq!(record_sizes(Protocol::Amqp, 20_000).await, [16_384, 3_616]);

    let text = (0..251).collect::<Vec<u8>>().repeat(bytes / 250);
    let (mut client, _raw) = download(kafka, text.clone()).await;
    let mut received = Vec::new();
    client.read_to_end(&mut received).await.unwrap();
    assert!(received == text, "received {} of {} bytes, or other bytes", received.len(), text.len());
}

/// The client's side of a handshake with a server that presents `presented`, and signs with the key of `signer`.
async fn pinned_handshake(
    pinned: &KeyedCertificate,
    presented: &KeyedCertificate,
    signer: &KeyedCertificate,
    version: &'static rustls::SupportedProtocolVersion,
) -> Result<(), String> {
    use rustls::{
        pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
        sign::{CertifiedKey, SingleCertAndKey},
    };
    let chain = vec![CertificateDer::from_pem_slice(presented.certificate.as_bytes()).unwrap()];
    let key = PrivateKeyDer::from_pem_slice(signer.key.0.as_bytes()).unwrap();
    let own = CertifiedKey::new(chain, provider().key_provider.load_private_key(key).unwrap());
    let builder =
        rustls::ServerConfig::builder_with_provider(provider()).with_protocol_versions(&[version]).unwrap();
    let config = builder.with_no_client_auth().with_cert_resolver(Arc::new(SingleCertAndKey::from(own)));
    let connector = Connector::pinned(&ClientTls::default(), &Pem::Text(pinned.certificate.clone())).unwrap();
    let (client, server) = tokio::io::duplex(64 << 10);
    let accepting = tokio_rustls::TlsAcceptor::from(Arc::new(config)).accept(server);
    let (connected, _) = tokio::join!(connector.handshake("any.name", Box::new(client)), accepting);
    connected.map(drop).map_err(|e| e.to_string())
}

#[tokio::test]
async fn a_pinned_certificate_must_be_valid_and_its_key_must_sign_the_handshake() {
    let ca = authority();
    let (own, other) = (issue(&ca, Role::Broker), issue(&ca, Role::Broker));
    let expired = ca.issue_client("old", SystemTime::now() - Duration::from_secs(9)).unwrap();
    for version in rustls::ALL_VERSIONS {
        assert_eq!(pinned_handshake(&own, &own, &own, version).await, Ok(()));
        for (pinned, presented, signer, expected) in [
            (&own, &own, &other, "not signed with its key"),
            (&own, &other, &other, "is not pinned"),
            (&ca.0, &own, &own, "not their CA"),
            (&expired, &expired, &expired, "valid only from"),
        ] {
            let error = pinned_handshake(pinned, presented, signer, version).await.unwrap_err();
            assert!(error.contains(expected), "{version:?}: {error}");
        }
    }
}
