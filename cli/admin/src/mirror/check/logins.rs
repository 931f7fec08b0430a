//! Whether the source's applications can log in here as they do there.

use std::collections::{BTreeMap, BTreeSet};

use tidemill_kafka_client::{
    config::{SaslMechanism, SourceConfig},
    survey::BrokerSetting,
};

use crate::mirror::findings::{
    Findings,
    Severity::{Blocker, Note, Warning},
};

const REASON: &str = "LoginMechanism";

/// The items of a key that is set for the whole broker or for one of its listeners.
fn items<'a>(settings: &'a BTreeMap<String, BrokerSetting>, key: &'a str) -> impl Iterator<Item = &'a str> {
    let set = settings.iter().filter(move |(name, setting)| setting.is_explicit && name.ends_with(key));
    let values = set.filter_map(|(_, setting)| setting.value.as_deref());
    values.flat_map(|value| value.split(',')).map(str::trim).filter(|item| !item.is_empty())
}

/// The security protocols of the listeners that clients can use.
fn protocols(settings: &BTreeMap<String, BrokerSetting>) -> BTreeSet<String> {
    let names = items(settings, "listeners").filter_map(|listener| Some(listener.split_once("://")?.0));
    let is_controller = |name: &str| {
        items(settings, "controller.listener.names").any(|other| other.eq_ignore_ascii_case(name))
    };
    let protocol = |name: &str| {
        let mut mapped =
            items(settings, "listener.security.protocol.map").filter_map(|item| item.split_once(':'));
        let found = mapped.find(|(listener, _)| listener.trim().eq_ignore_ascii_case(name));
        found.map_or(name, |(_, protocol)| protocol.trim()).to_ascii_uppercase()
    };
    names.filter(|name| !is_controller(name)).map(protocol).collect()
}

/// `offered` has the mechanisms of the listener in `source`. `settings` show the other listeners, unless they are hidden.
pub(super) fn check(
    source: &SourceConfig,
    offered: &[String],
    settings: &BTreeMap<String, BrokerSetting>,
    findings: &mut Findings,
) {
    let own = source.sasl.as_ref().map(|sasl| sasl.mechanism.name());
    let mut mechanisms: BTreeSet<&str> = offered
        .iter()
        .map(String::as_str)
        .chain(items(settings, "sasl.enabled.mechanisms"))
        .chain(own)
        .collect();
    // MSK offers IAM under both names.
    if mechanisms.contains(SaslMechanism::AwsMskIam.name()) {
        mechanisms.remove(SaslMechanism::OauthBearer.name());
    }
    for name in mechanisms {
        let (severity, message) = match SaslMechanism::ALL.into_iter().find(|known| known.name() == name) {
            Some(SaslMechanism::ScramSha256 | SaslMechanism::ScramSha512) => continue,
            Some(SaslMechanism::Plain) => (
                Note,
                "Kafka does not list the users of PLAIN; give them all to `tidemill mirror import --passwords`",
            ),
            Some(SaslMechanism::OauthBearer) => (
                Warning,
                "an issuer's tokens work here only with the brokers' --auth-oidc-issuers and --auth-audience, and \
                 after `tidemill user alter NAME --oidc ISSUER#SUBJECT` for each user",
            ),
            Some(SaslMechanism::AwsMskIam) => (
                Blocker,
                "applications cannot log in with IAM here, and IAM policies are not imported; create their users with \
                 `tidemill user create NAME --allow GRANT`, and change their login",
            ),
            None => (
                Blocker,
                "applications cannot log in with it here; change them to SCRAM, PLAIN, OAUTHBEARER or a client certificate",
            ),
        };
        findings.add(severity, REASON, name, message);
    }
    let protocols = protocols(settings);
    if protocols.contains("PLAINTEXT") && protocols.len() > 1 {
        let message = "applications on this listener do not log in, which a secure cluster requires; create their users \
                       with `tidemill user create NAME --allow GRANT`, and give them a login";
        findings.add(Warning, REASON, "PLAINTEXT", message);
    }
    if protocols.contains("SASL_PLAINTEXT") || (source.sasl.is_some() && source.tls.is_none()) {
        let message = "a secure cluster requires TLS, unless you set --passwords-without-tls kafka, or the brokers' \
                       auth-passwords-without-tls";
        findings.add(Warning, REASON, "SASL_PLAINTEXT", message);
    }
    if source.tls.as_ref().is_some_and(|tls| tls.certificate_file.is_some())
        || items(settings, "ssl.client.auth").any(|mode| mode != "none")
    {
        let message = "give the brokers their CA with --tls-client-ca-file or spec.security.clientCa; they must be X.509 version 3";
        findings.add(Warning, REASON, "client certificates", message);
    }
}

#[cfg(test)]
mod tests {
    use tidemill_kafka_client::config::{SourceSasl, SourceTls};

    use super::*;

    #[test]
    fn the_mechanisms_of_all_listeners_are_evaluated() {
        use SaslMechanism::{AwsMskIam, ScramSha512};
        let external = ("listener.name.external.sasl.enabled.mechanisms", "GSSAPI, OAUTHBEARER", true);
        for (own, has_tls, offered, setting, expected) in [
            (None, false, "", ("sasl.enabled.mechanisms", "GSSAPI", false), ""),
            (Some(ScramSha512), true, "SCRAM-SHA-512", ("ssl.client.auth", "none", true), ""),
            (Some(ScramSha512), false, "PLAIN", ("", "", false), "Note PLAIN, Warning SASL_PLAINTEXT"),
            (Some(AwsMskIam), true, "OAUTHBEARER", ("", "", false), "Blocker AWS_MSK_IAM"),
            (None, false, "", external, "Blocker GSSAPI, Warning OAUTHBEARER"),
            (None, true, "", ("ssl.client.auth", "required", true), "Warning client certificates"),
        ] {
            let source = SourceConfig {
                name: "old".to_owned(),
                bootstrap_servers: Vec::new(),
                tls: has_tls.then(SourceTls::default),
                sasl: own.map(SourceSasl::new),
                schema_registry: None,
            };
            let (key, value, is_explicit) = setting;
            let settings = [(key.to_owned(), BrokerSetting { value: Some(value.to_owned()), is_explicit })];
            let offered: Vec<String> = offered.split_whitespace().map(str::to_owned).collect();
            let mut findings = Findings::default();
            check(&source, &offered, &settings.into(), &mut findings);
            let found: Vec<String> =
                findings.0.iter().map(|f| format!("{:?} {}", f.severity, f.subject)).collect();
            assert_eq!(found.join(", "), expected);
        }
    }

    #[test]
    fn listeners_without_tls_are_reported_whichever_one_the_check_uses() {
        let source = SourceConfig {
            name: "old".to_owned(),
            bootstrap_servers: Vec::new(),
            tls: Some(SourceTls::default()),
            sasl: None,
            schema_registry: None,
        };
        for (listeners, expected) in [
            ("QUORUM://:1,SASL_SSL://:2", ""),
            ("QUORUM://:1,PLAINTEXT://:2", ""),
            ("SASL_SSL://:1, apps://:2", "LoginMechanism SASL_PLAINTEXT"),
            ("SASL_SSL://:1,PLAINTEXT://[::1]:2", "LoginMechanism PLAINTEXT"),
        ] {
            let settings = [
                ("listeners", listeners),
                ("controller.listener.names", "QUORUM"),
                ("listener.security.protocol.map", "QUORUM:PLAINTEXT,APPS:SASL_PLAINTEXT"),
            ]
            .map(|(key, value)| {
                (key.to_owned(), BrokerSetting { value: Some(value.to_owned()), is_explicit: true })
            });
            let mut findings = Findings::default();
            check(&source, &[], &settings.into(), &mut findings);
            assert_eq!(findings.brief().concat(), expected, "{listeners}");
        }
    }
}
