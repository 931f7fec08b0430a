//! The conveniences of the CLI: contexts, completion, short flags, and other ways to write and read records.

use std::{
    fs,
    io::{BufRead, BufReader},
    path::Path,
    process::Stdio,
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use tidemill_e2e::{Cluster, Finished, Options, binary, program, run, tidemill};

const LIMIT: Duration = Duration::from_secs(90);

/// Runs a command whose arguments contain no spaces.
fn cli(cluster: &Cluster, line: &str, input: &[u8]) -> Result<Finished> {
    let line = format!("--server={} {line}", cluster.server());
    tidemill(&line.split(' ').collect::<Vec<_>>(), input, LIMIT)
}

fn stdout(cluster: &Cluster, line: &str) -> Result<String> {
    Ok(cli(cluster, line, b"")?.ok()?.stdout)
}

fn with_contexts(home: &Path, line: &str) -> Result<Finished> {
    run(
        program()?.args(line.split(' ')).env("XDG_CONFIG_HOME", home).env_remove("TIDEMILL_SERVER"),
        b"",
        LIMIT,
    )
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs bash 4")]
fn a_context_names_the_cluster_and_the_shell_completes_its_topics() -> Result<()> {
    let mut cluster = Cluster::start(Options::default())?;
    let home = cluster.root().join("home");
    let ok = |line: &str| anyhow::Ok(with_contexts(&home, line)?.ok()?.stdout);
    ok(&format!("context add here --server {}", cluster.server()))?;
    ok("context add there --server 127.0.0.2")?;
    assert_eq!(with_contexts(&home, "context use nowhere")?.code, Some(2));
    assert_eq!(with_contexts(&home, "context add other --server ftp://127.0.0.2")?.code, Some(2));
    ok("--context here topic create orders -p 2 --replicas 2")?;
    assert_eq!(ok("completion bash -- --context here --timeout 60s get topic")?, "orders\n");
    ok("context use here")?;
    assert!(ok("context ls")?.contains("there  127.0.0.2:7450"));
    assert_eq!(ok("topic ls --no-headers")?.split_whitespace().take(2).collect::<Vec<_>>(), ["orders", "2"]);
    ok("get groups")?;
    assert!(ok("version")?.contains("\ncluster: feature level "));

    let script = r#"source <("$0" completion bash); COMP_WORDS=("$0" --timeout 60s consume or); COMP_CWORD=4
                    _tidemill_names "$0" or consume; echo "${COMPREPLY[@]}""#;
    let mut bash = std::process::Command::new("bash");
    bash.args(["-c", script]).arg(binary()?).env("XDG_CONFIG_HOME", &home).env_remove("TIDEMILL_SERVER");
    assert_eq!(run(&mut bash, b"", LIMIT)?.ok()?.stdout, "orders\n");

    ok("topic create archive -p 1")?;
    let listed = ok("topic ls --no-headers")?;
    assert!(listed.lines().filter_map(|line| line.split(' ').next()).eq(["archive", "orders"]), "{listed}");

    // This machine's own disk may be nearly full.
    let health = ok("cluster health")?;
    assert_eq!(health.lines().filter(|line| !line.contains("DiskFilling")).collect::<Vec<_>>(), ["healthy"]);
    cluster.stop()
}

#[test]
fn a_consumer_and_a_worker_wait_for_creation_and_say_so() -> Result<()> {
    let mut cluster = Cluster::start(Options { bookies: 1, processes: false, ..Options::default() })?;
    for (line, waits_for, create, write) in [
        ("consume late --max 1 --wait-for-creation", "topic late", "topic create late", "produce late"),
        (
            "queue work jobs --max 1 --wait-for-creation -- cat",
            "queue jobs",
            "queue create jobs",
            "queue send jobs",
        ),
    ] {
        let mut command = program()?;
        command.arg(format!("--server={}", cluster.server())).args(line.split(' '));
        let mut child = command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
        let mut warning = String::new();
        let created = (|| {
            BufReader::new(child.stderr.as_mut().context("no pipe")?).read_line(&mut warning)?;
            ensure!(warning.contains(&format!("waiting for {waits_for}")), "{warning}");
            stdout(&cluster, create)?;
            cli(&cluster, write, b"first\n")?.ok().map(drop)
        })();
        if created.is_err() {
            child.kill()?;
        }
        let output = child.wait_with_output()?;
        created?;
        assert!(output.status.success() && output.stdout.starts_with(b"first"), "{output:?}");
    }
    cluster.stop()
}

#[test]
fn records_are_written_in_other_forms_and_the_last_ones_are_read() -> Result<()> {
    let mut cluster = Cluster::start(Options::default())?;
    let object = r#"{"b": 12345678901234567890.10, "a": []}"#;
    let json = format!(r#"{{"partition": 9, "value": {object}, "key": "j"}}"#);
    stdout(&cluster, "topic create t")?;
    for (flags, input, last) in [
        ("-k k --delimiter ;", "a\nb;c\n", "k=a\nb\nk=c\n".to_owned()),
        ("--whole-file", "\u{feff}x\r\ny", "k=c\n=\u{feff}x\r\ny\n".to_owned()),
        ("--json --ignore-partition", &json, format!("=\u{feff}x\r\ny\nj={object}\n")),
        // The commit marker takes an offset.
        ("--transactional-id x", "1\n2\n", "=1\n=2\n".to_owned()),
    ] {
        cli(&cluster, &format!("produce t {flags}"), input.as_bytes())?.ok()?;
        assert_eq!(stdout(&cluster, "consume t --last 2 -o %k=%v")?, last, "{flags}");
    }
    stdout(&cluster, "topic create f")?;
    let records = r#"{"key": "a.eu", "value": "order-1", "headers": {"tier": "gold"}}
{"key": "b.eu", "value": "order-2"}
{"key": "c.us", "value": "order-21", "headers": {"tier": "gold"}}
{"key": "d.us", "value": "other"}
"#;
    cli(&cluster, "produce f --json", records.as_bytes())?.ok()?;
    for (flags, expected) in [
        ("--until-end --filter-header tier=gold", "order-1\norder-21\n"),
        ("--max 1 --contains r-2 --filter-key *.us", "order-21\n"),
        ("--last 1 --filter-key *.eu", "order-2\n"),
        ("--until-end --group g --contains r-2", "order-2\norder-21\n"),
        // The group has also committed the last record, which it skipped.
        ("--until-end --group g", ""),
    ] {
        assert_eq!(stdout(&cluster, &format!("consume f {flags}"))?, expected, "{flags}");
    }
    let altered = cli(&cluster, "topic alter t -p 3 --retention 1h", b"")?.ok()?.stderr;
    ensure!(
        altered.contains("partitions: 1 -> 3") && altered.contains("retention.ms: 604800000 -> 3600000"),
        "{altered}"
    );
    let described = stdout(&cluster, "topic describe t")?;
    ensure!(described.contains("\n  retention.ms=3600000\n") && described.contains("END"), "{described}");
    cluster.stop()
}

#[test]
fn subfolders_are_applied_on_request_and_a_kustomize_folder_is_explained() -> Result<()> {
    let mut cluster = Cluster::start(Options::default())?;
    let folder = cluster.root().join("manifests");
    fs::create_dir_all(folder.join("a/b"))?;
    let topic = "{apiVersion: tidemill.dev/v1alpha1, kind: Topic, metadata: {name: deep}, spec: {clusterRef: {name: c}, partitions: 1}}";
    fs::write(folder.join("a/b/topic.yaml"), topic)?;
    let apply = format!("apply -f {}", folder.display());
    assert_eq!(cli(&cluster, &apply, b"")?.code, Some(2));
    stdout(&cluster, &format!("{apply} -R"))?;
    assert_eq!(stdout(&cluster, "topic list -o name")?, "deep\n");
    fs::write(folder.join("kustomization.yaml"), "resources: [a/b/topic.yaml]")?;
    assert!(cli(&cluster, &apply, b"")?.stderr.contains("kubectl kustomize"));
    cluster.stop()
}
