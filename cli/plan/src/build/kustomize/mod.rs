//! Lists the inputs of a kustomization, and edits its copy as Flux and Argo CD do.
//!
//! kustomize gets each kustomization as the plan has understood it, with every reference rewritten to a file of the copy.
//! Its own parser ignores the case of fields, so an unknown field at any level with references prevents the build.

mod builtins;

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use serde_json::{Map, Value, json};
use tidemill_cli_admin::manifest::{documents, folders::KUSTOMIZATIONS};
use tidemill_types::text::decode;

use super::{Built, Inputs, Job, program::Program};
use crate::{
    paths,
    tree::{items, lists, mentions_our_api, merge_into, strings},
};

const ORIGIN: &str = "config.kubernetes.io/origin";
/// Kustomizations within kustomizations.
const MAX_DEPTH: usize = 64;
/// The fields that refer to no file.
const SELF_CONTAINED: &str = "apiVersion buildMetadata commonAnnotations commonLabels generatorOptions \
    imageTags images kind labels metadata namePrefix nameSuffix namespace replicas sortOptions vars";
/// The fields of patches, replacements and generators that refer to no file.
const OF_ENTRIES: &str =
    "behavior literals name namespace options patch source sourceValue target targets type version";

/// The kustomization file of a folder.
pub(crate) fn file_in(folder: &Path) -> Option<PathBuf> {
    KUSTOMIZATIONS.iter().map(|name| folder.join(name)).find(|path| path.is_file())
}

/// The folder of `path`, if that is a kustomization file.
pub(crate) fn folder_of(path: &Path) -> Option<PathBuf> {
    let is_kustomization = KUSTOMIZATIONS.iter().any(|name| path.ends_with(name)) && path.is_file();
    let folder = path.parent().filter(|_| is_kustomization)?;
    Some(if folder.as_os_str().is_empty() { PathBuf::from(".") } else { folder.to_owned() })
}

fn is_remote(resource: &str) -> bool {
    resource.contains("://") || ["git@", "github.com/"].iter().any(|start| resource.starts_with(start))
}

/// `options` is the spec of a Flux Kustomization, or the `kustomize` options of Argo CD. `resources` are those of the
/// kustomization that Flux generates if the folder has none.
pub(crate) fn job(root: &Path, folder: &Path, options: &Value, resources: &[PathBuf]) -> Job {
    let mut lister = Lister { inputs: Inputs::new(root, folder), visited: BTreeSet::new(), depth: 0 };
    let (file, mut fields) = lister.read(folder).unwrap_or_else(|| {
        let listed: Value = resources.iter().map(|path| paths::reference(folder, path)).collect();
        (folder.join(KUSTOMIZATIONS[0]), Map::from_iter([("resources".to_owned(), listed)]))
    });
    edit(&mut fields, folder, options);
    lister.add(folder, file, fields);
    // Flux allows files outside a kustomization's folder, and the copy has nothing else to read.
    let arguments = [".", "--load-restrictor=LoadRestrictionsNone"].map(str::to_owned).to_vec();
    Job { program: Program::Kustomize, arguments, inputs: lister.inputs }
}

/// Both tools replace the namespace and the affixes, and append to the lists. An overlay around the folder would apply both.
fn edit(fields: &mut Map<String, Value>, folder: &Path, options: &Value) {
    for (option, field) in [
        ("targetNamespace", "namespace"),
        ("namespace", "namespace"),
        ("namePrefix", "namePrefix"),
        ("nameSuffix", "nameSuffix"),
    ] {
        if let Some(text) = options[option].as_str().filter(|text| !text.is_empty()) {
            fields.insert(field.to_owned(), text.into());
        }
    }
    let is_wanted = |component: &&Value| {
        options["ignoreMissingComponents"] != true
            || component.as_str().is_none_or(|path| folder.join(path).exists())
    };
    let components: Vec<Value> = items(&options["components"]).iter().filter(is_wanted).cloned().collect();
    for (field, added) in [("patches", items(&options["patches"])), ("components", &components[..])] {
        if !added.is_empty() {
            let own = fields.remove(field).unwrap_or_default();
            fields.insert(field.to_owned(), [items(&own), added].concat().into());
        }
    }
    for field in ["commonLabels", "commonAnnotations"] {
        merge_into(fields, field, &options[field]);
    }
    fields.insert("buildMetadata".to_owned(), json!(["originAnnotations"]));
}

struct Lister {
    inputs: Inputs,
    visited: BTreeSet<PathBuf>,
    depth: usize,
}

impl Lister {
    /// The file and the fields of a folder's kustomization.
    fn read(&mut self, folder: &Path) -> Option<(PathBuf, Map<String, Value>)> {
        self.visited.insert(folder.to_owned());
        let file = file_in(folder)?;
        let fields = match self.documents(&file)?.into_iter().next() {
            Some(Value::Object(fields)) => fields,
            _ => Map::new(),
        };
        Some((file, fields))
    }

    /// Adds a file that the plan has to understand, and returns its objects.
    fn documents(&mut self, file: &Path) -> Option<Vec<Value>> {
        let content = self.inputs.resolve(file).and_then(|real| self.inputs.add_file(&real, file))?;
        Some(self.parse(&self.inputs.shown(file), &content))
    }

    fn parse(&mut self, name: &str, content: &[u8]) -> Vec<Value> {
        let parsed = decode(content).map_err(|error| format!("{name}: {error}")).and_then(|text| {
            let found = documents::split(name, &text).into_iter();
            found
                .map(|(at, object)| object.map_err(|why| format!("{at}: {why}")))
                .collect::<Result<Vec<Value>, String>>()
        });
        parsed.unwrap_or_else(|why| {
            self.inputs.mistake.get_or_insert(why);
            // The original is replaced in the copy, and must still be compared.
            self.inputs.generate(content);
            Vec::new()
        })
    }

    fn add(&mut self, folder: &Path, file: PathBuf, mut fields: Map<String, Value>) {
        let at = self.inputs.shown(&file);
        for (field, value) in &mut fields {
            if value.is_null() || value.as_array().is_some_and(Vec::is_empty) {
                continue;
            }
            match field.as_str() {
                "resources" | "bases" | "components" | "crds" | "configurations" => {
                    each(value).for_each(|entry| self.refer(folder, entry));
                }
                "generators" | "transformers" | "validators" => self.builtins(folder, value, &at),
                "patchesStrategicMerge" => each(value).for_each(|entry| self.partial_object(folder, entry)),
                "patches" | "patchesJson6902" | "replacements" | "openapi" | "configMapGenerator"
                | "secretGenerator" => {
                    each(value).for_each(|entry| self.entry(folder, entry, &at, false));
                }
                known if lists(SELF_CONTAINED, known) => {}
                "helmCharts" if items(value).iter().all(|chart| self.is_published(folder, chart)) => {
                    *value = json!([]);
                }
                "helmCharts" | "helmGlobals" | "helmChartInflationGenerator" => {
                    self.give_up(folder, value, format!("{at} has the field {field:?}, which can download"));
                }
                other => {
                    let why = format!("{at} has the unknown field {other:?}");
                    self.inputs.mistake.get_or_insert_with(|| why.clone());
                    self.give_up(folder, value, why);
                }
            }
        }
        self.inputs.put(file, Value::from(fields).to_string().as_bytes());
    }

    /// Adds the file or the kustomization that `entry` names, and makes `entry` refer to its copy.
    fn refer(&mut self, folder: &Path, entry: &mut Value) {
        let Some(name) = entry.as_str() else {
            return self.inputs.forbid(format!("a kustomization has {entry} in place of a path"));
        };
        if is_remote(name) {
            return self.inputs.forbid(format!("the remote resource {name} needs the network"));
        }
        let path = folder.join(name);
        let real = self.inputs.resolve(&path);
        match &real {
            Some(real) if real.is_dir() => self.enter(real),
            Some(real) => drop(self.inputs.add_file(real, real)),
            // kustomize says what is missing.
            None => {}
        }
        *entry = paths::reference(folder, &real.unwrap_or_else(|| paths::normalise(&path))).into();
    }

    fn enter(&mut self, folder: &Path) {
        if self.depth >= MAX_DEPTH {
            return self
                .inputs
                .leave_out(format!("its kustomizations are nested more than {MAX_DEPTH} deep"));
        }
        if !self.visited.contains(folder)
            && let Some((file, fields)) = self.read(folder)
        {
            self.depth += 1;
            self.add(folder, file, fields);
            self.depth -= 1;
        }
    }

    /// Whether a chart comes from a registry and gets no Tidemill objects as values, so that it is taken to have none.
    fn is_published(&mut self, folder: &Path, chart: &Value) -> bool {
        let files = items(&chart["additionalValuesFiles"]).iter().chain([&chart["valuesFile"]]);
        // kustomize prefers a copy in this folder.
        chart["repo"].is_string()
            && !folder.join("charts").exists()
            && !mentions_our_api(&chart.to_string())
            && files.filter_map(Value::as_str).all(|name| {
                let real = self.inputs.resolve(&folder.join(name));
                let content = real.and_then(|real| self.inputs.add_file(&real, &real));
                content.is_some_and(|content| decode(&content).is_ok_and(|text| !mentions_our_api(&text)))
            })
    }

    /// kustomize takes such a patch for a path if it cannot parse it, so an inline one gets a file.
    fn partial_object(&mut self, folder: &Path, entry: &mut Value) {
        match entry.as_str() {
            Some(inline) if inline.contains('\n') || inline.starts_with('{') => {
                *entry = paths::reference(folder, &self.inputs.generate(inline.as_bytes())).into();
            }
            _ => self.refer(folder, entry),
        }
    }

    /// Adds the files of a patch, a replacement, a generator or the configuration of a built-in transformer.
    fn entry(&mut self, folder: &Path, entry: &mut Value, at: &str, is_builtin: bool) {
        for (field, value) in entry.as_object_mut().into_iter().flatten() {
            match field.to_ascii_lowercase().as_str() {
                _ if *value == "" => {}
                "path" | "targetfilepath" | "env" | "envs" => {
                    each(value).for_each(|it| self.refer(folder, it));
                }
                "paths" => each(value).for_each(|it| self.partial_object(folder, it)),
                "files" => each(value).for_each(|it| self.keyed_file(folder, it)),
                "replacements" => each(value).for_each(|it| self.entry(folder, it, at, false)),
                _ if lists(OF_ENTRIES, field) || (is_builtin && field.is_ascii()) => {}
                _ => {
                    self.inputs.forbid(format!("{at} has the field {field:?}, which the plan does not know"));
                }
            }
        }
    }

    fn keyed_file(&mut self, folder: &Path, entry: &mut Value) {
        let Some(text) = entry.as_str() else { return self.refer(folder, entry) };
        // An entry is `KEY=PATH`, or a path whose last name is the key.
        let (key, path) = text.split_once('=').unwrap_or((text.rsplit('/').next().unwrap_or(text), text));
        let mut path = Value::from(path);
        self.refer(folder, &mut path);
        *entry = format!("{key}={}", path.as_str().unwrap_or_default()).into();
    }

    /// Forbids the build, and adds whatever a text in `value` names. These files are only compared.
    fn give_up(&mut self, folder: &Path, value: &mut Value, why: String) {
        self.inputs.forbid(why);
        self.inputs.add_all(folder, folder);
        for text in strings(value) {
            let name = text.as_str().filter(|name| !name.is_empty() && !name.starts_with('/'));
            if let Some(real) = name.and_then(|name| self.inputs.resolve(&folder.join(name))) {
                self.inputs.add_all(&real, &real);
            }
        }
    }
}

/// The items of a list, or a single value.
fn each(value: &mut Value) -> impl Iterator<Item = &mut Value> {
    let all = match value {
        Value::Array(list) => list.as_mut_slice(),
        single => std::slice::from_mut(single),
    };
    all.iter_mut().filter(|value| !value.is_null())
}

/// The objects in kustomize's output, without the annotation that names their files.
pub(super) fn objects(text: &str) -> Result<Built, String> {
    let mut built = Built::default();
    for (_, object) in documents::split("", text) {
        let mut object = object?;
        let mut origin = Value::Null;
        if let Some(metadata) = object.get_mut("metadata").and_then(Value::as_object_mut)
            && let Some(annotations) = metadata.get_mut("annotations").and_then(Value::as_object_mut)
        {
            if let Some(Value::String(text)) = annotations.remove(ORIGIN) {
                origin = serde_saphyr::from_str(&text).map_err(|error| format!("{ORIGIN}: {error}"))?;
            }
            if annotations.is_empty() {
                metadata.remove("annotations");
            }
        }
        let file = origin["path"].as_str().or_else(|| origin["configuredIn"].as_str());
        built.objects.push((PathBuf::from(file.unwrap_or_default()), object));
    }
    Ok(built)
}
