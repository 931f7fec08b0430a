//! What the user sees when something failed, and the exit code that scripts see.

use std::{fmt, io, path::Path};

use tidemill_types::{ErrorCode, StatusClass, text::escape};

/// Exit codes; stable. `docs/errors` lists which failure has which.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Exit {
    /// Nobody wants the rest of the output: as good as done.
    Done = 0,
    /// It failed; stderr says what, why and what to do.
    Failed = 1,
    /// Wrong usage or configuration.
    Usage = 2,
    /// No such thing.
    NotFound = 3,
    /// A conflict or precondition.
    Conflict = 4,
    /// Timed out; the outcome is unknown.
    TimedOut = 5,
    /// Interrupted.
    Interrupted = 130,
}

/// `error: <what failed>: <why> (<code>)`, then `help: <what to do>`.
#[derive(Clone, Debug)]
pub struct CliError {
    /// What failed.
    pub what: String,
    /// The reason.
    pub why: String,
    /// The error code, as it is printed.
    pub code: String,
    /// What the user can do about it.
    pub help: Option<String>,
    /// The exit code of the process.
    pub exit: Exit,
}

impl CliError {
    /// A failure with a code of the table. The texts may come from clients, so they are escaped.
    pub fn new(what: impl Into<String>, why: impl Into<String>, code: ErrorCode) -> Self {
        Self {
            what: escape(&what.into()).into_owned(),
            why: escape(&why.into()).into_owned(),
            code: code.wire().to_owned(),
            help: None,
            exit: exit_of(code),
        }
    }

    /// An exit code and nothing to say: the output said it.
    pub fn quiet(exit: Exit) -> Self {
        Self::new("", "", ErrorCode::Internal).exit(exit)
    }

    /// Whether there is anything to say.
    pub fn is_quiet(&self) -> bool {
        self.what.is_empty() && self.why.is_empty()
    }

    /// Wrong usage or configuration.
    pub fn usage(what: impl Into<String>, why: impl Into<String>) -> Self {
        Self::new(what, why, ErrorCode::InvalidArgument).exit(Exit::Usage)
    }

    /// A failure that is neither the user's nor the cluster's.
    pub fn internal(what: impl Into<String>, why: impl fmt::Display) -> Self {
        Self::new(what, why.to_string(), ErrorCode::Internal)
    }

    /// Adds what to do.
    #[must_use]
    pub fn help(mut self, help: impl Into<String>) -> Self {
        self.help = Some(escape(&help.into()).into_owned());
        self
    }

    /// Adds one indented line per problem to the reason.
    #[must_use]
    pub fn list(mut self, problems: &[String]) -> Self {
        self.why.extend(problems.iter().map(|problem| format!("\n  {}", escape(problem))));
        self
    }

    /// Changes the exit code.
    #[must_use]
    pub fn exit(mut self, exit: Exit) -> Self {
        self.exit = exit;
        self
    }
}

/// A role that does not start.
pub fn start_failed(role: &str, why: &str, code: ErrorCode) -> CliError {
    let error = CliError::new(role, why, code);
    match code {
        ErrorCode::BadDirectory => {
            error.help("make the directory writable for the user that runs Tidemill, or choose another one")
        }
        _ => error,
    }
}

/// A file or folder that the user named and that cannot be read: wrong usage, unless it is not there at all.
pub fn unreadable(path: &Path, e: &io::Error) -> CliError {
    let error = CliError::usage(path.display().to_string(), e.to_string());
    if e.kind() == io::ErrorKind::NotFound { error.exit(Exit::NotFound) } else { error }
}

/// A JSON parser's error without its position, and with JSON's terms in place of Rust's.
pub fn json_reason(error: &serde_json::Error) -> String {
    let text = error.to_string();
    let text = text.rsplit_once(" at line ").map_or(text.as_str(), |(reason, _)| reason);
    [
        ("EOF while parsing", "the JSON ends in the middle of"),
        ("expected u32", "expected a whole number from 0 to 4294967295"),
        ("expected i64", "expected a whole number"),
        ("expected a sequence", "expected an array"),
        ("expected ident", "expected a JSON value"),
        ("expected value", "expected a JSON value"),
        ("invalid type: sequence", "invalid type: array"),
        ("invalid type: map", "invalid type: object"),
        ("invalid unicode code point", "invalid UTF-8"),
    ]
    .iter()
    .fold(text.to_owned(), |text, (rust, json)| text.replace(rust, json))
}

/// The code with which a text ends, in parentheses.
pub fn code_at_end(text: &str) -> Option<ErrorCode> {
    ErrorCode::from_wire(text.strip_suffix(')')?.rsplit_once('(')?.1)
}

/// The one place that says which failure ends with which exit code; the table in `docs/errors` is compared with it.
/// The status says what kind of failure it is, so that a code that is added later falls into its place.
fn exit_of(code: ErrorCode) -> Exit {
    if code == ErrorCode::OutcomeUnknown {
        return Exit::TimedOut;
    }
    match code.class() {
        StatusClass::InvalidArgument => Exit::Usage,
        StatusClass::NotFound | StatusClass::OutOfRange => Exit::NotFound,
        StatusClass::AlreadyExists
        | StatusClass::FailedPrecondition
        | StatusClass::Aborted
        | StatusClass::Unimplemented => Exit::Conflict,
        StatusClass::DeadlineExceeded => Exit::TimedOut,
        StatusClass::ResourceExhausted
        | StatusClass::Unavailable
        | StatusClass::DataLoss
        | StatusClass::Unauthenticated
        | StatusClass::PermissionDenied
        | StatusClass::Internal => Exit::Failed,
    }
}

impl fmt::Display for CliError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The reason may be an error's text, which ends with its code.
        let end = format!("({})", self.code);
        let why = self.why.strip_suffix(&end).map_or(self.why.as_str(), str::trim_end);
        write!(f, "error: {}: {why} {end}", self.what)?;
        if let Some(help) = &self.help {
            write!(f, "\nhelp: {help}")?;
        }
        Ok(())
    }
}

impl std::error::Error for CliError {}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn shape_and_exit_codes() {
        let e = CliError::new("topic \"a\"", "no such topic", ErrorCode::UnknownTopic).help("create it");
        assert_eq!(e.to_string(), "error: topic \"a\": no such topic (UNKNOWN_TOPIC)\nhelp: create it");
        assert_eq!(e.exit, Exit::NotFound);
        let e = CliError::new(
            "produce to t",
            "1 not written; first failure: no (UNKNOWN_TOPIC)",
            ErrorCode::UnknownTopic,
        );
        assert_eq!(e.to_string(), "error: produce to t: 1 not written; first failure: no (UNKNOWN_TOPIC)");
    }

    /// The rows of the table of exit codes: exit code to what is in backquotes in its last column.
    fn documented() -> BTreeMap<u8, Vec<String>> {
        let page = include_str!("../../../docs/errors/README.md");
        let (_, table) = page.split_once("## Exit codes").expect("the section");
        let rows = table.lines().filter_map(|line| {
            let cells: Vec<&str> = line.trim_matches('|').split('|').map(str::trim).collect();
            let [exit, _, which] = cells[..] else { return None };
            let which = which.split('`').skip(1).step_by(2).map(str::to_owned).collect();
            Some((exit.parse().ok()?, which))
        });
        rows.collect()
    }

    #[test]
    fn every_code_ends_as_the_page_says() {
        let page = documented();
        assert_eq!(page.keys().copied().collect::<Vec<_>>(), [0, 1, 2, 3, 4, 5, 130]);
        for &code in ErrorCode::ALL {
            let status: String = format!("{:?}", code.class())
                .char_indices()
                .flat_map(|(i, c)| {
                    let gap = (i > 0 && c.is_uppercase()).then_some('_');
                    gap.into_iter().chain([c.to_ascii_uppercase()])
                })
                .collect();
            let by = |name: &str| page.iter().find(|(_, which)| which.iter().any(|w| w == name));
            let (exit, _) =
                by(code.wire()).or_else(|| by(&status)).unwrap_or_else(|| panic!("{code} is nowhere"));
            assert_eq!(exit_of(code) as u8, *exit, "{code} ({status})");
        }
    }

    #[test]
    fn a_file_that_is_not_there_is_not_found() {
        let of = |kind| unreadable(Path::new("x"), &io::Error::from(kind)).exit;
        assert_eq!(of(io::ErrorKind::NotFound), Exit::NotFound);
        assert_eq!(of(io::ErrorKind::PermissionDenied), Exit::Usage);
    }

    #[test]
    fn text_from_clients_cannot_add_lines_or_colours() {
        let e = CliError::new("a\nb", "c\x1b[31m", ErrorCode::Conflict).list(&["d\re".into()]).help("f\ng");
        assert_eq!(e.to_string(), "error: a\\nb: c\\u{1b}[31m\n  d\\re (CONFLICT)\nhelp: f\\ng");
    }

    #[test]
    fn a_reason_keeps_its_own_code() {
        assert_eq!(code_at_end("the disk is another's (WRONG_CLUSTER)"), Some(ErrorCode::WrongCluster));
        assert_eq!(code_at_end("no (such code)"), None);
        assert_eq!(code_at_end("none"), None);
    }
}
