//! Finds kustomize and Helm, and runs them with an empty environment, a timeout and a limit on their output.

use std::{
    env, io,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use tokio::io::{AsyncRead, AsyncReadExt};

use super::Failure;

/// For one build. A few thousand objects take seconds.
const TIMEOUT: Duration = Duration::from_secs(120);
/// Of standard output, and of standard error.
const MAX_OUTPUT_BYTES: u64 = 64 << 20;

/// The name, the subcommand, and the arguments with which it prints its version without a cluster.
type Choice = (&'static str, &'static str, &'static [&'static str]);

#[derive(Clone, Copy, Debug)]
pub(super) enum Program {
    Kustomize,
    Helm,
}

/// Where the programs are, and their limits.
#[derive(Clone, Debug)]
pub(crate) struct Programs {
    pub(crate) folders: Vec<PathBuf>,
    pub(crate) timeout: Duration,
    pub(crate) max_output_bytes: u64,
}

pub(super) struct Command<'a> {
    limits: &'a Programs,
    path: PathBuf,
    choice: Choice,
}

impl Programs {
    pub(crate) fn within(folders: Vec<PathBuf>) -> Self {
        Self { folders, timeout: TIMEOUT, max_output_bytes: MAX_OUTPUT_BYTES }
    }

    /// A relative entry of `PATH` could lead into the pull request's checkout, and is skipped.
    pub(crate) fn on_path() -> Self {
        let path = env::var_os("PATH").unwrap_or_default();
        Self::within(env::split_paths(&path).filter(|folder| folder.is_absolute()).collect())
    }

    pub(super) fn find(&self, program: Program) -> Result<Command<'_>, Failure> {
        let (choices, missing): (&[Choice], _) = match program {
            Program::Kustomize => (
                &[("kustomize", "build", &["version"]), ("kubectl", "kustomize", &["version", "--client"])],
                "neither kustomize nor kubectl is installed",
            ),
            Program::Helm => (&[("helm", "template", &["version"])], "helm is not installed"),
        };
        let is_executable = |path: &PathBuf| {
            path.metadata().is_ok_and(|file| file.is_file() && file.permissions().mode() & 0o111 != 0)
        };
        let found = choices.iter().find_map(|&choice| {
            let path = self.folders.iter().map(|folder| folder.join(choice.0)).find(is_executable)?;
            Some(Command { limits: self, path, choice })
        });
        found.ok_or_else(|| Failure::Impossible(missing.to_owned()))
    }
}

impl Command<'_> {
    /// Returns the standard output of a build in `folder`.
    pub(super) fn run(&self, arguments: &[String], folder: &Path, home: &Path) -> Result<String, Failure> {
        let (name, subcommand, version) = self.choice;
        let arguments: Vec<&str> =
            [subcommand].into_iter().chain(arguments.iter().map(String::as_str)).collect();
        match self.output(&arguments, folder, home) {
            Ok(Ok(text)) => Ok(text),
            // A wrapper that needs its environment fails whatever the manifests are.
            Ok(Err(message)) if !matches!(self.output(version, folder, home), Ok(Ok(_))) => {
                Err(Failure::Impossible(format!("{name} does not run in an empty environment: {message}")))
            }
            Ok(Err(message)) => Err(Failure::Rejected(format!("{name}: {message}"))),
            Err(error) if matches!(error.kind(), io::ErrorKind::TimedOut | io::ErrorKind::FileTooLarge) => {
                Err(Failure::Impossible(format!("{name}: {error}")))
            }
            Err(error) => Err(Failure::Impossible(format!("{name} cannot be run: {error}"))),
        }
    }

    /// The standard output if the program succeeds, and otherwise its message.
    fn output(&self, arguments: &[&str], folder: &Path, home: &Path) -> io::Result<Result<String, String>> {
        let mut command = tokio::process::Command::new(&self.path);
        command.args(arguments).current_dir(folder).env_clear().env("HOME", home).kill_on_drop(true);
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let Programs { timeout, max_output_bytes, .. } = *self.limits;
        let finish = async {
            let mut child = command.spawn()?;
            let (stdout, stderr) = (child.stdout.take(), child.stderr.take());
            let (stdout, stderr) =
                tokio::try_join!(text(stdout, max_output_bytes), text(stderr, max_output_bytes))?;
            let status = child.wait().await?;
            let lines: Vec<&str> = stderr
                .lines()
                .map(|line| without_log_header(line).trim())
                .filter(|line| !line.is_empty() && !line.starts_with('#'))
                .collect();
            let message = if lines.is_empty() { status.to_string() } else { lines.join(" ") };
            io::Result::Ok(if status.success() { Ok(stdout) } else { Err(message) })
        };
        let too_slow = |_| {
            let limit = humantime::format_duration(timeout);
            io::Error::new(io::ErrorKind::TimedOut, format!("it did not finish within {limit}"))
        };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(async { tokio::time::timeout(timeout, finish).await }).map_err(too_slow)?
    }
}

/// kubectl begins an error with the time, its process and a place in its source, such as `run.go:72]`.
fn without_log_header(line: &str) -> &str {
    let header =
        line.split_once("] ").filter(|(header, _)| header.starts_with('E') && header.contains(".go:"));
    header.map_or(line, |(_, message)| message)
}

async fn text(pipe: Option<impl AsyncRead + Unpin>, max_bytes: u64) -> io::Result<String> {
    let mut bytes = Vec::new();
    if let Some(pipe) = pipe {
        pipe.take(max_bytes + 1).read_to_end(&mut bytes).await?;
    }
    if bytes.len() as u64 > max_bytes {
        let message = format!("its output is larger than {max_bytes} bytes");
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, message));
    }
    tidemill_types::text::decode(&bytes).map_err(|error| io::Error::other(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::without_log_header;

    #[test]
    fn only_the_header_of_a_log_line_is_removed() {
        assert_eq!(without_log_header("E0110 06:39:26.334863 29407 run.go:72] no file"), "no file");
        assert_eq!(without_log_header("Error: [a] is invalid"), "Error: [a] is invalid");
    }
}
