//! A topic cannot be written while its ack quorum exceeds the Cluster's bookies.

use tidemill_crd::{Cluster, Outcome, Verdict};

/// The key of the setting. Its effective value is already lowered to the brokers' `max-copies`.
pub(super) const KEY: &str = "ackQuorum";

/// The verdict for a topic with this effective ack quorum, if the Cluster's spec has too few bookies.
pub(super) fn check(cluster: &Cluster, ack_quorum: &str) -> Option<Verdict> {
    let bookies: i32 = cluster.spec.bookie_pools.iter().map(|pool| pool.replicas).sum();
    let needed = ack_quorum.parse::<i32>().ok().filter(|needed| *needed > bookies)?;
    let why = format!(
        "the ack quorum of {needed} exceeds the Cluster's number of bookies, {bookies}, so no write can succeed: add bookies, or lower spec.replication"
    );
    Some(Verdict::new(Outcome::Rejected, "NotEnoughBookies", why))
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn the_bookies_of_all_pools_count() {
        let pool = |name: &str, replicas: i32| json!({"name": name, "replicas": replicas, "storage": {"size": "1Gi"}});
        let cluster = json!({"metadata": {}, "spec": {"bookiePools": [pool("a", 2), pool("b", 1)]}});
        let cluster: Cluster = from_value(cluster).unwrap();
        assert_eq!(check(&cluster, "3"), None);
        let verdict = check(&cluster, "4").unwrap();
        assert_eq!((verdict.outcome, verdict.reason.as_str()), (Outcome::Rejected, "NotEnoughBookies"));
    }
}
