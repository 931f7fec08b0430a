//! Builds kustomizations and local Helm charts with the real programs.
//!
//! A pull request is untrusted, and both programs can read files and download. So they never see the repository. They get a
//! temporary copy of the inputs that the plan has listed itself, and only if it understands every reference among those.

pub(super) mod helm;
mod inputs;
pub(super) mod jsonnet;
pub(super) mod kustomize;
mod program;

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
    rc::Rc,
};

use serde_json::Value;

use self::program::Program;
pub(super) use self::{inputs::Inputs, program::Programs};

/// The output of a build.
#[derive(Default)]
pub(super) struct Built {
    /// Each with the path of its file from the built folder.
    pub(super) objects: Vec<(PathBuf, Value)>,
    /// The name of the chart that has rendered them.
    pub(super) chart: Option<String>,
}

/// Why a build has no result.
#[derive(Clone, Debug)]
pub(super) enum Failure {
    /// The inputs have a mistake, with this message.
    Rejected(String),
    /// The plan cannot or may not run the program, for this reason.
    Impossible(String),
}

/// One build.
pub(super) struct Job {
    program: Program,
    /// The program runs in the copy of the inputs' folder.
    arguments: Vec<String>,
    pub(super) inputs: Inputs,
}

/// The files of a temporary copy by their paths in it, and the folder to build.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Layout {
    files: BTreeMap<PathBuf, Rc<[u8]>>,
    folder: PathBuf,
}

/// The arguments and the files of a job. Jobs with equal ones have the same result, wherever their repositories are.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Fingerprint(Vec<String>, Layout);

impl Job {
    /// A build whose program the plan never runs.
    pub(super) fn impossible(mut inputs: Inputs, why: &str) -> Self {
        inputs.forbid(why);
        Self { program: Program::Kustomize, arguments: Vec::new(), inputs }
    }

    /// `None` if some of the inputs cannot be read.
    pub(super) fn fingerprint(&self) -> Option<Fingerprint> {
        (!self.inputs.is_partial).then(|| Fingerprint(self.arguments.clone(), self.inputs.layout()))
    }
}

/// Runs each distinct job once, so what a commit leaves alone costs one build and has the same objects on both sides.
pub(super) struct Builder {
    programs: Programs,
    results: BTreeMap<Fingerprint, Result<Rc<Built>, Failure>>,
}

impl Builder {
    pub(super) fn new(programs: Programs) -> Self {
        Self { programs, results: BTreeMap::new() }
    }

    pub(super) fn build(&mut self, job: &Job) -> Result<Rc<Built>, Failure> {
        if let Some(mistake) = &job.inputs.mistake {
            return Err(Failure::Rejected(mistake.clone()));
        }
        if let Some(obstacle) = &job.inputs.obstacle {
            return Err(Failure::Impossible(obstacle.clone()));
        }
        let entry = self.results.entry(Fingerprint(job.arguments.clone(), job.inputs.layout()));
        let result = entry.or_insert_with_key(|key| run(&self.programs, job, &key.1).map(Rc::new)).clone();
        result.map_err(|failure| match job.program {
            Program::Helm => helm::explain(failure, &job.inputs),
            Program::Kustomize => failure,
        })
    }
}

fn run(programs: &Programs, job: &Job, layout: &Layout) -> Result<Built, Failure> {
    let command = programs.find(job.program)?;
    let no_copy = |error: io::Error| Failure::Impossible(format!("its files cannot be copied: {error}"));
    let copy = tempfile::tempdir().map_err(no_copy)?;
    let root = copy.path().canonicalize().map_err(no_copy)?.join("copy");
    write(&root, layout).map_err(no_copy)?;
    let text = match command.run(&job.arguments, &root.join(&layout.folder), copy.path()) {
        Err(Failure::Rejected(message)) => {
            return Err(Failure::Rejected(message.replace(&format!("{}/", root.display()), "")));
        }
        other => other?,
    };
    match job.program {
        Program::Kustomize => kustomize::objects(&text),
        Program::Helm => helm::objects(&text),
    }
    .map_err(|why| Failure::Rejected(format!("its output cannot be read: {why}")))
}

fn write(root: &Path, layout: &Layout) -> io::Result<()> {
    fs::create_dir_all(root.join(&layout.folder))?;
    for (path, content) in &layout.files {
        let path = root.join(path);
        fs::create_dir_all(path.parent().unwrap_or(root))?;
        fs::write(path, content)?;
    }
    Ok(())
}
