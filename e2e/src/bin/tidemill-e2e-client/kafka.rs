//! A Kafka client with TLS and SASL OAUTHBEARER, for partition 0 on a single broker. It never retries, so every failure is visible.

use std::io::{Read, Write, stdout};
use std::net::TcpStream;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use bytes::{Buf, BufMut, Bytes};
use rustls::pki_types::{CertificateDer, ServerName, pem::PemObject};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use tidemill_record::{BatchBuilder, Compression, Limits};

/// API keys and versions.
const PRODUCE: (i16, i16) = (0, 3);
const FETCH: (i16, i16) = (1, 4);
const SASL_HANDSHAKE: (i16, i16) = (17, 1);
const SASL_AUTHENTICATE: (i16, i16) = (36, 0);

const TIMEOUT: Duration = Duration::from_secs(60);
const MAX_RESPONSE: i32 = 1 << 20;
const LOAD_INTERVAL: Duration = Duration::from_millis(100);

/// An authenticated connection.
pub(crate) struct Connection(StreamOwned<ClientConnection, TcpStream>);

fn trusted() -> Result<Vec<CertificateDer<'static>>> {
    let path = std::env::var("TIDEMILL_CA_FILE").context("TIDEMILL_CA_FILE")?;
    Ok(CertificateDer::pem_file_iter(path)?.collect::<Result<_, _>>()?)
}

impl Connection {
    /// Connects with the current contents of `TIDEMILL_CA_FILE` and of `token_file`.
    pub(crate) fn open(address: &str, token_file: &str) -> Result<Self> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(trusted()?);
        let config =
            ClientConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
                .with_safe_default_protocol_versions()?
                .with_root_certificates(roots)
                .with_no_client_auth();
        let (host, _) = address.rsplit_once(':').context("the address has no port")?;
        let tls = ClientConnection::new(Arc::new(config), ServerName::try_from(host.to_owned())?)?;
        let socket = TcpStream::connect(address)?;
        socket.set_read_timeout(Some(TIMEOUT))?;
        socket.set_nodelay(true)?;
        let mut connection = Self(StreamOwned::new(tls, socket));

        let code = connection.request(SASL_HANDSHAKE, &string("OAUTHBEARER")?)?.try_get_i16()?;
        ensure!(code == 0, "SaslHandshake returned error {code}");
        let token = std::fs::read_to_string(token_file)?;
        let message = format!("n,,\x01auth=Bearer {}\x01\x01", token.trim());
        let mut response = connection.request(SASL_AUTHENTICATE, &bytes(message.as_bytes())?)?;
        let (code, why) = (response.try_get_i16()?, take_string(&mut response)?);
        ensure!(code == 0, "SaslAuthenticate returned error {code}: {why}");
        // RFC 7628 lets a server report a failure as a challenge.
        ensure!(response.try_get_i32()? == 0, "SaslAuthenticate returned the challenge {response:?}");
        Ok(connection)
    }

    /// Writes one record.
    pub(crate) fn produce(&mut self, topic: &str, value: &str) -> Result<()> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis().try_into()?;
        let mut batch = BatchBuilder::new(Limits::DEFAULT);
        batch.append(now, None, Some(value.as_bytes()), &[])?;
        let mut body = Vec::new();
        // No transactional ID, acks from all replicas, and the timeout.
        body.put_i16(-1);
        body.put_i16(-1);
        body.put_i32(TIMEOUT.as_millis().try_into()?);
        body.extend(first_partition(topic)?);
        body.extend(bytes(&batch.finish(Compression::None, None)?)?);
        check_partition(&mut self.request(PRODUCE, &body)?, "Produce")
    }

    /// Returns the values at the start of the partition.
    pub(crate) fn fetch(&mut self, topic: &str) -> Result<Vec<String>> {
        let mut body = Vec::new();
        // A consumer, the longest wait, the fewest and the most bytes, and read uncommitted.
        for number in [-1, 1000, 1, MAX_RESPONSE / 2] {
            body.put_i32(number);
        }
        body.put_i8(0);
        body.extend(first_partition(topic)?);
        body.put_i64(0);
        body.put_i32(MAX_RESPONSE / 2);
        let mut response = self.request(FETCH, &body)?;
        let _throttle = response.try_get_i32()?;
        check_partition(&mut response, "Fetch")?;
        let _offsets = (response.try_get_i64()?, response.try_get_i64()?);
        ensure!(response.try_get_i32()? <= 0, "the partition has aborted transactions");
        let _length = response.try_get_i32()?;
        let mut values = Vec::new();
        for batch in tidemill_record::batches(response) {
            for record in batch?.records(&Limits::DEFAULT)? {
                values.push(String::from_utf8(record?.value.unwrap_or_default().to_vec())?);
            }
        }
        Ok(values)
    }

    fn request(&mut self, (key, version): (i16, i16), body: &[u8]) -> Result<Bytes> {
        let mut request = Vec::new();
        request.put_i16(key);
        request.put_i16(version);
        request.put_i32(0);
        request.extend(string("e2e")?);
        request.extend(body);
        self.0.write_all(&bytes(&request)?)?;
        let mut length = [0; 4];
        self.0.read_exact(&mut length)?;
        let length = i32::from_be_bytes(length);
        ensure!((4..=MAX_RESPONSE).contains(&length), "a response of {length} bytes");
        let mut response = vec![0; length.try_into()?];
        self.0.read_exact(&mut response)?;
        Ok(Bytes::from(response).slice(4..))
    }

    fn server_certificate(&self) -> Option<&CertificateDer<'static>> {
        self.0.conn.peer_certificates()?.first()
    }
}

/// Produces on one lasting connection and on new ones, until the broker has another certificate and no CA from the start is trusted.
pub(crate) fn produce_until_rotated(address: &str, token_file: &str, topic: &str) -> Result<()> {
    let (old_cas, mut lasting) = (trusted()?, Connection::open(address, token_file)?);
    for round in 1_u64.. {
        let cas = trusted()?;
        let has_new_ca = cas.iter().all(|ca| !old_cas.contains(ca));
        let value = if cas == old_cas { "load" } else { "load with the new CA" };
        let mut fresh =
            Connection::open(address, token_file).with_context(|| format!("connection {round}"))?;
        fresh.produce(topic, value).with_context(|| format!("round {round}, on a new connection"))?;
        lasting.produce(topic, "load").with_context(|| format!("round {round}, on the first connection"))?;
        if has_new_ca && fresh.server_certificate() != lasting.server_certificate() {
            writeln!(stdout(), "{} records on {round} new connections and a lasting one", 2 * round)?;
            break;
        }
        std::thread::sleep(LOAD_INTERVAL);
    }
    Ok(())
}

fn string(text: &str) -> Result<Vec<u8>> {
    Ok([&i16::try_from(text.len())?.to_be_bytes(), text.as_bytes()].concat())
}

fn bytes(data: &[u8]) -> Result<Vec<u8>> {
    Ok([&i32::try_from(data.len())?.to_be_bytes(), data].concat())
}

fn take_string(response: &mut Bytes) -> Result<String> {
    let length = usize::try_from(response.try_get_i16()?).unwrap_or(0);
    ensure!(length <= response.len(), "the response is truncated");
    Ok(String::from_utf8(response.split_to(length).to_vec())?)
}

/// A list of one topic with one partition, up to and including the partition's index.
fn first_partition(topic: &str) -> Result<Vec<u8>> {
    let mut list = Vec::new();
    list.put_i32(1);
    list.extend(string(topic)?);
    list.put_i32(1);
    list.put_i32(0);
    Ok(list)
}

/// Reads the same list from a response, and the partition's error code.
fn check_partition(response: &mut Bytes, api: &str) -> Result<()> {
    let _topic = (response.try_get_i32()?, take_string(response)?);
    let _partition = (response.try_get_i32()?, response.try_get_i32()?);
    let code = response.try_get_i16()?;
    ensure!(code == 0, "{api} returned error {code}");
    Ok(())
}
