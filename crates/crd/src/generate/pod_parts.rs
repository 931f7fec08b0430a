//! The schemas of the parts of a pod template, derived from Kubernetes' own types.

use k8s_openapi::api::core::v1::{Container, EnvVar, Volume, VolumeMount};
use schemars::generate::SchemaSettings;
use serde_json::{Map, Value, json};

/// Volume plugins that CSI drivers have replaced. Only the operator checks their fields, which would make the CRD too large.
const LEGACY_VOLUMES: [&str; 19] = [
    "awsElasticBlockStore",
    "azureDisk",
    "azureFile",
    "cephfs",
    "cinder",
    "fc",
    "flexVolume",
    "flocker",
    "gcePersistentDisk",
    "gitRepo",
    "glusterfs",
    "iscsi",
    "photonPersistentDisk",
    "portworxVolume",
    "quobyte",
    "rbd",
    "scaleIO",
    "storageos",
    "vsphereVolume",
];
/// The operator accepts no part that is larger than this in all.
const MAX_TEXT: u32 = 32 << 10;
const MAX_ITEMS: u32 = 1_024;

/// Each part's path in a template, and its schema.
pub(super) fn schemas() -> [(&'static str, Map<String, Value>); 5] {
    let mut settings = SchemaSettings::default();
    settings.inline_subschemas = true;
    let mut generator = settings.into_generator();
    [
        // Only the operator checks it. Its four copies would take 30 kB of the 256 KiB that a client-side apply allows.
        ("affinity", schemars::json_schema!({"type": "object"})),
        ("env[]", generator.subschema_for::<EnvVar>()),
        ("volumes[]", generator.subschema_for::<Volume>()),
        ("volumeMounts[]", generator.subschema_for::<VolumeMount>()),
        ("sidecars[]", generator.subschema_for::<Container>()),
    ]
    .map(|(path, schema)| (path, compact(path, schema.as_value()).as_object().cloned().unwrap_or_default()))
}

/// The schema of the field `name` with bounds, and without descriptions.
fn compact(name: &str, schema: &Value) -> Value {
    match (schema["type"].as_str(), name) {
        // A quantity can also be a fraction, which `x-kubernetes-int-or-string` would refuse.
        (None, _) => json!({"x-kubernetes-preserve-unknown-fields": true}),
        (Some("object"), _) if name == "affinity" || LEGACY_VOLUMES.contains(&name) => {
            json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true})
        }
        // The template of an ephemeral volume's claim.
        (Some("object"), "metadata") => {
            let texts = compact("", &json!({"type": "object", "additionalProperties": {"type": "string"}}));
            json!({"type": "object", "properties": {"annotations": texts, "labels": texts}})
        }
        (Some("object"), _) => object(schema),
        (Some("array"), _) => {
            json!({"type": "array", "maxItems": MAX_ITEMS, "items": compact("", &schema["items"])})
        }
        (Some("integer"), "containerPort") => json!({"type": "integer", "minimum": 1, "maximum": 65_535}),
        (Some("integer"), _) => json!({"type": "integer", "minimum": 0, "maximum": u32::MAX}),
        (Some("string"), "operator") => {
            json!({"type": "string", "enum": ["In", "NotIn", "Exists", "DoesNotExist", "Gt", "Lt"]})
        }
        (Some(other), _) => json!({"type": other}),
    }
}

fn object(schema: &Value) -> Value {
    let Some(fields) = schema["properties"].as_object() else {
        let mut values = compact("", &schema["additionalProperties"]);
        if values["type"] == "string" {
            values["maxLength"] = json!(MAX_TEXT);
        }
        return json!({"type": "object", "maxProperties": MAX_ITEMS, "additionalProperties": values});
    };
    let fields: Map<String, Value> =
        fields.iter().map(|(name, field)| (name.clone(), compact(name, field))).collect();
    let mut object = json!({"type": "object", "properties": fields});
    if let Some(required) = schema.get("required") {
        object["required"] = required.clone();
    }
    object
}
