use tidemill_auth::{password, scram_client};
use tidemill_runtime::net::tls::Peer;
use tidemill_types::{
    ClusterId,
    user::{Grant, Password, Permission, Quotas, UserCredentials, UserName, UserRecord},
};

use super::*;
use crate::{
    access::{Access, Credentials, RequestContext, accounts::Key, metrics::AccessMetrics},
    config::{AuthMode, BrokerConfig},
    deadline::Deadline,
};

const TOKEN: &str = "0123456789abcdef0123456789abcdef";
const PASSWORD: &str = "from-kafka";
const CLIENT: Peer = Peer::Client(None);

fn system() -> RequestContext {
    RequestContext::system(Deadline::NONE)
}

/// A broker with the stored user `admin`, which may read one topic.
fn broker(has_built_in: bool) -> Access {
    let file = std::env::temp_dir().join(format!("tidemill-test-{}", uuid::Uuid::new_v4()));
    std::fs::write(&file, TOKEN).unwrap();
    let auth_admin_token_file = has_built_in.then(|| file.display().to_string());
    let config = BrokerConfig { auth_admin_token_file, ..BrokerConfig::default() };
    let mut access = Access::new(&config, &AccessMetrics::default()).unwrap();
    std::fs::remove_file(file).unwrap();
    access.mode = AuthMode::Required;
    let mut credential = UserCredentials::None;
    password::set(&mut credential, &Password::new(PASSWORD).unwrap()).unwrap();
    let stored = UserRecord {
        name: UserName::new(ADMINISTRATOR).unwrap(),
        version: 1,
        identities: Vec::new(),
        grants: Grant::parse("read:topic:a").unwrap(),
        quotas: Quotas::default(),
        credential,
        signing_key: Secret([1; 32]),
        claim: None,
    };
    access.accounts.replace(Some(1), vec![stored]);
    access
}

fn manages_cluster(principal: &Principal) -> bool {
    principal.profile().grants.contains(&Grant::cluster(Permission::Manage))
}

async fn scram(access: &Access, hash: ScramHash, password: &str) -> Option<Principal> {
    let ctx = system();
    let (client, first) = scram_client::start(hash, ADMINISTRATOR, password).unwrap();
    let cluster = ClusterId(uuid::Uuid::nil());
    let (exchange, challenge) = access.start_scram(cluster, &ctx, &CLIENT, hash, &first).await.unwrap();
    let (client, proof) = client.prove(&challenge).unwrap();
    let (principal, signature) = exchange.finish(access, &ctx, &proof).await.ok()?;
    client.finish(&signature).unwrap();
    Some(principal)
}

#[tokio::test(start_paused = true)]
async fn the_secret_decides_which_admin_logs_in() {
    let access = broker(true);
    for (password, name, is_built_in) in [(TOKEN, ADMINISTRATOR, true), (PASSWORD, STORED_ADMIN, false)] {
        let credentials = Credentials::Password { user: ADMINISTRATOR, password };
        let mut principals = vec![access.authenticate(&system(), &CLIENT, credentials).await.unwrap()];
        for hash in ScramHash::ALL {
            principals.push(scram(&access, hash, password).await.unwrap());
        }
        for principal in principals {
            assert_eq!((principal.name(), principal.login_name()), (name, ADMINISTRATOR));
            assert_eq!([principal.is_built_in(), manages_cluster(&principal)], [is_built_in; 2]);
        }
    }
    assert!(scram(&access, ScramHash::Sha512, "wrong").await.is_none());
    assert!(access.accounts.cached(Key::Name(STORED_ADMIN)).is_none(), "it is no name to log in with");
}

#[tokio::test(start_paused = true)]
async fn a_forwarded_request_of_the_stored_admin_keeps_its_rights_on_every_broker() {
    for sender in [broker(true), broker(false)] {
        let stored = scram(&sender, ScramHash::Sha256, PASSWORD).await.unwrap();
        for receiver in [broker(true), broker(false)] {
            let forwarded = receiver.forwarded(stored.qualified_name().unwrap(), None).await.unwrap();
            assert_eq!(forwarded.profile().grants, stored.profile().grants);
        }
    }
    let access = broker(true);
    let built_in = access.forwarded(ADMINISTRATOR, None).await.unwrap();
    assert!(manages_cluster(&built_in) && built_in.qualified_name().is_none());
}

#[tokio::test(start_paused = true)]
async fn neither_admin_owns_the_routes_of_the_other() {
    let access = broker(true);
    let mut callers = Vec::new();
    for name in [ADMINISTRATOR, STORED_ADMIN] {
        callers.push(RequestContext { principal: access.forwarded(name, None).await.unwrap(), ..system() });
    }
    let owners: Vec<String> = callers.iter().map(|ctx| access.owner_for(ctx).unwrap()).collect();
    assert_eq!(owners[0], ADMINISTRATOR);
    assert!(callers[1].is_owner(&owners[1]));
    assert!(!callers[1].is_owner(&owners[0]) && !callers[0].is_owner(&owners[1]));
}
