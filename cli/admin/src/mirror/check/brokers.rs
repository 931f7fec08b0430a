//! The settings of a source's brokers that applications may rely on. No mirror copies them.

use std::collections::BTreeMap;

use tidemill_kafka_client::survey::BrokerSetting;

use crate::mirror::findings::{
    Findings,
    Severity::{Note, Warning},
};

/// A key, the values with which Tidemill behaves the same, and the advice for any other.
const RULES: [(&str, &[&str], &str); 11] = [
    (
        "auto.create.topics.enable",
        &["false"],
        "set the brokers' --kafka-auto-create-topics if applications rely on it",
    ),
    (
        "offsets.retention.minutes",
        &["10080"],
        "set the brokers' --offsets-retention-ms, which is 7 days by default",
    ),
    (
        "super.users",
        &[""],
        "super users have no ACLs to import; give them --allow manage:cluster, and note that denials apply to them here",
    ),
    ("allow.everyone.if.no.acl.found", &["false"], "whatever has no ACL is denied here"),
    (
        "authorizer.class.name",
        &[
            "",
            "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "kafka.security.authorizer.AclAuthorizer",
            "kafka.security.auth.SimpleAclAuthorizer",
        ],
        "rules that the authorizer does not list as ACLs are not imported",
    ),
    (
        "ssl.principal.mapping.rules",
        &["DEFAULT"],
        "give each imported user its certificate's name, with `tidemill user alter NAME --certificate COMMON_NAME`",
    ),
    (
        "principal.builder.class",
        &["org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder"],
        "a principal is a SASL user name or a certificate's subject here",
    ),
    ("sasl.kerberos.service.name", &[], "Kerberos is not available"),
    ("delegation.token.secret.key", &[], "delegation tokens are not available"),
    ("create.topic.policy.class.name", &[], "plugins are not available; tenants can limit topics"),
    ("replica.selector.class", &[], "consumers cannot fetch from followers"),
];
/// The defaults of topics that are created later.
const TOPIC_DEFAULTS: [&str; 5] =
    ["num.partitions", "log.retention.ms", "log.retention.hours", "log.cleanup.policy", "message.max.bytes"];

pub(super) fn check(settings: &Result<BTreeMap<String, BrokerSetting>, String>, findings: &mut Findings) {
    let settings = match settings {
        Ok(settings) => settings,
        Err(why) => {
            let message = format!("{why}; the user needs DescribeConfigs on the cluster");
            return findings.add(Warning, "NotChecked", "broker settings", &message);
        }
    };
    for (key, equivalent, advice) in RULES {
        let Some(BrokerSetting { value, is_explicit }) = settings.get(key) else { continue };
        let shown = match value.as_deref() {
            Some(value) if !equivalent.contains(&value) => value,
            None if *is_explicit => "set",
            _ => continue,
        };
        let message = format!("it is {shown} at the source: {advice}");
        findings.add(if *is_explicit { Warning } else { Note }, "BrokerSetting", key, &message);
    }
    for key in TOPIC_DEFAULTS {
        if settings.get(key).is_some_and(|setting| setting.is_explicit) {
            findings.add(
                Note,
                "BrokerSetting",
                key,
                "topics that you create after the move get Tidemill's defaults",
            );
        }
    }
}
