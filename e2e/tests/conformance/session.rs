//! One language's part in a scenario: its programs, its topics, and the CLI with which the driver prepares and inspects them.

use std::{
    env,
    fmt::Write,
    fs,
    ops::Range,
    path::{Path, PathBuf},
    process::Command,
    sync::atomic::{AtomicUsize, Ordering},
    thread,
    time::Duration,
};

use anyhow::{Context, Result, anyhow, ensure};
use serde_json::{Value, json};
use tempfile::TempDir;
use tidemill_e2e::{Cluster, Options, build_folder};

use crate::program::{Program, until};

const LANGUAGES: [&str; 4] = ["go", "python", "java", "typescript"];
const CLI_LIMIT: Duration = Duration::from_secs(150);
/// How many of the last lines of each stream a failure shows.
const SHOWN_LINES: usize = 12;

/// The options of a cluster in one process.
pub(crate) fn small() -> Options {
    let set = vec!["broker.internal-partitions=2".to_owned()];
    Options { bookies: 1, processes: false, set, ..Options::default() }
}

/// Like [`small`], for a scenario in which no broker dies.
pub(crate) fn steady() -> Options {
    let mut options = small();
    // A starved broker that lost its session would end the streams, and records could rightly be handled again.
    options.set.push("meta.session-ttl-ms=60000".to_owned());
    options
}

/// The key of the record with this number.
pub(crate) fn key_of(number: usize) -> String {
    format!("key-{}", number % 16)
}

pub(crate) struct Session {
    pub(crate) language: &'static str,
    executable: PathBuf,
    folder: TempDir,
    started: AtomicUsize,
    /// The variables through which the programs connect.
    pub(crate) program_env: Vec<(&'static str, String)>,
    /// The variables through which the CLI connects.
    pub(crate) cli_env: Vec<(&'static str, String)>,
}

impl Session {
    /// A session with `server` for each selected language.
    pub(crate) fn all(server: &str) -> Result<Vec<Self>> {
        let programs = match env::var_os("TIDEMILL_PROGRAMS") {
            Some(folder) => folder.into(),
            None => build_folder()?.with_file_name("sdk"),
        };
        let selected = env::var("TIDEMILL_LANGUAGES").unwrap_or_else(|_| LANGUAGES.join(","));
        let session = |name: &str| {
            let language = LANGUAGES.into_iter().find(|language| *language == name).with_context(|| {
                format!("TIDEMILL_LANGUAGES has {name:?}: expected some of {}", LANGUAGES.join(","))
            })?;
            let executable = programs.join(language).join("run");
            let shown = executable.display();
            ensure!(executable.exists(), "{shown} does not exist: run sdk/{language}/conformance/build.sh");
            let env = vec![("TIDEMILL_SERVER", server.to_owned())];
            let (folder, started) = (tempfile::tempdir()?, AtomicUsize::new(0));
            Ok(Self { language, executable, folder, started, program_env: env.clone(), cli_env: env })
        };
        selected.split(',').map(session).collect()
    }

    /// The name of a topic, queue, group or user that no other language uses.
    pub(crate) fn name(&self, name: &str) -> String {
        format!("{}-{name}", self.language)
    }

    pub(crate) fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// Replaces a file in the session's folder in one step, as a kubelet does. Returns its path.
    pub(crate) fn mount(&self, name: &str, text: &str) -> Result<String> {
        let (next, path) = (self.folder().join("next"), self.folder().join(name));
        fs::write(&next, text)?;
        fs::rename(next, &path)?;
        Ok(path.display().to_string())
    }

    /// Starts the language's program with `arguments`.
    pub(crate) fn start(&self, arguments: &Value) -> Result<Program> {
        self.start_with(arguments, &[])
    }

    /// Like [`Session::start`], with variables that take precedence over the session's.
    pub(crate) fn start_with(&self, arguments: &Value, variables: &[(&str, &str)]) -> Result<Program> {
        let mut command = Command::new(&self.executable);
        for (name, _) in env::vars_os() {
            let upper = name.to_string_lossy().to_uppercase();
            if upper.starts_with("TIDEMILL_") || upper.ends_with("_PROXY") {
                command.env_remove(name);
            }
        }
        command.envs(self.program_env.iter().cloned()).envs(variables.iter().copied());
        command.arg(arguments.to_string());
        let role = arguments["role"].as_str().context("no role")?;
        let number = self.started.fetch_add(1, Ordering::Relaxed);
        Program::start(&mut command, &self.folder().join(format!("{number}-{role}")))
    }

    /// Starts a consumer of `topic` in the group of the same name, with further arguments.
    pub(crate) fn consume(&self, topic: &str, arguments: Value) -> Result<Program> {
        self.consume_with(topic, arguments, &[])
    }

    /// Like [`Session::consume`], with variables that take precedence over the session's.
    pub(crate) fn consume_with(
        &self,
        topic: &str,
        mut arguments: Value,
        variables: &[(&str, &str)],
    ) -> Result<Program> {
        arguments["role"] = json!("consume");
        arguments["topics"] = json!([topic]);
        arguments["group"] = json!(topic);
        self.start_with(&arguments, variables)
    }

    /// Runs a CLI command whose arguments contain no spaces, and returns its output.
    pub(crate) fn cli(&self, line: &str) -> Result<String> {
        self.cli_with_input(line, "")
    }

    pub(crate) fn cli_with_input(&self, line: &str, input: &str) -> Result<String> {
        let mut command = tidemill_e2e::program()?;
        command.envs(self.cli_env.iter().cloned()).args(line.split_whitespace()).arg("--timeout=2m");
        let finished = tidemill_e2e::run(&mut command, input.as_bytes(), CLI_LIMIT)?;
        Ok(finished.ok().with_context(|| format!("tidemill {line}"))?.stdout)
    }

    pub(crate) fn cli_json(&self, line: &str) -> Result<Value> {
        Ok(serde_json::from_str(&self.cli(&format!("{line} -o json"))?)?)
    }

    /// Creates a topic, and returns its full name.
    pub(crate) fn topic(&self, name: &str, flags: &str) -> Result<String> {
        let name = self.name(name);
        self.cli(&format!("topic create {name} {flags}"))?;
        Ok(name)
    }

    /// Creates a queue on a topic of the same name, which keeps acknowledged messages. Returns the full name.
    pub(crate) fn queue(&self, name: &str, flags: &str) -> Result<String> {
        let name = self.topic(name, "")?;
        self.cli(&format!("queue create {name} --topic {name} {flags}"))?;
        Ok(name)
    }

    /// Writes records with the CLI. Each has its number as its value, and the key of [`key_of`].
    pub(crate) fn produce(&self, topic: &str, numbers: Range<usize>) -> Result<()> {
        let input: String = numbers.map(|number| format!("{}:{number}\n", key_of(number))).collect();
        self.cli_with_input(&format!("produce {topic} --key-separator :"), &input).map(drop)
    }

    /// Like [`Session::produce`], but each number goes to the partition that is its remainder.
    pub(crate) fn produce_in_turn(
        &self,
        topic: &str,
        numbers: Range<usize>,
        partitions: usize,
    ) -> Result<()> {
        let line = |number: usize| {
            let record =
                json!({"key": key_of(number), "value": number.to_string(), "partition": number % partitions});
            format!("{record}\n")
        };
        self.cli_with_input(&format!("produce {topic} --json"), &numbers.map(line).collect::<String>())
            .map(drop)
    }

    /// Repeats a `describe` command until its JSON is as expected, and returns that.
    pub(crate) fn described(&self, line: &str, is_expected: impl Fn(&Value) -> bool) -> Result<Value> {
        let mut last = Value::Null;
        let waited = until(line, || {
            last = self.cli_json(line)?;
            if is_expected(&last) {
                return Ok(true);
            }
            // Each look starts the CLI, which would take the CPU from the programs.
            thread::park_timeout(Duration::from_millis(400));
            Ok(false)
        });
        waited.with_context(|| format!("the last description is {last}"))?;
        Ok(last)
    }

    /// The end of what each program has written.
    fn outputs(&self) -> Result<String> {
        let mut files = fs::read_dir(self.folder())?.map(|e| Ok(e?.path())).collect::<Result<Vec<_>>>()?;
        files.retain(|file| file.extension().is_some_and(|end| end == "stdout" || end == "stderr"));
        files.sort();
        let mut shown = String::new();
        for file in files {
            let text = String::from_utf8_lossy(&fs::read(&file)?).into_owned();
            let lines: Vec<&str> = text.lines().collect();
            let last = lines[lines.len().saturating_sub(SHOWN_LINES)..].join("\n");
            writeln!(shown, "--- {} ({} lines)\n{last}", file.display(), lines.len())?;
        }
        Ok(shown)
    }
}

/// Runs one step for all languages at once, each with its own state. A failure names every language that failed.
pub(crate) fn each_with<S: Send, T: Send>(
    sessions: &[Session],
    states: impl IntoIterator<Item = S>,
    step: impl Fn(&Session, S) -> Result<T> + Sync,
) -> Result<Vec<T>> {
    let results: Vec<Result<T>> = thread::scope(|scope| {
        let step = &step;
        let pairs = sessions.iter().zip(states);
        let threads: Vec<_> =
            pairs.map(|(session, state)| scope.spawn(move || step(session, state))).collect();
        threads.into_iter().map(|thread| thread.join().map_err(|_| anyhow!("the driver panicked"))?).collect()
    });
    let (mut values, mut failures) = (Vec::new(), String::new());
    for (session, result) in sessions.iter().zip(results) {
        match result {
            Ok(value) => values.push(value),
            Err(error) => {
                writeln!(failures, "{} FAILED: {error:#}\n{}", session.language, session.outputs()?)?;
            }
        }
    }
    ensure!(failures.is_empty(), "{failures}");
    Ok(values)
}

/// Like [`each_with`], for a step without state.
pub(crate) fn each<T: Send>(
    sessions: &[Session],
    step: impl Fn(&Session) -> Result<T> + Sync,
) -> Result<Vec<T>> {
    each_with(sessions, sessions, |session, _| step(session))
}

/// Runs a scenario for all languages at once on a new small cluster.
pub(crate) fn on_small_cluster(scenario: fn(&Session) -> Result<()>) -> Result<()> {
    let cluster = Cluster::start(steady())?;
    each(&Session::all(&cluster.server())?, scenario).map(drop)
}
