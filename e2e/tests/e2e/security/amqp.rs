//! TLS, credentials, grants and quotas on the AMQP listener.

use std::{
    io::{Read, Write},
    net::{SocketAddr, TcpStream},
    sync::Arc,
    time::{Duration, SystemTime},
};

use anyhow::{Result, ensure};
use bytes::{Bytes, BytesMut};
use rustls::{
    ClientConfig, ClientConnection, RootCertStore, StreamOwned,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
};
use serde_json::json;
use tidemill_amqp_wire::{
    CHANNEL_MAX, Credentials, Encoder, FRAME_MAX, Frame, Method, PROTOCOL_HEADER, Properties, Table,
    methods::*,
};
use tidemill_e2e::{
    Issuer,
    security::{SecureCluster, tls_stream},
};
use tidemill_proto::v1::{self, user_identity::Kind};
use tidemill_types::user::Identity;

/// Only a hang takes this long.
const LIMIT: Duration = Duration::from_secs(60);
const OPEN: &str = "channel.open-ok";

trait Stream: Read + Write {}

impl<T: Read + Write> Stream for T {}

/// A client with one channel, which receives no messages.
struct Client {
    stream: Box<dyn Stream>,
    input: BytesMut,
}

impl Client {
    fn new(stream: impl Stream + 'static) -> Self {
        Self { stream: Box::new(stream), input: BytesMut::new() }
    }

    /// The name of the next method, or the code and the text of a close.
    fn receive(&mut self) -> Result<String> {
        loop {
            if let Some(frame) = Frame::decode(&mut self.input, FRAME_MAX)? {
                return Ok(match frame.method()? {
                    Method::ConnectionClose(close) => format!("{} {}", close.reply_code, close.reply_text),
                    Method::ChannelClose(close) => format!("{} {}", close.reply_code, close.reply_text),
                    Method::QueuePurgeOk(ok) => format!("purged {}", ok.message_count),
                    other => other.name().to_owned(),
                });
            }
            let mut buffer = [0; 4_096];
            let read = self.stream.read(&mut buffer)?;
            ensure!(read > 0, "the broker has closed the socket");
            self.input.extend_from_slice(&buffer[..read]);
        }
    }

    fn send(&mut self, channel: u16, method: &Method, body: Option<Bytes>) -> Result<()> {
        let mut encoder = Encoder::new(FRAME_MAX);
        match body {
            Some(body) => encoder.content(channel, method, &Properties::default(), &body),
            None => encoder.method(channel, method),
        }
        Ok(self.stream.write_all(&encoder.take().concat())?)
    }

    fn call(&mut self, channel: u16, method: impl Into<Method>) -> Result<String> {
        self.send(channel, &method.into(), None)?;
        self.receive()
    }

    fn publish(&mut self, exchange: &str, bytes: usize) -> Result<String> {
        let method = BasicPublish { exchange: exchange.to_owned(), ..BasicPublish::default() };
        self.send(1, &method.into(), Some(vec![0; bytes].into()))?;
        self.receive()
    }

    /// Returns [`OPEN`] or the refusal. Without a password it uses its certificate.
    fn log_in(&mut self, user: &str, password: Option<&str>, vhost: &str) -> Result<String> {
        self.stream.write_all(&PROTOCOL_HEADER)?;
        assert_eq!(self.receive()?, "connection.start");
        let plain =
            password.map(|password| Credentials { user: user.to_owned(), password: password.to_owned() });
        let login = ConnectionStartOk {
            client_properties: Table::default()
                .with("capabilities", Table::default().with("connection.blocked", true)),
            mechanism: if plain.is_some() { "PLAIN" } else { "EXTERNAL" }.to_owned(),
            response: plain.as_ref().map(Credentials::to_plain).unwrap_or_default(),
            locale: "en_US".to_owned(),
        };
        let mut response = self.call(0, login)?;
        if response == "connection.tune" {
            let limits =
                ConnectionTuneOk { channel_max: CHANNEL_MAX, frame_max: FRAME_MAX, heartbeat_secs: 0 };
            self.send(0, &limits.into(), None)?;
            response = self.call(0, ConnectionOpen { virtual_host: vhost.to_owned() })?;
        }
        if response == "connection.open-ok" { self.call(1, Method::ChannelOpen) } else { Ok(response) }
    }
}

/// A cluster with these further settings, and the address of its AMQP listener.
fn start(mut set: Vec<String>) -> Result<(SecureCluster, SocketAddr)> {
    let address = tidemill_e2e::free()?;
    set.push(format!("broker.amqp-listen={address}"));
    Ok((SecureCluster::small(1, &set.iter().map(String::as_str).collect::<Vec<_>>())?, address))
}

fn tcp(address: SocketAddr) -> Result<TcpStream> {
    let stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(LIMIT))?;
    Ok(stream)
}

fn with_certificate(secure: &SecureCluster, address: SocketAddr, name: &str) -> Result<Client> {
    let own = secure.authority()?.issue_client(name, SystemTime::now() + Duration::from_secs(3_600))?;
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(secure.ca_file())?)?;
    let chain = vec![CertificateDer::from_pem_slice(own.certificate.as_bytes())?];
    let key = PrivateKeyDer::from_pem_slice(own.key.0.as_bytes())?;
    let config = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_client_auth_cert(chain, key)?;
    let connection = ClientConnection::new(Arc::new(config), address.ip().into())?;
    Ok(Client::new(StreamOwned::new(connection, tcp(address)?)))
}

fn assert_refusal(response: &str, code: u16, why: &str) {
    assert!(response.starts_with(&format!("{code} ")) && response.contains(why), "{response}");
}

#[test]
fn a_connection_stays_open_while_a_rotation_keeps_its_token() -> Result<()> {
    let (secure, address) = start(vec!["broker.auth-passwords-without-tls=amqp".to_owned()])?;
    let token = |line: &str| -> Result<String> {
        let args: Vec<&str> = line.split(' ').chain(["-o", "token"]).collect();
        Ok(secure.cli(&secure.admin, &args, b"")?.ok()?.stdout.trim().to_owned())
    };
    let connect = |token: &str| -> Result<Client> {
        let mut client = Client::new(tcp(address)?);
        assert_eq!(client.log_in("app", Some(token), "/")?, OPEN);
        Ok(client)
    };
    let first = token("user create app --allow=all:queue:*")?;
    let mut before = connect(&first)?;
    let mut new = connect(&token("user rotate app --keep-previous=1h")?)?;
    let mut during = connect(&first)?;
    assert_eq!(before.call(2, Method::ChannelOpen)?, OPEN);

    token("user rotate app --keep-previous=1h")?;
    for client in [&mut before, &mut during] {
        assert_refusal(&client.receive()?, 320, "access has changed");
    }
    assert_eq!(new.call(2, Method::ChannelOpen)?, OPEN);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_chosen_password_works_with_and_without_tls_until_it_is_replaced() -> Result<()> {
    let (secure, address) = start(vec!["broker.auth-passwords-without-tls=amqp".to_owned()])?;
    let plain = || tcp(address).map(Client::new);
    let create = ["user", "create", "app", "--allow=all:queue:*", "--password-file=-"];
    secure.cli(&secure.admin, &create, b"eye.of.newt\n")?.ok()?;
    let mut client = plain()?;
    assert_eq!(client.log_in("app", Some("eye.of.newt"), "/")?, OPEN);
    assert_refusal(&plain()?.log_in("", Some(&secure.admin), "/")?, 403, "a user name and a password");

    secure.cli(&secure.admin, &["user", "alter", "app", "--password-file=-"], b"second")?.ok()?;
    assert_refusal(&client.receive()?, 320, "access has changed");
    assert_refusal(&plain()?.log_in("app", Some("eye.of.newt"), "/")?, 403, "password is wrong");
    assert_eq!(
        Client::new(tls_stream(address, &secure.ca_file())?).log_in("app", Some("second"), "/")?,
        OPEN
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_login_needs_tls_credentials_and_a_grant_in_its_virtual_host() -> Result<()> {
    let issuer = Issuer::oidc()?;
    let (secure, address) = start(issuer.settings())?;
    let tls = || tls_stream(address, &secure.ca_file()).map(Client::new);
    let identities = vec![
        Identity::Oidc { issuer: issuer.name().to_owned(), subject: "1001".to_owned() }.into(),
        v1::UserIdentity { kind: Some(Kind::Certificate("cart".to_owned())) },
    ];
    let grants = vec!["read,write:exchange:shop--amq.*".to_owned()];
    let token = secure
        .apply_user(v1::User { name: "cart".to_owned(), identities, grants, ..Default::default() })
        .await?
        .token;
    let (token, jwt) = (Some(token.as_str()), issuer.token("1001", &json!({}))?);

    assert_refusal(&Client::new(tcp(address)?).log_in("cart", token, "shop")?, 403, "requires TLS");
    assert_refusal(&tls()?.log_in("guest", Some("guest"), "shop")?, 403, "Login was refused");
    assert_refusal(&tls()?.log_in("admin", token, "shop")?, 403, "the user name or the password is wrong");
    assert_refusal(&tls()?.log_in("", None, "shop")?, 403, "a token or a client certificate");
    assert_refusal(&tls()?.log_in("cart", token, "/")?, 530, "access to vhost '/' refused for user 'cart'");
    assert_eq!(with_certificate(&secure, address, "cart")?.log_in("", None, "shop")?, OPEN);

    // A generated queue and a built-in exchange need no grant to manage them.
    let mut client = tls()?;
    assert_eq!(client.log_in("ignored", Some(&jwt), "shop")?, OPEN);
    assert_eq!(
        client.call(1, QueueDeclare { exclusive: true, ..QueueDeclare::default() })?,
        "queue.declare-ok"
    );
    assert_eq!(
        client.call(1, QueueBind { exchange: "amq.fanout".to_owned(), ..QueueBind::default() })?,
        "queue.bind-ok"
    );
    assert_eq!(client.call(1, ConfirmSelect::default())?, "confirm.select-ok");
    assert_eq!(client.publish("amq.fanout", 1)?, "basic.ack");
    assert_refusal(&client.publish("orders", 1)?, 403, "lacks the grant write:exchange:shop--orders");

    let update = |secret: &str| ConnectionUpdateSecret { new_secret: secret.into(), reason: String::new() };
    assert_eq!(client.call(0, update(&issuer.token("1001", &json!({}))?))?, "connection.update-secret-ok");
    assert_refusal(&client.call(0, update(&secure.admin))?, 530, "New secret was refused");

    let mut revoked = tls()?;
    assert_eq!(revoked.log_in("cart", token, "shop")?, OPEN);
    secure.user("cart", &[]).await?;
    assert_refusal(&revoked.receive()?, 320, "access has changed");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_user_name_chooses_among_the_users_of_a_tokens_groups() -> Result<()> {
    let issuer = Issuer::oidc()?;
    let (secure, address) = start(issuer.settings())?;
    for team in ["shop", "bank"] {
        let identities =
            vec![Identity::OidcGroup { issuer: issuer.name().to_owned(), group: team.to_owned() }.into()];
        let grants = vec![format!("write:exchange:{team}--amq.*")];
        secure
            .apply_user(v1::User { name: team.to_owned(), identities, grants, ..Default::default() })
            .await?;
    }
    let log_in = |user: &str, groups: &[&str], host: &str| -> Result<String> {
        let token = issuer.token("1001", &json!({"groups": groups}))?;
        Client::new(tls_stream(address, &secure.ca_file())?).log_in(user, Some(&token), host)
    };
    assert_eq!(log_in("guest", &["shop"], "shop")?, OPEN);
    assert_eq!(log_in("bank", &["shop", "bank"], "bank")?, OPEN);
    assert_refusal(&log_in("bank", &["shop", "bank"], "shop")?, 530, "refused for user 'bank'");
    assert_refusal(&log_in("guest", &["shop", "bank"], "shop")?, 403, "name one of them: bank, shop");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_publisher_over_its_quota_is_blocked_until_it_is_within_it() -> Result<()> {
    let (secure, address) = start(Vec::new())?;
    let tls = || tls_stream(address, &secure.ca_file()).map(Client::new);
    let quotas = Some(v1::UserQuotas { bytes_in_per_second: 10_000, connections: 1, ..Default::default() });
    let grants = vec!["write:exchange:*".to_owned()];
    let token = secure
        .apply_user(v1::User { name: "app".to_owned(), grants, quotas, ..Default::default() })
        .await?
        .token;
    let mut client = tls()?;
    assert_eq!(client.log_in("app", Some(&token), "/")?, OPEN);
    assert_refusal(&tls()?.log_in("app", Some(&token), "/")?, 530, "connection");

    assert_eq!(client.call(1, ConfirmSelect::default())?, "confirm.select-ok");
    // One second is allowed as a burst, and the next message waits for the other three.
    assert_eq!(client.publish("amq.fanout", 40_000)?, "basic.ack");
    let mut responses = [client.publish("amq.fanout", 1)?, client.receive()?, client.receive()?];
    responses[1..].sort();
    assert_eq!(responses, ["connection.blocked", "basic.ack", "connection.unblocked"]);
    Ok(())
}

#[tokio::test]
async fn a_shared_exchange_skips_a_full_queue_and_declarations_take_unowned_routes_over() -> Result<()> {
    let (secure, address) = start(Vec::new())?;
    let declare = |token: &str| -> Result<()> {
        let mut client = Client::new(tls_stream(address, &secure.ca_file())?);
        assert_eq!(client.log_in("app", Some(token), "/")?, OPEN);
        let arguments = Table::default().with("x-on-refusal", "skip").with("alternate-exchange", "rest");
        let exchange = ExchangeDeclare {
            exchange: "shared".into(),
            kind: "fanout".into(),
            arguments,
            ..Default::default()
        };
        assert_eq!(client.call(1, exchange)?, "exchange.declare-ok");
        let full = Table::default().with("x-max-length", 0_i32).with("x-overflow", "reject-publish");
        for (name, arguments) in
            [("full", full), ("jobs", Table::default().with("x-dead-letter-exchange", "rest"))]
        {
            let queue = QueueDeclare { queue: name.into(), durable: true, arguments, ..Default::default() };
            assert_eq!(client.call(1, queue)?, "queue.declare-ok");
            let binding = QueueBind { queue: name.into(), exchange: "shared".into(), ..Default::default() };
            assert_eq!(client.call(1, binding)?, "queue.bind-ok");
        }
        assert_eq!(client.call(1, ConfirmSelect::default())?, "confirm.select-ok");
        assert_eq!(client.publish("shared", 1)?, "basic.ack");
        Ok(())
    };
    let cli = |args: &[&str]| anyhow::Ok(secure.cli(&secure.admin, args, b"")?.ok()?.stdout);
    let routes = |flag| anyhow::Ok(cli(&["user", "routes", flag, "-o", "name"])?.lines().count());
    for _ in 0..2 {
        declare(&secure.user("app", &["all:queue:*", "all:exchange:*"]).await?)?;
        assert_eq!([routes("--stopped")?, routes("--unowned")?], [0, 0]);
        cli(&["user", "delete", "app", "--yes"])?;
        assert_eq!([routes("--stopped")?, routes("--unowned")?], [0, 4]);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_purge_succeeds_for_a_reader_and_removes_stuck_dead_letters_for_a_manager() -> Result<()> {
    let (secure, address) = start(Vec::new())?;
    let cli = |line: &str| {
        let args: Vec<&str> = line.split(' ').collect();
        Ok::<_, anyhow::Error>(secure.cli(&secure.admin, &args, b"")?.ok()?.stdout)
    };
    cli("queue create jobs --dead-letter dead")?;
    cli("topic alter dead --config read.only=true")?;
    cli("queue send jobs stuck leased waiting")?;
    let receive = || cli("queue receive jobs --wait 50s --lease 1h -o receipt");
    cli(&format!("queue reject jobs {}", receive()?.trim()))?;
    receive()?;
    let purge = |user: &str, token: &str| {
        let mut client = Client::new(tls_stream(address, &secure.ca_file())?);
        assert_eq!(client.log_in(user, Some(token), "/")?, OPEN);
        client.call(1, QueuePurge { queue: "jobs".to_owned(), no_wait: false })
    };
    let reader = secure.user("reader", &["read:queue:jobs"]).await?;
    for (user, token, expected) in [("reader", &reader, [1, 1, 1]), ("admin", &secure.admin, [0, 1, 2])] {
        assert_eq!(purge(user, token)?, "purged 1", "{user}");
        let counts: serde_json::Value = serde_json::from_str(&cli("queue describe jobs -o json")?)?;
        assert_eq!(
            json!([counts["moving"], counts["inFlight"], counts["purged"]]),
            json!(expected),
            "{user}"
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_denial_ends_a_connection_and_wins_on_the_next() -> Result<()> {
    let (secure, address) = start(Vec::new())?;
    let run = |line: &str| secure.cli(&secure.admin, &line.split(' ').collect::<Vec<_>>(), b"")?.ok();
    run("user create cart --certificate subject:CN=cart --allow manage:cluster")?;
    let mut client = with_certificate(&secure, address, "cart")?;
    assert_eq!(client.log_in("", None, "/")?, OPEN);
    run("user create * --deny write:exchange:amq.*")?;
    assert_refusal(&client.receive()?, 320, "access has changed");
    let mut client = with_certificate(&secure, address, "cart")?;
    assert_eq!(client.log_in("", None, "/")?, OPEN);
    assert_refusal(&client.publish("amq.topic", 1)?, 403, "is denied by deny:write:exchange:amq.*");
    Ok(())
}
