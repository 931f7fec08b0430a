//! The commit that a binary is built from, for the build scripts of the binaries: `--version` names it.
//!
//! Only these packages depend on it, so a commit rebuilds nothing below them. The same commit gives the same bytes, wherever and by whomever
//! it is built: git's own short form would grow with the repository, and neither dates nor changed files get in.

use std::{
    fs,
    path::{Path, PathBuf},
};

/// Names the commit for a build without a checkout, such as one from an archive; wins over what is checked out.
pub const VARIABLE: &str = "TIDEMILL_COMMIT";

/// Hex digits of a commit that are shown.
const SHOWN: usize = 12;

/// What is checked out in a folder.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Checkout {
    /// The first 12 hex digits of the commit.
    pub commit: String,
    /// Files of which at least one changes when another commit is checked out or made.
    pub changes: Vec<PathBuf>,
}

impl Checkout {
    /// Reads the folder `root` of a working tree, without git: a build in a container has none. Nothing when it is no checkout; that of a
    /// folder above is of another project.
    #[must_use]
    pub fn read(root: &Path) -> Option<Self> {
        let own = git_dir(root);
        let shared = match fs::read_to_string(own.join("commondir")) {
            Ok(path) => own.join(path.trim()),
            Err(_) => own.clone(),
        };
        let head = own.join("HEAD");
        let text = fs::read_to_string(&head).ok()?;
        let (hash, branch) = match text.trim().strip_prefix("ref: ") {
            None => (text.trim().to_owned(), None),
            Some(name) => (branch(&shared, name)?, Some(shared.join(name))),
        };
        let hex = hash.len() >= 40 && hash.bytes().all(|b| b.is_ascii_hexdigit());
        let commit = hash.get(..SHOWN).filter(|_| hex)?.to_owned();
        // The log of HEAD grows with each of its moves. Cargo takes a file that is not there for one that has always just changed.
        let log = own.join("logs/HEAD");
        let moves = if log.exists() { Some(log) } else { branch.filter(|path| path.exists()) };
        Some(Self { commit, changes: [head].into_iter().chain(moves).collect() })
    }
}

/// What a build script prints so that `env!("TIDEMILL_COMMIT")` is the commit, or empty when it is not known. `given` is the value of the
/// [`VARIABLE`] in its environment, `root` the top folder of the source.
#[must_use]
pub fn instructions(given: Option<&str>, root: &Path) -> String {
    let given = given.map(str::trim).filter(|g| !g.is_empty());
    let found = if given.is_none() { Checkout::read(root) } else { None };
    let commit = given.or(found.as_ref().map(|f| f.commit.as_str())).unwrap_or_default();
    let mut out = format!("cargo:rerun-if-env-changed={VARIABLE}\ncargo:rustc-env={VARIABLE}={commit}\n");
    // A checkout that has no commit yet can get one.
    let pending = Some(root.join(".git")).filter(|git| given.is_none() && found.is_none() && git.exists());
    for path in found.iter().flat_map(|f| &f.changes).chain(&pending) {
        out.push_str(&format!("cargo:rerun-if-changed={}\n", path.display()));
    }
    out
}

/// The folder that git keeps for this working tree. A linked one has a file that names it.
fn git_dir(root: &Path) -> PathBuf {
    let path = root.join(".git");
    match fs::read_to_string(&path) {
        Ok(text) => root.join(text.trim().trim_start_matches("gitdir: ")),
        Err(_) => path,
    }
}

/// The commit of a branch: in a file of its own, or in the list of those that were packed.
fn branch(shared: &Path, name: &str) -> Option<String> {
    if let Ok(hash) = fs::read_to_string(shared.join(name)) {
        return Some(hash.trim().to_owned());
    }
    let packed = fs::read_to_string(shared.join("packed-refs")).ok()?;
    packed
        .lines()
        .find_map(|line| line.split_once(' ').filter(|(_, n)| *n == name).map(|(hash, _)| hash.to_owned()))
}
