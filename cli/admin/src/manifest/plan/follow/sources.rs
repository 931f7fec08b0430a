//! Reads one source of an object of Flux or Argo CD: with its program if it needs one, and otherwise with the fallback reader.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use serde_json::{Value, json};
use tidemill_cli_common::error::CliError;

use super::Follower;
use crate::manifest::{
    plan::{
        appliers::{Applier, Source, Tool},
        build::{self, Inputs, Job, helm::Chart},
        builds::{Outcome, Target},
        edits::Edits,
        kustomize,
        tree::{Document, Tree, items},
        walk::{self, File},
    },
    read,
};

/// The `kustomize` options of Argo CD that a build evaluates, or that do not change Tidemill's objects.
const KUSTOMIZE_OPTIONS: [&str; 15] = [
    "commonAnnotations",
    "commonLabels",
    "components",
    "forceCommonAnnotations",
    "forceCommonLabels",
    "ignoreMissingComponents",
    "images",
    "labelIncludeTemplates",
    "labelWithoutSelector",
    "namePrefix",
    "nameSuffix",
    "namespace",
    "patches",
    "replicas",
    "version",
];

/// What the sources of an applier yield.
#[derive(Default)]
pub(super) struct Yield {
    pub(super) tree: Tree,
    /// What decides the objects that need a build and did not get one.
    pub(super) unbuilt: Vec<Value>,
    /// Whether those objects have variables.
    pub(super) has_unbuilt_variables: bool,
    /// Whether a source is in no local folder.
    pub(super) is_remote: bool,
    /// Whether a program has rejected a source.
    pub(super) is_rejected: bool,
    /// Whether the sources have any file to apply.
    pub(super) has_files: bool,
    /// The options in `.argocd-source.yaml` files.
    pub(super) overrides: Vec<Value>,
    /// The inputs of Jsonnet files that may have Tidemill's objects.
    pub(super) jsonnet: Vec<Value>,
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

impl Follower<'_, '_> {
    pub(super) fn read_sources(
        &mut self,
        document: &Document,
        applier: Applier<'_>,
    ) -> Result<Yield, CliError> {
        let mut all = Yield::default();
        for (index, source) in applier.sources().iter().enumerate() {
            let Some(folder) = self.folder(applier, source) else {
                all.is_remote |= source.may_hold_objects;
                continue;
            };
            if applier.tool == Tool::Argo {
                match source_overrides(&folder, &document.id().name) {
                    Ok(found) => all.overrides.extend(found),
                    Err(error) => self.walk.fail(error)?,
                }
            }
            let (jsonnet, files): (Vec<File>, Vec<File>) =
                self.files(source, &folder)?.into_iter().partition(File::is_jsonnet);
            all.has_files |= !(files.is_empty() && jsonnet.is_empty());
            self.covered.extend(files.iter().map(|file| file.real.clone()));
            let real = folder.canonicalize().unwrap_or_else(|_| folder.clone());
            let root = self.repository(&folder);
            if applier.tool == Tool::Argo && jsonnet.iter().any(|file| file.scope.unit.is_none()) {
                let options = &source.entry["directory"]["jsonnet"];
                let files = jsonnet.into_iter().map(|file| file.path).collect();
                let inputs = build::jsonnet::inputs([&root, self.top(&real), &real], files, options);
                if inputs.mentions(tidemill_crd::GROUP) || inputs.are_relevant() {
                    all.jsonnet.push(json!([inputs.unevaluated(), options, applier.spec()["destination"]]));
                }
            }
            let mut unevaluated = None;
            if source.entry.get("plugin").is_some() {
                unevaluated = Unevaluated::of(&Inputs::of_plugin(&root, &real));
            } else if let Some(mut job) = self.job(document, source, &files, [&root, &real])? {
                if !all.overrides.is_empty() {
                    job.inputs.forbid("an .argocd-source.yaml file overrides its options");
                }
                if job.inputs.are_relevant() {
                    let target = Target::Source(document.id(), index);
                    self.covered.extend(job.inputs.paths().cloned());
                    unevaluated = Unevaluated::of(&job.inputs);
                    match self.builds.run(&target, &document.at, job, true) {
                        Outcome::Built(built) => {
                            let mut tree = Tree::default();
                            self.built(&target, built, [&folder, &real])?
                                .into_values()
                                .for_each(|part| tree.append(part));
                            let common =
                                Edits::of(&json!({"commonMetadata": applier.spec()["commonMetadata"]}));
                            common.edit_all(&mut tree);
                            if let Some(namespace) = applier.release_namespace() {
                                tree.all_mut().for_each(|object| object.set_default_namespace(namespace));
                            }
                            all.tree.append(tree);
                            continue;
                        }
                        Outcome::Rejected => {
                            all.is_rejected = true;
                            continue;
                        }
                        Outcome::Fallback => {}
                    }
                }
            }
            let needs_build = source.needs_build || files.iter().any(|file| file.scope.unbuilt.is_some());
            if needs_build && let Some(Unevaluated { content, has_variables }) = unevaluated {
                all.has_unbuilt_variables |= has_variables;
                all.unbuilt.extend((content != json!([])).then_some(content));
            }
            self.read_without_program(document, source, files, &mut all)?;
        }
        Ok(all)
    }

    fn read_without_program(
        &mut self,
        document: &Document,
        source: &Source<'_>,
        files: Vec<File>,
        all: &mut Yield,
    ) -> Result<(), CliError> {
        for file in files {
            let mut part = self.walk.load(&file)?;
            if !part.is_empty() && (source.needs_build || file.scope.unbuilt.is_some()) {
                let recipe: Vec<&Value> = file.scope.recipe.iter().map(|recipe| &**recipe).collect();
                let objects: Vec<&Value> = part.documents.iter().map(|object| &object.value).collect();
                let template =
                    if part.unreadable.is_empty() { None } else { Some(read::content(&file.path)?.1) };
                all.unbuilt.push(json!([recipe, objects, template]));
                continue;
            }
            if let Err(why) = source.edits.apply(&mut part, true) {
                self.walk.fail(CliError::usage(&document.at, why))?;
            }
            all.tree.append(part);
            walk::check_size(
                self.applied.documents.len() + all.tree.documents.len() + all.tree.related.len(),
            )?;
        }
        Ok(())
    }

    /// `None` if the source needs no program.
    fn job(
        &mut self,
        document: &Document,
        source: &Source<'_>,
        files: &[File],
        [root, folder]: [&Path; 2],
    ) -> Result<Option<Job>, CliError> {
        let spec = &document.value["spec"];
        let (is_chart, is_kustomization) = (walk::is_chart(folder), kustomize::file_in(folder).is_some());
        let is_edited = source.needs_build
            || source.edits.need_build()
            || files.iter().any(|file| file.scope.unbuilt.is_some());
        let job = match source.tool {
            Tool::Helm if is_chart => {
                let id = document.id();
                let source_of =
                    |reference| self.find(reference, &id).map_or(Value::Null, |found| found.value.clone());
                let sources: Vec<Value> = items(&spec["valuesFrom"]).iter().map(source_of).collect();
                Chart::read(root, folder).job_of_flux(&document.value, &sources, self.top(folder))
            }
            Tool::Argo if is_chart && (!is_kustomization || source.entry.get("helm").is_some()) => {
                Chart::read(root, folder).job_of_argo(
                    &document.value,
                    &source.entry["helm"],
                    self.top(folder),
                )
            }
            Tool::Argo if is_kustomization && is_edited => {
                let options = &source.entry["kustomize"];
                let mut job = build::kustomize::job(root, folder, options, &[]);
                let mut fields = options.as_object().into_iter().flatten().map(|(field, _)| field.as_str());
                if let Some(field) = fields.find(|field| !KUSTOMIZE_OPTIONS.contains(field)) {
                    job.inputs.forbid(format!("the plan does not know the kustomize option {field:?}"));
                }
                job
            }
            Tool::Flux if is_edited => {
                let resources = self.resources(files)?;
                let mut job = build::kustomize::job(root, folder, spec, &resources);
                if !is_kustomization && resources.iter().any(|path| walk::is_chart(path)) {
                    job.inputs.forbid("its folder has a Helm chart, which kustomize cannot read");
                }
                job
            }
            Tool::Flux | Tool::Helm | Tool::Argo => return Ok(None),
        };
        Ok(Some(job))
    }

    /// What Flux lists in the kustomization that it generates: files, and folders with a kustomization of their own.
    fn resources(&mut self, files: &[File]) -> Result<Vec<PathBuf>, CliError> {
        // Flux leaves the configuration of these tools out of its artifacts.
        const LEFT_OUT: [&str; 7] = [
            ".sops.yaml",
            ".flux.yaml",
            ".gitlab-ci.yml",
            ".travis.yml",
            ".drone.yml",
            ".goreleaser.yml",
            ".appveyor.yml",
        ];
        let mut resources = BTreeSet::new();
        for file in files {
            if !LEFT_OUT.iter().any(|name| file.path.ends_with(name)) && !self.walk.is_ignored(&file.real)? {
                resources.insert(file.scope.unit.as_ref().map_or(&file.real, |unit| &unit.real).clone());
            }
        }
        Ok(resources.into_iter().collect())
    }
}

/// What the fallback reader compares of a build, beyond what it reads itself.
struct Unevaluated {
    content: Value,
    has_variables: bool,
}

impl Unevaluated {
    /// `None` if the inputs have no Tidemill objects.
    fn of(inputs: &Inputs) -> Option<Self> {
        inputs
            .mention_our_api()
            .then(|| Self { content: inputs.unevaluated(), has_variables: inputs.mentions("${") })
    }
}
