//! The table of steps.

use super::groups::Group;
use super::job::Job;
use super::lanes::Lane;
use super::needs::{
    BASH, CLIPPY, DENY, GIT, GO, JAVA, KCAT, LUA, MICROMAMBA, NETWORK_TOOLS, NODE, NODE_TOOLS, Need, PYTHON,
    ROOT, RUSTFMT,
};
use super::suites::{ARGOCD, BUCKET, CHECKOUT, INSTRUCTIONS, PRIVILEGED, TERMINAL};
use super::{clients, clippy, costs, libraries, lints, release_files, released, simulation, suites};
use crate::build_size;

/// One entry of the table.
pub(super) struct Step {
    /// The name for `--only`.
    pub(super) name: &'static str,
    /// What it checks.
    pub(super) about: &'static str,
    pub(super) lane: Lane,
    /// The step is skipped if one of these is missing.
    pub(super) needs: &'static [&'static Need],
    /// Steps that must pass first: earlier ones, of the first lane, the code lane, the tools lane or this step's lane.
    pub(super) after: &'static [&'static str],
    pub(super) run: fn(&Job<'_>) -> anyhow::Result<()>,
}

impl Step {
    /// Whether the step runs without `--all`. It must need only the Rust toolchain, and compile only [`Group::Default`].
    pub(super) fn is_default(&self) -> bool {
        ["fmt", "layers", "features", "sizes", "build-tests", "clippy", "doctests", "workspace"]
            .contains(&self.name)
    }

    /// Whether only `--full` runs the step, because it is slow and rarely finds anything.
    pub(super) fn is_long(&self) -> bool {
        ["release-features", "rustdoc", "bench-tests", "hosts", "nginx", "sso", "crowd"].contains(&self.name)
            || ["examples-go", "examples-java", "examples-node", "release-files", "load-balancers"]
                .contains(&self.name)
            || ["build-released", "released-sdk", "released-guides"].contains(&self.name)
    }
}

/// All steps. Each lane runs its steps in this order.
pub(super) static STEPS: &[Step] = &[
    Step {
        name: "fmt",
        about: "Rust code is formatted",
        lane: Lane::First,
        needs: &[&RUSTFMT],
        after: &[],
        run: |job| job.cargo(&["fmt", "--all", "--check"]),
    },
    Step {
        name: "layers",
        about: "dependencies follow the architecture",
        lane: Lane::First,
        needs: &[],
        after: &[],
        run: |job| job.xtask(&["layers"]),
    },
    Step {
        name: "features",
        about: "all development builds use one feature set",
        lane: Lane::First,
        needs: &[],
        after: &[],
        run: |job| job.xtask(&["features"]),
    },
    Step {
        name: "sizes",
        about: "source files stay within the size limit",
        lane: Lane::First,
        needs: &[],
        after: &[],
        run: |job| job.xtask(&["sizes"]),
    },
    Step {
        name: "deny",
        about: "licences, banned packages and sources match deny.toml",
        lane: Lane::First,
        needs: &[&DENY],
        after: &[],
        run: lints::deny,
    },
    Step {
        name: "scripts",
        about: "shell scripts parse",
        lane: Lane::First,
        needs: &[&BASH],
        after: &[],
        run: lints::scripts,
    },
    Step {
        name: "build",
        about: "the binaries, the examples and the tests that start clusters compile",
        lane: Lane::First,
        needs: &[],
        after: &[],
        run: suites::build_for_clusters,
    },
    // No other step runs beside it, because it needs the default ports and cargo's lock.
    Step {
        name: "first-command",
        about: "the README's first command and its quickstart, as they are written",
        lane: Lane::First,
        needs: &[&BASH, &PYTHON],
        after: &["build"],
        run: |job| job.examples(&["first"]),
    },
    Step {
        name: "venv",
        about: "the Python environment in the target folder is up to date",
        lane: Lane::Tools,
        needs: &[&BASH, &PYTHON],
        after: &[],
        run: |job| job.examples(&["venv"]),
    },
    Step {
        name: "ruff",
        about: "Python code passes ruff",
        lane: Lane::Tools,
        needs: &[&BASH, &PYTHON],
        after: &["venv"],
        run: lints::ruff,
    },
    Step {
        name: "workflows",
        about: "the GitHub workflows pass actionlint",
        lane: Lane::Clients,
        needs: &[&MICROMAMBA],
        after: &[],
        run: lints::workflows,
    },
    Step {
        name: "shellcheck",
        about: "shell scripts pass ShellCheck",
        lane: Lane::Tools,
        needs: &[&MICROMAMBA],
        after: &[],
        run: lints::shellcheck,
    },
    Step {
        name: "mypy",
        about: "Python code other than tests passes mypy",
        lane: Lane::Tools,
        needs: &[&BASH, &PYTHON],
        after: &["venv"],
        run: lints::mypy,
    },
    Step {
        name: "go-vet",
        about: "the Go examples pass go vet; --full adds the Go test programs",
        lane: Lane::Tools,
        needs: &[&BASH, &PYTHON, &GO],
        after: &["venv"],
        run: lints::go_vet,
    },
    Step {
        name: "build-clients",
        about: "the four libraries build, and the clients of the Kafka, SQS and AMQP suites are installed",
        lane: Lane::Tools,
        needs: &[&BASH, &GO, &PYTHON, &JAVA, &NODE],
        after: &[],
        run: clients::prepare,
    },
    Step {
        name: "build-released",
        about: "the libraries of the previous release build from the git history",
        lane: Lane::Tools,
        needs: &[&BASH, &GIT, &GO, &PYTHON, &JAVA, &NODE],
        after: &[],
        run: released::build,
    },
    Step {
        name: "build-tests",
        about: "the binaries and the tests of the `workspace` step compile",
        lane: Lane::Code,
        needs: &[],
        after: &[],
        run: suites::build_default,
    },
    Step {
        name: "build-rest",
        about: "the simulation, the benchmarks and all other tests compile",
        lane: Lane::Code,
        needs: &[],
        after: &[],
        run: |job| job.cargo(&build_size::BUILD),
    },
    Step {
        name: "build-size",
        about: "the amount of compiled code stays within its budget",
        lane: Lane::Code,
        needs: &[],
        after: &["build-rest"],
        run: |job| job.xtask(&["build-size"]),
    },
    Step {
        name: "clippy",
        about: "the compiled packages pass clippy without warnings",
        lane: Lane::Code,
        needs: &[&CLIPPY],
        after: &[],
        run: clippy::run,
    },
    // Every other step builds with the test-only features, which would hide code that needs them by mistake.
    Step {
        name: "release-features",
        about: "both binaries compile with their own features, as in a release build",
        lane: Lane::Code,
        needs: &[],
        after: &[],
        run: lints::release_features,
    },
    Step {
        name: "rustdoc",
        about: "the documentation of the binaries' libraries builds without warnings",
        lane: Lane::Code,
        needs: &[],
        after: &[],
        run: lints::rustdoc,
    },
    Step {
        name: "doctests",
        about: "the examples in the API documentation",
        lane: Lane::Code,
        needs: &[],
        after: &[],
        run: suites::doctests,
    },
    Step {
        name: "instructions",
        about: "the instruction counts of the write path",
        lane: Lane::Code,
        needs: INSTRUCTIONS.needs,
        after: &[],
        run: |job| INSTRUCTIONS.run(job),
    },
    Step {
        name: "argocd",
        about: "the health scripts for Argo CD",
        lane: Lane::Code,
        needs: ARGOCD.needs,
        after: &[],
        run: |job| ARGOCD.run(job),
    },
    Step {
        name: "checkout",
        about: "the commit in --version is read correctly from git checkouts",
        lane: Lane::Code,
        needs: CHECKOUT.needs,
        after: &[],
        run: |job| CHECKOUT.run(job),
    },
    Step {
        name: "simulation",
        about: "simulated clusters with network, disk, clock and process faults",
        lane: Lane::Code,
        needs: &[],
        after: &[],
        run: simulation::run,
    },
    Step {
        name: "e2e",
        about: "clusters of real processes, with kills, frozen members and damaged disks",
        lane: Lane::Clusters,
        needs: &[],
        after: &["build"],
        run: suites::e2e,
    },
    Step {
        name: "console",
        about: "the web console in a browser",
        lane: Lane::Clients,
        needs: &[&BASH, &PYTHON, &NODE, &super::needs::CHROMIUM],
        after: &["build"],
        run: |job| job.examples(if job.args.full { &["console"] } else { &["console", "main"] }),
    },
    Step {
        name: "monitoring",
        about: "the dashboards and alerts in Prometheus",
        lane: Lane::Clients,
        needs: &[&BASH, &PYTHON, &super::needs::PROMETHEUS],
        after: &["build"],
        run: |job| job.examples(&["monitoring"]),
    },
    Step {
        name: "nginx",
        about: "server-sent events behind nginx",
        lane: Lane::Clients,
        needs: &[&BASH, &PYTHON, &NODE, &super::needs::NGINX],
        after: &["build"],
        run: |job| job.examples(&["nginx"]),
    },
    Step {
        name: "sso",
        about: "single sign-on with Keycloak, nginx, oauth2-proxy and Chromium",
        lane: Lane::Clients,
        needs: &[
            &BASH,
            &PYTHON,
            &NODE,
            &JAVA,
            &super::needs::CHROMIUM,
            &super::needs::MICROMAMBA,
            &super::needs::NGINX,
        ],
        after: &["build"],
        run: |job| job.examples(&["sso"]),
    },
    Step {
        name: "workspace",
        about: "the unit and in-process tests of the product, and a few tests with real processes",
        lane: Lane::Clusters,
        needs: &[],
        after: &["build-tests"],
        run: |job| suites::group(job, Group::Default),
    },
    Step {
        name: "models",
        about: "the tests in sim: model checks, thread schedules, and the drivers against the models",
        lane: Lane::Clusters,
        needs: &[],
        after: &["build-rest"],
        run: |job| suites::group(job, Group::Simulation),
    },
    Step {
        name: "xtask-tests",
        about: "the tests of the project's own commands, and the checks of the documentation",
        lane: Lane::Clusters,
        needs: &[],
        after: &["build-rest"],
        run: |job| suites::group(job, Group::Tools),
    },
    Step {
        name: "bench-tests",
        about: "the tests of the benchmarks",
        lane: Lane::Clusters,
        needs: &[],
        after: &["build-rest"],
        run: |job| suites::group(job, Group::Benchmarks),
    },
    Step {
        name: "examples-rust",
        about: "the Rust examples against a cluster",
        lane: Lane::Clients,
        needs: &[&BASH, &PYTHON],
        after: &["build", "venv"],
        run: |job| job.examples(&["rust"]),
    },
    Step {
        name: "examples-python",
        about: "the Python examples against a cluster",
        lane: Lane::Clients,
        needs: &[&BASH, &PYTHON],
        after: &["build", "venv"],
        run: |job| job.examples(&["python"]),
    },
    Step {
        name: "examples-go",
        about: "the Go examples against a cluster",
        lane: Lane::Clients,
        needs: &[&BASH, &PYTHON, &GO],
        after: &["build", "venv"],
        run: |job| job.examples(&["go"]),
    },
    Step {
        name: "examples-java",
        about: "the Java examples against a cluster",
        lane: Lane::Clients,
        needs: &[&BASH, &PYTHON, &JAVA],
        after: &["build", "venv"],
        run: |job| job.examples(&["java"]),
    },
    Step {
        name: "examples-node",
        about: "the Node.js examples against a cluster",
        lane: Lane::Clients,
        needs: &[&BASH, &PYTHON, &NODE],
        after: &["build", "venv"],
        run: |job| job.examples(&["node"]),
    },
    Step {
        name: "examples-docs",
        about: "the code blocks of the README and the guides",
        lane: Lane::Clients,
        needs: &[&BASH, &PYTHON, &KCAT, &NODE],
        after: &["build", "venv"],
        run: |job| job.examples(&["docs"]),
    },
    Step {
        name: "release-files",
        about: "the files of a release, their licences, a scan of the image, and the quickstart in the unpacked archive",
        lane: Lane::Clients,
        needs: &[&BASH, &PYTHON, &KCAT, &JAVA, &NODE, &NODE_TOOLS, &MICROMAMBA],
        after: &["build", "venv"],
        run: release_files::run,
    },
    Step {
        name: "libraries",
        about: "the linters, type checkers and own tests of the Go, Python, Java and TypeScript libraries",
        lane: Lane::Clients,
        needs: &[&BASH, &GIT, &GO, &PYTHON, &JAVA, &NODE],
        after: &["build"],
        run: libraries::check,
    },
    Step {
        name: "conformance",
        about: "the main scenarios with each of the four libraries and the others with Go; --full runs all with each",
        lane: Lane::Clients,
        needs: &[&BASH, &GO, &PYTHON, &JAVA, &NODE, &ROOT],
        after: &["build"],
        run: libraries::conformance,
    },
    Step {
        name: "costs",
        about: "the syncs, bytes and round trips of each interface stay within their limits; --full runs every operation",
        lane: Lane::Clients,
        needs: &[&BASH, &GO, &PYTHON, &JAVA, &NODE],
        after: &["build", "venv"],
        run: costs::run,
    },
    Step {
        name: "load-balancers",
        about: "the four libraries behind nginx and HAProxy",
        lane: Lane::Clients,
        needs: &[&BASH, &GO, &PYTHON, &JAVA, &NODE, &super::needs::NGINX, &super::needs::HAPROXY],
        after: &["build"],
        run: libraries::load_balancers,
    },
    Step {
        name: "released-sdk",
        about: "the libraries of the previous release pass their main scenarios; --full runs all of them",
        lane: Lane::Clients,
        needs: &[&BASH, &GIT, &GO, &PYTHON, &JAVA, &NODE, &ROOT],
        after: &["build", "build-released"],
        run: released::libraries,
    },
    Step {
        name: "released-guides",
        about: "the previous release's guides and Python examples with today's libraries; --full adds the other languages",
        lane: Lane::Clients,
        needs: &[&BASH, &GIT, &GO, &PYTHON, &KCAT, &JAVA, &NODE],
        after: &["build", "venv"],
        run: released::guides,
    },
    Step {
        name: "hosts",
        about: "each library inside the frameworks and process models that applications use",
        lane: Lane::Clients,
        needs: &[&BASH, &GO, &PYTHON, &JAVA, &NODE, &MICROMAMBA],
        after: &["build"],
        run: libraries::hosts,
    },
    // The longest steps of this lane come first, so that the two lanes that share them end at about the same time.
    Step {
        name: "kafka-clients",
        about: "the Kafka listener with kcat, confluent-kafka and kafkajs, and a mirror of Kafka; --full adds Java and Go suites",
        lane: Lane::Either,
        needs: &[&BASH, &PYTHON, &NODE, &KCAT, &JAVA],
        after: &["build"],
        run: |job| clients::run(job, clients::KAFKA),
    },
    Step {
        name: "sqs-clients",
        about: "the SQS listener with the AWS SDKs for Python and JavaScript, and Celery; --full adds Java and kombu",
        lane: Lane::Either,
        needs: &[&BASH, &PYTHON, &JAVA, &NODE],
        after: &["build"],
        run: |job| clients::run(job, clients::SQS),
    },
    Step {
        name: "amqp-clients",
        about: "the AMQP listener with the Go client, kombu and Celery; --full adds applications and RabbitMQ",
        lane: Lane::Either,
        needs: &[&BASH, &PYTHON, &GO],
        after: &["build"],
        run: |job| clients::run(job, clients::AMQP),
    },
    Step {
        name: "e2e-root",
        about: "clusters of real processes, with full disks and cut network links",
        lane: Lane::Either,
        needs: PRIVILEGED.needs,
        after: &["build"],
        run: |job| PRIVILEGED.run(job),
    },
    Step {
        name: "e2e-terminal",
        about: "the CLI on a terminal",
        lane: Lane::Either,
        needs: TERMINAL.needs,
        after: &["build"],
        run: |job| TERMINAL.run(job),
    },
    Step {
        name: "e2e-minio",
        about: "tiered storage on MinIO",
        lane: Lane::Either,
        needs: BUCKET.needs,
        after: &["build"],
        run: |job| BUCKET.run(job),
    },
    // Last, because it needs about one CPU and most other steps have ended by then.
    Step {
        name: "crowd",
        about: "about 200 clients of all protocols on three brokers with little memory",
        lane: Lane::Either,
        needs: &[&BASH, &PYTHON],
        after: &["build", "venv"],
        run: |job| job.exec(&job.workspace.program("e2e/crowd/run.sh", &[], ".")),
    },
    Step {
        name: "kubernetes",
        about: "the image, the charts and the operator on a Kubernetes cluster",
        lane: Lane::Pods,
        needs: &[&ROOT, &NETWORK_TOOLS, &NODE_TOOLS, &MICROMAMBA, &GO, &LUA, &PYTHON, &super::needs::MINIO],
        after: &["build"],
        run: suites::kubernetes,
    },
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_depends_only_on_steps_that_have_finished_and_that_need_no_more_than_it() {
        for (index, step) in STEPS.iter().enumerate() {
            let earlier = |name: &str| STEPS[..index].iter().find(|other| other.name == name);
            assert!(earlier(step.name).is_none(), "two steps are called {}", step.name);
            for name in step.after {
                let before = earlier(name).unwrap_or_else(|| panic!("{name} is not before {}", step.name));
                assert!(
                    [Lane::First, Lane::Code, Lane::Tools, step.lane].contains(&before.lane),
                    "{} after {name}",
                    step.name
                );
                assert!(before.after.is_empty(), "dependencies are not followed transitively");
                let shared = |need: &&Need| step.needs.iter().any(|own| std::ptr::eq(*own, *need));
                assert!(before.needs.iter().all(shared), "{} lacks a need of {name}", step.name);
            }
        }
    }
}
