use std::{sync::Arc, time::Duration};

use tidemill_auth::{credential, password, scram_client};
use tidemill_runtime::{ManualClock, background::Next, net::tls::Peer};
use tidemill_types::{
    ClusterId,
    user::{Password, Quotas, ScramHash, Secret, UserCredentials, UserName, UserRecord},
};

use crate::{
    access::{Access, Credentials, Principal, RequestContext, metrics::AccessMetrics},
    config::{AuthMode, BrokerConfig},
    deadline::Deadline,
};

const CLIENT: Peer = Peer::Client(None);
const KEEP_MS: u64 = 60_000;

/// A broker with the user `app`.
struct Broker {
    access: Access,
    clock: Arc<ManualClock>,
}

impl Broker {
    fn new(credentials: &UserCredentials) -> Self {
        let mut access = Access::new(&BrokerConfig::default(), &AccessMetrics::default()).unwrap();
        access.mode = AuthMode::Required;
        let clock = ManualClock::new(0);
        access.accounts.cluster.clock.get_or_init(|| clock.clone());
        let broker = Self { access, clock };
        broker.store(credentials);
        broker
    }

    fn store(&self, credentials: &UserCredentials) {
        let user = UserRecord {
            name: UserName::new("app").unwrap(),
            version: 1,
            identities: Vec::new(),
            grants: Vec::new(),
            quotas: Quotas::default(),
            credential: credentials.clone(),
            signing_key: Secret([1; 32]),
            claim: None,
        };
        self.access.accounts.replace(Some(1), vec![user]);
    }

    /// The logins that succeed, of bearer, PLAIN and both SCRAM mechanisms.
    async fn logins(&self, secret: &str) -> Vec<Principal> {
        let (access, ctx) = (&self.access, RequestContext::system(Deadline::NONE));
        let mut all = Vec::new();
        for given in [
            Credentials::Bearer(secret, crate::access::NamedUser::None),
            Credentials::Password { user: "app", password: secret },
        ] {
            all.extend(access.authenticate(&ctx, &CLIENT, given).await.ok());
        }
        for hash in ScramHash::ALL {
            let (client, first) = scram_client::start(hash, "app", secret).unwrap();
            let cluster = ClusterId(uuid::Uuid::nil());
            let (exchange, challenge) =
                access.start_scram(cluster, &ctx, &CLIENT, hash, &first).await.unwrap();
            let (client, proof) = client.prove(&challenge).unwrap();
            if let Ok((principal, signature)) = exchange.finish(access, &ctx, &proof).await {
                client.finish(&signature).unwrap();
                all.push(principal);
            }
        }
        all
    }
}

fn open(logins: &[Principal]) -> usize {
    logins.iter().filter(|principal| !principal.is_revoked()).count()
}

fn rotated(old: &UserCredentials, token: &str) -> UserCredentials {
    credential::derive_after(token, old.to_previous(0, KEEP_MS).unwrap()).unwrap()
}

#[tokio::test(start_paused = true)]
async fn both_tokens_work_until_the_overlap_ends_and_then_only_the_old_logins_end() {
    let first = credential::derive_with_passwords("old").unwrap();
    let broker = Broker::new(&first);
    let before = broker.logins("old").await;
    broker.store(&rotated(&first, "new"));
    broker.clock.advance(Duration::from_millis(KEEP_MS - 1));
    assert_eq!(broker.access.accounts.end_expired_overlaps(), Next::After(Duration::from_millis(1)));
    let (during, new) = (broker.logins("old").await, broker.logins("new").await);
    assert_eq!([open(&before), open(&during), open(&new)], [4; 3]);

    broker.clock.advance(Duration::from_millis(1));
    assert_eq!(open(&broker.logins("old").await), 0);
    broker.access.accounts.end_expired_overlaps();
    assert_eq!([open(&before), open(&during), open(&new)], [0, 0, 4]);
}

#[tokio::test(start_paused = true)]
async fn a_later_change_ends_the_logins_whose_token_it_does_not_keep() {
    let first = credential::derive_with_passwords("first").unwrap();
    let second = rotated(&first, "second");
    for (next, expected) in [
        (rotated(&second, "third"), [0, 4]),
        (rotated(&first, "third"), [4, 0]),
        (credential::derive_with_passwords("third").unwrap(), [0, 0]),
        (UserCredentials::None, [0, 0]),
    ] {
        let broker = Broker::new(&second);
        let logins = [broker.logins("first").await, broker.logins("second").await];
        broker.store(&next);
        assert_eq!(logins.map(|logins| open(&logins)), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn an_overlap_does_not_keep_the_password() {
    let mut first = credential::derive_with_passwords("old").unwrap();
    password::set(&mut first, &Password::new("chosen").unwrap()).unwrap();
    let broker = Broker::new(&first);
    let (token, chosen) = (broker.logins("old").await, broker.logins("chosen").await);
    assert_eq!([open(&token), open(&chosen)], [2, 3]);
    broker.store(&rotated(&first, "new"));
    assert_eq!([open(&token), open(&chosen), open(&broker.logins("chosen").await)], [2, 0, 0]);
}
