//! A builder makes the same image out of the Containerfile as `cargo xtask image` does without one.

use std::collections::BTreeMap;
use std::fs;
use std::io::Read;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use flate2::read::GzDecoder;
use serde_json::{Value, json};

use super::root::{self, Entry};
use super::{Profile, image};

/// Path to mode and content; a folder has none.
type Files = BTreeMap<String, (u32, Vec<u8>)>;

fn unpacked(archive: &[u8]) -> Files {
    let mut files = Files::new();
    for entry in tar::Archive::new(archive).entries().unwrap() {
        let mut entry = entry.unwrap();
        let path = entry.path().unwrap().display().to_string();
        let (mode, mut bytes) = (entry.header().mode().unwrap(), Vec::new());
        entry.read_to_end(&mut bytes).unwrap();
        files.insert(path.trim_end_matches('/').to_owned(), (mode, bytes));
    }
    files
}

fn walk(root: &Path, folder: &Path, files: &mut Files) {
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        let meta = fs::metadata(&path).unwrap();
        let bytes = if meta.is_dir() { Vec::new() } else { fs::read(&path).unwrap() };
        let name = path.strip_prefix(root).unwrap().display().to_string();
        files.insert(name, (meta.permissions().mode() & 0o7777, bytes));
        if meta.is_dir() {
            walk(root, &path, files);
        }
    }
}

/// The configuration that the last stage of a Containerfile gives its image.
fn configuration(stage: &str) -> Value {
    let pairs = |rest: &str| -> BTreeMap<String, String> {
        let pair =
            |word: &str| word.split_once('=').map(|(k, v)| (k.to_owned(), v.trim_matches('"').to_owned()));
        rest.split("\" ").filter_map(pair).collect()
    };
    let mut config = json!({});
    for line in stage.lines() {
        let Some((instruction, rest)) = line.split_once(' ') else { continue };
        match instruction {
            "ENV" => config["Env"] = json!([rest]),
            "USER" => config["User"] = json!(rest),
            "WORKDIR" => config["WorkingDir"] = json!(rest),
            "ENTRYPOINT" => config["Entrypoint"] = serde_json::from_str(rest).unwrap(),
            "LABEL" => config["Labels"] = json!(pairs(rest)),
            "COPY" => assert_eq!(rest, "--from=build /image/ /", "nothing but what the command lays out"),
            other => panic!("{other}: what does it change of the image?"),
        }
    }
    config
}

#[test]
fn a_builder_makes_the_same_image() {
    let program = Entry { mode: 0o755, ..Entry::file("usr/bin/tidemill", b"program".to_vec()) };
    let entries = [
        Entry { mode: 0o1777, ..Entry::folder("tmp") },
        Entry::folder("usr"),
        Entry::folder("usr/bin"),
        program,
        Entry::file("passwd", b"tidemill".to_vec()),
    ];
    let made =
        unpacked(&image("tidemill:1", "1", &entries, Profile::Dist.on_host()).archive().unwrap().archive);
    let manifest: Value = serde_json::from_slice(&made["manifest.json"].1).unwrap();
    let blob = |name: &Value| made[name.as_str().unwrap()].1.as_slice();

    // The files: the folder that the Containerfile copies, and the one layer.
    let mut layer = Vec::new();
    GzDecoder::new(blob(&manifest[0]["Layers"][0])).read_to_end(&mut layer).unwrap();
    let dir = tempfile::tempdir().unwrap();
    root::write(&entries, dir.path()).unwrap();
    let mut laid_out = Files::new();
    walk(dir.path(), dir.path(), &mut laid_out);
    assert_eq!(unpacked(&layer), laid_out);
    assert_eq!(laid_out.len(), entries.len());

    // What is said about them.
    let text = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../Containerfile")).unwrap();
    assert!(
        text.contains(" cargo xtask image --profile \"$PROFILE\" --root /image\n"),
        "another command lays the files out"
    );
    let stage = text.split_once("\nFROM scratch\n").expect("it begins from nothing").1;
    let config: Value = serde_json::from_slice(blob(&manifest[0]["Config"])).unwrap();
    let mut config = config["config"].clone();
    // A builder's tag tells the version.
    config["Labels"].as_object_mut().unwrap().remove("org.opencontainers.image.version").unwrap();
    assert_eq!(configuration(stage), config);
}
