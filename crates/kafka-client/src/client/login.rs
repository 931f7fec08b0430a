//! Reads a source's certificates and secrets, and logs in with SASL.

use std::{collections::BTreeMap, path::Path, time::Duration};

use tidemill_auth::{
    AuthError,
    login::{FileReads, read_secret},
    scram_client,
};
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
use tidemill_types::user::ScramHash;

use super::{Connection, Source, SourceError, advice, code_name};
use crate::config::{SaslMechanism, SourceConfig, SourceSasl, SourceTls};

/// How much of the source's own explanation is shown.
const MAX_QUOTED_CHARS: usize = 200;

/// The current credentials of a [`SourceSasl`].
pub(super) struct Secret {
    mechanism: SaslMechanism,
    user: String,
    /// The password or the token.
    text: String,
    extensions: BTreeMap<String, String>,
}

impl Secret {
    pub(super) fn password(mechanism: SaslMechanism, user: &str, password: &str) -> Self {
        Self { mechanism, user: user.to_owned(), text: password.to_owned(), extensions: BTreeMap::new() }
    }
}

/// Reads the source's files again, and renews its token if that is due.
pub(super) async fn prepare(source: &Source) -> Result<(Dialer, Option<Secret>), SourceError> {
    static READS: FileReads = FileReads::new();
    let (config, turn) = (source.config.clone(), READS.turn().await.map_err(SourceError::Credentials)?);
    let read = work::blocking(move || {
        let _turn = turn;
        read_files(&config)
    })
    .await;
    let (dialer, mut secret) = read.map_err(|e| SourceError::Credentials(e.to_string()))??;
    let Some(sasl) = &source.config.sasl else { return Ok((dialer, secret)) };
    let request = match sasl {
        SourceSasl { oauth: Some(oauth), .. } => Some(oauth.token()),
        SourceSasl { aws: Some(aws), .. } => Some(aws.token()),
        _ => None,
    };
    if let Some((secret, request)) = secret.as_mut().zip(request) {
        secret.text = source.tokens.get(request).await.map_err(|why| no_secret(sasl, &why))?;
    }
    Ok((dialer, secret))
}

/// It blocks.
fn read_files(config: &SourceConfig) -> Result<(Dialer, Option<Secret>), SourceError> {
    let dialer = config.tls.as_ref().map(dialer).transpose()?;
    let secret = config.sasl.as_ref().map(secret).transpose()?;
    let needs_tls = |sasl: &&SourceSasl| sasl.mechanism.sends_secret() && !sasl.allow_plaintext;
    if let (None, Some(sasl)) = (&dialer, config.sasl.as_ref().filter(needs_tls)) {
        return Err(SourceError::Credentials(format!("{} needs TLS", sasl.mechanism.name())));
    }
    Ok((dialer.unwrap_or_default(), secret))
}

fn dialer(tls: &SourceTls) -> Result<Dialer, SourceError> {
    let [ca, pins, certificate, key] = [&tls.ca_file, &tls.pinned_file, &tls.certificate_file, &tls.key_file]
        .map(|path| path.clone().map(Pem::File));
    let client = ClientTls { ca, certificate: certificate.zip(key), server_name: tls.server_name.clone() };
    pins.map_or_else(|| Dialer::with_tls(&client), |pins| Dialer::with_pinned_tls(&client, &pins))
        .map_err(|e| SourceError::Credentials(format!("{e}; {}", advice::unusable_tls(tls))))
}

fn secret(sasl: &SourceSasl) -> Result<Secret, SourceError> {
    let read_line = |path: &Path| read_secret(path).map_err(|why| no_secret(sasl, &why));
    let user = sasl.username_file.as_deref().map(read_line).transpose()?.or_else(|| sasl.username.clone());
    let text = sasl.password_file.as_deref().or(sasl.token_file.as_deref()).map(read_line).transpose()?;
    Ok(Secret {
        mechanism: sasl.mechanism,
        user: user.unwrap_or_default(),
        text: text.unwrap_or_default(),
        extensions: sasl.extensions.clone(),
    })
}

fn no_secret(sasl: &SourceSasl, why: &str) -> SourceError {
    SourceError::Credentials(format!("{why}; {}", advice::no_secret(sasl)))
}

/// Returns how long the source accepts the login, if that is limited.
pub(super) async fn log_in(
    connection: &mut Connection,
    source: &Source,
    secret: Secret,
) -> Result<Option<Duration>, SourceError> {
    let offered = choose(connection, secret.mechanism).await?;
    *source.mechanisms.lock() = offered;
    authenticate(connection, source, secret).await.map_err(|error| match error {
        SourceError::Login(why) => SourceError::Login(format!("{why}; {}", advice::refused(&source.config))),
        other => other,
    })
}

/// Returns all mechanisms that the listener offers, or fails with [`SourceError::Login`] if this one is not among them.
pub(super) async fn choose(
    connection: &mut Connection,
    mechanism: SaslMechanism,
) -> Result<Vec<String>, SourceError> {
    let name =
        if mechanism == SaslMechanism::AwsMskIam { SaslMechanism::OauthBearer } else { mechanism }.name();
    if connection.version(ApiKey::SaslHandshake, i16::MAX).is_err() {
        return Err(SourceError::Login(advice::NO_SASL.to_owned()));
    }
    let handshake = connection.call(&SaslHandshakeRequest { mechanism: name.to_owned() }).await?;
    if handshake.error == Code::NONE {
        return Ok(handshake.mechanisms);
    }
    Err(SourceError::Login(match abridged(&handshake.mechanisms.join(", ")).as_str() {
        "" => advice::NO_SASL.to_owned(),
        offered => format!(
            "it does not accept {name}, only [{offered}]; choose one with --mirror-sasl or sasl.mechanism"
        ),
    }))
}

/// The rest of [`log_in`], after [`choose`].
pub(super) async fn authenticate(
    connection: &mut Connection,
    source: &Source,
    secret: Secret,
) -> Result<Option<Duration>, SourceError> {
    let Secret { mechanism, user, text, extensions } = secret;
    let last = match mechanism {
        SaslMechanism::ScramSha256 => scram(connection, ScramHash::Sha256, &user, &text).await?,
        SaslMechanism::ScramSha512 => scram(connection, ScramHash::Sha512, &user, &text).await?,
        SaslMechanism::Plain => step(connection, format!("\0{user}\0{text}").into_bytes()).await?,
        SaslMechanism::OauthBearer | SaslMechanism::AwsMskIam => {
            let result = bearer(connection, &text, &extensions).await;
            if matches!(result, Err(SourceError::Login(_))) {
                source.tokens.reject(&text).await;
            }
            result?
        }
    };
    Ok(u64::try_from(last.session_lifetime_ms).ok().filter(|ms| *ms > 0).map(Duration::from_millis))
}

async fn bearer(
    connection: &mut Connection,
    token: &str,
    extensions: &BTreeMap<String, String>,
) -> Result<SaslAuthenticateResponse, SourceError> {
    let pairs: String = extensions.iter().flat_map(|(name, value)| [name, "=", value, "\x01"]).collect();
    let last = step(connection, format!("n,,\x01auth=Bearer {token}\x01{pairs}\x01").into_bytes()).await?;
    // A challenge is a refusal, and the reason follows its acknowledgement (RFC 7628).
    if !last.token.is_empty() {
        step(connection, vec![1]).await?;
        return Err(SourceError::Login("it rejected the token".to_owned()));
    }
    Ok(last)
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
    let why = abridged(response.message.as_deref().map_or("no reason was given", without_request_id));
    Err(SourceError::Login(format!("{why} ({})", code_name(response.error))))
}

fn abridged(text: &str) -> String {
    text.chars().filter(|c| !c.is_control()).take(MAX_QUOTED_CHARS).collect()
}

/// MSK starts its messages with the ID of the request, which would change the mirror's status at every attempt.
fn without_request_id(message: &str) -> &str {
    let parts = message.strip_prefix('[').and_then(|rest| rest.split_once("]: "));
    parts.filter(|(id, _)| uuid::Uuid::try_parse(id).is_ok()).map_or(message, |(_, rest)| rest)
}
