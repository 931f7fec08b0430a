//! What a failed or impossible build means, what a program may see, and what is compared without one. Scripts stand in for
//! the programs here, and the tests on Kubernetes use the real ones.

use std::{
    fs,
    os::unix::fs::{PermissionsExt, symlink},
    path::Path,
    time::Duration,
};

use tempfile::TempDir;
use tidemill_cli_common::error::CliError;

use super::{
    effects,
    files::write,
    find,
    pruning::{FILE, Files, orders, shop},
};
use crate::{
    build::Programs,
    command::compare_states,
    exclusions,
    finding::{
        Effect::{self, *},
        Findings,
    },
    markdown, report,
    states::States,
    tree::Side,
    variables::Variables,
};

const KUSTOMIZATION: &str = "shop/kustomization.yaml";
const PATCHED: &str = "resources: [orders.yaml]\npatches: [{path: patch.yaml}]\n";
/// Prints the patch as if it were the result, and rejects one with the word "broken".
const PRINTS_PATCH: &str =
    "if grep -q broken patch.yaml; then echo 'Error: no match for the patch' >&2; exit 1; fi; cat patch.yaml";

/// Two repositories, and a folder of programs.
pub(super) struct Scene {
    dir: TempDir,
    programs: Programs,
}

impl Scene {
    /// Both sides have the Topic in [`FILE`], and then the files in `both`.
    pub(super) fn new(both: Files<'_>, base: Files<'_>, new: Files<'_>) -> Self {
        let dir = tempfile::tempdir().unwrap();
        for (side, files) in [("base", base), ("new", new)] {
            let root = dir.path().join(side);
            write(&root, ".git/config", "");
            write(&root, FILE, orders("", "7d"));
            both.iter().chain(files).for_each(|(path, text)| write(&root, path, text));
        }
        Self { programs: Programs::within(vec![dir.path().join("bin")]), dir }
    }

    /// A Flux Kustomization of an overlay with one patch.
    fn patched(base: &str, new: &str) -> Self {
        let both = [("flux.yaml", &*shop("")), (KUSTOMIZATION, PATCHED)];
        Self::new(&both, &[("shop/patch.yaml", base)], &[("shop/patch.yaml", new)])
    }

    /// Installs a script that notes its runs in the file `log`.
    fn with(self, name: &str, script: &str) -> Self {
        let (path, log) = (self.dir.path().join("bin").join(name), self.dir.path().join("log"));
        let start =
            format!("#!/bin/sh\n[ $1 = version ] && exit\nexec 3>>{}\necho \"$*\" >&3", log.display());
        write(self.dir.path(), "script", format!("{start}\n{script}\n"));
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        // A file that this process has written can still be open in another test's child, and could then not be run.
        let copied = std::process::Command::new("cp").arg(self.dir.path().join("script")).arg(&path).status();
        assert!(copied.unwrap().success());
        fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
        self
    }

    fn log(&self) -> String {
        let path = self.dir.path().join("log");
        if path.exists() { fs::read_to_string(path).unwrap() } else { String::new() }
    }

    pub(super) fn plan(&self) -> Result<Findings, CliError> {
        let [base, new] = ["base", "new"].map(|side| [self.dir.path().join(side)]);
        let variables = &Variables::new();
        let side = |paths, other, is_base| Side { paths, other, is_base, variables, namespace: "default" };
        let states = States::read(side(&base, &new, true), side(&new, &base, false), self.programs.clone())?;
        Ok(compare_states(states, "default", None))
    }

    #[track_caller]
    pub(super) fn check(&self, expected: &[Effect]) -> Findings {
        let findings = self.plan().unwrap();
        assert_eq!(effects(&findings), expected, "{}", report::text(&findings));
        findings
    }
}

fn application(source: &str) -> String {
    format!(
        "apiVersion: argoproj.io/v1alpha1\nkind: Application\nmetadata: {{name: shop}}\nspec: {{source: {{path: shop, {source}}}}}\n"
    )
}

#[test]
fn the_side_on_which_a_build_fails_decides() {
    let (long, short, broken) = (orders("", "90d"), orders("", "1d"), orders("", "7d") + "# broken\n");
    let scene = |base: &str, new: &str| Scene::patched(base, new).with("kustomize", PRINTS_PATCH);
    scene(&short, &long).check(&[]);
    let error = scene(&long, &broken).plan().unwrap_err();
    assert!(
        error.why.contains("no match for the patch") && error.what.ends_with("shop/patch.yaml"),
        "{error:?}"
    );
    scene(&broken, &long).check(&[UnknownDeletion, Created]);
    scene(&broken, &broken).check(&[]);
    let findings = scene(&broken, &broken.replace("7d", "1d")).check(&[UnknownDeletion]);
    assert!(find(&findings, UnknownDeletion).message.contains("no match for the patch"));
    let findings = Scene::patched(&long, &short).check(&[UnknownDeletion]);
    assert!(find(&findings, UnknownDeletion).message.contains("neither kustomize nor kubectl"));
}

#[test]
fn a_change_is_said_once_with_the_file_that_makes_it() {
    let scene = Scene::patched(&orders("", "90d"), &orders("", "1d")).with("kubectl", PRINTS_PATCH);
    let text = report::text(&scene.check(&[RecordsDeleted]));
    assert_eq!(text.matches("90d -> 1d").count(), 1, "{text}");
    assert!(text.contains("- in shop/patch.yaml\n"), "{text}");
}

#[test]
fn a_program_has_limits() {
    let mut scene = Scene::patched(&orders("", "90d"), &orders("", "1d")).with("kustomize", "exec yes");
    scene.programs.max_output_bytes = 1_000;
    assert!(find(&scene.plan().unwrap(), UnknownDeletion).message.contains("larger than 1000 bytes"));
    let mut scene = scene.with("kustomize", "exec tail -f kustomization.yaml");
    scene.programs.timeout = Duration::ZERO;
    // The version is not asked for after a timeout, so this does not depend on the machine's speed.
    assert!(find(&scene.plan().unwrap(), UnknownDeletion).message.contains("did not finish"));
}

#[test]
fn a_program_sees_only_the_inputs_and_equal_ones_only_once() {
    let flux = shop("namePrefix: b-, patches: [{patch: 'kind: Topic'}]");
    let own = format!("{PATCHED}namePrefix: a-\n");
    let topic = orders("", "7d");
    let both = [("flux.yaml", &*flux), (KUSTOMIZATION, &own), ("shop/patch.yaml", &topic), ("shop/.env", "")];
    let script = "{ find .. -type f | sort; cat kustomization.yaml; echo; env; } >&3; cat patch.yaml";
    let scene = Scene::new(&both, &[], &[]).with("kustomize", script);
    scene.check(&[]);
    // The folder is built as it is, and with the edits of Flux.
    let runs = scene.log();
    assert_eq!(runs.matches("--load-restrictor").count(), 2, "{runs}");
    let log = runs.rsplit("--load-restrictor").next().unwrap();
    let files: Vec<_> = log
        .lines()
        .filter(|line| line.starts_with("../"))
        .map(|line| Path::new(line).file_name().unwrap())
        .collect();
    assert_eq!(files, ["kustomization.yaml", "orders.yaml", "patch.yaml"], "{log}");
    assert!(log.contains(r#""namePrefix":"b-""#) && !log.contains("a-\""), "{log}");
    assert!(log.contains(r#"[{"path":"./patch.yaml"},{"patch":"kind: Topic"}]"#), "{log}");
    assert!(!log.contains("CARGO") && !log.contains("\nPATH="), "{log}");
}

#[test]
fn no_program_runs_on_inputs_that_could_leave_the_repository() {
    for (fields, cause) in [
        ("components: ['https://example.com/a']", "needs the network"),
        ("crds: ['https://example.com/a']", "needs the network"),
        ("openapi: {path: 'https://example.com/a'}", "needs the network"),
        ("configMapGenerator: [{name: a, files: ['a=https://example.com/a']}]", "needs the network"),
        ("configMapGenerator: [{name: a, files: [../../outside]}]", "outside the repository"),
        ("configMapGenerator: [{name: a, files: [link]}]", "outside the repository"),
        ("secretGenerator: [{name: a, envs: [../.git/config]}]", "outside the repository"),
        ("configMapGenerator: [{name: a, Files: [../../outside]}]", "outside the repository"),
        ("replacements: [{file: ../../outside}]", "does not know"),
        ("Components: [other]", "unknown field"),
        ("generators: ['{apiVersion: a/v1, kind: A}']", "needs a plugin"),
        (
            "transformers: ['{apiVersion: builtin, kind: PatchTransformer, Path: link}']",
            "outside the repository",
        ),
        ("generators: ['{apiVersion: builtin, kind: HelmChartInflationGenerator}']", "can download"),
        ("helmCharts: [{name: a}]", "can download"),
    ] {
        let own = format!("resources: [orders.yaml]\nnamePrefix: a-\n{fields}\n");
        let both = [("flux.yaml", &*shop("")), (KUSTOMIZATION, &own)];
        let scene = Scene::new(&both, &[], &[(FILE, &orders("", "1d"))]).with("kustomize", "");
        write(scene.dir.path(), "outside", "secret");
        for side in ["base", "new"] {
            symlink("../../outside", scene.dir.path().join(side).join("shop/link")).unwrap();
        }
        let findings = scene.check(&[UnknownDeletion]);
        assert!(find(&findings, UnknownDeletion).message.contains(cause), "{}", report::text(&findings));
        assert_eq!(scene.log(), "", "{fields}");
    }
}

#[test]
fn helm_gets_no_schema_and_no_chart_that_needs_more_than_its_files() {
    let template = orders("", "{{ .Values.time }}");
    let scene = |source: &str, file: (&str, &str)| {
        let both = [
            ("argo.yaml", &*application(source)),
            ("shop/Chart.yaml", "name: shop\n"),
            (FILE, ""),
            ("shop/templates/orders.yaml", &template),
            file,
        ];
        let values = |time| [("shop/values.yaml", time)];
        Scene::new(&both, &values("time: 7d"), &values("time: 1d")).with("helm", "ls >&3")
    };
    let plain = scene("helm: {parameters: [{name: a, value: 'b,c'}]}", ("shop/values.schema.json", "{}"));
    plain.check(&[]);
    let log = plain.log();
    assert!(log.contains(r"--set=a=b\,c") && log.contains("values.yaml") && !log.contains("schema"), "{log}");
    for (source, file) in [
        ("", ("shop/templates/_a.tpl", r#"{{ (lookup "v1" "Secret" "a" "b").data }}"#)),
        ("", ("shop/Chart.yaml", "dependencies: [{name: a, repository: 'https://example.com'}]")),
        ("helm: {valueFiles: ['https://example.com/a']}", ("a", "")),
        ("helm: {valueFiles: [../../outside]}", ("a", "")),
        ("helm: {fileParameters: [{name: a, path: b}]}", ("a", "")),
    ] {
        let scene = scene(source, file);
        scene.check(&[UnknownDeletion]);
        assert!(!scene.log().contains("-- shop "), "{source} {file:?}");
    }
}

#[test]
fn the_list_of_the_base_excludes_an_application_that_does_not_build() {
    let deployment = "apiVersion: apps/v1\nkind: Deployment\nmetadata: {name: web}\n";
    let flux = shop("");
    let both = [
        ("flux.yaml", &*flux),
        (KUSTOMIZATION, PATCHED),
        (FILE, deployment),
        ("shop/patch.yaml", deployment),
    ];
    let scene =
        |base: Files<'_>, new: Files<'_>| Scene::new(&both, base, new).with("kustomize", PRINTS_PATCH);
    let broken = ("shop/patch.yaml", "broken");
    scene(&[broken], &[broken]).check(&[]);
    let findings = scene(&[], &[broken, (exclusions::FILE, "/shop")]).check(&[UnknownDeletion]);
    assert!(find(&findings, UnknownDeletion).message.contains("add the line `/shop` to"));
    for list in ["/shop", "# Web team\r\n./shop/ \r\n", "sh*"] {
        scene(&[(exclusions::FILE, list)], &[broken]).check(&[]);
    }
    scene(&[(exclusions::FILE, "/sho")], &[broken]).check(&[UnknownDeletion]);
    // The list cannot hide what the base's build shows.
    let (topic, remote) = (orders("", "7d"), format!("{PATCHED}components: ['https://example.com/a']"));
    let listed = [(exclusions::FILE, "/shop"), ("shop/patch.yaml", &*topic)];
    scene(&listed, &[(KUSTOMIZATION, &remote)]).check(&[UnknownDeletion]);
    assert!(scene(&listed, &[broken]).plan().is_err());
}

#[test]
fn the_list_names_the_applier_of_another_repository() {
    let (remote, list) = (shop("").replace("./shop", "./web"), "Kustomization/flux-system/shop");
    let findings = Scene::new(&[], &[("a.yaml", &remote)], &[]).check(&[UnknownDeletion]);
    assert!(find(&findings, UnknownDeletion).message.contains(&format!("`{list}`")));
    Scene::new(&[], &[("a.yaml", &remote), (exclusions::FILE, list)], &[]).check(&[]);
}

#[test]
fn without_a_build_every_input_that_can_change_an_object_is_compared() {
    let values = |time: &str| {
        format!("apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: a}}\ndata: {{time: {time}}}\n")
    };
    let (flux, argo, plugin) = (shop(""), application(""), application("plugin: {}"));
    let own = |fields: &str| format!("resources: [orders.yaml, a.yaml]\n{fields}\n");
    let jsonnet = "local a = import '../lib/a.libsonnet'; {apiVersion: 'tidemill.dev/v1alpha1'} + a";
    let component =
        ("part/kustomization.yaml", "kind: Component\npatches: [{path: p.yaml, target: {kind: Topic}}]");
    let (replacements, vars) = (own("replacements: [{source: {name: a}}]"), own("vars: [{name: A}]"));
    let (transformers, components) = (own("transformers: [../part/p.yaml]"), own("components: [../part]"));
    for (applier, file, input) in [
        (&flux, (KUSTOMIZATION, replacements.as_str()), "shop/a.yaml"),
        (&flux, (KUSTOMIZATION, &vars), "shop/a.yaml"),
        (&flux, (KUSTOMIZATION, &transformers), "part/p.yaml"),
        (&flux, (KUSTOMIZATION, &components), "part/p.yaml"),
        (&plugin, ("shop/run.sh", ""), "shop/settings.toml"),
        (&argo, ("shop/Chart.yaml", "name: shop"), "shop/files/time.txt"),
        (&argo, ("shop/main.jsonnet", jsonnet), "lib/a.libsonnet"),
    ] {
        let (long, short) = (values("90d"), values("1d"));
        let both = [
            ("a.yaml", applier.as_str()),
            ("shop/a.yaml", &long),
            component,
            ("part/p.yaml", &long),
            file,
            (input, &long),
        ];
        Scene::new(&both, &[], &[("README.md", "")]).check(&[]);
        let findings = Scene::new(&both, &[], &[(input, &short)]).plan().unwrap();
        assert_eq!(effects(&findings).first(), Some(&UnknownDeletion), "{file:?}");
    }
}

#[test]
fn markdown_counts_the_builds_that_are_not_validated() {
    let topic = orders("", "7d");
    let document = markdown::document(&Scene::patched(&topic, &topic).check(&[]));
    assert!(document.contains("\nNote: kustomizations and charts that cannot be built"), "{document}");
    let built = Scene::patched(&topic, &topic).with("kustomize", PRINTS_PATCH).check(&[]);
    assert!(!markdown::document(&built).contains("Note:"));
}

#[test]
fn a_template_in_utf16_is_named_by_its_path_in_the_repository() {
    let (path, template) = ("shop/templates/orders.yaml", orders("", "{{ .Values.time }}"));
    let both = [
        ("argo.yaml", &*application("")),
        ("shop/Chart.yaml", "name: shop\n"),
        (FILE, ""),
        (path, &template),
    ];
    let script = "grep -q Values templates/orders.yaml || { echo 'Error: YAML parse error' >&2; exit 1; }";
    let scene = Scene::new(&both, &[], &[]).with("helm", script);
    let utf16: Vec<u8> = format!("\u{feff}{template}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    fs::write(scene.dir.path().join("new").join(path), utf16).unwrap();
    let error = scene.plan().unwrap_err();
    assert_eq!(error.what, path);
    assert!(error.why.contains(&format!(": {path} is UTF-16")), "{error:?}");
}
