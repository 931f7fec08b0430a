//! The claim of a subject that has reverted to an earlier version. It reuses the schemas of [`super::schemas`], so it takes no id.

use anyhow::Result;
use tidemill_e2e::security::with_token;
use tidemill_proto::v1::{self, schemas_client::SchemasClient};
use tokio::runtime::Runtime;

use super::Set;

const FIRST: &str = r#"{"type": "enum", "name": "Size", "symbols": ["S"]}"#;

fn apply(set: &Set<'_>, text: &str) -> Result<v1::ApplySchemaResponse> {
    let definition = v1::SchemaDefinition {
        r#type: v1::SchemaType::Avro.into(),
        text: text.into(),
        references: Vec::new(),
    };
    let request = v1::ApplySchemaRequest {
        subject: format!("{}-claimed", set.prefix),
        definition: Some(definition),
        compatibility: v1::SchemaCompatibility::None.into(),
        claim: Some(v1::SubjectClaim { uid: "u".into(), owner: "Schema shop/claimed".into() }),
        ..Default::default()
    };
    Runtime::new()?.block_on(async {
        let mut client = SchemasClient::new(set.secure.channel().await?);
        Ok(client.apply_schema(with_token(&set.secure.admin, request)?).await?.into_inner())
    })
}

pub(super) fn create(set: &Set<'_>) -> Result<()> {
    [FIRST, "\"int\"", FIRST].into_iter().try_for_each(|text| apply(set, text).map(drop))
}

pub(super) fn check(set: &Set<'_>) -> Result<()> {
    let applied = apply(set, FIRST)?;
    let subject = applied.before.unwrap_or_default();
    assert_eq!((applied.changed, subject.current_version, subject.latest_version), (false, 1, 2));
    Ok(())
}
