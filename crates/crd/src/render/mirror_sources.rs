//! What brokers need to reach the sources of mirrors: a variable, volumes, an identity and egress rules. The kubelet reads the Secrets,
//! so the operator needs no access to them.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::{offload, security::push};
use crate::{
    ClusterSpec,
    cluster::{
        CaRef, CaSecretRef, MirrorSource, MirrorSourceOauth, MirrorSourceSasl, MirrorSourceTls,
        SaslMechanism, SourceRegistry,
    },
    names::CA_KEY,
};

/// Each volume is mounted in a folder of its name below this one.
const FOLDER: &str = "/etc/tidemill";
/// The annotation of a ServiceAccount for which EKS sets up IRSA.
pub const ROLE_ANNOTATION: &str = "eks.amazonaws.com/role-arn";

/// What is added to a broker's pod.
#[derive(Debug, Default, serde::Serialize)]
pub(super) struct Sources {
    /// The items of the broker key `mirror-sources`.
    items: Vec<Value>,
    volumes: Vec<(String, Value)>,
    /// It is among the inputs of the template, because EKS gives a role only to new pods.
    role: Option<String>,
}

/// A volume with some keys of a Secret. It is optional, because a missing Secret must not keep a broker from starting.
fn secret(name: &str, files: &[(&str, &str)]) -> Value {
    let items: Vec<Value> = files.iter().map(|(key, path)| json!({"key": key, "path": path})).collect();
    json!({"secret": {"secretName": name, "items": items, "optional": true}})
}

/// The same for one key of a ConfigMap, which defaults to the file's name.
fn config_map(name: &str, key: Option<&str>, file: &str) -> Value {
    json!({"configMap": {"name": name, "items": [{"key": key.unwrap_or(file), "path": file}], "optional": true}})
}

fn ca_volume(in_secret: Option<&CaSecretRef>, in_config_map: Option<&CaRef>) -> Option<Value> {
    match in_secret {
        Some(ca) => Some(secret(&ca.name, &[(ca.key.as_deref().unwrap_or(CA_KEY), CA_KEY)])),
        None => in_config_map.map(|ca| config_map(&ca.name, ca.key.as_deref(), CA_KEY)),
    }
}

fn role(spec: &ClusterSpec) -> Option<String> {
    spec.mirror_sources.iter().find_map(|source| source.sasl.as_ref()?.aws.as_ref()?.role_arn.clone())
}

/// The annotations of the brokers' ServiceAccount, for the bucket and the sources.
pub(super) fn identity(spec: &ClusterSpec) -> Option<BTreeMap<String, String>> {
    let mut annotations = offload::identity(spec).cloned();
    if let Some(role) = role(spec) {
        annotations.get_or_insert_default().insert(ROLE_ANNOTATION.to_owned(), role);
    }
    annotations
}

impl Sources {
    pub(super) fn of(spec: &ClusterSpec) -> Self {
        let mut all = Self { role: role(spec), ..Self::default() };
        for source in &spec.mirror_sources {
            let mut item = json!({"name": source.name, "bootstrap-servers": source.bootstrap_servers});
            if let Some(tls) = &source.tls {
                item["tls"] = all.tls(&source.name, tls);
            }
            if let Some(sasl) = &source.sasl {
                item["sasl"] = all.sasl(&source.name, sasl);
            }
            if let Some(registry) = &source.schema_registry {
                item["schema-registry"] = all.registry(&source.name, registry);
            }
            all.items.push(item);
        }
        all
    }

    /// Returns the folder.
    fn mount(&mut self, source: &str, purpose: &str, volume: Value) -> String {
        let name = format!("mirror-{source}-{purpose}");
        let folder = format!("{FOLDER}/{name}");
        self.volumes.push((name, volume));
        folder
    }

    fn tls(&mut self, source: &str, tls: &MirrorSourceTls) -> Value {
        let mut keys = json!({});
        if let Some(volume) = ca_volume(tls.ca_secret_ref.as_ref(), tls.ca.as_ref()) {
            keys["ca-file"] = json!(format!("{}/{CA_KEY}", self.mount(source, "ca", volume)));
        }
        if let Some(pinned) = &tls.pinned {
            let volume = config_map(&pinned.name, pinned.key.as_deref(), "tls.crt");
            keys["pinned-file"] = json!(format!("{}/tls.crt", self.mount(source, "pinned", volume)));
        }
        if let Some(certificate) = &tls.certificate_secret_ref {
            let volume = secret(&certificate.name, &[("tls.crt", "tls.crt"), ("tls.key", "tls.key")]);
            let folder = self.mount(source, "cert", volume);
            keys["certificate-file"] = json!(format!("{folder}/tls.crt"));
            keys["key-file"] = json!(format!("{folder}/tls.key"));
        }
        if let Some(name) = &tls.server_name {
            keys["server-name"] = json!(name);
        }
        keys
    }

    fn sasl(&mut self, source: &str, sasl: &MirrorSourceSasl) -> Value {
        let mut keys = json!({"mechanism": sasl.mechanism});
        if sasl.allow_plaintext {
            keys["allow-plaintext"] = json!(true);
        }
        if !sasl.extensions.is_empty() {
            keys["extensions"] = json!(sasl.extensions);
        }
        let (holder, files) = if let Some(aws) = &sasl.aws {
            keys["aws"] = json!({"region": aws.region});
            if sasl.secret_ref.is_none() {
                // Keys in the environment belong to the bucket.
                keys["aws"]["credentials"] = json!("workload-identity");
            }
            (
                &mut keys["aws"],
                vec![("AWS_ACCESS_KEY_ID", "access-key-id"), ("AWS_SECRET_ACCESS_KEY", "secret-access-key")],
            )
        } else if let Some(oauth) = &sasl.oauth {
            keys["oauth"] = self.oauth(source, oauth);
            (&mut keys["oauth"], vec![("clientSecret", "client-secret")])
        } else if sasl.mechanism == SaslMechanism::OauthBearer {
            (&mut keys, vec![("token", "token")])
        } else if let Some(username) = &sasl.username {
            keys["username"] = json!(username);
            (&mut keys, vec![("password", "password")])
        } else {
            (&mut keys, vec![("username", "username"), ("password", "password")])
        };
        if let Some(reference) = &sasl.secret_ref {
            let folder = self.mount(source, "sasl", secret(&reference.name, &files));
            for (_, file) in files {
                holder[format!("{file}-file")] = json!(format!("{folder}/{file}"));
            }
        }
        keys
    }

    fn oauth(&mut self, source: &str, oauth: &MirrorSourceOauth) -> Value {
        let volume = oauth.ca.as_ref().map(|ca| config_map(&ca.name, ca.key.as_deref(), CA_KEY));
        json!({
            "token-url": oauth.token_url,
            "client-id": oauth.client_id,
            "scope": oauth.scope,
            "audience": oauth.audience,
            "ca-file": volume.map(|volume| format!("{}/{CA_KEY}", self.mount(source, "issuer", volume))),
        })
    }

    fn registry(&mut self, source: &str, registry: &SourceRegistry) -> Value {
        let mut keys = json!({"url": registry.url});
        if registry.allow_plaintext {
            keys["allow-plaintext"] = json!(true);
        }
        if let Some(tls) = &registry.tls {
            if let Some(volume) = ca_volume(tls.ca_secret_ref.as_ref(), tls.ca.as_ref()) {
                keys["ca-file"] = json!(format!("{}/{CA_KEY}", self.mount(source, "regca", volume)));
            }
            if let Some(certificate) = &tls.certificate_secret_ref {
                let volume = secret(&certificate.name, &[("tls.crt", "tls.crt"), ("tls.key", "tls.key")]);
                let folder = self.mount(source, "regcert", volume);
                keys["certificate-file"] = json!(format!("{folder}/tls.crt"));
                keys["key-file"] = json!(format!("{folder}/tls.key"));
            }
        }
        let (reference, files) = match (&registry.basic, &registry.bearer) {
            (Some(basic), _) if basic.username.is_some() => {
                keys["username"] = json!(basic.username);
                (&basic.secret_ref, vec![("password", "password")])
            }
            (Some(basic), _) => (&basic.secret_ref, vec![("username", "username"), ("password", "password")]),
            (None, Some(bearer)) => (&bearer.secret_ref, vec![("token", "token")]),
            (None, None) => return keys,
        };
        let folder = self.mount(source, "regauth", secret(&reference.name, &files));
        for (_, file) in files {
            keys[format!("{file}-file")] = json!(format!("{folder}/{file}"));
        }
        keys
    }

    /// Adds them to a broker's pod.
    pub(super) fn add_to(self, pod: &mut Value) {
        if self.items.is_empty() {
            return;
        }
        // Unlike a flag, a variable also reaches the commands that `kubectl exec` runs. The kubelet would expand or drop a `$`.
        let sources = Value::Array(self.items).to_string().replace('$', "\\u0024");
        push(&mut pod["containers"][0]["env"], json!({"name": "TIDEMILL_MIRROR_SOURCES", "value": sources}));
        for (name, mut volume) in self.volumes {
            volume["name"] = json!(name);
            push(&mut pod["volumes"], volume);
            let mount = json!({"name": name, "mountPath": format!("{FOLDER}/{name}"), "readOnly": true});
            push(&mut pod["containers"][0]["volumeMounts"], mount);
        }
    }
}

/// The port of an address, if it has the form HOST:PORT that brokers accept.
#[must_use]
pub fn source_port(address: &str) -> Option<u16> {
    let (host, port) = address.rsplit_once(':')?;
    let is_valid = match host.strip_prefix('[') {
        Some(rest) => rest.len() > 1 && rest.ends_with(']'),
        None => !host.is_empty() && !host.contains(':'),
    };
    port.parse::<u16>().ok().filter(|port| is_valid && *port != 0)
}

fn url_port(url: &str) -> Option<i32> {
    url::Url::parse(url).ok()?.port_or_known_default().map(i32::from)
}

/// The rules with which brokers reach a source and get its tokens, once their egress is restricted.
pub(super) fn egress(source: &MirrorSource) -> Vec<Value> {
    let egress = source.egress.clone().unwrap_or_default();
    let bootstrap = source.bootstrap_servers.iter().filter_map(|address| source_port(address)).map(i32::from);
    let registry = source.schema_registry.as_ref().and_then(|registry| url_port(&registry.url));
    let ports: BTreeSet<i32> = bootstrap.chain(registry).chain(egress.ports).collect();
    let mut rules = vec![rule(ports, &egress.cidrs)];
    let Some(sasl) = &source.sasl else { return rules };
    let issuer = sasl.oauth.as_ref().and_then(|oauth| url_port(&oauth.token_url));
    rules.extend(issuer.map(|port| rule([port], &egress.login_cidrs)));
    if let Some(aws) = sasl.aws.as_ref().filter(|_| sasl.secret_ref.is_none()) {
        // STS is also needed without `roleArn`, because the ServiceAccount may have a role from elsewhere.
        rules.push(rule([443], &egress.login_cidrs));
        if aws.role_arn.is_none() {
            // Some network plugins never match the node's own addresses with an ipBlock, so the default names none.
            let is_open = egress.cidrs.is_empty() && egress.login_cidrs.is_empty();
            rules.push(rule([80], if is_open { &[] } else { offload::POD_IDENTITY_AGENT }));
        }
    }
    rules
}

fn rule(ports: impl IntoIterator<Item = i32>, cidrs: &[impl AsRef<str>]) -> Value {
    let mut rule = json!({"ports": offload::tcp(ports)});
    if !cidrs.is_empty() {
        rule["to"] = cidrs.iter().map(|cidr| json!({"ipBlock": {"cidr": cidr.as_ref()}})).collect();
    }
    rule
}
