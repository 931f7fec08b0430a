//! Where the project lies, and how its commands start cargo.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use anyhow::{Context, bail, ensure};
use cargo_metadata::{Metadata, MetadataCommand};

pub(crate) use crate::cargo::FEATURES;
use crate::cargo::{self, forget_own_build};

/// The checkout that the command works on.
pub(crate) struct Workspace {
    root: PathBuf,
}

impl Workspace {
    /// The checkout of the package that cargo runs, or else the one around the current directory.
    ///
    /// The path is not taken at compile time: two checkouts may share one target folder.
    pub(crate) fn find() -> anyhow::Result<Self> {
        let start = match env::var_os("CARGO_MANIFEST_DIR") {
            Some(dir) => PathBuf::from(dir),
            None => env::current_dir().context("cannot tell the current directory")?,
        };
        match start.ancestors().find(|dir| dir.join("xtask/Cargo.toml").is_file()) {
            Some(root) => Ok(Self { root: root.to_owned() }),
            None => bail!("{} is not in a checkout of the project", start.display()),
        }
    }

    /// The top folder.
    pub(crate) fn root(&self) -> &Path {
        &self.root
    }

    /// The folder that cargo builds into.
    pub(crate) fn target(&self) -> anyhow::Result<PathBuf> {
        Ok(self.metadata()?.target_directory.into())
    }

    /// The folder for downloaded programs: the user's cache, which checkouts share, or else the target folder.
    pub(crate) fn cache(&self) -> anyhow::Result<PathBuf> {
        let home = || Some(PathBuf::from(env::var_os("HOME")?).join(".cache")).filter(|dir| dir.is_dir());
        match env::var_os("XDG_CACHE_HOME").map(PathBuf::from).or_else(home) {
            Some(cache) => Ok(cache.join("tidemill")),
            None => self.target(),
        }
    }

    /// The members of the workspace, without their dependencies. Needs no network.
    pub(crate) fn metadata(&self) -> anyhow::Result<Metadata> {
        MetadataCommand::new().current_dir(&self.root).no_deps().exec().context("cargo metadata")
    }

    /// The sorted paths, relative to the top folder, of all files that are not hidden, built, generated or downloaded.
    pub(crate) fn files(&self) -> anyhow::Result<Vec<String>> {
        let (mut files, mut folders) = (Vec::new(), vec![self.root.clone()]);
        while let Some(folder) = folders.pop() {
            for entry in fs::read_dir(&folder).with_context(|| format!("cannot list {}", folder.display()))? {
                let entry = entry?;
                let (path, kind) = (entry.path(), entry.file_type()?);
                if kind.is_dir() && holds_sources(&path) {
                    folders.push(path);
                } else if kind.is_file() {
                    files.push(path.strip_prefix(&self.root)?.to_string_lossy().into_owned());
                }
            }
        }
        files.sort();
        Ok(files)
    }

    /// Fails unless Rust's standard library for `target` is installed.
    pub(crate) fn require_target(&self, target: &str) -> anyhow::Result<()> {
        let mut rustc = self.program("rustc", &["--print=target-libdir", "--target", target], ".");
        let folder = crate::kube::output(&mut rustc)?;
        ensure!(
            Path::new(folder.trim()).is_dir(),
            "no Rust library for {target}: run `rustup target add {target}`"
        );
        Ok(())
    }

    /// `cargo SUBCOMMAND` for some packages, with the features that all development builds share. These include test
    /// features, so do not use it for binaries that are shipped or measured.
    pub(crate) fn cargo_dev(&self, subcommand: &str, packages: &[&str]) -> Command {
        let mut command = self.cargo(&[subcommand, "--package", FEATURES]);
        command.args(packages.iter().flat_map(|package| ["--package", package]));
        command
    }

    /// Cargo, started in the top folder.
    pub(crate) fn cargo(&self, args: &[&str]) -> Command {
        let mut command = cargo::command(&self.root);
        command.args(args);
        command
    }

    /// Another program, started in `dir` (relative to the top folder). A program with a slash in its name is taken
    /// from the checkout, any other from the search path.
    pub(crate) fn program(&self, program: &str, args: &[&str], dir: &str) -> Command {
        let path = if program.contains('/') { self.root.join(program) } else { PathBuf::from(program) };
        let mut command = Command::new(path);
        command.args(args).current_dir(self.root.join(dir));
        forget_own_build(&mut command);
        command
    }
}

fn holds_sources(folder: &Path) -> bool {
    let name = folder.file_name().unwrap_or_default().to_string_lossy();
    let foreign =
        name.starts_with('.') || name.starts_with("target") || ["gen", "node_modules"].contains(&&*name);
    !foreign && !["CACHEDIR.TAG", "pyvenv.cfg"].iter().any(|marker| folder.join(marker).exists())
}
