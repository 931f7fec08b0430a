//! The bearer token of a client, kept current if it comes from a file or a [`TokenSource`].

use std::{
    fmt,
    fs::File,
    io::Read,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use futures::future::BoxFuture;
use tidemill_runtime::reload::Reloading;
use tidemill_types::{text, user::UserName};
use tonic::codegen::http::{HeaderMap, HeaderValue, header::AUTHORIZATION};

use super::invalid;
use crate::ClientError;

/// The largest token and token file, in bytes.
const MAX_BYTES: usize = 16 << 10;
/// Time between two reads of a file whose token is accepted.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The metadata that names the user of a token.
const USER_HEADER: &str = "tidemill-user";

/// Provides tokens that expire. See [`crate::Security::token_source`].
pub trait TokenSource: fmt::Debug + Send + Sync {
    /// The token to send now. It is called for every request, so it should keep a token until shortly before its expiry.
    /// An error fails the request with `UNAUTHENTICATED` and that text.
    fn token(&self) -> BoxFuture<'_, Result<String, String>>;
}

#[derive(Clone)]
pub(super) enum Source {
    Text(String),
    File(PathBuf),
    Dynamic(Arc<dyn TokenSource>),
}

impl fmt::Debug for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Text(_) => f.write_str("<hidden>"),
            Self::File(path) => path.fmt(f),
            Self::Dynamic(source) => source.fmt(f),
        }
    }
}

/// A token, and the user that it is to act as.
#[derive(Debug)]
pub(crate) struct Token {
    authorization: Authorization,
    user: Option<HeaderValue>,
}

/// The value of the `authorization` header. It is marked as sensitive, which hides it from `Debug`.
#[derive(Debug)]
enum Authorization {
    /// Also the token from a pipe, which can be read only once.
    Fixed(HeaderValue),
    File(Reloading<HeaderValue>),
    Dynamic(Arc<dyn TokenSource>),
}

impl Authorization {
    fn load(source: Source) -> Result<Self, ClientError> {
        let path = match source {
            Source::Text(token) => {
                return header(&token)
                    .map(Self::Fixed)
                    .map_err(|why| invalid(format!("invalid token: {why}")));
            }
            Source::Dynamic(source) => return Ok(Self::Dynamic(source)),
            Source::File(path) => path,
        };
        let first = read(&path)?;
        if !path.is_file() {
            return Ok(Self::Fixed(first));
        }
        Ok(Self::File(Reloading::new(format!("{path:?}"), first, move |_| {
            read(&path).map(Some).map_err(|error| error.to_string())
        })))
    }

    async fn not_older_than(&self, age: Duration) -> Result<HeaderValue, String> {
        match self {
            Self::Fixed(header) => Ok(header.clone()),
            Self::File(file) => Ok(HeaderValue::clone(&*file.not_older_than(age).await)),
            Self::Dynamic(source) => {
                header(&source.token().await?).map_err(|why| format!("invalid token: {why}"))
            }
        }
    }
}

impl Token {
    pub(super) fn load(source: Source, user: Option<&str>) -> Result<Self, ClientError> {
        let user = user.map(|name| {
            UserName::new(name).map_err(|error| invalid(error.to_string()))?;
            HeaderValue::from_str(name).map_err(|error| invalid(format!("invalid user: {error}")))
        });
        Ok(Self { authorization: Authorization::load(source)?, user: user.transpose()? })
    }

    /// Whether it comes from a file that is read again.
    pub(super) fn can_change(&self) -> bool {
        matches!(self.authorization, Authorization::File(_))
    }

    /// Adds the current token and the user to a request's headers, and returns the former.
    pub(crate) async fn add_to(&self, headers: &mut HeaderMap) -> Result<HeaderValue, String> {
        let sent = self.authorization.not_older_than(CHECK_INTERVAL).await?;
        headers.insert(AUTHORIZATION, sent.clone());
        if let Some(user) = &self.user {
            headers.insert(USER_HEADER, user.clone());
        }
        Ok(sent)
    }

    /// Whether there is now another token than `sent`.
    pub(crate) async fn has_replaced(&self, sent: &HeaderValue) -> bool {
        self.authorization.not_older_than(Duration::ZERO).await.is_ok_and(|current| current != *sent)
    }
}

fn read(path: &Path) -> Result<HeaderValue, ClientError> {
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(MAX_BYTES as u64 + 1).read_to_end(&mut bytes))
        .map_err(|error| invalid(format!("cannot read the token file {path:?}: {error}")))?;
    let token = if bytes.len() > MAX_BYTES {
        Err(too_long())
    } else {
        text::decode(&bytes).map_err(|_| "expected text".to_owned())
    };
    token
        .and_then(|token| header(&token))
        .map_err(|why| invalid(format!("invalid token file {path:?}: {why}")))
}

fn header(token: &str) -> Result<HeaderValue, String> {
    const EXPECTED: &str = "expected one token of ASCII characters without spaces";
    let token = token.trim();
    if token.is_empty() {
        return Err("it is empty".to_owned());
    }
    if token.len() > MAX_BYTES {
        return Err(too_long());
    }
    if !token.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(EXPECTED.to_owned());
    }
    let mut header = HeaderValue::try_from(format!("Bearer {token}")).map_err(|_| EXPECTED.to_owned())?;
    header.set_sensitive(true);
    Ok(header)
}

fn too_long() -> String {
    format!("expected at most {MAX_BYTES} bytes")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_file_is_followed_and_a_broken_one_is_ignored() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("token");
        std::fs::write(&path, "\u{feff}tm_one\r\n").unwrap();
        let token = Token::load(Source::File(path.clone()), None).unwrap();
        let first = token.add_to(&mut HeaderMap::new()).await.unwrap();
        assert_eq!(first, "Bearer tm_one");
        assert!(!format!("{token:?}").contains("tm_one"));
        std::fs::write(&path, "").unwrap();
        assert!(!token.has_replaced(&first).await);
        std::fs::write(&path, "tm_two").unwrap();
        assert!(token.has_replaced(&first).await);
        std::fs::write(&path, "tm_three").unwrap();
        tokio::time::sleep(CHECK_INTERVAL).await;
        assert_eq!(token.add_to(&mut HeaderMap::new()).await.unwrap(), "Bearer tm_three");
    }

    #[test]
    fn a_bad_token_is_refused_without_being_shown() {
        for bad in [" \n", "tm_a\ntm_b", "Bearer tm_a", "tm_é", &"tm_".repeat(MAX_BYTES)] {
            let error = Token::load(Source::Text(bad.to_owned()), None).unwrap_err().to_string();
            assert!(error.starts_with("invalid token: ") && !error.contains("tm_"), "{error}");
        }
    }
}
