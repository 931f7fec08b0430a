//! Members of the quorum come, and lose their disks: whoever runs votes, without a person.

use std::fs;

use anyhow::{Context, Result, ensure};
use tidemill_e2e::{Cluster, Options, tidemill};

use super::LIMIT;

fn at(cluster: &Cluster, args: &[&str]) -> Result<tidemill_e2e::Finished> {
    let server = format!("--server={}", cluster.server());
    tidemill(&[args, &[&*server]].concat(), b"", LIMIT)
}

/// Role and vote of each member of the quorum, as `cluster status` tells them.
fn quorum(cluster: &Cluster) -> Result<Vec<(String, bool)>> {
    let status: serde_json::Value =
        serde_json::from_str(&at(cluster, &["cluster", "status", "-o", "json"])?.ok()?.stdout)?;
    let members = status["quorum"].as_array().context("no quorum")?;
    Ok(members
        .iter()
        .map(|m| (m["role"].as_str().unwrap_or_default().to_owned(), m["voter"] == true))
        .collect())
}

fn three_vote(cluster: &Cluster) -> Result<()> {
    let quorum = quorum(cluster)?;
    let votes = |(role, voter): &(String, bool)| *voter && ["leader", "follower"].contains(&role.as_str());
    ensure!(quorum.len() == 3 && quorum.iter().all(votes), "{quorum:?}");
    Ok(())
}

#[test]
fn new_and_emptied_members_of_the_quorum_vote_by_themselves() -> Result<()> {
    let mut cluster = Cluster::start(Options { restart: false, ..Options::default() })?;
    at(&cluster, &["topic", "create", "of-one"])?.ok()?;
    cluster.stop()?;
    cluster.options_mut().metas = 3;
    cluster.up()?;
    three_vote(&cluster)?;
    cluster.stop()?;

    // Fewer than the directory has would wait for a majority for ever.
    let data = format!("--data-dir={}", cluster.data().display());
    let few = ["up", "--metas=1", "--listen=127.0.0.1:0", "--http=127.0.0.1:0", &data];
    let refused = tidemill(&few, b"", LIMIT)?;
    ensure!(refused.code == Some(4) && refused.stderr.contains("--metas 3"), "{refused:?}");

    // The one that was there first loses its disk.
    fs::remove_dir_all(cluster.data().join("meta-0"))?;
    cluster.up()?;
    three_vote(&cluster)?;
    // Its vote counts: without one of the others it makes the majority.
    cluster.kill("meta-1")?;
    at(&cluster, &["topic", "create", "of-two"])?.ok()?;
    let topics = at(&cluster, &["topic", "list", "-o", "name"])?.ok()?.stdout;
    ensure!(["of-one", "of-two"].iter().all(|t| topics.contains(t)), "{topics}");
    let quorum = quorum(&cluster)?;
    ensure!(quorum.iter().filter(|(role, voter)| role == "unreachable" && *voter).count() == 1, "{quorum:?}");
    cluster.stop()?;

    // With two of three gone nobody decides by himself.
    for name in ["meta-0", "meta-2"] {
        fs::remove_dir_all(cluster.data().join(name))?;
    }
    let lost = tidemill(&["up", "--listen=127.0.0.1:0", "--http=127.0.0.1:0", &data], b"", LIMIT)?;
    ensure!(lost.code == Some(4) && lost.stderr.contains("is not a majority"), "{lost:?}");
    Ok(())
}
