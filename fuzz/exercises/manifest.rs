//! What is done with arbitrary bytes that claim to be the manifest of a custom resource.

use std::{collections::BTreeMap, sync::LazyLock};

use serde::{Serialize, de::DeserializeOwned};
use serde_json::Value;
use tidemill_crd::{
    Cluster, ConsumerGroup, Exchange, Mirror, Topic, exchange, group, mirror, structure, topic,
};

/// They are made from the types, which takes longer than all the rest.
static SCHEMAS: LazyLock<BTreeMap<&str, Value>> = LazyLock::new(|| {
    let of = |kind| Some((kind, structure::schema_of(kind).ok()??));
    ["Cluster", "Topic", "ConsumerGroup", "Exchange", "Mirror"].into_iter().filter_map(of).collect()
});

/// Gives 1 when the manifest was read, has the form of its definition and breaks no rule.
pub(crate) fn exercise(data: &[u8]) -> usize {
    let Ok(manifest) = serde_json::from_slice::<Value>(data) else { return 0 };
    let kind = manifest.get("kind").and_then(Value::as_str).unwrap_or_default();
    let Some(schema) = SCHEMAS.get(kind) else { return 0 };
    let formed = structure::check(schema, &manifest).is_empty();
    // Also without the form: an operator reads what an API server holds.
    let allowed = match kind {
        "Topic" => alike::<Topic>(&manifest).map(|t| {
            let new = topic::validate(&t, None).is_empty();
            assert!(!new || topic::validate(&t, Some(&t)).is_empty(), "what is allowed may stay");
            new
        }),
        "ConsumerGroup" => alike::<ConsumerGroup>(&manifest).map(|g| {
            let new = group::validate(&g, None).is_empty();
            assert!(!new || group::validate(&g, Some(&g)).is_empty(), "what is allowed may stay");
            new
        }),
        "Exchange" => alike::<Exchange>(&manifest).map(|x| exchange::validate(&x).is_empty()),
        "Mirror" => alike::<Mirror>(&manifest).map(|m| mirror::validate(&m).is_empty()),
        _ => alike::<Cluster>(&manifest).map(|_| true),
    };
    usize::from(formed && allowed == Some(true))
}

/// What was read is written and read alike.
fn alike<T: Serialize + DeserializeOwned>(manifest: &Value) -> Option<T> {
    let read: T = serde_json::from_value(manifest.clone()).ok()?;
    let Ok(written) = serde_json::to_value(&read) else { unreachable!("what was read can be written") };
    let Ok(again) = serde_json::from_value::<T>(written.clone()) else {
        unreachable!("and read again: {written}")
    };
    assert_eq!(serde_json::to_value(&again).ok(), Some(written));
    Some(read)
}
