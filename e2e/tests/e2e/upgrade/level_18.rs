//! Data in the formats of feature level 18 opens whole: protected topics and queues, truncations, checked changes of topics, and
//! previous credentials.
//!
//! The fixture has the same objects twice. One set is in the snapshot of the metadata, and the other only in the log after it.

use std::{fs, time::SystemTime};

use anyhow::Result;
use serde_json::{Value, json};
use tidemill_e2e::Cluster;

use super::{
    fixture::{Fixture, options},
    recording::Recording,
    set::Set,
};

const FIXTURE: Fixture =
    Fixture::new(18, &["in-snapshot-declared", "in-snapshot-rotated", "queue.deletion.protection"]);

#[test]
fn data_of_feature_level_18_opens_whole() -> Result<()> {
    let mut secure = FIXTURE.start(options())?;
    for set in FIXTURE.sets(&secure) {
        for line in [
            "topic delete @kept --yes",
            "topic truncate @declared --partition 0 --before 1 --yes",
            "queue purge @jobs --yes",
            "topic delete @jobs --yes",
        ] {
            set.is_protected_from(line)?;
        }
        assert_eq!(set.run("consume @kept --until-end -o %o")?, "2\n");
        assert_eq!(set.json("topic describe @declared")?["config"]["retention.ms"], "-1");
        assert_eq!(set.counts("@jobs")?, "accepted=3 available=3");
        set.run("queue alter @jobs --deletion-protection=false")?;
        set.run("topic delete @jobs --yes")?;
        check_rotation(&set)?;
    }
    secure.cluster.kill_all()
}

/// The previous token works for 30 days after the recording, so the result depends on the date.
fn check_rotation(set: &Set<'_>) -> Result<()> {
    let recorded: Value =
        serde_json::from_slice(&fs::read(set.secure.cluster.data().join(tokens_file(set)))?)?;
    let works = |key: &str| set.run_as(recorded[key].as_str().unwrap_or_default(), "auth whoami", "").is_ok();
    let expires = &recorded["expiresMs"];
    let is_valid = expires.as_u64().map(u128::from) > Some(SystemTime::UNIX_EPOCH.elapsed()?.as_millis());
    let described = set.json("user describe @rotated")?;
    assert_eq!(
        described["previousCredentialExpiresMs"],
        if is_valid { expires.clone() } else { Value::Null }
    );
    assert_eq!([works("current"), works("previous")], [true, is_valid]);
    Ok(())
}

/// The tokens in it are valid nowhere else.
fn tokens_file(set: &Set<'_>) -> String {
    format!("{}-tokens.json", set.prefix)
}

fn record(set: &Set<'_>) -> Result<()> {
    set.create_topic("@kept")?;
    set.write("produce @kept", 3)?;
    set.run("topic truncate @kept --partition 0 --before 2 --yes")?;
    set.run("topic alter @kept --deletion-protection")?;
    set.create("@jobs", " --deletion-protection")?;
    set.write("queue send @jobs", 3)?;
    set.wait_for_count("@jobs", "available=3")?;
    for time in ["30d", "Unlimited"] {
        let spec =
            format!("{{clusterRef: {{name: c}}, deletionProtection: true, retention: {{time: {time}}}}}");
        let name = format!("{}-declared", set.prefix);
        let manifest = format!(
            "apiVersion: tidemill.dev/v1alpha1\nkind: Topic\nmetadata: {{name: {name}}}\nspec: {spec}\n"
        );
        set.run_as(&set.secure.admin, "apply -f -", &manifest)?;
    }
    set.write("produce @declared", 3)?;
    let previous = set.run("user create @rotated -o token")?;
    let rotated = set.json("user rotate @rotated --keep-previous 30d")?;
    let tokens = json!({
        "previous": previous.trim(), "current": rotated["token"], "expiresMs": rotated["previousCredentialExpiresMs"],
    });
    Ok(fs::write(set.secure.cluster.data().join(tokens_file(set)), tokens.to_string())?)
}

#[test]
#[ignore = "writes e2e/fixtures/level-18.tar.gz, which must not change once the level is released"]
fn record_feature_level_18() -> Result<()> {
    let mut recording = Recording::start(FIXTURE, options())?;
    record(&recording.set())?;
    recording.restart(Cluster::stop)?;
    record(&recording.set())?;
    recording.finish(&["in-snapshot-tokens.json", "in-log-tokens.json"])
}
