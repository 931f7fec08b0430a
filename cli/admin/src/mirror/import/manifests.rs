//! Renders an import as User and Topic manifests. Pure.

use serde_json::{Value, json};
use tidemill_crd::{GROUP, VERSION};
use tidemill_types::user::Identity;

use super::{
    plan::{SourceUser, SourceUsers},
    strimzi_topic,
};
use crate::{
    manifest,
    mirror::findings::{Findings, Severity::Note},
};

/// The longest name that is used as it is.
const MAX_PLAIN_NAME: usize = 63;

/// A name for a Kubernetes object. A changed name gets a hash, so that `App_1` and `app-1` stay apart.
fn object_name(name: &str) -> String {
    let plain = |c: char| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '-' };
    let stem: String = name.chars().take(MAX_PLAIN_NAME).map(plain).collect();
    match stem.trim_matches('-') {
        stem if stem == name => name.to_owned(),
        stem => {
            let stem = if stem.is_empty() { "everyone" } else { stem };
            format!("{stem}-{:08x}", tidemill_record::murmur2(name.as_bytes()))
        }
    }
}

fn user_spec(user: &SourceUser, object: &str, findings: &mut Findings) -> Value {
    let name = user.principal.name.as_str();
    let mut spec = json!({"grants": user.grants.iter().map(ToString::to_string).collect::<Vec<_>>()});
    if name != object {
        spec["username"] = name.into();
    }
    if let Some(subject) = user.principal.identity.as_ref().and_then(Identity::certificate_subject) {
        spec["certificateSubject"] = subject.into();
    }
    if user.logs_in_with_password() {
        let (secret, key) = user.secret.clone().unwrap_or_else(|| (object.to_owned(), "password".to_owned()));
        let message = "each of these Secrets must hold its user's password, outlast any KafkaUser, and be readable by the operator";
        findings.add(Note, "PasswordNeeded", &secret, message);
        spec["password"] = json!({"secretName": secret, "key": key});
    }
    let rates = [
        ("bytesInPerSecond", user.quotas.bytes_in_per_second),
        ("bytesOutPerSecond", user.quotas.bytes_out_per_second),
    ];
    for (field, rate) in rates.into_iter().filter(|(_, rate)| *rate > 0) {
        spec["quotas"][field] = rate.to_string().into();
    }
    spec
}

/// The manifests for the Cluster named `cluster`. `topics` has `KafkaTopic` objects with their places in the files.
pub(super) fn render(
    cluster: &str,
    users: &SourceUsers,
    topics: &[(String, Value)],
    findings: &mut Findings,
) -> Result<Vec<Value>, String> {
    let validated = |kind: &str, name: &str, mut spec: Value| {
        spec["clusterRef"] = json!({"name": cluster});
        let object = json!({"apiVersion": format!("{GROUP}/{VERSION}"), "kind": kind, "metadata": {"name": name}, "spec": spec});
        manifest::validate(&object).map(|()| object).map_err(|why| format!("{kind} {name:?}: {why}"))
    };
    let mut objects = Vec::new();
    for (name, user) in users {
        let name = object_name(name.as_str());
        objects.push(validated("User", &name, user_spec(user, &name, findings))?);
    }
    for (at, topic) in topics {
        let located = |why: String| format!("{at}: {why}");
        if let Some(spec) = strimzi_topic::spec(topic, findings).map_err(located)? {
            let name = topic["metadata"]["name"].as_str().unwrap_or_default();
            objects.push(validated("Topic", name, spec).map_err(located)?);
        }
    }
    Ok(objects)
}
