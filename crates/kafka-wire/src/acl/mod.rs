//! Kafka's ACLs as users, grants and denials. Each ACL is one grant, so adding or deleting one leaves the others alone.

mod grant;
mod principal;
#[cfg(test)]
mod tests;
mod translate;

pub use self::{
    grant::{grant, operations, permission, permission_type, resource, without},
    principal::Principal,
    translate::{AclUser, Refused, Translation, translate, translate_with},
};
use crate::messages::NewAcl;

/// In a filter, any resource type, pattern type, operation or permission type.
pub const ANY: i8 = 1;
/// Every host, or every name.
pub const WILDCARD: &str = "*";
/// The resource name of the cluster.
pub const CLUSTER_NAME: &str = "kafka-cluster";

/// Declares the codes of one field, and a function that names them.
macro_rules! codes {
    ($function:ident, $doc:literal: $($name:ident = $code:literal),+) => {
        $(#[doc = $doc] pub const $name: i8 = $code;)+

        fn $function(code: i8) -> String {
            match code {
                $($name => stringify!($name).to_owned(),)+
                _ => code.to_string(),
            }
        }
    };
}

codes!(resource_name, "A resource type.":
    TOPIC = 2, GROUP = 3, CLUSTER = 4, TRANSACTIONAL_ID = 5, DELEGATION_TOKEN = 6, USER = 7);
codes!(pattern_name, "A pattern type.": MATCH = 2, LITERAL = 3, PREFIXED = 4);
codes!(permission_name, "A permission type.": DENY = 2, ALLOW = 3);
codes!(operation_name, "An operation.":
    ALL = 2, READ = 3, WRITE = 4, CREATE = 5, DELETE = 6, ALTER = 7, DESCRIBE = 8, CLUSTER_ACTION = 9,
    DESCRIBE_CONFIGS = 10, ALTER_CONFIGS = 11, IDEMPOTENT_WRITE = 12, CREATE_TOKENS = 13, DESCRIBE_TOKENS = 14,
    TWO_PHASE_COMMIT = 15);

/// An ACL in one line, with its texts shortened and escaped.
#[must_use]
pub fn describe(acl: &NewAcl) -> String {
    format!(
        "{} {} on {} {} {} for {}{}",
        permission_name(acl.permission),
        operation_name(acl.operation),
        pattern_name(acl.pattern_type),
        resource_name(acl.resource_type),
        quoted(&acl.resource_name),
        quoted(&acl.principal),
        if acl.host == WILDCARD { String::new() } else { format!(" from {}", quoted(&acl.host)) }
    )
}

fn quoted(text: &str) -> String {
    format!("{:?}", text.chars().take(120).collect::<String>())
}

fn invalid(field: &str, found: &str, allowed: &str) -> String {
    format!("invalid {field} {found}: expected {allowed}")
}
