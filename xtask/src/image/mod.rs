//! `cargo xtask image`: the container image, without a daemon or a builder.
//!
//! One layer with the two binaries, the C library that they are linked against, their licences, and the list of everything that went
//! in. Equal input gives equal bytes: no clock, no user name and no order of a directory gets into them.

mod architecture;
mod archive;
mod binary;
#[cfg(test)]
mod containerfile;
mod crates;
mod libraries;
mod notices;
mod root;
mod sbom;
mod system;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use flate2::Compression;

use crate::workspace::{FEATURES, Workspace};
pub(crate) use architecture::Architecture;
use archive::Image;
pub(crate) use archive::{full_name, sha256};
pub(crate) use binary::{binary_archive, folder_archive};
pub(crate) use root::{compile, single};
pub(crate) use sbom::of_binaries as bills_of_binaries;

/// Above this size an image is not what a node should have to fetch.
const LARGEST: u64 = 48 * 1024 * 1024;

/// Flags of `cargo xtask image`.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Use the binaries of the development build instead of the `dist` profile
    #[arg(long)]
    debug_binaries: bool,
    /// The cargo profile of the binaries
    #[arg(long, value_enum, default_value = "dist", conflicts_with = "debug_binaries")]
    profile: Profile,
    /// Do not build; use the binaries that are in the target folder
    #[arg(long)]
    prebuilt: bool,
    /// Write the image of the Kubernetes tests' gRPC client instead; `cargo build --workspace` builds its program
    #[arg(long, conflicts_with_all = ["debug_binaries", "profile", "name", "output", "root"])]
    test_client: bool,
    /// The image's name; by default tidemill with the version of the workspace
    #[arg(long, value_name = "NAME:TAG")]
    name: Option<String>,
    /// Where the archive goes; by default image/tidemill.tar in the target folder
    #[arg(long, value_name = "FILE")]
    output: Option<PathBuf>,
    /// Write the image's files into this folder instead of an archive: for a builder (see Containerfile)
    #[arg(long, value_name = "DIR", conflicts_with_all = ["output", "name"])]
    root: Option<PathBuf>,
}

/// The cargo profile of an image's binaries.
#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Profile {
    /// The build that the tests use.
    Dev,
    /// An optimised build that is quick to make, for a first try.
    Release,
    /// The build that is shipped.
    Dist,
}

/// One build of the binaries.
#[derive(Clone, Copy)]
pub(crate) struct Build {
    pub(crate) profile: Profile,
    pub(crate) architecture: Architecture,
}

impl Build {
    /// Cargo's `--target`. A build for this machine has none, so that it reuses what other commands have compiled.
    fn cross_target(self) -> Option<String> {
        (self.architecture != Architecture::HOST).then(|| self.architecture.rust_target())
    }

    /// Cargo's arguments that select the packages. With the workspace's feature set, a development build reuses what the tests have built.
    fn selection(self) -> impl Iterator<Item = &'static str> {
        let features = (self.profile == Profile::Dev && self.cross_target().is_none()).then_some(FEATURES);
        features.into_iter().chain(root::BINARIES).flat_map(|name| ["--package", name])
    }

    /// Where cargo puts the binaries.
    fn folder(self, workspace: &Workspace) -> anyhow::Result<PathBuf> {
        let mut folder = workspace.target()?;
        folder.extend(self.cross_target());
        Ok(folder.join(self.profile.folder()))
    }
}

impl Profile {
    /// The build for this machine's architecture.
    pub(crate) fn on_host(self) -> Build {
        Build { profile: self, architecture: Architecture::HOST }
    }

    fn folder(self) -> &'static str {
        match self {
            Self::Dev => "debug",
            Self::Release => "release",
            Self::Dist => "dist",
        }
    }

    /// Development binaries are large and never leave the machine, so time matters more than size.
    fn compression(self) -> Compression {
        match self {
            Self::Dev => Compression::fast(),
            Self::Release | Self::Dist => Compression::new(6),
        }
    }
}

/// An image that was written.
pub(crate) struct Written {
    /// Its name with the tag.
    pub(crate) name: String,
    /// The archive, as OCI and docker load it.
    pub(crate) archive: PathBuf,
}

/// Runs the command.
pub(crate) fn run(workspace: &Workspace, args: &Args) -> anyhow::Result<bool> {
    if args.test_client {
        let written = test_client(workspace)?;
        println!("{}\n  {}", written.name, written.archive.display());
        return Ok(true);
    }
    let binaries = if args.debug_binaries { Profile::Dev } else { args.profile }.on_host();
    if !args.prebuilt {
        compile(workspace, binaries)?;
    }
    if let Some(dir) = &args.root {
        root::write(&root::entries(workspace, binaries)?, dir)?;
        println!("wrote {}", dir.display());
        return Ok(true);
    }
    build(workspace, binaries, args.name.as_deref(), args.output.as_deref())?;
    Ok(true)
}

/// Packs the binaries, which must be built, into the image and prints its name, digest and size.
pub(crate) fn build(
    workspace: &Workspace,
    binaries: Build,
    name: Option<&str>,
    output: Option<&Path>,
) -> anyhow::Result<Written> {
    let name = match name {
        Some(name) => name.to_owned(),
        None => format!("tidemill:{}", version(workspace)?),
    };
    let archive = match output {
        Some(output) => output.to_owned(),
        None => workspace.target()?.join("image/tidemill.tar"),
    };
    let entries = root::entries(workspace, binaries)?;
    let bytes = image(&name, &version(workspace)?, &entries, binaries).archive()?;
    let folder = archive.parent().context("the archive needs a folder")?;
    fs::create_dir_all(folder).with_context(|| folder.display().to_string())?;
    fs::write(&archive, &bytes.archive).with_context(|| archive.display().to_string())?;
    if let Some(sbom) = entries.iter().find(|entry| entry.path.ends_with("sbom.cdx.json")) {
        fs::write(archive.with_extension("cdx.json"), &sbom.bytes)?;
    }
    let size = bytes.archive.len() as u64;
    println!("{name}\n  {}\n  {}\n  {size} bytes, {} files", archive.display(), bytes.digest, entries.len());
    ensure!(
        binaries.profile != Profile::Dist || size <= LARGEST,
        "the image has {size} bytes, more than {LARGEST}"
    );
    Ok(Written { name, archive })
}

/// Returns the OCI archive of one image that has a variant for each of `builds`, which must be built.
pub(crate) fn combined(workspace: &Workspace, builds: &[Build], name: &str) -> anyhow::Result<Vec<u8>> {
    let version = version(workspace)?;
    let files =
        builds.iter().map(|build| root::entries(workspace, *build)).collect::<anyhow::Result<Vec<_>>>()?;
    let variants: Vec<_> =
        builds.iter().zip(&files).map(|(build, entries)| image(name, &version, entries, *build)).collect();
    archive::combined(name, &variants)
}

/// Packs the Kubernetes tests' gRPC client, which must be built, into an image of its own.
pub(crate) fn test_client(workspace: &Workspace) -> anyhow::Result<Written> {
    let name = format!("{}:local", root::TEST_CLIENT);
    let entries = root::test_client_entries(workspace)?;
    let program = format!("/usr/bin/{}", root::TEST_CLIENT);
    let packed =
        Image { entrypoint: &[program.as_str()], ..image(&name, "0", &entries, Profile::Dev.on_host()) }
            .archive()?;
    let folder = workspace.target()?.join("image");
    fs::create_dir_all(&folder).with_context(|| folder.display().to_string())?;
    let archive = folder.join("test-client.tar");
    fs::write(&archive, packed.archive).with_context(|| archive.display().to_string())?;
    Ok(Written { name, archive })
}

/// The image of these files; the Containerfile says the same of it.
fn image<'a>(name: &'a str, version: &'a str, entries: &'a [root::Entry], build: Build) -> Image<'a> {
    let (architecture, compression) = (build.architecture, build.profile.compression());
    Image {
        name,
        version,
        architecture,
        entrypoint: &["/usr/bin/tidemill"],
        user: "65532:65532",
        entries,
        compression,
    }
}

/// The version of the workspace.
pub(crate) fn version(workspace: &Workspace) -> anyhow::Result<String> {
    let metadata = workspace.metadata()?;
    let package = metadata.packages.into_iter().find(|package| package.name.as_str() == "tidemill");
    Ok(package.context("the workspace has no package `tidemill`")?.version.to_string())
}
