//! When Flux reinstalls a Helm release, and when it packages a chart again.

use serde_json::Value;

use super::{build::helm::Chart, finding::ObjectId, tree::Document};

/// What helm-controller compares with the installed release. It uninstalls that release first if one of these differs.
#[derive(Clone, Debug)]
pub(super) struct Release {
    pub(super) name: String,
    pub(super) namespace: String,
    storage_namespace: String,
    /// The chart's name, if it has rendered anything.
    chart: Option<String>,
    is_renamed_in_place: bool,
}

impl Release {
    pub(super) fn of(release: &Value, chart: Option<String>) -> Self {
        let (metadata, spec) = (&release["metadata"], &release["spec"]);
        let given = |field: &str| spec[field].as_str().filter(|text| !text.is_empty());
        let name = metadata["name"].as_str().unwrap_or_default();
        let namespace = metadata["namespace"].as_str().unwrap_or("default");
        let default_name =
            given("targetNamespace").map_or_else(|| name.to_owned(), |target| format!("{target}-{name}"));
        Self {
            name: given("releaseName").map_or(default_name, str::to_owned),
            namespace: given("targetNamespace").unwrap_or(namespace).to_owned(),
            storage_namespace: given("storageNamespace").unwrap_or(namespace).to_owned(),
            chart,
            is_renamed_in_place: spec["upgrade"]["chartNameChangeStrategy"] == "InPlaceUpdate",
        }
    }

    /// What makes Flux uninstall `installed`, as the subject of a sentence.
    pub(super) fn replaces(&self, installed: &Self) -> Option<&'static str> {
        let is_renamed = self.chart.is_some() && self.chart != installed.chart;
        [
            (self.storage_namespace != installed.storage_namespace, "storage namespace"),
            (self.namespace != installed.namespace, "target namespace"),
            (self.name != installed.name, "release name"),
            (is_renamed && !self.is_renamed_in_place, "chart name"),
        ]
        .into_iter()
        .find_map(|(differs, what)| differs.then_some(what))
    }
}

/// A chart with its values files, as source-controller packages it.
#[derive(Clone)]
pub(super) struct Package {
    /// The spec of its HelmChart.
    pub(super) spec: Value,
    pub(super) chart: Chart,
}

impl Package {
    /// The object that owns the package of a HelmRelease.
    pub(super) fn owner(release: &Document) -> ObjectId {
        let (id, reference) = (release.id(), &release.value["spec"]["chartRef"]);
        if reference["name"].is_string() {
            ObjectId::referred("HelmChart", reference, &id.namespace)
        } else {
            id
        }
    }

    /// Whether Flux keeps `earlier` although the files differ. By default, only a new name or version replaces a package.
    pub(super) fn is_held_back_by(&self, earlier: &Self) -> bool {
        [self, earlier].iter().all(|package| package.spec["reconcileStrategy"] != "Revision")
            && ["chart", "valuesFiles"].iter().all(|field| self.spec[*field] == earlier.spec[*field])
            && self.chart.differs_within_version(&earlier.chart)
    }
}
