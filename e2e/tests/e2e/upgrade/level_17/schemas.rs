//! Subject name strategies, and a schema in a Protobuf edition.

use anyhow::Result;

use crate::upgrade::set::Set;

/// The configuration of the topic `@typed`.
const STRATEGIES: [(&str, &str); 2] =
    [("schema.key.strategy", "RecordName"), ("schema.value.strategy", "TopicRecordName")];
const EDITION: &str = r#"edition = "2023"; message Order { string size = 2; }"#;

fn register(set: &Set<'_>) -> Result<String> {
    set.run_as(&set.secure.admin, "schema register @edition-value - --type protobuf", EDITION)
}

pub(super) fn create(set: &Set<'_>) -> Result<()> {
    let strategies = STRATEGIES.map(|(key, value)| format!("{key}={value}")).join(",");
    set.run(&format!("topic create @typed --config {strategies}"))?;
    register(set)?;
    set.run("topic create @edition --config schema.value.validation=Payload,schema.value.framing=None")
        .map(drop)
}

pub(super) fn check(set: &Set<'_>) -> Result<()> {
    let typed = set.json("topic describe @typed")?;
    for (key, value) in STRATEGIES {
        assert_eq!(typed["config"][key], value, "{typed}");
    }

    let produce = |value| set.run_as(&set.secure.admin, "produce @edition", value);
    assert!(produce("\x12\x02S").is_err_and(|error| format!("{error:#}").contains("SCHEMA_VIOLATION")));
    produce("\x12\x01S")?;
    // The stored version is found again.
    register(set)?;
    assert_eq!(set.json("schema get @edition-value")?["version"], 1);
    Ok(())
}
