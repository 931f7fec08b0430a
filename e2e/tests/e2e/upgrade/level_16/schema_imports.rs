//! An imported version that has replaced a purged one, and an imported revert. Their ids are below those of
//! [`super::schemas`], so the next id stays.

use anyhow::Result;
use tidemill_e2e::security::with_token;
use tidemill_proto::v1::{self, schema_import_client::SchemaImportClient};
use tokio::runtime::Runtime;

use super::Set;

fn import(set: &Set<'_>, id: u32, purged: bool) -> Result<usize> {
    let subject = format!("{}-replaced", set.prefix);
    let json = format!(r#"{{"id": {id}, "schema": "\"bytes\""}}"#);
    let request = v1::ImportSchemasRequest {
        versions: vec![v1::ImportedSchema {
            subject: subject.clone(),
            version: 1,
            json,
            deleted: purged,
            purged,
            current_version: 0,
        }],
        levels: vec![v1::ImportedSchemaLevel { subject, level: "FORWARD".into() }],
        ..Default::default()
    };
    send(set, request)
}

/// Returns the number of changes.
fn send(set: &Set<'_>, request: v1::ImportSchemasRequest) -> Result<usize> {
    Runtime::new()?.block_on(async {
        let mut client = SchemaImportClient::new(set.secure.channel().await?);
        let response = client.import_schemas(with_token(&set.secure.admin, request)?).await?.into_inner();
        assert_eq!(response.problems, []);
        Ok(response.changes.len())
    })
}

pub(super) fn create(set: &Set<'_>) -> Result<()> {
    import(set, 400, true)?;
    import(set, 401, false)?;
    let versions =
        [(1, "float", 0), (2, "double", 1)].map(|(version, kind, current_version)| v1::ImportedSchema {
            subject: format!("{}-withdrawn", set.prefix),
            version,
            json: format!(r#"{{"id": {}, "schema": "\"{kind}\""}}"#, 401 + version),
            current_version,
            ..Default::default()
        });
    send(set, v1::ImportSchemasRequest { versions: versions.into(), ..Default::default() }).map(drop)
}

pub(super) fn check(set: &Set<'_>) -> Result<()> {
    assert_eq!(import(set, 401, false)?, 0);
    assert!(set.run("schema get --id 400")?.contains("bytes"));
    assert!(set.run(&format!("schema get {}-withdrawn", set.prefix))?.contains("float"));
    Ok(())
}
