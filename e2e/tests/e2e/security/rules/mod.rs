//! Calls every RPC, Kafka API and SQS action as an anonymous caller, as a user without its grant and as a user with it.
//! Each table is compared with the definitions, so a new call without a rule fails.

mod grpc;
mod kafka;

/// A producer id needs `write` on any one topic, or on the cluster.
const NO_PRODUCER: [&str; 2] = ["deny:write:topic:*", "deny:write:cluster:self"];

/// The grants of an administrator who is denied `grant`.
fn everything_but(grant: &str) -> Vec<String> {
    let denied = if grant.contains(":cluster") { "all:cluster:self" } else { grant };
    vec!["manage:cluster".to_owned(), format!("deny:{denied}")]
}
