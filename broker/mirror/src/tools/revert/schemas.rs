//! Registers the schemas that only this cluster has at the source, with their ids, before the records that use them.

use std::{collections::BTreeMap, sync::Arc};

use serde_json::json;
use tidemill_auth::login::RegistryClient;
use tidemill_broker_core::api::schema_import::{
    ImportProblemKind, RESERVED_IDS, RegistrySnapshot, SourceVersion,
};
use tidemill_kafka_client::registry::{Registry, Response};
use tidemill_types::schema::{MAX_NUMBER, SubjectVersion, VersionState};

use crate::tools::run::{Result, Run, counted, refused};

struct Missing {
    registry: Arc<Registry>,
    /// In reference order.
    versions: Vec<SourceVersion>,
}

/// Finds the versions that the source lacks, and reports conflicts as errors.
async fn plan(run: &Run<'_>) -> Result<Option<Missing>> {
    let Some(login) = &run.registry else { return Ok(None) };
    let unreadable = |why| refused(format!("cannot read the source's schema registry: {why}"));
    let registry =
        Arc::new(Registry::open_charged(login, run.memory.registry_reader()).await.map_err(unreadable)?);
    let mut source = registry.read_all().await.map_err(unreadable)?;
    // The number of a purged version is free, and its id is still served.
    let all = source.versions.values().map(|v| &v.version);
    let purged: BTreeMap<_, _> =
        all.filter(|v| v.state == VersionState::Purged).map(|v| (v.key.clone(), v.id)).collect();
    source.versions.retain(|key, _| !purged.contains_key(key));
    let mut missing = run.retry(|| run.job.schemas_missing_from(&source)).await?;
    missing.versions.retain(|key, v| purged.get(key) != Some(&v.version.id));
    for problem in missing.problems.iter().filter(|problem| problem.kind == ImportProblemKind::Conflict) {
        run.error("SchemaConflict", None, format!("{problem}; delete it permanently at the source")).await;
    }
    // A purged version with a lower id came from the source, which has deleted it.
    let is_needed = |v: &&SubjectVersion| {
        v.state != VersionState::Purged || (v.id.0 > RESERVED_IDS && v.key.number <= MAX_NUMBER)
    };
    let keys = missing.versions.values().map(|v| &v.version).filter(is_needed).map(|v| &v.key).collect();
    let versions: Vec<_> = missing.in_reference_order(keys).into_iter().cloned().collect();
    Ok((!versions.is_empty()).then_some(Missing { registry, versions }))
}

/// Reports what a revert would do, and changes nothing.
pub(super) async fn check(run: &Run<'_>) -> Result<()> {
    let nothing = RegistrySnapshot::default();
    if run.registry.is_none()
        && !run.retry(|| run.job.schemas_missing_from(&nothing)).await?.versions.is_empty()
    {
        let why = "the source has no registry configured, so the schemas here are not registered there";
        run.warn("RegistryNotConfigured", None, why).await;
    }
    if let Some(Missing { versions, .. }) = plan(run).await? {
        let count = counted(versions.len() as u64, "schema version");
        let why = format!("the revert registers {count} at the source, which must allow IMPORT mode");
        run.warn("SchemasMissing", None, why).await;
    }
    Ok(())
}

pub(super) async fn carry_back(run: &Run<'_>) -> Result<()> {
    let missing = plan(run).await?;
    if run.has_errors() {
        return Err(refused("the source's schemas conflict with those here"));
    }
    // Both registries stay writable, and the source continues after the highest id that it gets, also by other means.
    if run.registry.is_some() {
        run.retry(|| run.job.reserve_schema_ids()).await?;
    }
    let Some(Missing { registry, versions }) = missing else { return Ok(()) };
    run.begin("registering schemas", 0).await;
    // Deletions come last, because a version must be live to be referenced.
    let deleted: Vec<_> =
        versions.iter().map(|v| v.version.clone()).filter(|v| v.state != VersionState::Live).collect();
    for version in versions {
        let SubjectVersion { key, id, .. } = version.version.clone();
        // The task restores the subject's mode even if the client cancels the revert.
        let result =
            tokio::spawn(register(registry.clone(), version)).await.unwrap_or_else(|e| Err(e.to_string()));
        result.map_err(|why| {
            refused(format!(
                "cannot register {key} with id {id} at the source, which needs IMPORT mode for that: {why}"
            ))
        })?;
    }
    for SubjectVersion { key, .. } in deleted.into_iter().rev() {
        let path = format!("/subjects/{}/versions/{}", RegistryClient::segment(&key.subject), key.number);
        if let Err(why) = registry.send("DELETE", path, None).await.and_then(Response::success) {
            let why = format!("{key} is deleted here, and live at the source: {why}");
            run.warn("SchemaNotDeleted", None, why).await;
        }
    }
    Ok(())
}

async fn register(registry: Arc<Registry>, mut version: SourceVersion) -> Result<(), String> {
    let subject = RegistryClient::segment(&version.version.key.subject);
    let (mode, versions) = (format!("/mode/{subject}"), format!("/subjects/{subject}/versions"));
    let set_mode = |name: &str| {
        registry.send("PUT", format!("{mode}?force=true"), Some(json!({"mode": name}).to_string()))
    };
    let before = registry.get(mode.clone()).await?.optional()?.unwrap_or_default();
    set_mode("IMPORT").await?.success()?;
    let mut response = registry.send("POST", versions.clone(), Some(version.to_json())).await;
    // A registry without GUIDs may refuse the field.
    if response.as_ref().is_ok_and(|response| matches!(response.status, 400 | 422)) {
        version.guid = None;
        response = registry.send("POST", versions, Some(version.to_json())).await;
    }
    // A broker that was killed during a revert may have left IMPORT behind.
    let restored = match before["mode"].as_str().filter(|name| *name != "IMPORT") {
        Some(name) => set_mode(name).await,
        None => registry.send("DELETE", mode.clone(), None).await,
    };
    restored
        .and_then(Response::success)
        .map_err(|why| format!("the subject is left in IMPORT mode: {why}"))?;
    if response?.success()?["id"] == version.version.id.0 {
        Ok(())
    } else {
        Err("it has assigned another id".to_owned())
    }
}
