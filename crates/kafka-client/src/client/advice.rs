//! Names the flags that can fix a failed connection or login. A configured source has the same settings under `tls` and `sasl`.

use std::io::{self, ErrorKind};

use tidemill_runtime::net::tls::Rejection;

use crate::config::{SourceConfig, SourceSasl, SourceTls};

pub(super) const NO_SASL: &str = "this listener does not offer SASL; use the address of one that does, or remove \
                                  --mirror-username and the other login flags, or the source's sasl";
const WITHOUT_TLS: &str = "use the address of a TLS listener, or remove --mirror-tls and the flags that imply it, or the source's tls";
const CLIENT_CERTIFICATE: &str =
    "set --mirror-cert-file and --mirror-key-file, or the certificate in the source's tls";

/// A listener closes the connection without a reason if it expects TLS or a login.
pub(super) fn closed(config: &SourceConfig) -> &'static str {
    match (&config.tls, &config.sasl) {
        (None, None) => {
            "check the source's tls and sasl: TLS needs --mirror-tls or --mirror-ca-file, and a login needs \
             --mirror-username and --mirror-password-file, or another login flag"
        }
        (None, Some(_)) => "check the source's tls: TLS needs --mirror-tls or --mirror-ca-file",
        (Some(_), None) => {
            "check the source's tls and sasl: a login needs --mirror-username and --mirror-password-file, \
             --mirror-cert-file, or another login flag"
        }
        (Some(_), Some(_)) => "check the source's tls: it may need --mirror-cert-file",
    }
}

/// The source has refused the credentials.
pub(super) fn refused(config: &SourceConfig) -> &'static str {
    match &config.sasl {
        Some(sasl) if sasl.aws.is_some() => {
            "check --mirror-aws-region, the AWS credentials and their IAM policy"
        }
        Some(sasl) if sasl.oauth.is_some() => {
            "check --mirror-oauth-scope, --mirror-oauth-audience and --mirror-sasl-extension, or the source's sasl"
        }
        Some(sasl) if sasl.token_file.is_some() => {
            "check --mirror-token-file and --mirror-sasl-extension, or the source's sasl"
        }
        _ => "check --mirror-username, --mirror-password-file and --mirror-sasl, or the source's sasl",
    }
}

/// A certificate, a key or the server's name cannot be used.
pub(super) fn unusable_tls(tls: &SourceTls) -> String {
    let flags = [
        (tls.pinned_file.is_none(), "--mirror-ca-file"),
        (tls.pinned_file.is_some(), "--mirror-pinned-file"),
        (tls.certificate_file.is_some(), "--mirror-cert-file, --mirror-key-file"),
        (tls.server_name.is_some(), "--mirror-tls-server-name"),
    ];
    let set: Vec<&str> = flags.into_iter().filter_map(|(is_set, flag)| is_set.then_some(flag)).collect();
    format!("check {}, or the source's tls", set.join(", "))
}

/// The password or token cannot be read, or its issuer gives none.
pub(super) fn no_secret(sasl: &SourceSasl) -> &'static str {
    if sasl.aws.is_some() {
        "check --mirror-aws-region and the AWS credentials"
    } else if sasl.oauth.is_some() {
        "check --mirror-oauth-token-url, --mirror-oauth-client-id and --mirror-oauth-client-secret-file, and for a \
         private CA --mirror-oauth-ca-file, or the source's sasl"
    } else if sasl.token_file.is_some() {
        "check --mirror-token-file, or the source's sasl"
    } else {
        "check --mirror-password-file, or the source's sasl"
    }
}

fn is_closed(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset | ErrorKind::BrokenPipe)
}

/// Why a connection could not be opened.
pub(super) fn explain_dial(config: &SourceConfig, error: &io::Error) -> String {
    let Some(tls) = &config.tls else { return error.to_string() };
    match Rejection::find(error) {
        Some(Rejection::ServerCertificate(_)) if tls.pinned_file.is_some() => {
            format!("{error}; check --mirror-pinned-file")
        }
        Some(Rejection::ServerCertificate(_)) => format!(
            "{error}; set its CA with --mirror-ca-file and its name with --mirror-tls-server-name; any unexpired \
             certificate can be pinned with --mirror-pinned-file, tls.pinned-file, or tls.pinned in a Cluster"
        ),
        // Kafka's plain-text listener closes the connection during the handshake.
        None if error.kind() == ErrorKind::Unsupported => format!("{error}; if it has no TLS, {WITHOUT_TLS}"),
        _ => explain(error, WITHOUT_TLS),
    }
}

/// Why a connection has failed. `if_closed` is the advice for a source that gives no reason.
pub(super) fn explain(error: &io::Error, if_closed: &str) -> String {
    match Rejection::find(error) {
        Some(rejection @ Rejection::NoTls) => format!("{rejection}; {WITHOUT_TLS}"),
        Some(rejection @ Rejection::ClientCertificate(_)) => format!("{rejection}; {CLIENT_CERTIFICATE}"),
        Some(rejection) => rejection.to_string(),
        None if is_closed(error) => format!("the source closed it; if that continues, {if_closed}"),
        None => error.to_string(),
    }
}
