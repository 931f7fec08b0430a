//! A topic's schema settings.

use anyhow::Result;

use super::Set;

pub(super) fn create(set: &Set<'_>) -> Result<()> {
    let config = "schema.value.subject=@JSON,schema.value.validation=Payload,schema.value.framing=None";
    set.run(&format!("topic create @validated --config {config}")).map(drop)
}

pub(super) fn check(set: &Set<'_>) -> Result<()> {
    let produce = |value| set.run_as(&set.secure.admin, "produce @validated", value);
    assert!(produce(r#"{"size": 1}"#).is_err_and(|error| format!("{error:#}").contains("SCHEMA_VIOLATION")));
    produce(r#"{"size": "S"}"#).map(drop)
}
