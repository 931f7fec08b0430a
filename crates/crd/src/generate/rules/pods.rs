//! The rules of a Cluster's resources and pod templates.

use serde_json::{Value, json};

use super::{
    Rules,
    values::{DNS_LABEL, LABEL_KEY, LABEL_KEY_FORM, at_most, list},
};
use crate::{
    generate::pod_parts,
    names::{BACKUP, RESTORE, VERIFY},
};

/// The variables that the operator sets in every server's container.
const SERVER_VARIABLES: &[&str] = &["POD_NAME", "ZONE", "NODE_NAME"];
/// The volumes that the operator can add, depending on other fields.
const OWN_VOLUMES: &str =
    "^(data|backups|tls|public-tls|metrics-token|kubernetes|oidc-ca|client-ca|offload|offload-ca|mirror-.*)$";

pub(super) fn add(rules: &mut Rules<'_>) {
    let parts = pod_parts::schemas();
    let owners: [(&str, &[&str], &[&str]); 4] = [
        ("spec.meta", &["meta"], SERVER_VARIABLES),
        ("spec.bookiePools[]", &["bookie"], SERVER_VARIABLES),
        ("spec.brokers", &["broker"], SERVER_VARIABLES),
        ("spec.backups", &[BACKUP, RESTORE, VERIFY], &[]),
    ];
    for (owner, containers, variables) in owners {
        resources(rules, &format!("{owner}.resources"));
        let at = format!("{owner}.template");
        for (path, schema) in &parts {
            if let Some(Value::Object(place)) = rules.place(&format!("{at}.{path}")) {
                place.retain(|keyword, _| keyword == "description" && !path.ends_with("[]"));
                place.extend(schema.clone());
            }
        }
        scheduling(rules, &at);
        contents(rules, &at);
        for (field, names) in [("sidecars", containers), ("env", variables)] {
            if !names.is_empty() {
                let rule = format!("self.{field}.exists(e, has(e.name) && e.name in {})", list(names));
                let message = format!("{field} must not use a name of the operator: {}", names.join(", "));
                rules.rule(&at, &format!("!has(self.{field}) || !{rule}"), &message);
            }
        }
    }
}

fn resources(rules: &mut Rules<'_>, at: &str) {
    let fits = at_most("self.requests[k]", "self.limits[k]");
    rules.rule(
        at,
        &format!(
            "!has(self.requests) || !has(self.limits) || self.requests.all(k, !(k in self.limits) || {fits})"
        ),
        "a request must not exceed its limit",
    );
    for field in ["requests", "limits"] {
        rules.rule(
            &format!("{at}.{field}"),
            "self.all(k, k.matches('^(cpu|memory|ephemeral-storage|hugepages-.+|.+/.+)$'))",
            "a resource must be cpu, memory, ephemeral-storage, hugepages-SIZE or DOMAIN/NAME",
        );
    }
    rules.rule(
        &format!("{at}.limits"),
        &format!("!('memory' in self) || self['memory'] == '0' || {}", at_most("'4Mi'", "self['memory']")),
        "memory must be at least 4Mi: write 512Mi, not 512 or 512m",
    );
}

fn scheduling(rules: &mut Rules<'_>, at: &str) {
    rules.metadata(at);
    rules.labels(&format!("{at}.nodeSelector"));
    rules.object_name(&format!("{at}.priorityClassName"));
    let toleration = format!("{at}.tolerations[]");
    rules.rule(
        &toleration,
        "has(self.operator) && self.operator == 'Exists' ? !has(self.value) || self.value == '' : has(self.key) && self.key != ''",
        "the operator Exists takes no value, and Equal, the default, requires a key",
    );
    rules.rule(
        &toleration,
        "!has(self.tolerationSeconds) || has(self.effect) && self.effect == 'NoExecute'",
        "tolerationSeconds requires the effect NoExecute",
    );
    rules.rule(
        &format!("{toleration}.key"),
        &format!("self == '' || self.matches('{LABEL_KEY}')"),
        LABEL_KEY_FORM,
    );
}

/// Earlier definitions did not require any field of these parts, so each is read only after `has`.
fn contents(rules: &mut Rules<'_>, at: &str) {
    for (list, key, max) in [
        ("env", "name", 253),
        ("volumes", "name", 63),
        ("sidecars", "name", 63),
        ("volumeMounts", "mountPath", 512),
    ] {
        rules.set(&format!("{at}.{list}[].{key}"), "minLength", json!(1));
        rules.set(&format!("{at}.{list}[].{key}"), "maxLength", json!(max));
        rules.rule(
            &format!("{at}.{list}"),
            &format!("self.all(a, !has(a.{key}) || self.exists_one(b, has(b.{key}) && a.{key} == b.{key}))"),
            &format!("each entry must have another {key}"),
        );
    }
    rules.rule(
        &format!("{at}.env[].name"),
        "!self.startsWith('TIDEMILL_')",
        "must not start with TIDEMILL_: set the key in spec.config",
    );
    rules.rule(
        &format!("{at}.env[]"),
        "!has(self.valueFrom) || !has(self.value) || size(self.value) == 0",
        "value and valueFrom are mutually exclusive",
    );
    rules.pattern(&format!("{at}.volumes[].name"), DNS_LABEL);
    rules.rule(&format!("{at}.volumes[].name"), "self != 'data'", "the name data is used by the operator");
    rules.rule(
        &format!("{at}.volumeMounts[].mountPath"),
        "self.startsWith('/') && !self.matches('^/+(data|backups|etc/+tidemill)(/|$)')",
        "must be an absolute path outside /data, /etc/tidemill and /backups",
    );
    rules.pattern(&format!("{at}.sidecars[].name"), DNS_LABEL);
    let sidecar = format!("{at}.sidecars[]");
    rules.rule(&sidecar, "has(self.image) && size(self.image) > 0", "image is required");
    rules.set(&format!("{sidecar}.restartPolicy"), "enum", json!(["Always"]));

    rules.set(&format!("{at}.volumeMounts[].name"), "maxLength", json!(63));
    rules.set(&format!("{sidecar}.volumeMounts"), "maxItems", json!(32));
    rules.set(&format!("{sidecar}.volumeMounts[].name"), "maxLength", json!(63));
    let is_declared =
        "!has(m.name) || has(self.volumes) && self.volumes.exists(v, has(v.name) && v.name == m.name)";
    rules.rule(
        at,
        &format!("!has(self.volumeMounts) || self.volumeMounts.all(m, {is_declared})"),
        "each entry of volumeMounts must have the name of one of the template's volumes",
    );
    rules.rule(
        at,
        &format!(
            "!has(self.sidecars) || self.sidecars.all(s, !has(s.volumeMounts) || s.volumeMounts.all(m, {is_declared} || m.name.matches('{OWN_VOLUMES}')))"
        ),
        "each entry of a sidecar's volumeMounts must have the name of a volume of the pod",
    );
}
