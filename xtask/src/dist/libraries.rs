//! The packages of the client libraries in `sdk`, in the forms that their registries take.

use std::fs;
use std::path::Path;

use anyhow::{Context, ensure};

use super::zip;
use crate::kube::output;
use crate::workspace::Workspace;

const GO: &str = "sdk/go";

/// Builds all packages. Returns the name and the contents of each file.
pub(super) fn packages(workspace: &Workspace, version: &str) -> anyhow::Result<Vec<(String, Vec<u8>)>> {
    let package = |language: &str, args: &[&str], needs: &str| {
        output(&mut workspace.program(&format!("sdk/{language}/package.sh"), args, "."))
            .with_context(|| format!("cannot build the package of sdk/{language} (requires {needs})"))
    };
    let python = tempfile::tempdir()?;
    let folder = python.path().to_str().context("the path of the temporary folder is not UTF-8")?;
    package("python", &[folder], "Python with venv")?;
    package("typescript", &[], "Node.js and npm")?;
    let jars = package("java", &[], "a JDK and Maven")?;

    let (stem, root) = (format!("tidemill-{version}"), workspace.root());
    let (wheel, sources) = (format!("{stem}-py3-none-any.whl"), format!("{stem}.tar.gz"));
    Ok(vec![
        (wheel.clone(), read(&python.path().join(wheel))?),
        (sources.clone(), read(&python.path().join(sources))?),
        (format!("{stem}.tgz"), read(&root.join("sdk/typescript/build/tidemill.tgz"))?),
        (format!("{stem}.jar"), read(&Path::new(jars.trim_end()).join("tidemill.jar"))?),
        (format!("{stem}.pom"), read(&root.join("sdk/java/pom.xml"))?),
        (format!("{stem}-go.zip"), zip::archive(&go_module(workspace, version)?)?),
    ])
}

/// The files of the Go module, with the paths that a module proxy gives them.
fn go_module(workspace: &Workspace, version: &str) -> anyhow::Result<Vec<(String, Vec<u8>)>> {
    let manifest = String::from_utf8(read(&workspace.root().join(GO).join("go.mod"))?)?;
    let module = manifest.lines().find_map(|line| line.strip_prefix("module "));
    let module = module.with_context(|| format!("{GO}/go.mod names no module"))?;
    let major = version.split('.').next().unwrap_or(version);
    ensure!(
        ["0", "1"].contains(&major) || module.ends_with(&format!("/v{major}")),
        "for version {version}, the module path in {GO}/go.mod must end in /v{major}"
    );
    let mut files = Vec::new();
    for file in workspace.files()? {
        if let Some(path) = Path::new(&file).strip_prefix(GO).ok().filter(|path| is_for_users(path)) {
            let name = format!("{module}@v{version}/{}", path.display());
            files.push((name, read(&workspace.root().join(&file))?));
        }
    }
    Ok(files)
}

/// The rest of the Go folder needs a checkout. `hosts` is also a module of its own, which Go refuses in an archive.
fn is_for_users(path: &Path) -> bool {
    !["hosts", "conformance", "check.sh", "generate.sh"].iter().any(|own| path.starts_with(own))
}

fn read(path: &Path) -> anyhow::Result<Vec<u8>> {
    fs::read(path).with_context(|| format!("cannot read {}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_go_module_has_its_manifest_licence_and_stubs_below_its_versioned_path() {
        let workspace = Workspace::find().unwrap();
        let files = go_module(&workspace, "1.2.3").unwrap();
        let paths: Vec<&str> =
            files.iter().map(|(name, _)| name.strip_prefix("tidemill.dev/sdk/go@v1.2.3/").unwrap()).collect();
        for path in ["go.mod", "LICENSE", "client.go", "tidemillv1/messages.pb.go"] {
            assert!(paths.contains(&path), "{path}");
        }
        assert!(!paths.iter().any(|path| path.starts_with("hosts/") || path.contains(".sh")));
        assert!(go_module(&workspace, "2.0.0").unwrap_err().to_string().contains("must end in /v2"));
    }

    #[test]
    fn every_package_has_the_licence() {
        let root = Workspace::find().unwrap().root().to_owned();
        for folder in ["go", "python", "typescript", "java/src/main/resources/META-INF"] {
            let copy = read(&root.join("sdk").join(folder).join("LICENSE")).unwrap();
            assert!(copy == read(&root.join("LICENSE")).unwrap(), "{folder}");
        }
    }
}
