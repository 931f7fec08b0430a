//! The gRPC headers with which a client reaches the leader through a follower. Members that do not know them return the usual hint.

/// On `Propose`, `Read` or `Renew`: a follower should forward the request to the leader.
pub const FORWARD: &str = "tidemill-forward";
/// On the request that the follower sends to the leader.
pub const FORWARDED: &str = "tidemill-forwarded";
/// On the follower's response: the address of the leader that it came from.
pub const LEADER: &str = "tidemill-leader";
