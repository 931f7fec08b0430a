//! What Kubernetes, Flux, Argo CD and kustomize delete, and what cannot be checked.

use super::{effects, files::write};
use crate::{
    command::compare,
    finding::Effect::{self, *},
    report,
    tree::{Side, Tree},
    variables::Variables,
};

pub(super) type Files<'a> = &'a [(&'a str, &'a str)];

pub(super) const FILE: &str = "shop/orders.yaml";
const NAMESPACE: &str = "apiVersion: v1\nkind: Namespace\nmetadata: {name: shop}\n";

pub(super) fn orders(metadata: &str, time: &str) -> String {
    format!(
        "apiVersion: tidemill.dev/v1alpha1\nkind: Topic\nmetadata: {{name: orders, namespace: shop, {metadata}}}\n\
         spec:\n  clusterRef: {{name: main, namespace: data}}\n  retention:\n    time: {time}\n"
    )
}

fn annotated(annotation: &str) -> String {
    orders(&format!("annotations: {{{annotation}}}"), "7d")
}

pub(super) fn flux(name: &str, spec: &str) -> String {
    format!(
        "apiVersion: kustomize.toolkit.fluxcd.io/v1\nkind: Kustomization\nmetadata: {{name: {name}, namespace: flux-system}}\n\
         spec: {{sourceRef: {{kind: GitRepository, name: flux-system}}, {spec}}}\n"
    )
}

pub(super) fn shop(more: &str) -> String {
    flux("shop", &format!("path: ./shop, prune: true, {more}"))
}

/// Both sides have the Topic in [`FILE`], unless they replace that file.
#[track_caller]
fn check_with(variables: &Variables, base: Files<'_>, new: Files<'_>, expected: &[Effect]) {
    let [base, new] = [(base, true), (new, false)].map(|(files, is_base)| {
        let dir = tempfile::tempdir().unwrap();
        write(dir.path(), ".git/HEAD", "");
        write(dir.path(), FILE, orders("", "7d"));
        for (path, text) in files {
            write(dir.path(), path, text);
        }
        Tree::of(Side {
            paths: &[dir.path().to_owned()],
            other: &[],
            is_base,
            variables,
            namespace: "default",
        })
        .unwrap()
    });
    let findings = compare(base, new, "default", None);
    assert_eq!(effects(&findings), expected, "{}", report::text(&findings));
}

#[track_caller]
fn check(base: Files<'_>, new: Files<'_>, expected: &[Effect]) {
    check_with(&Variables::new(), base, new, expected);
}

#[test]
fn kubernetes_deletes_the_objects_of_a_namespace_or_a_definition() {
    check(&[("ns.yaml", NAMESPACE)], &[], &[TopicDeleted]);
    check(&[("ns.yaml", NAMESPACE)], &[("moved.yaml", NAMESPACE)], &[]);
    check(&[("ns.yaml", &NAMESPACE.replace("shop", "web"))], &[], &[]);
    check(&[("ns.yaml", &NAMESPACE.replace("shop", "data"))], &[], &[UnknownDeletion]);
    let kept = annotated("kustomize.toolkit.fluxcd.io/prune: disabled");
    check(&[("ns.yaml", NAMESPACE), (FILE, &kept)], &[(FILE, "")], &[TopicDeleted]);
    let definition = "apiVersion: apiextensions.k8s.io/v1\nkind: CustomResourceDefinition\nmetadata: {name: topics.tidemill.dev}\n";
    check(&[("crd.yaml", definition)], &[], &[UnknownDeletion, TopicDeleted]);
    check(&[("crd.yaml", &definition.replace("tidemill", "other"))], &[], &[]);
}

#[test]
fn an_object_that_is_no_longer_applied_is_deleted() {
    let local = "config.kubernetes.io/local-config: 'true'";
    for annotation in ["argocd.argoproj.io/hook: PreSync", local] {
        check(&[], &[(FILE, &annotated(annotation))], &[TopicDeleted]);
    }
    let marking = shop("commonMetadata: {annotations: {helm.sh/hook: pre-install}}");
    check(&[("flux.yaml", &shop(""))], &[("flux.yaml", &marking)], &[TopicDeleted]);
    check(&[], &[(".sourceignore", "shop/")], &[TopicDeleted]);
    check(&[], &[(".sourceignore", "*.md")], &[]);
}

#[test]
fn flux_prunes_what_it_has_applied() {
    let (file, pruning) = ("flux.yaml", shop(""));
    let base = [(file, pruning.as_str())];
    check(&base, &[], &[TopicDeleted]);
    check(&base, &[(file, &pruning.replace("name: shop", "name: store"))], &[TopicDeleted]);
    check(&base, &[(file, &pruning.replace("./shop", "./web")), ("web/a.yaml", "")], &[TopicDeleted]);
    check(&base, &[base[0], (FILE, ""), ("elsewhere.yaml", &orders("", "7d"))], &[TopicDeleted]);
    check(&base, &[(file, &shop("interval: 1m"))], &[]);
    check(&base, &[(file, &shop("targetNamespace: store"))], &[HandedOver]);
    check(&base, &[(file, &shop("kubeConfig: {secretRef: {name: other}}"))], &[UnknownDeletion]);
    // The Topic would otherwise seem to move to the namespace in its file.
    check(&[(file, &shop("targetNamespace: store"))], &[], &[TopicDeleted, Advice]);
    let parent = flux("all", "path: ./apps, prune: true");
    check(&[(file, &parent), ("apps/shop.yaml", &pruning)], &[("apps/shop.yaml", &pruning)], &[TopicDeleted]);
    let web = ("web/a.yaml", "apiVersion: apps/v1\nkind: Deployment\n");
    check(&[(file, &flux("web", "path: ./web, prune: true")), web], &[], &[]);
}

#[test]
fn what_may_not_be_pruned_stays() {
    for annotation in
        ["kustomize.toolkit.fluxcd.io/prune: disabled", "argocd.argoproj.io/sync-options: Prune=false"]
    {
        check(&[(FILE, &annotated(annotation))], &[(FILE, "")], &[Retained]);
    }
    let (file, keeping) = ("flux.yaml", flux("shop", "path: ./shop, prune: false"));
    check(&[(file, &keeping)], &[], &[]);
    check(&[(file, &keeping)], &[(file, &keeping), (FILE, "")], &[Retained]);
    check(&[(file, &keeping)], &[(file, &shop("")), (FILE, "")], &[TopicDeleted]);
    let of_argo = annotated("argocd.argoproj.io/sync-options: Prune=false");
    check(&[(file, &shop("")), (FILE, &of_argo)], &[(file, &shop("")), (FILE, "")], &[TopicDeleted]);
}

#[test]
fn an_application_deletes_with_its_finalizer() {
    let application = |metadata: &str, source: &str| {
        format!(
            "apiVersion: argoproj.io/v1alpha1\nkind: Application\nmetadata: {{name: shop, {metadata}}}\n\
             spec: {{source: {{path: shop, {source}}}}}\n"
        )
    };
    let (file, plain) = ("argo.yaml", application("", ""));
    check(
        &[(file, &application("finalizers: [resources-finalizer.argocd.argoproj.io]", ""))],
        &[],
        &[TopicDeleted],
    );
    check(&[(file, &plain)], &[], &[]);
    check(&[(file, &plain)], &[(file, &application("", "directory: {exclude: 'ord*'}"))], &[TopicDeleted]);
    check(
        &[(file, &plain)],
        &[(file, &plain), (FILE, ""), ("shop/inner/a.yaml", &orders("", "7d"))],
        &[TopicDeleted],
    );
    check(&[(file, &plain)], &[(file, &application("", "targetRevision: other"))], &[UnknownDeletion]);
    check(&[(file, &plain)], &[(file, &application("", "directory: {include: '*.{yaml,yml}'}"))], &[]);
    let replacing =
        plain.replace("spec: {", "spec: {syncPolicy: {syncOptions: [Force=true, Replace=true]}, ");
    check(&[(file, &plain)], &[(file, &replacing)], &[TopicDeleted]);
    let skipped = format!("# +argocd:skip-file-rendering\n{}", orders("", "7d"));
    check(&[(file, &plain)], &[(file, &plain), (FILE, &skipped)], &[TopicDeleted]);
    for (options, expected) in [("{namePrefix: a-}", &[UnknownDeletion][..]), ("{images: [web]}", &[])] {
        let options = format!("kustomize: {options}");
        check(&[(file, &plain)], &[(file, &plain), ("shop/.argocd-source.yaml", &options)], expected);
    }
}

#[test]
fn an_application_set_deletes_the_objects_of_a_renamed_folder() {
    let set = (
        "set.yaml",
        "apiVersion: argoproj.io/v1alpha1\nkind: ApplicationSet\nmetadata: {name: teams}\n\
         spec: {generators: [{git: {directories: [{path: '*'}]}}], \
         template: {metadata: {name: '{{path.basename}}'}, spec: {source: {path: '{{ path }}'}}}}\n",
    );
    let topic = orders("", "7d");
    check(&[set], &[set], &[]);
    check(&[set], &[set, ("web/a.yaml", &topic.replace("orders", "visits"))], &[Created]);
    check(&[set], &[set, (FILE, ""), ("store/orders.yaml", &topic)], &[TopicDeleted]);
}

#[test]
fn a_user_needs_its_service_account() {
    let user = (
        "user.yaml",
        "apiVersion: tidemill.dev/v1alpha1\nkind: User\nmetadata: {name: app, namespace: shop}\n\
         spec: {clusterRef: {name: main, namespace: data}, serviceAccountName: app}\n",
    );
    let account = "apiVersion: v1\nkind: ServiceAccount\nmetadata: {name: app, namespace: shop}\n";
    check(&[user, ("account.yaml", account)], &[user], &[AccessLost]);
    check(&[user, ("account.yaml", &account.replace("shop", "web"))], &[user], &[]);
}

#[test]
fn patches_and_affixes_need_kustomize() {
    for edit in ["patches: [{target: {kind: Deployment}, patch: '{}'}]", "namePrefix: a-"] {
        let edited = shop(edit);
        let files = [("flux.yaml", edited.as_str())];
        check(&files, &files, &[]);
        check(&files, &[files[0], (FILE, &orders("", "8d"))], &[UnknownDeletion]);
    }
}

#[test]
fn a_namespace_may_hold_the_objects_of_what_is_not_built() {
    let unbuilt = ("shop/kustomization.yaml", "resources: [orders.yaml]");
    check(&[unbuilt, ("ns.yaml", NAMESPACE)], &[unbuilt], &[UnknownDeletion]);
}

#[test]
fn only_a_chart_from_a_registry_is_taken_to_have_no_objects() {
    for (chart, expected) in [
        ("chart: {spec: {chart: web, sourceRef: {kind: HelmRepository, name: a}}}", &[][..]),
        ("chartRef: {kind: OCIRepository, name: a}", &[]),
        ("chart: {spec: {chart: web, sourceRef: {kind: GitRepository, name: a}}}", &[UnknownDeletion]),
        ("chartRef: {kind: HelmChart, name: a}", &[UnknownDeletion]),
    ] {
        let release = |days: u32| {
            format!(
                "apiVersion: helm.toolkit.fluxcd.io/v2\nkind: HelmRelease\nmetadata: {{name: web}}\n\
                 spec: {{{chart}, values: {{days: {days}}}}}\n"
            )
        };
        check(&[("web.yaml", &release(90))], &[("web.yaml", &release(1))], expected);
    }
}

#[test]
fn variables_come_from_defaults_manifests_and_flags() {
    let (open, with_default) = (orders("", "${KEEP}"), orders("", "${KEEP:=7d}"));
    let short = Variables::from([("KEEP".to_owned(), "1d".to_owned())]);
    check(&[], &[(FILE, &with_default)], &[]);
    check_with(&short, &[], &[(FILE, &with_default)], &[RecordsDeleted]);
    check(&[], &[(FILE, &open)], &[UnknownDeletion]);
    check(&[(FILE, &open)], &[(FILE, &open)], &[]);
    check(&[(FILE, &open)], &[(FILE, "")], &[UnknownDeletion]);
    check(&[], &[(FILE, &(orders("", "7d") + "  partitions: ${COUNT:=64}\n"))], &[KeysMove]);

    let reading = shop("postBuild: {substituteFrom: [{kind: ConfigMap, name: values}]}");
    let values = |time: &str| {
        format!(
            "{reading}---\napiVersion: v1\nkind: ConfigMap\nmetadata: {{name: values}}\ndata: {{KEEP: {time}}}\n"
        )
    };
    let (long, shorter) = (values("30d"), values("7d"));
    check_with(
        &short,
        &[(FILE, &open), ("f.yaml", &long)],
        &[(FILE, &open), ("f.yaml", &shorter)],
        &[RecordsDeleted],
    );
    let flag = Variables::from([("KEEP".to_owned(), "30d".to_owned())]);
    let without = long.replace("KEEP", "OTHER");
    check_with(
        &flag,
        &[(FILE, &with_default), ("f.yaml", &long)],
        &[(FILE, &with_default), ("f.yaml", &without)],
        &[RecordsDeleted],
    );
    check(&[("f.yaml", &reading)], &[("f.yaml", &reading), (FILE, &with_default)], &[UnknownDeletion]);
    let other = reading.replace("values", "others");
    check(&[("f.yaml", &reading)], &[("f.yaml", &other)], &[]);
    check(&[("f.yaml", &reading), (FILE, &open)], &[("f.yaml", &other), (FILE, &open)], &[UnknownDeletion]);
}

#[test]
fn what_cannot_be_read_passes_only_while_it_stays_the_same() {
    let remote = flux("teams", "path: ./teams, prune: true");
    check(&[("f.yaml", &remote)], &[("f.yaml", &remote)], &[]);
    check(&[("f.yaml", &remote)], &[], &[UnknownDeletion]);
    check(
        &[("f.yaml", &remote.replace("./teams", "./shop"))],
        &[("f.yaml", &remote), (FILE, "")],
        &[UnknownDeletion],
    );
    let listing = |tag: &str| format!("resources: [shop, 'https://example.com/topics?ref={tag}']");
    let file = "kustomization.yaml";
    check(&[(file, &listing("v1"))], &[(file, &listing("v1"))], &[]);
    check(&[(file, &listing("v1"))], &[(file, &listing("v2"))], &[UnknownDeletion]);
    check(&[(file, "resources: [shop, missing.yaml]")], &[(file, "resources: [shop]")], &[UnknownDeletion]);
    check(&[("ns.yaml", &NAMESPACE.replace('}', ""))], &[], &[UnknownDeletion]);
    check(&[("large.yaml", "version https://git-lfs.github.com/spec/v1\nsize 9\n")], &[], &[UnknownDeletion]);
}

#[test]
fn a_base_is_read_as_kubectl_reads_it() {
    let repeated = orders("", "1d") + "    time: 30d\n";
    check(&[(FILE, &repeated)], &[], &[RecordsDeleted]);
    check(&[], &[(FILE, &repeated)], &[Invalid]);
    let uses: Vec<String> = (0..150).map(|index| format!("key{index}: *text")).collect();
    check(
        &[(FILE, &annotated(&format!("first: &text a, {}", uses.join(", "))))],
        &[(FILE, "")],
        &[TopicDeleted],
    );
}

#[test]
fn what_an_apply_refuses_is_invalid() {
    for wrong in [
        orders("labels: {version: 1.0.0+build}", "7d"),
        annotated("a/b/c: d"),
        orders("", "7d").replace("    time: 7d\n", ""),
    ] {
        check(&[], &[(FILE, &wrong)], &[Invalid]);
    }
    check(&[], &[("other.yaml", &orders("", "7d").replace("shop", "Shop_1"))], &[Invalid]);
}

#[test]
fn a_short_purge_under_force_gets_a_warning() {
    let topic = |metadata: &str, spec: &str| format!("{}  {spec}\n", orders(metadata, "7d"));
    let (plain, forced) = (shop(""), shop("force: true"));
    for (applier, topic, expected) in [
        (&forced, topic("", "purgeAfter: 0s"), &[Advice][..]),
        (
            &plain,
            topic("annotations: {kustomize.toolkit.fluxcd.io/force: Enabled}", "purgeAfter: 24h"),
            &[Advice],
        ),
        (&forced, topic("", "purgeAfter: 25h"), &[]),
        (&forced, topic("", "purgeAfter: 0s\n  deletionPolicy: Retain"), &[]),
        (&plain, topic("", "purgeAfter: 0s"), &[]),
    ] {
        let files = [("flux.yaml", applier.as_str()), (FILE, topic.as_str())];
        check(&files, &files, expected);
    }
}

#[test]
fn what_only_an_api_server_refuses_fails_only_the_commit_that_adds_it() {
    let empty = |time: &str| format!("{}  config:\n", orders("", time));
    let labelled = |time: &str| orders("labels: {team: a b}", time);
    for mistaken in [&empty as &dyn Fn(&str) -> String, &labelled] {
        let old = mistaken("7d");
        check(&[], &[(FILE, &old)], &[Invalid]);
        check(&[(FILE, &old)], &[(FILE, &old)], &[Advice]);
        check(&[(FILE, &old)], &[(FILE, &mistaken("1d"))], &[RecordsDeleted, Advice]);
    }
}

#[test]
fn a_mistake_in_a_hidden_folder_fails_only_if_something_applies_it_or_the_change_makes_it() {
    let (copy, other) = (orders("", "7d"), orders("", "7d").replace("name: orders", "name: other"));
    let (template, unparsable) =
        (copy.replace("name: orders", "name: <NAME>"), format!("{copy}{{{{ end }}}}: ["));
    for file in [
        (".bak/orders.yaml", copy.as_str()),
        (".templates/topic.yaml", &template),
        (".templates/topic.yaml", &unparsable),
        (".old/kustomization.yaml", "resources: ["),
    ] {
        check(&[file], &[file], &[Advice]);
    }
    let applied = [("flux.yaml", &*shop("")), ("shop/.templates/topic.yaml", &template)];
    check(&applied[..1], &applied, &[Invalid]);
    let hidden = ".deploy/other.yaml";
    check(&[(hidden, &other)], &[(hidden, &other.replace("7d", "soon"))], &[Invalid]);
    check(&[(hidden, &other)], &[], &[TopicDeleted]);
}
