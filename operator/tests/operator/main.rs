//! Integration tests of the operator that need no Kubernetes cluster.

mod argocd_health;
mod conditions_page;
mod epoch;
mod golden;
mod metrics_page;
