//! What brokers need to reach the sources of mirrors: a flag, volumes and egress rules. The kubelet reads the Secrets, so the operator
//! needs no access to them.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use tidemill_crd::{
    ClusterSpec,
    cluster::{MirrorSource, MirrorSourceSasl, MirrorSourceTls, SaslMechanism},
};

use super::{pod::flag, security::push};
use crate::secrets::CA_KEY;

/// Each volume is mounted in a folder of its name below this one.
const FOLDER: &str = "/etc/tidemill";

/// What is added to a broker's pod.
#[derive(Debug, Default, serde::Serialize)]
pub(super) struct Sources {
    /// The items of the broker key `mirror-sources`.
    items: Vec<Value>,
    volumes: Vec<(String, Value)>,
}

/// A volume with some keys of a Secret. It is optional, because a missing Secret must not keep a broker from starting.
fn secret(name: &str, files: &[(&str, &str)]) -> Value {
    let items: Vec<Value> = files.iter().map(|(key, path)| json!({"key": key, "path": path})).collect();
    json!({"secret": {"secretName": name, "items": items, "optional": true}})
}

impl Sources {
    pub(super) fn of(spec: &ClusterSpec) -> Self {
        let mut all = Self::default();
        for source in &spec.mirror_sources {
            let mut item = json!({"name": source.name, "bootstrap-servers": source.bootstrap_servers});
            if let Some(tls) = &source.tls {
                item["tls"] = all.tls(&source.name, tls);
            }
            if let Some(sasl) = &source.sasl {
                item["sasl"] = all.sasl(&source.name, sasl);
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
        let ca = match (&tls.ca_secret_ref, &tls.ca) {
            (Some(ca), _) => Some(secret(&ca.name, &[(ca.key.as_deref().unwrap_or(CA_KEY), CA_KEY)])),
            (None, Some(ca)) => {
                let item = json!({"key": ca.key.as_deref().unwrap_or(CA_KEY), "path": CA_KEY});
                Some(json!({"configMap": {"name": ca.name, "items": [item], "optional": true}}))
            }
            (None, None) => None,
        };
        if let Some(volume) = ca {
            keys["ca-file"] = json!(format!("{}/{CA_KEY}", self.mount(source, "ca", volume)));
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
        let files = match (sasl.mechanism, &sasl.username) {
            (SaslMechanism::OauthBearer, _) => vec![("token", "token")],
            (_, Some(username)) => {
                keys["username"] = json!(username);
                vec![("password", "password")]
            }
            (_, None) => vec![("username", "username"), ("password", "password")],
        };
        let folder = self.mount(source, "sasl", secret(&sasl.secret_ref.name, &files));
        for (file, _) in files {
            keys[format!("{file}-file")] = json!(format!("{folder}/{file}"));
        }
        keys
    }

    /// Adds them to a broker's pod.
    pub(super) fn add_to(self, pod: &mut Value) {
        if self.items.is_empty() {
            return;
        }
        let sources = flag("mirror-sources", &Value::Array(self.items).to_string());
        push(&mut pod["containers"][0]["args"], json!(sources));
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

/// The rule with which brokers reach a source, once their egress is restricted.
pub(super) fn egress(source: &MirrorSource) -> Value {
    let egress = source.egress.clone().unwrap_or_default();
    let bootstrap = source.bootstrap_servers.iter().filter_map(|address| source_port(address)).map(i32::from);
    let ports: BTreeSet<i32> = bootstrap.chain(egress.ports).collect();
    let ports: Vec<Value> = ports.into_iter().map(|port| json!({"port": port, "protocol": "TCP"})).collect();
    let mut rule = json!({"ports": ports});
    if !egress.cidrs.is_empty() {
        rule["to"] = egress.cidrs.iter().map(|cidr| json!({"ipBlock": {"cidr": cidr}})).collect();
    }
    rule
}
