//! Where the files of a secure cluster are stored.

use std::path::{Path, PathBuf};

/// The files of a secure cluster.
pub(super) struct Files {
    pub(super) tls: PathBuf,
    pub(super) ca: PathBuf,
    pub(super) token: PathBuf,
}

impl Files {
    pub(super) fn of(root: &Path) -> Self {
        Self { tls: root.join("tls"), ca: root.join("tls/ca.crt"), token: root.join("admin.token") }
    }

    /// The configuration of brokers.
    pub(super) fn broker_keys(&self) -> [(String, String); 2] {
        [("auth", "required".to_owned()), ("auth-admin-token-file", self.token.display().to_string())]
            .map(|(key, value)| (key.to_owned(), value))
    }

    /// The flags of members that are processes of their own.
    pub(super) fn member_flags(&self) -> [String; 3] {
        [
            format!("--tls-dir={}", self.tls.display()),
            format!("--tls-client-ca-file={}", self.ca.display()),
            "--http-tls=required".to_owned(),
        ]
    }
}
