//! Bookies die, one at a time and one for good.

use anyhow::{Result, ensure};
use tidemill_e2e::Options;

use super::{LIMIT, Scene, ensure_all_acknowledged, gone, without_timeouts};

/// Sessions and ensembles outlast any hiccup of a loaded machine, but do expire within a test.
fn patient() -> Options {
    let set = ["meta.session-ttl-ms=12000", "broker.ensemble-change-delay-ms=12000"].map(str::to_owned);
    Options { set: set.into(), ..Options::default() }
}

/// R28: with three bookies and no spare, produce continues on two of them. It waits neither for the dead bookie's session to expire
/// nor for the delay of an ensemble change.
#[tokio::test(flavor = "multi_thread")]
async fn produce_continues_before_a_dead_bookies_session_expires() -> Result<()> {
    let scene = Scene::start(Options { restart: false, ..without_timeouts() }, 4).await?;
    scene.cluster.kill("bookie-1")?;
    scene.load.progress(5_000, LIMIT).await?;
    let (_cluster, _client, sent) = scene.end().await?;
    ensure_all_acknowledged(&sent)
}

/// R28: it also continues after that.
#[tokio::test(flavor = "multi_thread")]
async fn one_of_three_bookies_dies_for_good() -> Result<()> {
    let scene = Scene::start(Options { restart: false, ..patient() }, 4).await?;
    scene.cluster.kill("bookie-1")?;
    // Until its session expired and a change of the ensemble, for which there is no spare, was thought of.
    gone(&scene, "bookie-1").await?;
    scene.load.progress(5_000, LIMIT).await?;
    let (_cluster, _client, sent) = scene.end().await?;
    ensure_all_acknowledged(&sent)
}

/// Each bookie is killed and started again in turn: no produce fails. A restarted bookie serves once its old session has expired.
#[tokio::test(flavor = "multi_thread")]
async fn bookies_restart_one_after_the_other() -> Result<()> {
    let scene = Scene::start(patient(), 4).await?;
    for name in ["bookie-0", "bookie-1", "bookie-2"] {
        let old = scene.cluster.pid(name)?;
        scene.cluster.kill(name)?;
        scene.cluster.restarted(name, old)?;
        serving(&scene, name).await?;
        scene.load.progress(2_000, LIMIT).await?;
    }
    let (_cluster, _client, sent) = scene.end().await?;
    ensure_all_acknowledged(&sent)
}

/// Waits until a restarted member says that it is ready.
async fn serving(scene: &Scene, name: &str) -> Result<()> {
    let port = scene.cluster.port(&format!("{name}-http"))?;
    let addr = std::net::SocketAddr::from(([127, 0, 0, 1], port));
    let end = std::time::Instant::now() + LIMIT;
    while !matches!(tidemill_e2e::get(addr, "/readyz"), Ok((200, _))) {
        ensure!(std::time::Instant::now() < end, "{name} is not ready\n{}", scene.cluster.logs());
        tokio::time::sleep(std::time::Duration::from_millis(10)).await;
    }
    Ok(())
}
