//! Reads Strimzi's `KafkaUser` objects and their Secrets. Pure.
//!
//! Unknown fields are errors, because a misspelled `type` or `host` would widen a rule.

use std::collections::{BTreeMap, BTreeSet};

use base64::{Engine, engine::general_purpose::STANDARD};
use serde::{Deserialize, de::IgnoredAny};
use serde_json::Value;
use tidemill_kafka_client::survey::Access;
use tidemill_kafka_wire::{
    Float, acl,
    messages::{DescribedQuotas, NewAcl, QuotaEntity, QuotaValue},
};
use tidemill_types::user::Password;

use super::plan::{self, SourceUsers};
use crate::mirror::findings::{
    Findings,
    Severity::{Note, Warning},
};

const RESOURCES: [(&str, i8); 4] = [
    ("topic", acl::TOPIC),
    ("group", acl::GROUP),
    ("cluster", acl::CLUSTER),
    ("transactionalId", acl::TRANSACTIONAL_ID),
];
const PATTERNS: [(&str, i8); 2] = [("literal", acl::LITERAL), ("prefix", acl::PREFIXED)];
const PERMISSIONS: [(&str, i8); 2] = [("allow", acl::ALLOW), ("deny", acl::DENY)];
const OPERATIONS: [(&str, i8); 11] = [
    ("Read", acl::READ),
    ("Write", acl::WRITE),
    ("Create", acl::CREATE),
    ("Delete", acl::DELETE),
    ("Alter", acl::ALTER),
    ("Describe", acl::DESCRIBE),
    ("ClusterAction", acl::CLUSTER_ACTION),
    ("AlterConfigs", acl::ALTER_CONFIGS),
    ("DescribeConfigs", acl::DESCRIBE_CONFIGS),
    ("IdempotentWrite", acl::IDEMPOTENT_WRITE),
    ("All", acl::ALL),
];
const QUOTAS: [(&str, &str); 4] = [
    ("producerByteRate", plan::PRODUCED),
    ("consumerByteRate", plan::CONSUMED),
    ("requestPercentage", "request_percentage"),
    ("controllerMutationRate", "controller_mutation_rate"),
];
/// Each with whether it uses a certificate.
const LOGINS: [(&str, bool); 3] = [("scram-sha-512", false), ("tls", true), ("tls-external", true)];

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, expecting = "an object")]
struct UserSpec {
    authentication: Value,
    authorization: Option<Authorization>,
    quotas: Option<BTreeMap<String, Value>>,
    #[serde(rename = "template")]
    _template: IgnoredAny,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an authorization with type and acls")]
struct Authorization {
    r#type: String,
    acls: Option<Vec<Value>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "a rule with resource and operations")]
struct Rule {
    resource: Resource,
    r#type: Option<String>,
    host: Option<String>,
    operation: Option<String>,
    #[serde(default)]
    operations: Vec<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase", expecting = "a resource with type and name")]
struct Resource {
    r#type: String,
    name: Option<String>,
    pattern_type: Option<String>,
}

/// The contents of the manifests.
#[derive(Default)]
pub(super) struct Strimzi {
    acls: Vec<NewAcl>,
    quotas: Vec<DescribedQuotas>,
    /// Each user's name in Kafka, with the name and key of its password's Secret.
    logins: Vec<(String, Option<(String, String)>)>,
    secrets: BTreeMap<String, Value>,
    /// The `KafkaTopic` objects, each with its place in the files.
    pub(super) topics: Vec<(String, Value)>,
    /// The kinds and names so far.
    seen: BTreeSet<(String, String)>,
    cluster: Option<String>,
}

fn choice<T: Copy>(field: &str, given: &str, allowed: &[(&str, T)]) -> Result<T, String> {
    let found = allowed.iter().find(|(name, _)| name.eq_ignore_ascii_case(given));
    found.map(|(_, value)| *value).ok_or_else(|| {
        let names: Vec<&str> = allowed.iter().map(|(name, _)| *name).collect();
        format!("invalid {field} {given:?}: expected {}", names.join(", "))
    })
}

fn acls_of(rule: &Value, user: &str) -> Result<Vec<NewAcl>, String> {
    let Rule { resource, r#type, host, operation, mut operations } =
        Rule::deserialize(rule).map_err(|e| e.to_string())?;
    if operation.is_some() != operations.is_empty() {
        return Err("expected either operations or operation".to_owned());
    }
    operations.extend(operation);
    let resource_type = choice("resource.type", &resource.r#type, &RESOURCES)?;
    let (resource_name, pattern) = match resource_type {
        acl::CLUSTER => (acl::CLUSTER_NAME.to_owned(), None),
        _ => (resource.name.ok_or("resource.name is missing")?, resource.pattern_type),
    };
    let common = NewAcl {
        resource_type,
        resource_name,
        pattern_type: choice("resource.patternType", pattern.as_deref().unwrap_or("literal"), &PATTERNS)?,
        principal: format!("User:{user}"),
        host: host.unwrap_or_else(|| acl::WILDCARD.to_owned()),
        operation: acl::ANY,
        permission: choice("type", r#type.as_deref().unwrap_or("allow"), &PERMISSIONS)?,
    };
    let acl =
        |name: &String| Ok(NewAcl { operation: choice("operation", name, &OPERATIONS)?, ..common.clone() });
    operations.iter().map(acl).collect()
}

/// Strimzi writes every password to the user's own Secret, but deletes that with the `KafkaUser`. So the original is preferred.
fn secret_of(object: &Value, name: &str) -> Result<(String, String), String> {
    let Some(password) = object.pointer("/spec/authentication/password") else {
        return Ok((object["status"]["secret"].as_str().unwrap_or(name).to_owned(), "password".to_owned()));
    };
    let text = |field: &str| password["valueFrom"]["secretKeyRef"][field].as_str().map(str::to_owned);
    let why = "spec.authentication.password: expected valueFrom.secretKeyRef with name and key";
    text("name").zip(text("key")).ok_or_else(|| why.to_owned())
}

impl Strimzi {
    /// Adds one object. The error names its field.
    pub(super) fn add(&mut self, at: &str, object: Value, findings: &mut Findings) -> Result<(), String> {
        let kind = object["kind"].as_str().ok_or("kind: expected KafkaUser, KafkaTopic or Secret")?;
        if !["KafkaUser", "KafkaTopic", "Secret"].contains(&kind) {
            let message = format!("the kind {kind:?} is not KafkaUser, KafkaTopic or Secret");
            // Leaving out a user would also leave out its denials.
            if object.pointer("/spec/authorization/acls").is_some() {
                return Err(message);
            }
            findings.add(Warning, "ObjectSkipped", at, &message);
            return Ok(());
        }
        let name = object["metadata"]["name"].as_str().ok_or("metadata.name: expected a string")?.to_owned();
        if !self.seen.insert((kind.to_owned(), name.clone())) {
            return Err(format!("metadata.name: there is another {kind} {name:?}"));
        }
        if kind == "Secret" {
            self.secrets.insert(name, object);
            return Ok(());
        }
        let known = ["apiVersion", "kind", "metadata", "spec", "status"];
        if let Some((key, _)) =
            object.as_object().into_iter().flatten().find(|(key, _)| !known.contains(&key.as_str()))
        {
            return Err(format!("unknown field {key:?}: expected {}", known.join(", ")));
        }
        if let Some(cluster) = object["metadata"]["labels"]["strimzi.io/cluster"].as_str() {
            let first = self.cluster.get_or_insert_with(|| cluster.to_owned());
            if first != cluster {
                return Err(format!(
                    "label strimzi.io/cluster is {cluster:?}, not {first:?}: import one cluster at a time"
                ));
            }
        }
        if kind == "KafkaUser" {
            return self.add_user(&name, &object, findings);
        }
        self.topics.push((at.to_owned(), object));
        Ok(())
    }

    fn add_user(&mut self, name: &str, object: &Value, findings: &mut Findings) -> Result<(), String> {
        let spec = Option::<UserSpec>::deserialize(&object["spec"]).map_err(|e| format!("spec: {e}"))?;
        let UserSpec { authentication, authorization, quotas, .. } = spec.unwrap_or_default();
        let (user, secret) = if authentication.is_null() {
            (name.to_owned(), None)
        } else if choice(
            "spec.authentication.type",
            authentication["type"].as_str().unwrap_or_default(),
            &LOGINS,
        )? {
            findings.add(Note, "ClientCertificate", name, "the brokers must trust the CA of its certificate");
            (format!("CN={name}"), None)
        } else {
            (name.to_owned(), Some(secret_of(object, name)?))
        };
        plan::principal(&user).map_err(|why| format!("metadata.name: {why}"))?;
        if let Some(Authorization { r#type, acls }) = authorization {
            choice("spec.authorization.type", &r#type, &[("simple", ())])?;
            for (index, rule) in acls.iter().flatten().enumerate() {
                self.acls.extend(
                    acls_of(rule, &user).map_err(|why| format!("spec.authorization.acls[{index}]: {why}"))?,
                );
            }
        } else {
            findings.add(
                Warning,
                "NoAuthorizer",
                name,
                "it has no ACLs, so it can do nothing until it gets grants",
            );
        }
        let mut values = Vec::new();
        for (field, value) in quotas.iter().flatten() {
            let key = choice("key in spec.quotas", field, &QUOTAS)?.to_owned();
            let number = value.as_f64().filter(|number| *number >= 0.0);
            let number =
                number.ok_or_else(|| format!("spec.quotas.{field}: expected a number of at least 0"))?;
            values.push(QuotaValue { key, value: Float(number) });
        }
        let entity = vec![QuotaEntity { kind: "user".to_owned(), name: Some(user.clone()) }];
        self.quotas.push(DescribedQuotas { entity, values });
        self.logins.push((user, secret));
        Ok(())
    }

    /// The users, with the passwords whose Secrets were among the objects.
    pub(super) fn users(&self, findings: &mut Findings) -> Result<SourceUsers, String> {
        let access = Access {
            acls: Ok(self.acls.clone()),
            quotas: Ok(self.quotas.clone()),
            password_users: Ok(Vec::new()),
        };
        let mut users = plan::users(&access, findings);
        for (name, secret) in &self.logins {
            let user = plan::user_of(&mut users, plan::principal(name)?);
            user.secret.clone_from(secret);
            if let Some((name, key)) = secret
                && let Some(object) = self.secrets.get(name)
            {
                user.password = Some(
                    password_in(object, key).map_err(|why| format!("Secret {name:?}, key {key:?}: {why}"))?,
                );
            }
        }
        Ok(users)
    }
}

fn password_in(secret: &Value, key: &str) -> Result<Password, String> {
    let bytes = match (secret["stringData"][key].as_str(), secret["data"][key].as_str()) {
        (Some(text), _) => text.as_bytes().to_vec(),
        (None, Some(encoded)) => STANDARD.decode(encoded.trim()).map_err(|_| "expected base64")?,
        (None, None) => return Err("expected a string in data or stringData".to_owned()),
    };
    Password::from_file(&bytes).map_err(|e| e.to_string())
}
