//! `cargo xtask dist`: the files of a release, and their checksums.

mod libraries;
mod zip;

use std::fmt::Write;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, ensure};

use crate::image::{self, Architecture, Build, Profile};
use crate::kube::{self, Tools};
use crate::site;
use crate::workspace::Workspace;

/// The charts, in the order in which they are installed.
const CHARTS: [&str; 2] = ["tidemill-crds", "tidemill-operator"];
/// The default values of the operator's chart.
const VALUES: &str = "charts/tidemill-operator/values.yaml";
/// The kubectl plugin, in the folder `cli`. kubectl finds it by this name.
const PLUGIN: &str = "kubectl-tidemill";
/// The operator's namespace in `install.yaml`.
const NAMESPACE: &str = "tidemill-system";
/// The oldest Kubernetes version that the charts support.
const KUBERNETES: &str = "1.33.0";

/// Flags of `cargo xtask dist`.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Use the binaries of the development build instead of the `dist` profile
    #[arg(long)]
    debug_binaries: bool,
    /// Do not build; use the binaries that are in the target folder
    #[arg(long)]
    prebuilt: bool,
    /// Build for amd64, arm64 or both, separated by a comma; by default for this machine
    #[arg(long, value_name = "LIST", value_delimiter = ',', value_parser = Architecture::parse)]
    architectures: Vec<Architecture>,
    /// The image's name without its tag, in the image archive and in install.yaml
    #[arg(long, value_name = "NAME", default_value = "tidemill")]
    repository: String,
    /// Where the files go; by default artifacts/VERSION in the target folder
    #[arg(long, value_name = "DIR")]
    output: Option<PathBuf>,
    #[command(flatten)]
    site: site::Args,
}

impl Args {
    fn builds(&self) -> Vec<Build> {
        let profile = if self.debug_binaries { Profile::Dev } else { Profile::Dist };
        if self.architectures.is_empty() {
            return vec![profile.on_host()];
        }
        let mut architectures = self.architectures.clone();
        architectures.sort_by_key(|architecture| architecture.label());
        architectures.dedup();
        architectures.into_iter().map(|architecture| Build { profile, architecture }).collect()
    }
}

/// Runs the command.
pub(crate) fn run(workspace: &Workspace, args: &Args) -> anyhow::Result<bool> {
    // Helm, the manual and the libraries come first, so that a missing prerequisite or a broken link is reported before the long build.
    let helm = Tools::new(workspace)?.helm()?;
    let version = image::version(workspace)?;
    let manual_folder = format!("tidemill-{version}-manual");
    let manual = site::archive(workspace, &args.site, &manual_folder)?;
    let libraries = libraries::packages(workspace, &version)?;
    let builds = args.builds();
    if !args.prebuilt {
        builds.iter().try_for_each(|build| build.architecture.require_compilers(workspace))?;
        builds.iter().try_for_each(|build| image::compile(workspace, *build))?;
    }
    let dir = match &args.output {
        Some(dir) => dir.clone(),
        None => workspace.target()?.join("artifacts").join(&version),
    };
    fs::create_dir_all(&dir).with_context(|| dir.display().to_string())?;
    let write = |name: &str, bytes: &[u8]| {
        let path = dir.join(name);
        fs::write(&path, bytes).with_context(|| path.display().to_string())
    };

    let name = format!("{}:{version}", args.repository);
    let mut files = Vec::new();
    for &build in &builds {
        let stem = format!("tidemill-{version}-image-{}", build.architecture);
        image::build(workspace, build, Some(&name), Some(&dir.join(format!("{stem}.tar"))))?;
        let folder = format!("tidemill-{version}-linux-{}", build.architecture);
        let archive = format!("{folder}.tar.gz");
        write(&archive, &image::binary_archive(workspace, build, &folder)?)?;
        files.extend([format!("{stem}.tar"), format!("{stem}.cdx.json"), archive]);
        for (binary, bill) in image::bills_of_binaries(workspace, build)? {
            let file = format!("{binary}-{version}-linux-{}.cdx.json", build.architecture);
            write(&file, &bill)?;
            files.push(file);
        }
    }
    if builds.len() > 1 {
        let archive = format!("tidemill-{version}-image.tar");
        write(&archive, &image::combined(workspace, &builds, &name)?)?;
        files.push(archive);
    }

    let archive = format!("{manual_folder}.tar.gz");
    write(&archive, &manual)?;
    files.push(archive);

    for (file, package) in libraries {
        write(&file, &package)?;
        files.push(file);
    }

    let copy = tempfile::tempdir()?;
    kube::output(Command::new("cp").arg("-RL").arg(workspace.root().join("charts")).arg(copy.path()))?;
    let values = copy.path().join(VALUES);
    fs::write(&values, with_architectures(&fs::read_to_string(&values).context(VALUES)?, &builds)?)?;
    let mut packages = Vec::new();
    for chart in CHARTS {
        let source = copy.path().join("charts").join(chart);
        fs::copy(workspace.root().join("LICENSE"), source.join("LICENSE")).context("LICENSE")?;
        kube::output(Command::new(&helm).arg("package").arg(source).arg("--destination").arg(&dir))?;
        let package = format!("{chart}-{version}.tgz");
        packages.push(dir.join(&package));
        files.push(package);
    }
    write("install.yaml", install_manifest(&helm, &packages, &args.repository)?.as_bytes())?;
    files.push("install.yaml".to_owned());
    fs::copy(workspace.root().join("cli").join(PLUGIN), dir.join(PLUGIN)).context(PLUGIN)?;
    files.push(PLUGIN.to_owned());

    files.sort();
    let sums = checksums(&dir, &files)?;
    write("SHA256SUMS", sums.as_bytes())?;
    print!("wrote {}\n{sums}", dir.display());
    Ok(true)
}

/// Sets `image.architectures` in the text of [`VALUES`], and keeps its comments.
fn with_architectures(values: &str, builds: &[Build]) -> anyhow::Result<String> {
    const UNSET: &str = "\n  architectures: []\n";
    ensure!(values.matches(UNSET).count() == 1, "{VALUES} must contain {UNSET:?} exactly once");
    let labels: Vec<&str> = builds.iter().map(|build| build.architecture.label()).collect();
    Ok(values.replace(UNSET, &format!("\n  architectures: [{}]\n", labels.join(", "))))
}

/// The operator's namespace, and what the packages of [`CHARTS`] install with their default values.
fn install_manifest(helm: &Path, packages: &[PathBuf], repository: &str) -> anyhow::Result<String> {
    let mut manifest = format!(
        "# Install with: kubectl apply --server-side -f install.yaml\n\
         # `kubectl delete -f install.yaml` deletes the operator's namespace too, and with it the CA keys.\n\
         apiVersion: v1\nkind: Namespace\nmetadata:\n  name: {NAMESPACE}\n"
    );
    for (chart, package) in CHARTS.iter().zip(packages) {
        let mut template = Command::new(helm);
        template.args(["template", chart]).arg(package);
        template.args(["--namespace", NAMESPACE, "--kube-version", KUBERNETES]);
        template.arg(format!("--set-string=image.repository={repository}"));
        manifest += &kube::output(&mut template)?;
    }
    Ok(manifest)
}

/// The lines that `sha256sum --check` reads, for `files` in `dir`.
fn checksums(dir: &Path, files: &[String]) -> anyhow::Result<String> {
    let mut lines = String::new();
    for file in files {
        let path = dir.join(file);
        let bytes = fs::read(&path).with_context(|| path.display().to_string())?;
        writeln!(lines, "{}  {file}", image::sha256(&bytes))?;
    }
    Ok(lines)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_packaged_chart_names_the_built_architectures() {
        let values = fs::read_to_string(Workspace::find().unwrap().root().join(VALUES)).unwrap();
        let builds = [Architecture::AMD64, Architecture::ARM64]
            .map(|architecture| Build { profile: Profile::Dist, architecture });
        assert!(
            with_architectures(&values, &builds).unwrap().contains("\n  architectures: [amd64, arm64]\n")
        );
        assert!(with_architectures("image: {}\n", &builds).is_err());
    }

    #[test]
    fn checksums_have_the_format_of_sha256sum_and_need_every_file() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("a.txt"), "abc").unwrap();
        assert_eq!(
            checksums(dir.path(), &["a.txt".to_owned()]).unwrap(),
            "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad  a.txt\n"
        );
        assert!(checksums(dir.path(), &["absent".to_owned()]).is_err());
    }
}
