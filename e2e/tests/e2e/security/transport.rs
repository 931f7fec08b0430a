//! Who gets how far on each port.

use std::{
    io::{Read, Write},
    os::unix::fs::PermissionsExt,
    time::{Duration, SystemTime},
};

use anyhow::Result;
use tidemill_certs::{Authority, KeyedCertificate};
use tidemill_e2e::{
    Options,
    security::{SecureCluster, https_get, tls_stream, with_token},
};
use tidemill_proto::{
    meta::{StatusRequest, meta_client::MetaClient},
    raft::{Envelope, raft_client::RaftClient},
    v1::{self, user_identity::Kind, users_client::UsersClient},
};
use tidemill_runtime::net::{
    self, Dialer,
    tls::{ClientTls, Mode, Pem, RoleTls},
};
use tidemill_types::role::{DEFAULT_TRUST_DOMAIN, Role};
use tonic::{Code, Request, Status, transport::Channel};

fn later() -> SystemTime {
    SystemTime::now() + Duration::from_secs(3_600)
}

fn holding(secure: &SecureCluster, own: KeyedCertificate) -> ClientTls {
    ClientTls { certificate: Some((Pem::Text(own.certificate), Pem::Text(own.key.0))), ..secure.tls() }
}

fn channel(dialer: &Dialer, port: u16) -> Channel {
    dialer.lazy(&net::endpoint(&format!("127.0.0.1:{port}")).unwrap())
}

async fn whoami(channel: Channel, token: Option<&str>) -> Result<v1::WhoAmIResponse, Status> {
    let message = v1::WhoAmIRequest {};
    let request = token.map_or_else(|| Request::new(message), |token| with_token(token, message).unwrap());
    UsersClient::new(channel).who_am_i(request).await.map(tonic::Response::into_inner)
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_need_tls_and_credentials() -> Result<()> {
    let secure = SecureCluster::small(1, &[])?;
    let (data, port) = (secure.cluster.data(), secure.cluster.address().port());
    for file in ["admin.token", "tls/ca.key", "tls/tls.key"] {
        assert_eq!(data.join(file).metadata()?.permissions().mode() & 0o777, 0o600, "{file}");
    }
    assert_eq!(whoami(secure.channel().await?, Some(&secure.admin)).await?.name, "admin");
    for (channel, token, why) in [
        (channel(&Dialer::default(), port), Some(secure.admin.as_str()), "requires TLS"),
        (secure.channel().await?, None, "requires a token"),
        (secure.channel().await?, Some("tm_wrong"), "not valid"),
    ] {
        let status = whoami(channel, token).await.unwrap_err();
        assert!(status.code() == Code::Unauthenticated && status.message().contains(why), "{status}");
    }
    assert_eq!(https_get(secure.cluster.http(), &secure.ca_file(), "/readyz")?.0, 200);
    let (status, page) = tidemill_e2e::get(secure.cluster.http(), "/readyz")?;
    assert!(status == 400 && page.contains("Use https://"), "{status}: {page}");

    let identities = vec![v1::UserIdentity { kind: Some(Kind::Certificate("alice".to_owned())) }];
    secure.apply_user(v1::User { name: "app".to_owned(), identities, ..Default::default() }).await?;
    let with = |ca: &Authority, name: &str| -> Result<Channel> {
        Ok(channel(&Dialer::with_tls(&holding(&secure, ca.issue_client(name, later())?))?, port))
    };
    let me = whoami(with(&secure.authority()?, "alice")?, None).await?;
    assert_eq!((me.name.as_str(), me.method.as_str()), ("app", "certificate"));
    let unknown = whoami(with(&secure.authority()?, "bob")?, None).await.unwrap_err();
    assert!(unknown.message().contains("no user has the identity certificate CN=bob"), "{unknown}");
    assert!(whoami(with(&Authority::generate("other", later())?, "alice")?, None).await.is_err());

    let stale = secure.apply_user(v1::User { name: "plain".to_owned(), ..Default::default() }).await?.user;
    let token = secure.user("plain", &[]).await?;
    let edit = v1::ApplyUserRequest { user: stale.clone(), expected: stale, ..Default::default() };
    let overtaken =
        UsersClient::new(secure.channel().await?).apply_user(with_token(&secure.admin, edit)?).await;
    assert_eq!(overtaken.unwrap_err().code(), Code::FailedPrecondition);

    let mut request = with_token(&token, v1::ListUsersRequest::default())?;
    request.metadata_mut().insert("tidemill-asked", "1".parse()?);
    request.metadata_mut().insert("tidemill-principal", "admin".parse()?);
    let claimed = UsersClient::new(secure.channel().await?).list_users(request).await.unwrap_err();
    assert!(claimed.message().contains("user \"plain\" lacks the grant describe:cluster"), "{claimed}");

    // A connection that never authenticates is closed. Otherwise the read would time out.
    let mut idle = tls_stream(secure.cluster.address(), &secure.ca_file())?;
    idle.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0")?;
    let ended = idle.read_to_end(&mut Vec::new());
    assert!(!ended.is_err_and(|e| e.kind() == std::io::ErrorKind::WouldBlock));

    secure.cluster.await_line(&["audit", "allowed", "admin", "Users/ApplyUser", "user:plain"])?;
    secure.cluster.await_line(&["audit", "denied", "plain", "Users/ListUsers"])?;
    secure.cluster.await_line(&["audit", "authentication failed", "not valid"])?;
    let logs = std::fs::read_to_string(secure.cluster.root().join("up.log"))?;
    assert!(!logs.contains(&token) && !logs.contains(&secure.admin) && !logs.contains("tm_wrong"));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_certificate_acts_only_as_its_role() -> Result<()> {
    let secure = SecureCluster::start(Options { bookies: 1, ..Options::default() })?;
    let (ca, meta, broker) =
        (secure.authority()?, secure.cluster.port("meta-0")?, secure.cluster.address().port());
    let dial = |own, to, port| -> Result<Channel> {
        Ok(channel(
            &RoleTls::new(&holding(&secure, own), DEFAULT_TRUST_DOMAIN, Mode::Required)?.dialer(to),
            port,
        ))
    };
    let role = |role| ca.issue_role(&[role], DEFAULT_TRUST_DOMAIN, &[], later());
    let client = || ca.issue_client("broker.tidemill.internal", later());
    let status = async |channel| MetaClient::new(channel).status(StatusRequest::default()).await.map(drop);

    status(dial(role(Role::Broker)?, Role::Meta, meta)?).await?;
    assert!(status(dial(client()?, Role::Meta, meta)?).await.is_err());
    assert!(status(channel(&Dialer::default(), meta)).await.is_err());
    let vote = RaftClient::new(dial(role(Role::Broker)?, Role::Meta, meta)?).vote(Envelope::default()).await;
    assert_eq!(vote.unwrap_err().code(), Code::PermissionDenied);

    assert_eq!(
        whoami(dial(role(Role::Operator)?, Role::Broker, broker)?, None).await?.name,
        "system:operator"
    );
    let bookie = whoami(dial(role(Role::Bookie)?, Role::Broker, broker)?, None).await.unwrap_err();
    assert_eq!(bookie.code(), Code::Unauthenticated, "{bookie}");
    assert!(whoami(dial(client()?, Role::Broker, broker)?, None).await.is_err());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_open_and_a_secure_listener_share_a_port() -> Result<()> {
    let secure = SecureCluster::small(1, &["broker.auth=optional"])?;
    let open = channel(&Dialer::default(), secure.cluster.address().port());
    assert_eq!(whoami(open.clone(), None).await?.name, "system:anonymous");
    let users = UsersClient::new(open).list_users(v1::ListUsersRequest::default()).await;
    assert_eq!(users.unwrap_err().code(), Code::PermissionDenied);
    assert_eq!(whoami(secure.channel().await?, None).await.unwrap_err().code(), Code::Unauthenticated);
    let token = secure.user("app", &[]).await?;
    assert_eq!(whoami(secure.channel().await?, Some(&token)).await?.name, "app");
    Ok(())
}

#[test]
fn a_role_does_not_start_with_settings_that_only_look_secure() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let ca = Authority::generate("test", later())?;
    let own = ca.issue_role(&[Role::Bookie], DEFAULT_TRUST_DOMAIN, &[], later())?;
    for (name, text) in [("ca.crt", ca.0.certificate), ("tls.crt", own.certificate), ("tls.key", own.key.0)] {
        std::fs::write(dir.path().join(name), text)?;
    }
    let bookie = format!("--tls-dir={}", dir.path().display());
    for (flag, why) in [
        ("--internal-tls=required", "needs --tls-dir"),
        ("--auth=required", "needs --tls-dir"),
        (&bookie, "expected the DNS name broker.tidemill.internal"),
    ] {
        let done = tidemill_e2e::tidemill(&["broker", "--print-config", flag], b"", Duration::from_secs(60))?;
        assert!(done.code == Some(2) && done.stderr.contains(why), "{done:?}");
    }
    Ok(())
}
