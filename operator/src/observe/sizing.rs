//! What a claim tells about the size of its volume.

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt;

use crate::apply::MANAGER_SIZE;

/// The state of a claim's request for space.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sizing {
    /// The operator made the current request, and not a person.
    pub is_operator_request: bool,
    /// Why the storage system has not expanded the volume to the current request.
    pub error: Option<ResizeError>,
    /// When the claim was created, in seconds since 1970, if it has never had a volume and names no source of data.
    pub blank_since_s: Option<i64>,
}

/// A failed expansion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResizeError {
    /// The storage system's message.
    pub message: String,
    /// It has refused the size, so a retry cannot succeed.
    pub is_final: bool,
}

impl Sizing {
    pub(super) fn of(claim: &PersistentVolumeClaim) -> Self {
        let is_blank = claim.spec.as_ref().is_some_and(|spec| {
            spec.volume_name.is_none()
                && spec.data_source.is_none()
                && spec.data_source_ref.is_none()
                && spec.selector.is_none()
        });
        let created = claim.metadata.creation_timestamp.as_ref().map(|time| time.0.as_second());
        Self {
            // A field manager is listed only while it owns a field, and this one sets nothing but the request.
            is_operator_request: claim
                .managed_fields()
                .iter()
                .any(|f| f.manager.as_deref() == Some(MANAGER_SIZE)),
            error: resize_error(claim),
            blank_since_s: created.filter(|_| is_blank),
        }
    }
}

fn resize_error(claim: &PersistentVolumeClaim) -> Option<ResizeError> {
    let status = claim.status.as_ref()?;
    let requested = claim.spec.as_ref()?.resources.as_ref()?.requests.as_ref()?.get("storage")?;
    let attempted = status.allocated_resources.as_ref().and_then(|all| all.get("storage"));
    // After a correction, the status describes the refused size until the resizer tries the new one.
    if attempted.is_some_and(|attempted| attempted != requested) {
        return None;
    }
    let state = status.allocated_resource_statuses.as_ref().and_then(|all| all.get("storage"));
    let refusal = state.filter(|state| state.ends_with("ResizeInfeasible"));
    let condition = status.conditions.iter().flatten().find(|c| c.type_.ends_with("ResizeError"));
    let message = condition.and_then(|condition| condition.message.as_ref()).or(refusal)?;
    Some(ResizeError { message: message.clone(), is_final: refusal.is_some() })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_refusal_counts_only_for_the_size_that_was_refused() {
        let of = |requested: &str| {
            let claim = json!({
                "metadata": {"creationTimestamp": "2026-01-01T00:00:00Z", "managedFields": [{"manager": MANAGER_SIZE}]},
                "spec": {"volumeName": "v", "resources": {"requests": {"storage": requested}}},
                "status": {
                    "allocatedResources": {"storage": "200Ti"},
                    "allocatedResourceStatuses": {"storage": "ControllerResizeInfeasible"},
                    "conditions": [{"type": "ControllerResizeError", "status": "True", "message": "too large"}],
                },
            });
            Sizing::of(&serde_json::from_value(claim).unwrap())
        };
        assert_eq!(of("200Ti").error, Some(ResizeError { message: "too large".to_owned(), is_final: true }));
        assert_eq!(of("2Gi"), Sizing { is_operator_request: true, error: None, blank_since_s: None });
    }
}
