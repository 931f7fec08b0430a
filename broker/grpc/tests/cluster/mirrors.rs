//! The Mirrors service, through the Rust client. The brokers have no source, so nothing is copied.

use tidemill_broker::BrokerConfig;
use tidemill_client::{Client, ClientConfig, ErrorCode, Subcode, v1};

use crate::harness::{Broker, Cluster, eventually, values, within};

async fn start() -> (Cluster, Broker, Client) {
    let cluster = Cluster::start(3).await;
    let broker = cluster.start_broker(BrokerConfig { internal_partitions: 1, ..cluster.config("a") }).await;
    within("a broker", broker.sup.health().ready()).await;
    let client = Client::connect(ClientConfig::new([broker.address.clone()])).await.unwrap();
    (cluster, broker, client)
}

fn application(config: v1::MirrorConfig, uid: Option<&str>) -> v1::ApplyMirrorRequest {
    v1::ApplyMirrorRequest {
        name: "m".into(),
        config: Some(v1::MirrorConfig { source: "old".into(), ..config }),
        claim: uid.map(|uid| v1::MirrorClaim { uid: uid.into(), owner: "Mirror default/m".into() }),
        ..Default::default()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mirror_gets_its_defaults_and_only_its_holder_changes_it() {
    let (cluster, broker, client) = start().await;
    let (mirrors, plain) = (client.mirrors(), v1::MirrorConfig::default);
    let tried =
        mirrors.apply(v1::ApplyMirrorRequest { dry_run: true, ..application(plain(), Some("u")) }).await;
    assert!(tried.unwrap().created);
    assert_eq!(mirrors.describe("m").await.unwrap_err().subcode(), Some(Subcode::UNKNOWN_MIRROR));

    let config =
        mirrors.apply(application(plain(), Some("u"))).await.unwrap().mirror.unwrap().config.unwrap();
    let all = Some(v1::MirrorFilter { include: vec!["*".into()], exclude: Vec::new() });
    assert_eq!((&config.topics, &config.groups, config.max_lag_ms), (&all, &all, Some(30_000)));
    assert!(!mirrors.apply(application(config, Some("u"))).await.unwrap().changed);
    let status = eventually("the leader's report", async || {
        mirrors.list().await.unwrap().pop().filter(|status| status.source_reachable.is_some())
    })
    .await;
    assert_eq!((status.ready, status.source_reachable), (false, Some(false)));
    assert_eq!(status.problems[0].message, "the brokers have no source named old");

    let resync = Some(v1::MirrorResync { id: "1".into(), topics: vec!["shop-*".into()] });
    for (config, field) in [
        (v1::MirrorConfig { max_lag_ms: Some(0), ..plain() }, "max_lag_ms"),
        (v1::MirrorConfig { topics: Some(v1::MirrorFilter::default()), ..plain() }, "topics.include"),
        (v1::MirrorConfig { resync, ..plain() }, "resync.topics"),
    ] {
        let error = mirrors.apply(application(config, Some("u"))).await.unwrap_err();
        assert!(error.code == Some(ErrorCode::InvalidArgument) && error.message.contains(field), "{error}");
    }
    let promotion =
        v1::PromoteTopicsRequest { name: "m".into(), topics: vec!["a".into()], ..Default::default() };
    assert!(mirrors.promote(promotion).await.unwrap_err().message.contains("matches no topic"));

    let deletion = || v1::DeleteMirrorRequest { name: "m".into(), claim_uid: String::new() };
    let error = mirrors.apply(application(plain(), None)).await.unwrap_err();
    assert_eq!(error.subcode(), Some(Subcode::MIRROR_CLAIMED));
    assert_eq!(mirrors.delete(deletion()).await.unwrap_err().subcode(), Some(Subcode::MIRROR_CLAIMED));
    assert_eq!(
        mirrors.release(v1::ReleaseMirrorRequest { name: "m".into(), claim_uid: "u".into() }).await,
        Ok(true)
    );
    assert_eq!(mirrors.delete(deletion()).await, Ok(true));
    assert_eq!(mirrors.delete(deletion()).await, Ok(false));
    broker.kill().await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_whose_read_only_is_confirmed_refuses_writes() {
    let (cluster, broker, client) = start().await;
    let mirrors = client.mirrors();
    broker.create("t", 1, &[("read.only", "true")]).await;
    let absent = eventually("the owner's confirmation", async || {
        let mut results = mirrors.check_read_only(vec!["t".into(), "absent".into()]).await.unwrap();
        (results.remove(0) == Ok(None)).then(|| results.remove(0))
    })
    .await;
    assert_eq!(absent.unwrap_err().code, Some(ErrorCode::UnknownTopic));
    let refused = broker.produce("t", 0, &values("r", 1)).await.unwrap_err();
    assert!(refused.message().contains("read.only"), "{refused:?}");
    broker.kill().await;
    cluster.stop().await;
}
