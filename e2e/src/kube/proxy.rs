//! Reads objects through the test cluster's `kubectl proxy`. Tests poll, and starting kubectl takes a tenth of a CPU second.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::report::begun;

const TIMEOUT: Duration = Duration::from_secs(120);
const CORE: &str = "api/v1";
const TIDEMILL: &str = "apis/tidemill.dev/v1alpha1";

/// The namespaced resources that tests poll, with the path of their API group.
const RESOURCES: [(&str, &str); 14] = [
    ("clusters", TIDEMILL),
    ("consumergroups", TIDEMILL),
    ("exchanges", TIDEMILL),
    ("mirrors", TIDEMILL),
    ("schemas", TIDEMILL),
    ("topics", TIDEMILL),
    ("configmaps", CORE),
    ("persistentvolumeclaims", CORE),
    ("pods", CORE),
    ("secrets", CORE),
    ("serviceaccounts", CORE),
    ("deployments", "apis/apps/v1"),
    ("statefulsets", "apis/apps/v1"),
    ("poddisruptionbudgets", "apis/policy/v1"),
];

/// The objects of one kind in one namespace. They are returned as `kubectl get -o json` prints them.
pub(super) struct Collection {
    socket: PathBuf,
    path: String,
}

impl Collection {
    /// Returns `None` if the cluster has no proxy, or if only kubectl can resolve `kind`.
    pub(super) fn find(namespace: &str, kind: &str) -> Option<Self> {
        let socket = std::env::var_os("TIDEMILL_E2E_PROXY")?.into();
        let (plural, group) =
            RESOURCES.iter().find(|(plural, _)| *plural == kind || plural.strip_suffix('s') == Some(kind))?;
        Some(Self { socket, path: format!("/{group}/namespaces/{namespace}/{plural}") })
    }

    /// Returns `None` if the object does not exist.
    pub(super) fn get(&self, name: &str) -> Result<Option<Value>> {
        let (status, body) = self.request(&format!("/{}", escape(name)))?;
        // The response for a missing CRD has the same status, but does not name the object.
        if status == 404
            && serde_json::from_str::<Value>(&body).is_ok_and(|why| why["details"]["name"] == name)
        {
            return Ok(None);
        }
        ensure!(status == 200, "GET {}/{name} returned {status}: {body}", self.path);
        Ok(Some(without_managed_fields(serde_json::from_str(&body)?)))
    }

    /// An empty `selector` matches all objects.
    pub(super) fn list(&self, selector: &str) -> Result<Vec<Value>> {
        let (status, body) = self.request(&format!("?labelSelector={}", escape(selector)))?;
        ensure!(status == 200, "GET {} returned {status}: {body}", self.path);
        let list: Value = serde_json::from_str(&body)?;
        let kind = list["kind"].as_str().and_then(|kind| kind.strip_suffix("List")).context("not a list")?;
        let items = list["items"].as_array().into_iter().flatten().map(|item| {
            // The API server omits these two from the items of built-in kinds.
            let mut item = without_managed_fields(item.clone());
            item["apiVersion"] = list["apiVersion"].clone();
            item["kind"] = kind.into();
            item
        });
        Ok(items.collect())
    }

    fn request(&self, suffix: &str) -> Result<(u16, String)> {
        begun();
        let mut stream = UnixStream::connect(&self.socket)
            .with_context(|| format!("cannot connect to kubectl proxy at {}", self.socket.display()))?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        // With HTTP/1.0 the body is not chunked, and ends with the connection.
        let headers = "host: localhost\r\naccept: application/json\r\naccept-encoding: identity";
        stream.write_all(format!("GET {}{suffix} HTTP/1.0\r\n{headers}\r\n\r\n", self.path).as_bytes())?;
        let mut response = String::new();
        stream.read_to_string(&mut response)?;
        let (head, body) = response.split_once("\r\n\r\n").context("kubectl proxy sent no response")?;
        let status = head.split(' ').nth(1).and_then(|code| code.parse().ok()).context("no status line")?;
        Ok((status, body.to_owned()))
    }
}

fn without_managed_fields(mut object: Value) -> Value {
    if let Some(metadata) = object.get_mut("metadata").and_then(Value::as_object_mut) {
        metadata.remove("managedFields");
    }
    object
}

/// Percent-encodes a path segment or a query value.
fn escape(text: &str) -> String {
    let escape = |byte: u8| {
        if byte.is_ascii_alphanumeric() || b"-._".contains(&byte) {
            char::from(byte).to_string()
        } else {
            format!("%{byte:02X}")
        }
    };
    text.bytes().map(escape).collect()
}
