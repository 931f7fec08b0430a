//! The bearer tokens that `/metrics` can require.

use std::{
    fs::File,
    io::{self, Read},
    path::Path,
    time::Duration,
};

use axum::http::{HeaderMap, StatusCode, header};

use crate::reload::Reloading;

/// Shorter tokens could be guessed, because the port does not limit attempts.
const MIN_TOKEN_BYTES: usize = 16;
const MAX_FILE_BYTES: u64 = 16 << 10;

/// A file with one token on each line. It is read for every request, so a token can be replaced without a restart.
#[derive(Clone, Debug)]
pub struct MetricsToken(Reloading<Option<Vec<String>>>);

impl MetricsToken {
    /// Checks the file. It may be missing for now, as the Secret of a pod can be; `/metrics` is then closed to everybody.
    ///
    /// # Errors
    /// Its folder does not exist, or it exists and is unreadable or invalid.
    pub fn open(file: &Path) -> io::Result<Self> {
        let has_folder = file.parent().is_some_and(|dir| dir.as_os_str().is_empty() || dir.is_dir());
        let tokens = match read_tokens(file) {
            Ok(tokens) => Some(tokens),
            Err(error) if error.kind() == io::ErrorKind::NotFound && has_folder => {
                tracing::warn!(?file, "/metrics refuses every request until its token file exists");
                None
            }
            Err(error) => return Err(error),
        };
        let file = file.to_owned();
        Ok(Self(Reloading::new(format!("{file:?}"), tokens, move |_| {
            let tokens = read_tokens(&file);
            if let Err(error) = &tokens {
                tracing::debug!(?file, %error, "cannot read the token file of /metrics");
            }
            Ok(Some(tokens.ok()))
        })))
    }

    /// Checks the `Authorization` header of a request.
    pub(crate) async fn check(&self, headers: &HeaderMap) -> Result<(), (StatusCode, &'static str)> {
        let denied = (StatusCode::UNAUTHORIZED, "/metrics requires the header Authorization: Bearer TOKEN\n");
        let given = headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok()?.split_once(' '));
        let (_, given) = given.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer")).ok_or(denied)?;
        match &*self.0.not_older_than(Duration::ZERO).await {
            Some(tokens) if tokens.iter().any(|token| is_same(token, given.trim())) => Ok(()),
            Some(_) => Err(denied),
            None => {
                Err((StatusCode::SERVICE_UNAVAILABLE, "the token file of /metrics is missing or invalid\n"))
            }
        }
    }
}

/// The tokens in a file, at least one.
fn read_tokens(file: &Path) -> io::Result<Vec<String>> {
    let mut bytes = Vec::new();
    let size = File::open(file)?.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes)?;
    let text =
        tidemill_types::text::decode(&bytes).map_err(|e| io::Error::new(io::ErrorKind::InvalidData, e))?;
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
    let tokens: Vec<String> = lines.map(str::to_owned).collect();
    let is_valid =
        |token: &String| token.len() >= MIN_TOKEN_BYTES && token.bytes().all(|b| b.is_ascii_graphic());
    if size as u64 > MAX_FILE_BYTES || tokens.is_empty() || !tokens.iter().all(is_valid) {
        let why = format!(
            "expected up to {MAX_FILE_BYTES} bytes with a token on each line, of at least {MIN_TOKEN_BYTES} printable ASCII \
             characters without a space"
        );
        return Err(io::Error::new(io::ErrorKind::InvalidData, why));
    }
    Ok(tokens)
}

/// Its duration does not depend on where the texts differ.
fn is_same(a: &str, b: &str) -> bool {
    let difference = a.bytes().zip(b.bytes()).fold(0, |sum: u8, (x, y)| std::hint::black_box(sum | (x ^ y)));
    difference == 0 && a.len() == b.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_without_a_usable_token_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("token");
        MetricsToken::open(&file).unwrap();
        assert_eq!(MetricsToken::open(&file.join("token")).unwrap_err().kind(), io::ErrorKind::NotFound);
        for bad in ["", "\n", "short", "0123456789abcdef\nshort", "0123456789 abcdef", &"x".repeat(20_000)] {
            std::fs::write(&file, bad).unwrap();
            assert_eq!(MetricsToken::open(&file).unwrap_err().kind(), io::ErrorKind::InvalidData);
        }
    }
}
