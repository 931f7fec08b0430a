//! Finds out which files the pods have loaded, and makes their kubelets fetch new ones.

use std::time::Duration;

use k8s_openapi::api::core::v1::Pod;
use kube::{
    Api, Client, ResourceExt,
    api::{Patch, PatchParams},
};
use serde_json::json;
use tidemill_runtime::net::{self, Dialer, tls::RELOAD_INTERVAL};
use tonic::codegen::http;
use tower::{BoxError, ServiceExt};

use super::authority::{State, Step};
use crate::{
    names::Names,
    observe::{Observed, PodView},
    stage::Stage,
};

const TIMEOUT: Duration = Duration::from_secs(3);
/// A change of any annotation makes the kubelet refresh the pod's volumes.
const ANNOTATION_REFRESH: &str = "tidemill.dev/certificates-refreshed";
/// The annotation changes at most once in so many seconds, because each change causes another pass.
const REFRESH_INTERVAL: u64 = 3;

/// The pods that have mounted certificates.
pub(super) fn mounted(observed: &Observed) -> impl Iterator<Item = &PodView> {
    observed.pods.values().filter(|pod| pod.scheduled && pod.protection.internal != Stage::Off)
}

/// The pods that do not show that they have the files of `step`.
pub(super) async fn behind(
    state: &State,
    step: Step,
    names: &Names,
    observed: &Observed,
) -> Result<Vec<String>, String> {
    // The operator presents a certificate of the new CA. In the second step it also accepts no other.
    let trusted = if step == Step::Trust { state.bundle() } else { state.ca.certificate.clone() };
    let tls = &state.ca.dialers(&trusted, &state.domain, Stage::Required)?;
    let checks = mounted(observed).map(|pod| async move {
        let role = pod.role?;
        let (dialer, address) = (tls.dialer(role.certified()), names.address(role, &pod.name));
        let answer = tokio::time::timeout(TIMEOUT, handshake(&dialer, &address)).await;
        let error = answer.unwrap_or_else(|late| Err(late.into())).err()?;
        tracing::debug!(address, %error, "the pod does not use the new CA yet");
        Some(pod.name.clone())
    });
    let behind: Vec<String> = futures::future::join_all(checks).await.into_iter().flatten().collect();
    if step == Step::Issue && behind.is_empty() {
        // Each listener reloads its own files, so a pod's other listeners may lag behind the one that was asked.
        tokio::time::sleep(RELOAD_INTERVAL).await;
    }
    Ok(behind)
}

/// In TLS 1.3 a client learns only from a response that its certificate was accepted. Any response will do.
async fn handshake(dialer: &Dialer, address: &str) -> Result<(), BoxError> {
    let channel = dialer.connect(&net::endpoint(address).map_err(|e| e.to_string())?).await?;
    let request = http::Request::post("/grpc.health.v1.Health/Check")
        .header("content-type", "application/grpc")
        .body(tonic::body::Body::empty())?;
    channel.oneshot(request).await?;
    Ok(())
}

/// Has the kubelets of these pods update their certificates now instead of within a minute or two.
pub(super) async fn refresh(
    client: &Client,
    names: &Names,
    pods: &[String],
    observed: &mut Observed,
    now: u64,
) -> Result<(), kube::Error> {
    let api: Api<Pod> = Api::namespaced(client.clone(), &names.namespace);
    let mark = (now - now % REFRESH_INTERVAL).to_string();
    let patch = Patch::Merge(json!({"metadata": {"annotations": {ANNOTATION_REFRESH: mark}}}));
    for view in observed.pods.values_mut().filter(|pod| pods.contains(&pod.name)) {
        match api.patch(&view.name, &PatchParams::default(), &patch).await {
            // The plan deletes a pod only at the version that it has seen.
            Ok(pod) => view.version = pod.resource_version().unwrap_or_default(),
            Err(kube::Error::Api(s)) if s.code == 404 => {}
            Err(e) => return Err(e),
        }
    }
    Ok(())
}
