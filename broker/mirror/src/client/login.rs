//! Reads a source's certificates and secrets, and logs in with SASL.

use std::{fs::File, io::Read, path::Path, time::Duration};

use tidemill_auth::{AuthError, scram_client};
use tidemill_broker_core::{SaslMechanism, SourceConfig, SourceSasl, SourceTls};
use tidemill_kafka_wire::{
    ApiKey, Code,
    messages::{SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest},
};
use tidemill_runtime::{
    net::{
        Dialer,
        tls::{ClientTls, Pem},
    },
    work,
};
use tidemill_types::{text, user::ScramHash};

use super::{Connection, SourceError, code_name};

/// The largest file with a name, a password or a token.
const MAX_SECRET_BYTES: u64 = 16 << 10;
/// How much of the source's own explanation is shown.
const MAX_QUOTED_CHARS: usize = 200;

/// What the files of a [`SourceSasl`] contain.
pub(super) struct Secret {
    mechanism: SaslMechanism,
    user: String,
    /// The password or the token.
    text: String,
}

/// It blocks.
pub(super) fn read_files(config: &SourceConfig) -> Result<(Dialer, Option<Secret>), SourceError> {
    let dialer = config.tls.as_ref().map(dialer).transpose()?;
    let secret = config.sasl.as_ref().map(secret).transpose()?;
    let is_exposed = |s: &Secret| matches!(s.mechanism, SaslMechanism::Plain | SaslMechanism::OauthBearer);
    if dialer.is_none() && secret.as_ref().is_some_and(is_exposed) {
        return Err(SourceError::Credentials("PLAIN and OAUTHBEARER need TLS".to_owned()));
    }
    Ok((dialer.unwrap_or_default(), secret))
}

fn dialer(tls: &SourceTls) -> Result<Dialer, SourceError> {
    let [ca, certificate, key] =
        [&tls.ca_file, &tls.certificate_file, &tls.key_file].map(|path| path.clone().map(Pem::File));
    let tls = ClientTls { ca, certificate: certificate.zip(key), server_name: tls.server_name.clone() };
    Dialer::with_tls(&tls).map_err(|e| SourceError::Credentials(e.to_string()))
}

fn secret(sasl: &SourceSasl) -> Result<Secret, SourceError> {
    let user = sasl.username_file.as_deref().map(read_line).transpose()?.or_else(|| sasl.username.clone());
    let text = sasl.password_file.as_deref().or(sasl.token_file.as_deref()).map(read_line).transpose()?;
    Ok(Secret { mechanism: sasl.mechanism, user: user.unwrap_or_default(), text: text.unwrap_or_default() })
}

/// A file's only line, without the line break that editors add.
fn read_line(path: &Path) -> Result<String, SourceError> {
    let invalid = |why: String| SourceError::Credentials(format!("cannot read {path:?}: {why}"));
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(MAX_SECRET_BYTES + 1).read_to_end(&mut bytes))
        .map_err(|e| invalid(e.to_string()))?;
    if bytes.len() as u64 > MAX_SECRET_BYTES {
        return Err(invalid(format!("expected at most {MAX_SECRET_BYTES} bytes")));
    }
    let content = text::decode(&bytes).map_err(|e| invalid(e.to_string()))?;
    let line = content.trim_end_matches(['\r', '\n']);
    if line.is_empty() || line.contains(char::is_control) {
        return Err(invalid("expected one line of text".to_owned()));
    }
    Ok(line.to_owned())
}

/// Returns how long the source accepts the login, if that is limited.
pub(super) async fn log_in(
    connection: &mut Connection,
    secret: Secret,
) -> Result<Option<Duration>, SourceError> {
    let Secret { mechanism, user, text } = secret;
    let name = mechanism.name();
    if connection.version(ApiKey::SaslHandshake, i16::MAX).is_err() {
        return Err(SourceError::Login("this listener does not offer SASL".to_owned()));
    }
    let handshake = connection.call(&SaslHandshakeRequest { mechanism: name.to_owned() }).await?;
    if handshake.error != Code::NONE {
        let offered = abridged(&handshake.mechanisms.join(", "));
        return Err(SourceError::Login(format!("it does not accept {name}, only [{offered}]")));
    }
    let last = match mechanism {
        SaslMechanism::ScramSha256 => scram(connection, ScramHash::Sha256, &user, &text).await?,
        SaslMechanism::ScramSha512 => scram(connection, ScramHash::Sha512, &user, &text).await?,
        SaslMechanism::Plain => step(connection, format!("\0{user}\0{text}").into_bytes()).await?,
        SaslMechanism::OauthBearer => {
            let last = step(connection, format!("n,,\x01auth=Bearer {text}\x01\x01").into_bytes()).await?;
            // A challenge is a refusal, and the reason follows its acknowledgement (RFC 7628).
            if !last.token.is_empty() {
                step(connection, vec![1]).await?;
                return Err(SourceError::Login("it rejected the token".to_owned()));
            }
            last
        }
    };
    Ok(u64::try_from(last.session_lifetime_ms).ok().filter(|ms| *ms > 0).map(Duration::from_millis))
}

async fn scram(
    connection: &mut Connection,
    hash: ScramHash,
    user: &str,
    password: &str,
) -> Result<SaslAuthenticateResponse, SourceError> {
    let failed = |e: AuthError| SourceError::Login(e.to_string());
    let (started, first) = scram_client::start(hash, user, password).map_err(failed)?;
    let challenge = step(connection, first).await?.token;
    let proved = work::blocking(move || started.prove(&challenge)).await;
    let (proved, proof) = proved.map_err(|e| SourceError::Login(e.to_string()))?.map_err(failed)?;
    let last = step(connection, proof).await?;
    proved.finish(&last.token).map_err(failed)?;
    Ok(last)
}

async fn step(
    connection: &mut Connection,
    message: Vec<u8>,
) -> Result<SaslAuthenticateResponse, SourceError> {
    let response = connection.call(&SaslAuthenticateRequest { token: message.into() }).await?;
    if response.error == Code::NONE {
        return Ok(response);
    }
    let why = abridged(response.message.as_deref().unwrap_or("no reason was given"));
    Err(SourceError::Login(format!("{why} ({})", code_name(response.error))))
}

fn abridged(text: &str) -> String {
    text.chars().filter(|c| !c.is_control()).take(MAX_QUOTED_CHARS).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_one_line_and_an_error_does_not_quote_it() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("password");
        let read = |content: &str| {
            std::fs::write(&path, content).unwrap();
            read_line(&path).map_err(|e| e.to_string())
        };
        assert_eq!(read(" s3cret \r\n"), Ok(" s3cret ".to_owned()));
        for content in ["", "s3cret\nmore", "s3cret\x01", "s3cret".repeat(3_000).as_str()] {
            let error = read(content).unwrap_err();
            assert!(error.contains("password") && !error.contains("s3cret"), "{error}");
        }
    }
}
