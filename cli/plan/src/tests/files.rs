//! Which files of a repository are read.

use std::{fs, os::unix::fs::symlink, path::Path};

use tidemill_cli_common::error::CliError;

use super::effects;
use crate::{command::compare, finding::Effect, tree::Tree};

fn topic(name: &str) -> String {
    format!(
        "apiVersion: tidemill.dev/v1alpha1\nkind: Topic\nmetadata:\n  name: {name}\nspec:\n  clusterRef: {{name: c}}\n"
    )
}

pub(super) fn write(root: &Path, path: &str, content: impl AsRef<[u8]>) {
    let path = root.join(path);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, content).unwrap();
}

/// Each object as `NAMESPACE/NAME`.
fn read(path: &Path) -> Result<Vec<String>, CliError> {
    let tree = Tree::read(&[path.to_owned()])?;
    assert!(tree.unreadable.is_empty(), "{tree:?}");
    let field = |metadata: &serde_json::Value, key: &str| metadata[key].as_str().unwrap_or("").to_owned();
    let ids = tree.documents.iter().map(|document| &document.value["metadata"]);
    Ok(ids.map(|metadata| format!("{}/{}", field(metadata, "namespace"), field(metadata, "name"))).collect())
}

#[test]
fn a_repository_is_read_as_people_save_it() {
    let dir = tempfile::tempdir().unwrap();
    let root = &dir.path().join("repository");
    write(root, "a.yaml", format!("\u{feff}# comment\n---\n{}---\n", topic("a")).replace('\n', "\r\n"));
    let wide: Vec<u8> = format!("\u{feff}{}", topic("b")).encode_utf16().flat_map(u16::to_le_bytes).collect();
    write(root, "b/deep/b.YML", wide);
    write(
        root,
        "c.json",
        r#"{"kind": "List", "items": [{"apiVersion": "tidemill.dev/v1alpha1", "metadata": {"name": "c"}}]}"#,
    );
    let others = "apiVersion: postgresql.cnpg.io/v1\nkind: Cluster\nspec: {}\n---\napiVersion: a/v1\nkind: AllowList\nspec: {}\n---\n";
    write(root, "d.yaml", others.to_owned() + &topic("d"));
    write(dir.path(), "outside/e.yaml", topic("e"));
    symlink("../outside", root.join("e")).unwrap();
    symlink("a.yaml", root.join("same.yaml")).unwrap();
    symlink("..", root.join("b/circle")).unwrap();
    symlink("nowhere", root.join(".#a.yaml")).unwrap();
    write(root, ".deploy/f.yaml", topic("f"));
    write(root, "empty.yaml", "");
    write(root, "README.md", topic("readme"));
    write(root, ".git/old.yaml", topic("hidden"));
    write(root, "chart/Chart.yaml", "apiVersion: v2\nname: app\n");
    write(root, "chart/templates/pod.yaml", "{{- if .Values.on }}\nkind: Pod\n{{- end }}\n");
    assert_eq!(read(root).unwrap(), ["/f", "/a", "/b", "/c", "/d", "/e"]);
}

#[test]
fn the_files_of_a_kustomization_or_a_chart_are_not_read_without_its_program() {
    for (file, text) in [("kustomization.yaml", "resources: [a.yaml]\n"), ("Chart.yaml", "name: app\n")] {
        let dir = tempfile::tempdir().unwrap();
        write(dir.path(), file, text);
        write(dir.path(), "a.yaml", topic("a"));
        let tree = Tree::read(&[dir.path().to_owned()]).unwrap();
        assert!(tree.is_empty());
        assert_eq!(effects(&compare(Tree::default(), tree, "default", None)), [Effect::UnknownDeletion]);
    }
}

#[test]
fn a_mistake_is_neither_skipped_nor_taken_for_a_deletion() {
    let tree = |text: &str| {
        let mut tree = Tree::default();
        tree.add_text("f.yaml", text, false);
        tree
    };
    let good = topic("a");
    for wrong in [
        good.replace("{name: c}", "{name: c"),
        good.replace("tidemill.dev", "tidemil.dev"),
        good.replace("apiVersion: tidemill.dev/v1alpha1\n", ""),
        good.replace("metadata:\n", "metadata:\n  partitions: 3\n"),
        format!("{good}---\n{good}"),
    ] {
        assert_eq!(
            effects(&compare(tree(&good), tree(&wrong), "default", None)),
            [Effect::Invalid],
            "{wrong}"
        );
    }
    let repair = compare(tree(&good.replace("{name: c}", "{name: c")), tree(&good), "default", None);
    assert_eq!(effects(&repair), [Effect::UnknownDeletion, Effect::Created]);
}
