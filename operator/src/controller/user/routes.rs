//! The condition that reports a User's stopped routes.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use tidemill_client::v1;
use tidemill_crd::{ConditionChange, User, UserStatus, apply_conditions};

use super::stored::StoredUser;

const CONDITION: &str = "RoutesStopped";

fn condition(stopped: &v1::RouteSummary) -> ConditionChange {
    if stopped.count == 0 {
        return ConditionChange::absent(CONDITION);
    }
    let verb = if stopped.count == 1 { "is" } else { "are" };
    let summary = format!("{} of the routes that this user has set up {verb} stopped", stopped.count);
    let parts: Vec<&str> =
        [summary.as_str()].into_iter().chain(stopped.examples.iter().map(String::as_str)).collect();
    ConditionChange::new(CONDITION, true, "AccessLost", parts.join("; "))
}

/// Updates the condition. It stays as it is while the Cluster cannot tell, and never keeps the User from being Ready.
pub(super) async fn report(user: &User, stored: &StoredUser<'_>, status: &mut UserStatus) {
    match stored.stopped_routes().await {
        Ok(stopped) => {
            let generation = user.metadata.generation.unwrap_or(0);
            apply_conditions(
                &mut status.conditions,
                &[condition(&stopped)],
                generation,
                &Time(crate::clock::now()),
            );
        }
        Err(verdict) => {
            tracing::debug!(user = user.username(), why = verdict.message, "cannot check for stopped routes");
        }
    }
}

/// Removes the condition of a User whose stored user is deleted.
pub(super) fn clear(status: &mut UserStatus) {
    status.conditions.retain(|condition| condition.type_ != CONDITION);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_condition_exists_only_while_routes_are_stopped() {
        assert_eq!(condition(&v1::RouteSummary::default()).status, None);
        let stopped = condition(&v1::RouteSummary { count: 2, examples: vec!["a: why".to_owned()] });
        assert_eq!(stopped.status, Some(true));
        assert_eq!(stopped.message, "2 of the routes that this user has set up are stopped; a: why");
    }
}
