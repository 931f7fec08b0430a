//! Lists the inputs of a local Helm chart, with the values of its HelmRelease or Application.

use std::path::{Path, PathBuf};

use serde_json::Value;
use tidemill_cli_admin::manifest::documents;
use tidemill_crd::{GROUP, VERSION};
use tidemill_types::text::{Utf16Stream, decode};

use super::{Built, Failure, Inputs, Job, program::Program};
use crate::{paths, releases::Release, tree::items};

/// Charts within charts.
const MAX_DEPTH: usize = 8;
/// The kinds for which a chart may ask in `.Capabilities`.
const KINDS: [&str; 7] = ["Cluster", "ConsumerGroup", "Exchange", "Mirror", "Schema", "Topic", "User"];
/// The Helm options of Argo CD that are evaluated, or that do not change Tidemill's objects.
const ARGO_OPTIONS: &str = "apiVersions ignoreMissingValueFiles kubeVersion namespace parameters \
    passCredentials releaseName skipCrds skipSchemaValidation skipTests valueFiles values valuesObject \
    version";

/// A chart, and the flags so far.
#[derive(Clone)]
pub(crate) struct Chart {
    inputs: Inputs,
    /// Its folder, or its archive.
    path: PathBuf,
    flags: Vec<String>,
}

impl Chart {
    pub(crate) fn read(root: &Path, path: &Path) -> Self {
        let folder = if path.is_file() { path.parent().unwrap_or(root) } else { path };
        let mut chart = Self { inputs: Inputs::new(root, folder), path: path.to_owned(), flags: Vec::new() };
        chart.add(path, path, 0);
        // A schema can refer to URLs, which Helm fetches. Only recent versions have the flag that archives need.
        chart.inputs.files.retain(|path, _| !path.ends_with("values.schema.json"));
        if chart.inputs.files.keys().any(|path| is_archive(path)) {
            chart.flags.push("--skip-schema-validation".to_owned());
        }
        // Without a cluster, these functions return nothing, so the output would not be the real one.
        let call = chart.inputs.texts().find_map(|(file, text)| {
            let function = ["lookup", "getHostByName"].into_iter().find(|name| calls(&text, name))?;
            Some(format!("{} calls `{function}`", chart.inputs.shown(file)))
        });
        if let Some(call) = call {
            chart.inputs.forbid(call);
        }
        chart
    }

    pub(crate) fn sources(&self) -> impl Iterator<Item = &PathBuf> {
        self.inputs.sources.iter()
    }

    /// The `Chart.yaml` at `place`. Helm says what is wrong with one that cannot be parsed.
    fn description(&self, place: &Path) -> Value {
        let text = self.inputs.files.get(&place.join("Chart.yaml")).and_then(|content| decode(content).ok());
        text.and_then(|text| serde_saphyr::from_str::<Value>(&text).ok()).unwrap_or_default()
    }

    /// Whether the files differ, but not the name or the version.
    pub(crate) fn differs_within_version(&self, other: &Self) -> bool {
        let [own, others] = [self, other].map(|chart| chart.description(&chart.path));
        own["name"] == others["name"]
            && own["version"] == others["version"]
            && self.inputs.layout() != other.inputs.layout()
    }

    /// Adds the chart in `folder` as `place`, with its dependencies.
    fn add(&mut self, folder: &Path, place: &Path, depth: usize) {
        self.inputs.add_all(folder, place);
        for dependency in items(&self.description(place)["dependencies"]) {
            let name = dependency["name"].as_str().unwrap_or_default();
            let charts = place.join("charts");
            let is_included =
                self.inputs.files.keys().filter_map(|path| path.strip_prefix(&charts).ok()).any(|path| {
                    path.starts_with(name) || (is_archive(path) && path.to_string_lossy().starts_with(name))
                });
            if is_included {
                continue;
            }
            let local = dependency["repository"].as_str().and_then(|url| url.strip_prefix("file://"));
            match local.and_then(|path| self.inputs.resolve(&folder.join(path))) {
                Some(real) if depth < MAX_DEPTH && !name.contains(['/', '.']) => {
                    self.add(&real, &charts.join(name), depth + 1);
                }
                _ => self.inputs.forbid(format!("the dependency {name:?} needs a download")),
            }
        }
    }

    /// As `helm template` builds it without values.
    pub(crate) fn job(mut self, release: &str, namespace: &str) -> Job {
        self.flags.extend([format!("--namespace={namespace}"), format!("--api-versions={GROUP}/{VERSION}")]);
        self.flags.extend(KINDS.map(|kind| format!("--api-versions={GROUP}/{VERSION}/{kind}")));
        let chart = paths::reference(&self.inputs.folder, &self.path);
        self.flags.extend(["--skip-tests", "--", release, chart.as_str()].map(str::to_owned));
        Job { program: Program::Helm, arguments: self.flags, inputs: self.inputs }
    }

    /// As Flux packages it for the spec of a HelmChart. The paths of values files start at `top`.
    pub(crate) fn packaged(mut self, chart: &Value, top: &Path) -> Self {
        let files: Vec<&str> = items(&chart["valuesFiles"]).iter().filter_map(Value::as_str).collect();
        if !files.is_empty() {
            // These files replace the chart's own values, and may include them.
            let own = self.inputs.folder.join("values.yaml");
            self.inputs.put(own, b"{}");
            if self.path != self.inputs.folder {
                self.inputs.forbid("the plan cannot replace the values of a packed chart");
            }
        }
        let is_optional = chart["ignoreMissingValuesFiles"] == true;
        for file in files {
            self.values_file(&top.join(file.trim_start_matches('/')), is_optional);
        }
        self
    }

    /// As Flux builds it for a HelmRelease. `sources` has the object for each entry of `valuesFrom`, or null.
    pub(crate) fn job_of_flux(mut self, release: &Value, sources: &[Value]) -> Job {
        let spec = &release["spec"];
        for (reference, source) in items(&spec["valuesFrom"]).iter().zip(sources) {
            match source["data"][reference["valuesKey"].as_str().unwrap_or("values.yaml")].as_str() {
                Some(text) if reference["kind"] == "ConfigMap" && reference["targetPath"].is_null() => {
                    self.values(text);
                }
                _ => self.inputs.forbid(format!("the values from {reference} cannot be evaluated")),
            }
        }
        if !spec["values"].is_null() {
            self.values(&spec["values"].to_string());
        }
        if !items(&spec["postRenderers"]).is_empty() {
            self.inputs.forbid("it has post-renderers");
        }
        let Release { name, namespace, .. } = Release::of(release, None);
        // Flux shortens a longer default with a hash.
        if spec["releaseName"].is_null() && name.len() > 53 {
            self.inputs.forbid("its release name is longer than 53 characters");
        }
        self.job(&name, &namespace)
    }

    /// As Argo CD builds it for an Application, whose source has the Helm `options`.
    pub(crate) fn job_of_argo(mut self, application: &Value, options: &Value, top: &Path) -> Job {
        self.inputs.allow_only(ARGO_OPTIONS, options, "Helm");
        for file in items(&options["valueFiles"]).iter().filter_map(Value::as_str) {
            // `$NAME/` stands for the root of another source, which is usually the same repository.
            let (path, is_elsewhere) = match file.split_once('/') {
                Some((start, rest)) if start.is_empty() || start.starts_with('$') => {
                    (top.join(rest), !start.is_empty())
                }
                _ => (self.inputs.folder.join(file), file.contains("://")),
            };
            if (is_elsewhere && !path.exists()) || file.contains(['*', '?', '[']) {
                self.inputs.forbid(format!("the values in {file} are not a file of this repository"));
            }
            self.values_file(&path, options["ignoreMissingValueFiles"] == true);
        }
        match (&options["valuesObject"], options["values"].as_str()) {
            (Value::Null, Some(text)) => self.values(text),
            (Value::Null, None) => {}
            (object, _) => self.values(&object.to_string()),
        }
        for parameter in items(&options["parameters"]) {
            let [name, value] = ["name", "value"].map(|field| parameter[field].as_str().unwrap_or_default());
            if value.contains("ARGOCD_") {
                self.inputs.forbid(format!("the parameter {name:?} needs the environment of Argo CD"));
            }
            let is_list = value.starts_with('{') && value.ends_with('}');
            let value =
                if is_list { value.to_owned() } else { value.replace("\\,", ",").replace(',', "\\,") };
            let flag = if parameter["forceString"] == true { "set-string" } else { "set" };
            self.flags.push(format!("--{flag}={name}={value}"));
        }
        self.flags.extend(options["kubeVersion"].as_str().map(|version| format!("--kube-version={version}")));
        let versions = items(&options["apiVersions"]).iter().filter_map(Value::as_str);
        self.flags.extend(versions.map(|version| format!("--api-versions={version}")));
        if options["skipCrds"] != true {
            self.flags.push("--include-crds".to_owned());
        }
        let release = options["releaseName"].as_str().or_else(|| application["metadata"]["name"].as_str());
        let namespace = options["namespace"]
            .as_str()
            .or_else(|| application["spec"]["destination"]["namespace"].as_str());
        self.job(release.unwrap_or_default(), namespace.unwrap_or("default"))
    }

    fn values_file(&mut self, path: &Path, is_optional: bool) {
        let Some(real) = self.inputs.resolve(path) else {
            if !is_optional {
                self.pass(&paths::normalise(path));
            }
            return;
        };
        // The chart's own values may have been replaced in the copy.
        let place = if real == self.inputs.folder.join("values.yaml") {
            let place = self.inputs.generate(b"");
            self.inputs.files.remove(&place);
            place
        } else {
            real.clone()
        };
        self.inputs.add_file(&real, &place);
        self.pass(&place);
    }

    fn values(&mut self, text: &str) {
        let place = self.inputs.generate(text.as_bytes());
        self.pass(&place);
    }

    fn pass(&mut self, place: &Path) {
        let reference = paths::reference(&self.inputs.folder, place);
        // Helm would split the flag into several files or URLs.
        if reference.contains([',', '"', '\n']) {
            self.inputs.forbid(format!("the name of {reference:?} has a comma, a quote or a line break"));
        }
        self.flags.push(format!("--values={reference}"));
    }
}

fn is_archive(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "tgz")
}

/// Whether an action of a template has this word.
fn calls(template: &str, name: &str) -> bool {
    let actions = template.split("{{").skip(1).map(|rest| rest.split("}}").next().unwrap_or(rest));
    let mut words =
        actions.flat_map(|action| action.split(|c: char| !c.is_alphanumeric() && !"._$".contains(c)));
    words.any(|word| word == name)
}

/// Adds a template in UTF-16 to the causes of a failure. Helm does not decode it, and reports only what follows from that.
pub(super) fn explain(mut failure: Failure, inputs: &Inputs) -> Failure {
    let is_template = |path: &Path| {
        let inner = paths::relative(&inputs.folder, path);
        inner.iter().any(|name| name == "templates") && !inner.ends_with("NOTES.txt")
    };
    let found = inputs
        .files
        .iter()
        .find(|(path, content)| is_template(path) && Utf16Stream::starting_with(content).is_some());
    if let Some((path, _)) = found {
        let (Failure::Rejected(why) | Failure::Impossible(why)) = &mut failure;
        *why = format!("{} is UTF-16, which Helm cannot read; save it as UTF-8; {why}", inputs.shown(path));
    }
    failure
}

/// The objects in Helm's output, in which a comment names each template after its chart.
pub(super) fn objects(text: &str) -> Result<Built, String> {
    let mut built = Built::default();
    for part in format!("\n{text}").split("\n---\n# Source: ").skip(1) {
        let (source, manifests) = part.split_once('\n').unwrap_or((part, ""));
        let (chart, file) = source.split_once('/').unwrap_or((source, ""));
        built.chart = Some(chart.to_owned());
        for (_, object) in documents::split_like_kubectl(source, &format!("{manifests}\n")) {
            built.objects.push((PathBuf::from(file), object.map_err(|why| format!("{source}: {why}"))?));
        }
    }
    Ok(built)
}
