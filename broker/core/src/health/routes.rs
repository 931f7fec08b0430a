//! Routes that a revocation has stopped.

use tidemill_broker_base::api::HealthReason as Reason;
use tidemill_proto::v1::RouteSummary;

use super::{
    Diagnostics,
    finding::{Finding, Subject},
};

impl Diagnostics {
    /// One finding for each owner. It names no route, because the caller may not be allowed to describe its ends.
    pub(super) async fn stopped_routes(&self) -> Vec<Finding> {
        let finding = |(user, routes): (&String, &RouteSummary)| {
            let noun = if routes.count == 1 { "route" } else { "routes" };
            let text = format!(
                "has {} stopped {noun} of user {user}; see `tidemill user routes {user} --stopped`",
                routes.count
            );
            Finding::new(Reason::RoutesStopped, Subject::Cluster, text)
        };
        self.exchanges.stopped_routes().await.by_user.iter().map(finding).collect()
    }
}
