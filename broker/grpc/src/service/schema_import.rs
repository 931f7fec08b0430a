//! `SchemaImport`: copying another registry's schemas through any broker.

use tidemill_broker_core::{
    BrokerSlot, RequestError,
    api::{
        schema_import::{
            ImportChange, ImportMode, ImportProblem, ImportProblemKind, ImportReport, RegistrySnapshot,
            SourceVersion, parse_level,
        },
        schemas::{VersionKey, VersionState},
    },
    quoted,
};
use tidemill_proto::v1::{self, schema_import_server::SchemaImport};
use tonic::Request;

use super::dispatch::{Reply, call};

/// The service.
pub(crate) struct SchemaImportService(pub(crate) BrokerSlot);

#[tonic::async_trait]
impl SchemaImport for SchemaImportService {
    async fn import_schemas(
        &self,
        request: Request<v1::ImportSchemasRequest>,
    ) -> Reply<v1::ImportSchemasResponse> {
        call(&self.0, request, |broker, ctx, request| async move {
            let mode = match (request.dry_run, request.partial) {
                (true, _) => ImportMode::DryRun,
                (false, true) => ImportMode::Partial,
                (false, false) => ImportMode::Complete,
            };
            Ok(response(broker.schemas().import(&ctx, Box::new(|| snapshot(request)), mode).await?))
        })
        .await
    }
}

fn snapshot(request: v1::ImportSchemasRequest) -> Result<RegistrySnapshot, RequestError> {
    let mut snapshot = RegistrySnapshot::default();
    for v1::ImportedSchema { subject, version, json, deleted, purged, current_version } in request.versions {
        let state = match (purged, deleted) {
            (true, _) => VersionState::Purged,
            (false, true) => VersionState::SoftDeleted,
            (false, false) => VersionState::Live,
        };
        let key = VersionKey { subject: subject.as_str().into(), number: version };
        if snapshot.versions.contains_key(&key) {
            return Err(RequestError::invalid("versions", quoted(&key.to_string()), "each version once"));
        }
        if current_version > version {
            return Err(RequestError::invalid(
                "versions.current_version",
                current_version,
                "at most the version",
            ));
        }
        if current_version > 0 {
            snapshot.current.insert(key.clone(), current_version);
        }
        match SourceVersion::from_text(key.clone(), state, &json) {
            Ok(version) => drop(snapshot.versions.insert(key, version)),
            Err(why) => snapshot.problems.push(ImportProblemKind::Unsupported.at(&subject, version, &why)),
        }
    }
    for v1::ImportedSchemaLevel { subject, level } in request.levels {
        let allowed = "NONE, or BACKWARD, FORWARD or FULL with an optional _TRANSITIVE";
        let level = parse_level(&level)
            .ok_or_else(|| RequestError::invalid("levels.level", quoted(&level), allowed))?;
        snapshot.levels.insert(subject.into(), Some(level));
    }
    Ok(snapshot)
}

fn response(ImportReport { problems, changes, room }: ImportReport) -> v1::ImportSchemasResponse {
    let problem = |ImportProblem { kind, key, message }| v1::SchemaImportProblem {
        kind: kind.name().to_owned(),
        subject: key.subject.to_string(),
        version: key.number,
        message,
    };
    let change = |ImportChange { key, id, is_added, is_made_current, bytes }| v1::SchemaImportChange {
        subject: key.subject.to_string(),
        version: key.number,
        id: id.0,
        added: is_added,
        made_current: is_made_current,
        bytes: bytes as u64,
    };
    v1::ImportSchemasResponse {
        problems: problems.into_iter().map(problem).collect(),
        changes: changes.into_iter().map(change).collect(),
        free_versions: room.0 as u64,
        free_bytes: room.1 as u64,
    }
}
