//! Against what git itself says and does.
#![allow(clippy::unwrap_used, reason = "helpers of tests: a failure is the test's failure")]

use std::{fs, path::Path, process::Command};

use tidemill_commit::{Checkout, instructions};

/// Runs git without the settings of the person or hook that runs the tests.
fn git(dir: &Path, args: &[&str]) -> String {
    let mut git = Command::new("git");
    git.env_clear().envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
    let name = ["-c", "user.name=t", "-c", "user.email=t@example.org", "-c", "init.defaultBranch=main"];
    let done = git.args(name).args(args).current_dir(dir).output().unwrap();
    assert!(done.status.success(), "git {args:?}: {}", String::from_utf8_lossy(&done.stderr));
    String::from_utf8(done.stdout).unwrap().trim().to_owned()
}

/// What is read; it has to be what git says.
fn read(dir: &Path) -> Checkout {
    let found = Checkout::read(dir).unwrap();
    assert_eq!(found.commit, git(dir, &["rev-parse", "HEAD"])[..12]);
    found
}

/// Makes a commit, and wants to be told of it by one of the files.
fn commit_and_notice(dir: &Path) {
    let contents = |found: &Checkout| found.changes.iter().map(|p| fs::read(p).unwrap()).collect::<Vec<_>>();
    let (before, old) = (read(dir), contents(&read(dir)));
    git(dir, &["commit", "--quiet", "--allow-empty", "--message=more"]);
    assert_ne!(contents(&before), old, "nobody would build again");
    assert_ne!(read(dir).commit, before.commit);
}

#[test]
fn the_commit_that_is_checked_out() {
    let dir = tempfile::tempdir().unwrap();
    let (main, linked) = (dir.path().join("main"), dir.path().join("linked"));
    fs::create_dir(&main).unwrap();
    assert_eq!(Checkout::read(&main), None, "no checkout");
    git(&main, &["init", "--quiet"]);
    assert_eq!(Checkout::read(&main), None, "no commit yet");
    git(&main, &["commit", "--quiet", "--allow-empty", "--message=first"]);
    commit_and_notice(&main);

    git(&main, &["pack-refs", "--all"]);
    commit_and_notice(&main);
    git(&main, &["worktree", "add", "--quiet", "../linked"]);
    commit_and_notice(&linked);
    git(&main, &["checkout", "--quiet", "--detach"]);
    commit_and_notice(&main);
    git(&main, &["checkout", "--quiet", "main"]);

    // Without the log of HEAD.
    fs::remove_dir_all(main.join(".git/logs")).unwrap();
    git(&main, &["config", "core.logAllRefUpdates", "false"]);
    commit_and_notice(&main);

    // A source archive inside of another project's checkout.
    fs::create_dir(main.join("source")).unwrap();
    assert_eq!(Checkout::read(&main.join("source")), None);
}

#[test]
fn what_is_given_wins() {
    let dir = tempfile::tempdir().unwrap();
    let says = |given| instructions(given, dir.path());
    assert!(says(Some("v1-abc\n")).contains("\ncargo:rustc-env=TIDEMILL_COMMIT=v1-abc\n"));
    for unknown in [None, Some("")] {
        assert!(says(unknown).ends_with("\ncargo:rustc-env=TIDEMILL_COMMIT=\n"), "{}", says(unknown));
    }
    git(dir.path(), &["init", "--quiet"]);
    let watched = format!("\ncargo:rerun-if-changed={}\n", dir.path().join(".git").display());
    assert!(says(None).ends_with(&watched), "the first commit would go unnoticed");
    git(dir.path(), &["commit", "--quiet", "--allow-empty", "--message=first"]);
    let found = Checkout::read(dir.path()).unwrap();
    let told = says(None);
    assert!(told.contains(&format!("\ncargo:rustc-env=TIDEMILL_COMMIT={}\n", found.commit)), "{told}");
    assert_eq!(told.matches("cargo:rerun-if-changed=").count(), found.changes.len());
}
