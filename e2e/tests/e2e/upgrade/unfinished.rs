//! A cluster whose processes were replaced, but whose feature level was not raised.

use std::os::unix::fs::symlink;

use anyhow::{Result, ensure};
use tidemill_e2e::free;

use super::{data::KEEP_OFFSETS, releases_dir, unpacked::Unpacked};
use crate::health::{Cli, Members, USUAL};

const BOOKIES: [&str; 3] = ["bookie-0", "bookie-1", "bookie-2"];

#[test]
fn features_that_wait_for_the_level_are_named_until_it_is_raised() -> Result<()> {
    // This release had neither Kafka listeners nor a bucket.
    let release = Unpacked::new(&releases_dir().join("185e399"))?;
    let mut cluster = Members::new()?;
    for name in BOOKIES.into_iter().chain(["meta-0"]) {
        symlink(release.path("data").join(name), cluster.path(name))?;
    }
    cluster.start(&["meta-0"], &[])?;
    cluster.ok(&format!("admin metadata readdress --meta {}", cluster.quorum()))?;
    cluster.start(&BOOKIES, &[])?;
    let flags = [
        format!("--kafka-listen={}", free()?),
        format!("--offload={}", cluster.path("bucket").display()),
        KEEP_OFFSETS.replace("broker.", "--"),
    ];
    cluster.start(&["broker-0"], &flags.each_ref().map(String::as_str))?;
    cluster.names(
        USUAL,
        &[("FeatureLevelTooLow", "broker broker-0"), ("ListenersNotAdvertised", "feature level")],
    )?;
    cluster.ok("topic create plain")?;
    let mut changes = Vec::new();
    for key in ["schema.key.strategy", "schema.value.strategy"] {
        for command in [format!("topic create {key}"), "topic alter plain".to_owned()] {
            let change = format!("{command} --config {key}=RecordName");
            let refused = cluster.attempt(&change, "")?;
            let names_both = refused.stderr.contains(key) && refused.stderr.contains("need feature level 17");
            ensure!(refused.code != Some(0) && names_both, "{refused:?}");
            changes.push(change);
        }
    }
    let protection = "topic alter plain --deletion-protection";
    let refused = cluster.attempt(protection, "")?;
    ensure!(refused.stderr.contains("feature level 18"), "{refused:?}");
    changes.push(protection.to_owned());
    let refused = cluster.attempt("queue redrive dead --group g", "")?;
    ensure!(refused.stderr.contains("need feature level 19"), "{refused:?}");

    cluster.ok("admin feature-level raise --yes")?;
    for change in &changes {
        cluster.eventually(change)?;
    }
    cluster.becomes_healthy()
}

#[test]
fn a_protobuf_edition_is_registered_only_at_level_17() -> Result<()> {
    // This release has schemas, and they need no bookie.
    let release = Unpacked::new(&releases_dir().join("b9d16b2e"))?;
    let mut cluster = Members::new()?;
    symlink(release.path("data").join("meta-0"), cluster.path("meta-0"))?;
    cluster.start(&["meta-0"], &[])?;
    cluster.ok(&format!("admin metadata readdress --meta {}", cluster.quorum()))?;
    cluster.start(&["broker-0"], &[])?;
    let file = cluster.path("edition.proto");
    std::fs::write(&file, r#"edition = "2023"; message A { int32 a = 1; }"#)?;
    let register = format!("schema register edition-value {}", file.display());
    let refused = cluster.attempt(&register, "")?;
    ensure!(refused.stderr.contains("Protobuf editions need feature level 17"), "{refused:?}");

    let actions = || cluster.json("admin feature-level show").map(|shown| shown["actions"].to_string());
    let (backup, before) = ("`tidemill admin metadata backup FOLDER`", actions()?);
    ensure!(before.contains(backup) && !before.contains("operator"), "{before}");
    let raised = cluster.attempt("admin feature-level raise --yes", "")?;
    ensure!(raised.code == Some(0) && raised.stderr.contains(backup), "{raised:?}");
    ensure!(actions()? == "[]", "actions remain at the highest level");
    cluster.eventually(&register).map(drop)
}
