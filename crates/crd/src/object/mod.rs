//! The metadata that every object has: the types of Kubernetes with the feature `kube`, and otherwise those of [`plain`].

pub mod plain;

#[cfg(feature = "kube")]
pub use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, Time};
#[cfg(not(feature = "kube"))]
pub use plain::{ObjectMeta, Time};

/// Defines the type of a whole object, as `kube::CustomResource` does.
#[cfg(not(feature = "kube"))]
macro_rules! kind {
    ($doc:literal, $kind:ident, $spec:ident, $status:ident) => {
        #[doc = $doc]
        #[derive(Clone, Debug, PartialEq, serde::Deserialize)]
        pub struct $kind {
            /// Name, namespace and other metadata.
            pub metadata: $crate::object::ObjectMeta,
            /// The desired state.
            pub spec: $spec,
            /// The observed state.
            pub status: Option<$status>,
        }
    };
}

#[cfg(not(feature = "kube"))]
pub(crate) use kind;
