//! Schemas of each type with their fingerprints, references, settings, deletions, imports and grants.

use std::net::SocketAddr;

use anyhow::{Context, Result};
use serde_json::{Value, json};

use super::Set;
use crate::upgrade::https::Request;

const SCHEMAS: [(&str, &str); 3] = [
    ("AVRO", r#"{"type": "enum", "name": "Size", "symbols": ["S"]}"#),
    ("JSON", r#"{"type": "object", "properties": {"size": {"type": "string"}}}"#),
    ("PROTOBUF", r#"syntax = "proto3"; message Order { string size = 1; }"#),
];

/// The value for `--set` that [`create`] and [`check`] need.
pub(super) fn setting(registry: SocketAddr) -> String {
    format!("broker.schema-registry-listen={registry}")
}

/// Sends a request that must succeed. `@` stands for the prefix of the set.
fn send(set: &Set<'_>, registry: SocketAddr, line: &str, body: &Value) -> Result<Value> {
    let [line, body] = [line, &body.to_string()].map(|text| text.replace('@', &format!("{}-", set.prefix)));
    Request::send(set.secure, registry, &line, &body)?.json().context(line)
}

fn with_reference() -> Value {
    json!({
        "schema": r#"{"type": "array", "items": "Size"}"#,
        "references": [{ "name": "Size", "subject": "@AVRO", "version": 1 }],
        "metadata": { "properties": { "owner": "shop" } },
    })
}

pub(super) fn create(set: &Set<'_>, registry: SocketAddr) -> Result<()> {
    let send = |line: &str, body| send(set, registry, line, &body);
    for (name, schema) in SCHEMAS {
        send(&format!("POST /subjects/@{name}/versions"), json!({ "schemaType": name, "schema": schema }))?;
    }
    send("PUT /config/@AVRO", json!({ "compatibility": "FULL" }))?;
    send("POST /subjects/@deleted/versions", with_reference())?;
    send("DELETE /subjects/@deleted", Value::Null)?;
    send("PUT /mode/@imported", json!({ "mode": "IMPORT" }))?;
    for (id, schema) in [(500, "\"int\""), (600, "\"long\"")] {
        send("POST /subjects/@imported/versions", json!({ "schema": schema, "id": id, "version": id }))?;
    }
    for path in ["subjects/@imported", "subjects/@imported?permanent=true", "schemas/ids/600"] {
        send(&format!("DELETE /{path}"), Value::Null)?;
    }
    set.run("user create @schemas --allow read:subject:@*").map(drop)
}

pub(super) fn check(set: &Set<'_>, registry: SocketAddr) -> Result<()> {
    let send = |line: &str, body| send(set, registry, line, &body);
    for (id, (name, schema)) in (1..).zip(SCHEMAS) {
        assert_eq!(
            send(&format!("POST /subjects/@{name}"), json!({ "schemaType": name, "schema": schema }))?["id"],
            id
        );
    }
    assert_eq!(send("GET /config/@AVRO", Value::Null)?["compatibilityLevel"], "FULL");
    assert_eq!(send("POST /subjects/@deleted?deleted=true", with_reference())?["deleted"], true);
    assert_eq!(send("GET /schemas/ids/500/schema", Value::Null)?, "int");
    let added = send("POST /subjects/@imported/versions", json!({ "schema": "\"long\"" }))?;
    assert_eq!([&added["id"], &added["version"]], [602, 501]);
    assert!(set.run("user describe @schemas")?.contains("read:subject:"));
    Ok(())
}
