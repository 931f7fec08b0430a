//! Obtains the tokens with which Tidemill logs in to another cluster. No error contains a secret, or text that changes with every
//! attempt, because errors are stored in statuses.

mod aws;
mod cache;
mod msk;
mod oauth;
mod registry;

use std::{fs::File, io::Read, path::Path};

use tidemill_types::text;

pub use self::{
    aws::AwsCredentials,
    cache::{Token, TokenCache},
    msk::MskLogin,
    oauth::OauthLogin,
    registry::{RegistryClient, RegistryLogin},
};

pub use crate::file_reads::FileReads;

/// The largest name, password or token.
const MAX_SECRET_BYTES: usize = 16 << 10;

/// A file's only line, without the line break that editors add. It blocks.
///
/// # Errors
/// The file cannot be read, is too large, or does not have one line.
pub fn read_secret(path: &Path) -> Result<String, String> {
    let invalid = |why: String| format!("cannot read {path:?}: {why}");
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(MAX_SECRET_BYTES as u64 + 1).read_to_end(&mut bytes))
        .map_err(|e| invalid(e.to_string()))?;
    if bytes.len() > MAX_SECRET_BYTES {
        return Err(invalid(format!("expected at most {MAX_SECRET_BYTES} bytes")));
    }
    let content = text::decode(&bytes).map_err(|e| invalid(e.to_string()))?;
    let line = content.trim_end_matches(['\r', '\n']);
    if line.is_empty() || line.contains(char::is_control) {
        return Err(invalid("expected one line of text".to_owned()));
    }
    Ok(line.to_owned())
}

/// Whether text from a server can be sent on as a token or a key.
fn is_token(text: &str) -> bool {
    (1..=MAX_SECRET_BYTES).contains(&text.len()) && text.bytes().all(|b| b.is_ascii_graphic())
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, String> + Send + 'static,
) -> Result<T, String> {
    static READS: FileReads = FileReads::new();
    READS.run(work).await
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
            read_secret(&path)
        };
        assert_eq!(read(" s3cret \r\n"), Ok(" s3cret ".to_owned()));
        for content in ["", "s3cret\nmore", "s3cret\x01", "s3cret".repeat(3_000).as_str()] {
            let error = read(content).unwrap_err();
            assert!(error.contains("password") && !error.contains("s3cret"), "{error}");
        }
    }
}
