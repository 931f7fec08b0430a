//! Reads the sources of an object of Flux or Argo CD: plain manifests by itself, and everything else with its program.

use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use tidemill_cli_common::error::CliError;

use super::Follower;
use crate::{
    appliers::{Applier, Source, Tool},
    build::{self, Inputs, Job, helm::Chart},
    builds::{Target, Unbuilt},
    exclusions,
    releases::{Package, Release},
    tree::{Document, Tree, items},
    walk::{self, File, Listing},
};

/// The fields of a Flux Kustomization that only kustomize can apply.
const FOR_KUSTOMIZE: [&str; 4] = ["components", "namePrefix", "nameSuffix", "patches"];
/// The `kustomize` options of Argo CD that a build evaluates, or that do not change Tidemill's objects.
const KUSTOMIZE_OPTIONS: &str = "commonAnnotations commonLabels components forceCommonAnnotations \
    forceCommonLabels ignoreMissingComponents images labelIncludeTemplates labelWithoutSelector namePrefix \
    nameSuffix namespace patches replicas version";

/// What the sources of an applier yield.
#[derive(Default)]
pub(super) struct Yield {
    pub(super) tree: Tree,
    pub(super) unbuilt: Vec<Unbuilt>,
    /// Set if a source is in no local folder, to the line that would exclude it.
    pub(super) remote: Option<String>,
    /// Whether a source is missing or does not build, even if the list excludes it.
    pub(super) is_incomplete: bool,
    /// Whether the sources have any file to apply.
    pub(super) has_files: bool,
    /// The options in `.argocd-source.yaml` files.
    pub(super) overrides: Vec<Value>,
}

/// The options with which files in an Application's folder override its source. Image updaters write the images there.
fn source_overrides(folder: &Path, application: &str) -> Result<Vec<Value>, CliError> {
    let mut found = Vec::new();
    for name in [".argocd-source.yaml".to_owned(), format!(".argocd-source-{application}.yaml")] {
        let text = walk::optional_text(&folder.join(name))?;
        let mut options: Value = serde_saphyr::from_str(&text).unwrap_or_else(|_| text.as_str().into());
        if let Some(kustomize) = options.get_mut("kustomize").and_then(Value::as_object_mut) {
            kustomize.remove("images");
        }
        found.extend((!text.is_empty() && options != json!({"kustomize": {}})).then_some(options));
    }
    Ok(found)
}

impl Follower<'_> {
    pub(super) fn read_sources(&mut self, applier: Applier<'_>) -> Result<Yield, CliError> {
        let (document, id, mut all) = (applier.document, applier.document.id(), Yield::default());
        for (index, source) in applier.sources().iter().enumerate() {
            let Some(folder) = self.folder(source) else {
                let line = exclusions::line_of_applier(&id);
                all.is_incomplete |= source.may_hold_objects;
                if source.may_hold_objects && !self.builds.exclusions.cover(&line) {
                    all.remote = Some(line);
                }
                continue;
            };
            if applier.tool == Tool::Argo {
                match source_overrides(&folder, &id.name) {
                    Ok(found) => all.overrides.extend(found),
                    Err(error) => self.walk.fail(error)?,
                }
            }
            let listing = self.listing(source, &folder)?;
            all.has_files |= listing.paths().next().is_some();
            self.covered.extend(listing.paths().cloned());
            let real = folder.canonicalize().unwrap_or_else(|_| folder.clone());
            let job = match self.job(source, &listing, &real)? {
                Some(job) => Some(job),
                None => self.read_plain(source, listing.files, &real, &mut all.tree)?,
            };
            let Some(mut job) = job else { continue };
            if !all.overrides.is_empty() {
                job.inputs.forbid("an .argocd-source.yaml file overrides its options");
            }
            self.covered.extend(job.inputs.sources.iter().cloned());
            let target = Target::Source(id.clone(), index);
            let line = exclusions::line_of_path(self.top(&real), &real);
            let outcome = self.builds.run(&target, &document.at, job, line);
            all.is_incomplete |= outcome.failure.is_some();
            all.unbuilt.extend(outcome.unbuilt);
            let Some(built) = outcome.built else { continue };
            all.tree.append(self.built(&target, &built, [&folder, &real])?);
            if applier.tool == Tool::Helm {
                all.tree.releases.insert(id.clone(), Release::of(&document.value, built.chart.clone()));
            }
        }
        for object in all.tree.all_mut() {
            object.add_metadata(&applier.spec()["commonMetadata"]);
            if let Some(namespace) = applier.release_namespace() {
                object.set_default_namespace(namespace);
            }
        }
        Ok(all)
    }

    /// Adds the objects of a plain folder to `tree`, and returns the job for its Jsonnet files.
    fn read_plain(
        &mut self,
        source: &Source<'_>,
        files: Vec<File>,
        folder: &Path,
        tree: &mut Tree,
    ) -> Result<Option<Job>, CliError> {
        let (jsonnet, files): (Vec<File>, Vec<File>) = files.into_iter().partition(File::is_jsonnet);
        let namespace = source.applier.spec()["targetNamespace"].as_str().filter(|name| !name.is_empty());
        for file in files {
            let mut part = self.walk.load(&file)?;
            if let Some(namespace) = namespace {
                part.all_mut().for_each(|object| object.move_to(namespace));
            }
            tree.append(part);
            walk::check_size(self.applied.documents.len() + tree.documents.len() + tree.related.len())?;
        }
        if jsonnet.is_empty() {
            return Ok(None);
        }
        let (root, options) = (self.repository(folder), &source.entry["directory"]["jsonnet"]);
        let files = jsonnet.into_iter().map(|file| file.path).collect();
        let inputs = build::jsonnet::inputs([&root, self.top(folder), folder], files, options);
        Ok(Some(Job::impossible(inputs, "the plan does not evaluate Jsonnet")))
    }

    /// `None` if the source needs no program.
    fn job(
        &mut self,
        source: &Source<'_>,
        listing: &Listing,
        folder: &Path,
    ) -> Result<Option<Job>, CliError> {
        let (document, spec, root) =
            (source.applier.document, source.applier.spec(), self.repository(folder));
        let is_kustomization = build::kustomize::file_in(folder).is_some();
        let helm = &source.entry["helm"];
        let is_set = |field: &&str| {
            let value = &spec[*field];
            !items(value).is_empty() || value.as_str().is_some_and(|text| !text.is_empty())
        };
        let job = match source.applier.tool {
            Tool::Helm => self.job_of_release(document, &root, folder),
            Tool::Argo if source.entry.get("plugin").is_some() => {
                Job::impossible(Inputs::of_plugin(&root, folder), "it needs a plugin of Argo CD")
            }
            Tool::Argo if walk::is_chart(folder) && (!is_kustomization || !helm.is_null()) => {
                Chart::read(&root, folder).job_of_argo(&document.value, helm, self.top(folder))
            }
            Tool::Argo if is_kustomization => {
                let options = &source.entry["kustomize"];
                let mut job = build::kustomize::job(&root, folder, options, &[]);
                job.inputs.allow_only(KUSTOMIZE_OPTIONS, options, "kustomize");
                job
            }
            Tool::Flux if !listing.units.is_empty() || FOR_KUSTOMIZE.iter().any(is_set) => {
                build::kustomize::job(&root, folder, spec, &self.resources(listing)?)
            }
            Tool::Flux | Tool::Argo => return Ok(None),
        };
        Ok(Some(job))
    }

    fn job_of_release(&mut self, release: &Document, root: &Path, path: &Path) -> Job {
        let spec = &release.value["spec"];
        let of_chart = spec["chart"]["spec"].clone();
        let chart = Chart::read(root, path).packaged(&of_chart, self.top(path));
        self.covered.extend(chart.sources().cloned());
        let chart = self.builds.chart(release, Package { spec: of_chart, chart });
        let id = release.id();
        let source_of =
            |reference| self.find(reference, &id).map_or(Value::Null, |found| found.value.clone());
        let sources: Vec<Value> = items(&spec["valuesFrom"]).iter().map(source_of).collect();
        chart.job_of_flux(&release.value, &sources)
    }

    /// What Flux lists in the kustomization that it generates: files, and folders with a kustomization of their own.
    fn resources(&mut self, listing: &Listing) -> Result<Vec<PathBuf>, CliError> {
        // Flux leaves the configuration of these tools out of its artifacts.
        const LEFT_OUT: &str =
            ".sops.yaml .flux.yaml .gitlab-ci.yml .travis.yml .drone.yml .goreleaser.yml .appveyor.yml";
        let mut resources = Vec::new();
        for file in &listing.files {
            if !LEFT_OUT.split(' ').any(|name| file.path.ends_with(name))
                && !self.walk.is_ignored(&file.real)?
            {
                resources.push(file.real.clone());
            }
        }
        for unit in &listing.units {
            if !self.walk.is_ignored(&unit.marker)? {
                resources.push(unit.real.clone());
            }
        }
        resources.sort();
        Ok(resources)
    }
}
