//! Reads a user's password. No flag takes the password itself, because other processes can see a command line.

use std::{
    fs::File,
    io::{self, IsTerminal, Read},
    path::{Path, PathBuf},
};

use clap::Args;
use tidemill_cli_common::{
    error::{CliError, unreadable},
    output,
};
use tidemill_types::user::Password;

/// More than the longest password takes in any encoding.
const MAX_FILE_BYTES: u64 = 8 << 10;

/// Where `user create` and `user alter` get a password.
#[derive(Debug, Args)]
pub struct PasswordFile {
    /// File with the user's password for Kafka and AMQP, or "-" for standard input. A new password ends the user's connections. [default: none]
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
}

impl PasswordFile {
    pub(super) fn read(&self) -> Result<Option<Password>, CliError> {
        const WHAT: &str = "read --password-file";
        let Some(path) = &self.password_file else { return Ok(None) };
        let input: Box<dyn Read> = if path != Path::new("-") {
            Box::new(File::open(path).map_err(|e| unreadable(path, &e))?)
        } else if io::stdin().is_terminal() {
            return Err(CliError::usage(WHAT, "standard input is a terminal, which would show the password")
                .help("give a file, or pipe the password into this command"));
        } else {
            Box::new(io::stdin())
        };
        let mut bytes = Vec::new();
        input.take(MAX_FILE_BYTES).read_to_end(&mut bytes).map_err(|e| unreadable(path, &e))?;
        let password = Password::from_file(&bytes).map_err(|error| {
            CliError::usage(WHAT, error.to_string()).help("the file must contain only the password")
        })?;
        if password.expose().trim() != password.expose() {
            output::note("warning: the password starts or ends with a space, which is part of it");
        }
        Ok(Some(password))
    }
}
