//! A context's command that prints a token. It runs without a shell, once for each process, and again near the token's expiry.

use std::{
    collections::BTreeMap,
    fmt,
    io::IsTerminal,
    process::Stdio,
    sync::Arc,
    time::{Duration, SystemTime},
};

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use futures::future::BoxFuture;
use serde_json::Value;
use tidemill_client::TokenSource;
use tokio::{io::AsyncReadExt, process::Command, sync::Mutex};

/// How long the command may run. A person may have to sign in meanwhile.
const TIMEOUT: Duration = Duration::from_secs(300);
/// The most that it may print, in bytes.
const MAX_OUTPUT: usize = 64 << 10;
/// A token is replaced this long before it expires, or after half of its remaining life if that is later.
const MARGIN: Duration = Duration::from_secs(30);
/// The least time between two runs, if the command fails or keeps printing a token that is about to expire.
const MIN_INTERVAL: Duration = Duration::from_secs(1);

/// One command, and its latest result.
pub(crate) struct TokenCommand {
    line: Vec<String>,
    latest: Arc<Mutex<Option<Run>>>,
}

/// The result of running the command.
struct Run {
    token: Result<String, String>,
    /// When it must run again. `None` for a token that has no expiry.
    next: Option<SystemTime>,
}

impl fmt::Debug for TokenCommand {
    /// The arguments may hold a secret.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.line.first().fmt(f)
    }
}

impl TokenCommand {
    /// The source for a program and its arguments, which all clients of this process share.
    pub(crate) fn shared(line: &[String]) -> Arc<Self> {
        static ALL: parking_lot::Mutex<BTreeMap<Vec<String>, Arc<TokenCommand>>> =
            parking_lot::Mutex::new(BTreeMap::new());
        let new = || Arc::new(Self { line: line.to_vec(), latest: Arc::default() });
        ALL.lock().entry(line.to_vec()).or_insert_with(new).clone()
    }
}

impl TokenSource for TokenCommand {
    fn token(&self) -> BoxFuture<'_, Result<String, String>> {
        Box::pin(async move {
            let mut latest = self.latest.clone().lock_owned().await;
            if let Some(run) =
                latest.as_ref().filter(|run| run.next.is_none_or(|next| SystemTime::now() < next))
            {
                return run.token.clone();
            }
            let line = self.line.clone();
            // A task of its own, so that the timeout of a request does not end a person's login.
            let task = tokio::spawn(async move {
                let printed = run(&line).await;
                let run = Run::new(printed, latest.take(), SystemTime::now());
                latest.insert(run).token.clone()
            });
            task.await.map_err(|error| format!("the token command was stopped: {error}"))?
        })
    }
}

impl Run {
    /// After a failure, the token of the `previous` run stays in use until it expires.
    fn new(printed: Result<String, String>, previous: Option<Self>, now: SystemTime) -> Self {
        let token = printed.or_else(|why| match previous.map(|run| run.token) {
            Some(Ok(token)) if expiry(&token).is_some_and(|at| at > now) => {
                crate::output::warn([why]);
                Ok(token)
            }
            _ => Err(why),
        });
        let wait = match &token {
            Ok(token) => expiry(token).map(|at| {
                let left = at.duration_since(now).unwrap_or_default();
                left.saturating_sub(MARGIN).max(left / 2)
            }),
            Err(_) => Some(Duration::ZERO),
        };
        Self { token, next: wait.map(|wait| now + wait.max(MIN_INTERVAL)) }
    }
}

/// The `exp` claim of a JWT. Only the broker verifies it.
fn expiry(token: &str) -> Option<SystemTime> {
    let claims: Value =
        serde_json::from_slice(&URL_SAFE_NO_PAD.decode(token.split('.').nth(1)?).ok()?).ok()?;
    SystemTime::UNIX_EPOCH.checked_add(Duration::try_from_secs_f64(claims.get("exp")?.as_f64()?).ok()?)
}

/// Errors repeat neither the arguments nor the output, which may hold secrets.
async fn run(line: &[String]) -> Result<String, String> {
    let (program, arguments) = line.split_first().ok_or("the token command is empty")?;
    let printed = match tokio::time::timeout(TIMEOUT, output(program, arguments)).await {
        Ok(printed) => printed.and_then(|bytes| parse(&bytes)),
        Err(_) => Err(format!("did not finish within {} seconds", TIMEOUT.as_secs())),
    };
    printed.map_err(|why| format!("the token command {program:?} {why}"))
}

async fn output(program: &str, arguments: &[String]) -> Result<Vec<u8>, String> {
    // It may ask for a password, but must not take the records that are piped to the CLI.
    let input = if std::io::stdin().is_terminal() { Stdio::inherit() } else { Stdio::null() };
    let mut command = Command::new(program);
    command.args(arguments).stdin(input).stdout(Stdio::piped()).kill_on_drop(true);
    let mut child = command.spawn().map_err(|error| format!("cannot be started: {error}"))?;
    let mut bytes = Vec::new();
    if let Some(stdout) = child.stdout.take() {
        let read = stdout.take(MAX_OUTPUT as u64 + 1).read_to_end(&mut bytes).await;
        read.map_err(|error| format!("cannot be read: {error}"))?;
    }
    if bytes.len() > MAX_OUTPUT {
        return Err(format!("printed more than {MAX_OUTPUT} bytes"));
    }
    let status = child.wait().await.map_err(|error| format!("failed: {error}"))?;
    if status.success() { Ok(bytes) } else { Err(format!("failed with {status}")) }
}

/// Takes a bare token, or the `ExecCredential` that kubectl's plugins print.
fn parse(printed: &[u8]) -> Result<String, String> {
    let text = str::from_utf8(printed).unwrap_or_default().trim();
    let document: Value = serde_json::from_str(text).unwrap_or_default();
    let token = match document.pointer("/status/token") {
        Some(token) => token.as_str().unwrap_or_default(),
        None => text,
    };
    if token.is_empty() || token.starts_with('{') || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err("must print one token without spaces, or an ExecCredential with status.token".to_owned());
    }
    Ok(token.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_secs(seconds)
    }

    fn jwt(expires: u64) -> String {
        format!("e30.{}.c2ln", URL_SAFE_NO_PAD.encode(format!(r#"{{"exp": {expires}}}"#)))
    }

    async fn token(line: &[&str]) -> Result<String, String> {
        TokenCommand::shared(&line.iter().map(|&word| word.to_owned()).collect::<Vec<_>>()).token().await
    }

    #[test]
    fn a_token_is_replaced_before_it_expires_and_outlasts_a_failure_until_then() {
        let next = |token: String| Run::new(Ok(token), None, at(1_000)).next;
        assert_eq!([1_300, 1_020, 900].map(|exp| next(jwt(exp))), [1_270, 1_010, 1_001].map(|s| Some(at(s))));
        assert_eq!(next("tm_generated".to_owned()), None);
        let fail =
            |now| Run::new(Err("no".to_owned()), Some(Run::new(Ok(jwt(1_300)), None, at(1_000))), at(now));
        assert_eq!((fail(1_280).token, fail(1_280).next), (Ok(jwt(1_300)), Some(at(1_290))));
        assert_eq!((fail(1_300).token, fail(1_300).next), (Err("no".to_owned()), Some(at(1_301))));
    }

    #[tokio::test]
    async fn it_runs_once_and_without_a_shell() {
        assert_eq!(token(&["echo", "$HOME;*"]).await.unwrap(), "$HOME;*");
        assert_eq!(token(&["echo", r#"{"status": {"token": "t"}}"#]).await.unwrap(), "t");
        let own_id = ["sh", "-c", "echo $$"];
        let (first, second) = tokio::join!(token(&own_id), token(&own_id));
        assert_eq!(first.unwrap(), second.unwrap());
    }

    #[tokio::test]
    async fn a_failure_names_its_reason_and_no_secret() {
        for (line, part) in [
            (&["/no/such/program", "s3cret"][..], "cannot be started"),
            (&["sh", "-c", "echo s3cret; exit 3"], "exit status: 3"),
            (&["true"], "must print one token"),
            (&["echo", "Bearer s3cret"], "must print one token"),
            (&["echo", r#"{"access_token":"s3cret"}"#], "must print one token"),
            (&["yes", "s3cret"], "printed more than"),
            (&[], "is empty"),
        ] {
            let why = token(line).await.unwrap_err();
            assert!(why.contains(part) && !why.contains("s3cret"), "{why}");
        }
    }
}
