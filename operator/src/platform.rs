//! What the operator learns about its surroundings when it starts.

use kube::Client;

/// The first minor version of Kubernetes in which `PreferSameZone` cannot be turned off.
const SAME_ZONE_MINOR: u32 = 35;

/// The operator's image and the Kubernetes version.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Platform {
    /// CPU architectures of the operator's image, as in the node label `kubernetes.io/arch`.
    pub architectures: Vec<String>,
    /// Whether Services accept `trafficDistribution: PreferSameZone`.
    pub has_same_zone: bool,
    /// The namespace of the operator's pod.
    pub operator_namespace: String,
}

impl Platform {
    /// An unknown Kubernetes version counts as the oldest supported one.
    pub(crate) async fn discover(client: &Client, architectures: &[String]) -> Self {
        let version = client.apiserver_version().await;
        let version =
            version.inspect_err(|error| tracing::warn!(%error, "cannot read the Kubernetes version"));
        Self {
            operator_namespace: client.default_namespace().to_owned(),
            architectures: match architectures {
                [] => vec![own_architecture().to_owned()],
                given => given.to_vec(),
            },
            has_same_zone: version
                .is_ok_and(|v| has_same_zone(v.emulation_minor.as_ref().unwrap_or(&v.minor))),
        }
    }
}

/// Managed services append a `+` to the minor version.
fn has_same_zone(minor: &str) -> bool {
    minor.trim_end_matches('+').parse().is_ok_and(|minor: u32| minor >= SAME_ZONE_MINOR)
}

fn own_architecture() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        "powerpc64" => "ppc64le",
        other => other,
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_new_name_is_used_from_1_35() {
        assert_eq!(
            ["33", "34+", "", "35", "36+"].map(super::has_same_zone),
            [false, false, false, true, true]
        );
    }
}
