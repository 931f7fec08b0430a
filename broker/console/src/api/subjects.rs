//! The subjects of the schema registry, one subject, and a topic's schema settings.

use serde_json::{Value, json};
use tidemill_broker_core::{
    api::{
        TopicInfo,
        schemas::{Refusal, Registered, SchemaType, SubjectVersion, VersionState, WhichSchema},
    },
    quoted,
};
use tidemill_types::topic_schema::{Part, TopicSchema};

use super::{Call, PAGE, Reply, render};

pub(super) fn type_name(schema_type: SchemaType) -> &'static str {
    match schema_type {
        SchemaType::Avro => "Avro",
        SchemaType::Protobuf => "Protobuf",
        SchemaType::Json => "JSON Schema",
    }
}

fn version_row(version: &SubjectVersion) -> Value {
    let state = match version.state {
        VersionState::Live => "active",
        VersionState::SoftDeleted => "deleted",
        VersionState::Purged => "permanently deleted",
    };
    json!({ "version": version.key.number, "id": version.id.0, "state": state })
}

pub(super) async fn list(call: &Call<'_>) -> Reply {
    let schemas = call.broker.schemas();
    let names = schemas.subjects(&call.ctx, "").await?.into_iter().map(|(name, _)| name).collect();
    let (names, total) = call.page(names, String::as_str)?;
    let rows = render::rows(&schemas.describe_subjects(&call.ctx, &names).await?)?;
    Ok(json!({ "rows": rows, "total": total }))
}

/// A page of the subject's versions, newest first, and the definition of `version` or else of the current one.
pub(super) async fn describe(call: &Call<'_>) -> Reply {
    let (schemas, name) = (call.broker.schemas(), call.text("name"));
    let (subject, _) = schemas.subject(&call.ctx, Some(name)).await?;
    let versions = schemas.history(&call.ctx, name).await?;
    let wanted = call.number("version")?.or(Some(subject.current_version).filter(|number| *number > 0));
    let Some(version) = versions.iter().rfind(|v| wanted.is_none_or(|number| v.key.number == number)) else {
        let problem = wanted.map_or("does not exist".to_owned(), |number| format!("has no version {number}"));
        return Err(Refusal::UnknownVersion.because(format!("subject {} {problem}", quoted(name))).into());
    };
    let record = schemas.schema(&call.ctx, WhichSchema::Id(version.id)).await?.record;

    let mut reply = render::message(&subject)?;
    reply["shown"] = render::message(&Registered { version: version.clone(), record }.message(true))?;
    reply["shown"]["state"] = version_row(version)["state"].take();
    reply["total"] = json!(versions.len());
    reply["rows"] = versions.iter().rev().skip(call.first_row()?).take(PAGE).map(version_row).collect();
    Ok(reply)
}

pub(super) fn of_topic(topic: &TopicInfo) -> Value {
    let settings = topic.config.iter().collect();
    let row = |schema: TopicSchema| {
        json!({
            "part": schema.part.name(),
            "subject": schema.subject_form(),
            "several": schema.record_prefix.is_some(),
            "validation": format!("{:?}", schema.validation),
            "framing": format!("{:?}", schema.framing),
            "message": schema.message,
        })
    };
    Part::BOTH
        .into_iter()
        .filter_map(|part| TopicSchema::of(topic.topic.name.as_str(), part, &settings))
        .map(row)
        .collect()
}
