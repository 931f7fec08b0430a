//! What Flux and Argo CD delete if they apply a commit's files before their own objects are updated.

use super::{
    builds::Scene,
    find,
    pruning::{FILE, Files, flux, orders, shop},
};
use crate::finding::Effect::{self, *};

/// The Kustomization `flux-system` applies the objects `before` and `after`.
#[track_caller]
fn check(before: &str, after: &str, new: Files<'_>, expected: &[Effect]) {
    let both = [
        ("clusters/root.yaml", &*flux("flux-system", "path: ./clusters, prune: true")),
        ("shop/README.md", ""),
    ];
    let new = [new, &[("clusters/shop.yaml", after)]].concat();
    Scene::new(&both, &[("clusters/shop.yaml", before)], &new).check(expected);
}

#[test]
fn pruning_must_be_turned_off_in_an_earlier_commit() {
    let keeping = |more: &str| flux("shop", &format!("path: ./shop, prune: false, {more}"));
    let removal = [(FILE, "")];
    let findings =
        Scene::new(&[], &[("a.yaml", &shop(""))], &[("a.yaml", &keeping("")), removal[0]]).plan().unwrap();
    assert!(find(&findings, TopicDeleted).details.iter().any(|line| line.starts_with("Split the commit")));
    check(&shop(""), &keeping(""), &removal, &[TopicDeleted, Retained]);
    check(&keeping(""), &keeping("interval: 1m"), &removal, &[Retained]);
    check(&shop(""), &shop("interval: 1m"), &removal, &[TopicDeleted]);
    let waiting = "dependsOn: [{name: flux-system}]";
    check(&shop(""), &keeping(waiting), &removal, &[TopicDeleted, Retained]);
    for before in [waiting, "suspend: true"] {
        check(&shop(before), &keeping(""), &removal, &[Retained]);
    }
    check(&shop("deletionPolicy: Orphan"), "", &removal, &[TopicDeleted, Retained]);
}

#[test]
fn a_variable_must_arrive_before_its_first_use() {
    let using = orders("", "${KEEP:=1d}");
    let new = [(FILE, using.as_str())];
    let inline = |values: &str| shop(&format!("postBuild: {{substitute: {{{values}}}}}"));
    check(&inline("A: b"), &inline("KEEP: 7d"), &new, &[RecordsDeleted]);
    check(&inline("KEEP: 7d"), &inline("KEEP: 7d, A: b"), &new, &[]);
    let from_map = |more: &str, values: &str| {
        let reading = shop(&format!("postBuild: {{substituteFrom: [{{kind: ConfigMap, name: a}}]}}, {more}"));
        format!("{reading}---\napiVersion: v1\nkind: ConfigMap\nmetadata: {{name: a}}\ndata: {{{values}}}\n")
    };
    check(&from_map("", "A: b"), &from_map("", "KEEP: 7d"), &new, &[RecordsDeleted]);
    let waiting = "dependsOn: [{name: flux-system}]";
    check(&from_map(waiting, "A: b"), &from_map(waiting, "KEEP: 7d"), &new, &[]);
    let added = orders("", "${KEEP}").replace("orders", "refunds");
    check(&inline("A: b"), &inline("KEEP: 7d"), &[("shop/refunds.yaml", &added)], &[Created]);
}

#[test]
fn a_path_may_move_only_if_the_old_one_no_longer_builds() {
    let (topic, moved) = (orders("", "7d"), shop("").replace("./shop", "./store"));
    let new = [(FILE, ""), ("store/orders.yaml", topic.as_str())];
    check(&shop(""), &moved, &new, &[TopicDeleted]);
    let from = |path: &str| shop("").replace("./shop", path);
    let base = [("a.yaml", &*from("./old")), ("old/orders.yaml", &topic)];
    Scene::new(&[(FILE, "")], &base, &[("a.yaml", &moved), new[1]]).check(&[]);
}

#[test]
fn only_an_application_that_prunes_by_itself_can_be_too_early() {
    let topic = orders("", "7d");
    let new = [(FILE, ""), ("store/orders.yaml", topic.as_str())];
    for (policy, expected) in
        [("{automated: {prune: true}}", &[TopicDeleted][..]), ("{automated: {}}", &[]), ("{}", &[])]
    {
        let application = |path: &str| {
            format!(
                "apiVersion: argoproj.io/v1alpha1\nkind: Application\nmetadata: {{name: shop}}\n\
                 spec: {{source: {{path: {path}}}, syncPolicy: {policy}}}\n"
            )
        };
        check(&application("shop"), &application("store"), &new, expected);
    }
}
