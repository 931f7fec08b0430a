//! `tidemill up`: a whole cluster on this machine.

mod admission;
pub(crate) mod args;
mod bootstrap;
mod bucket;
mod check;
mod child;
mod layout;
mod listeners;
mod members;
mod mirror;
mod pages;
mod plan;
mod ready;
mod restore;
mod secure;
mod secure_files;
mod voters;
mod wait;

use tidemill_cli_admin::manifest;
use tidemill_cli_common::{error::CliError, global::Global, logs, output, runtime::runtime};
use tidemill_meta_client::{MetaClient, MetaClientConfig};
use tidemill_runtime::{Health, Metrics, Supervisor, http, net::Dialer};
use tidemill_types::{ClusterId, role::Role};

use self::{
    args::UpArgs,
    layout::Layout,
    listeners::Listen,
    members::Members,
    plan::{Member, Plan},
    wait::unless_stopped,
};
use crate::{
    roles::{self, allocator},
    signals,
};

/// Runs until a signal.
#[expect(clippy::needless_pass_by_value, reason = "the arguments end here")]
pub(crate) fn run(global: &Global, args: UpArgs) -> Result<(), CliError> {
    // In an open cluster, audit lines would be nearly all that a newcomer sees.
    let prints_audit_lines = args.secure || global.verbose > 0;
    logs::start_server(
        global,
        logs::level(global, "warn"),
        prints_audit_lines,
        args.audit_log_file.as_deref(),
    )?;
    // Separate processes choose their own settings, and must not inherit these.
    if !args.processes
        && let Err(error) =
            allocator::restart_with(&allocator::for_broker(plan::BROKER_MEMORY, allocator::cpus()), None)
    {
        tracing::warn!(%error, "cannot configure the allocator; reads will be slower");
    }
    tidemill_runtime::open_files::raise_limit();
    let runtime = runtime()?;
    if !args.processes {
        roles::bulk_threads(&runtime)?;
    }
    let result = runtime.block_on(serve(global, &args));
    // The members have stopped. A thread that still reads from a volume that hangs must not keep the process alive.
    runtime.shutdown_background();
    result
}

async fn serve(global: &Global, args: &UpArgs) -> Result<(), CliError> {
    let health = Health::new();
    let sup = Supervisor::new(health.clone());
    health.waits_for("start", "the cluster is starting");
    signals::watch(&sup, false)?;
    let waits = || {
        if !global.quiet {
            output::note(&format!("waiting for another process to release {}", args.data_dir.display()));
        }
    };
    let mut layout = unless_stopped(&sup, Layout::open(&args.data_dir, layout::GRACE, waits)).await??;
    let plan = Plan::new(args, &mut layout)?;
    check::check(&plan)?;
    let is_new = !layout.state.initialised && args.bucket.restore_metadata.is_none();
    let files = secure_files::Files::of(layout.root());
    admission::check_early(args, &plan, is_new, &files)?;
    unless_stopped(&sup, restore::check_has_data(&args.bucket, &plan, &layout)).await??;
    unless_stopped(&sup, bucket::check(&plan, is_new)).await??;
    layout.save()?;
    if args.secure {
        files.install(args, &plan)?;
    }
    let metrics = roles::process_metrics();
    let pages = Supervisor::new(health.clone());
    pages::announce(args, &plan, &metrics);
    let (title, console) = (pages::title(args, &plan), pages::console(args, &plan));
    let token = roles::metrics_token(args.metrics_token_file.as_deref())?;
    let http = http::serve_with(&pages, args.http, &title, health.clone(), metrics.clone(), token, console)
        .await
        .map_err(|e| roles::bind_error(&e).help("choose other ports with --listen and --http"))?;
    let mut cluster = Cluster::new(args, &sup, &metrics);
    let result = cluster.run(global, &UpArgs { http, ..args.clone() }, &plan, &mut layout, &sup).await;
    cluster.stop().await;
    pages.stop().await;
    result
}

/// The members, in this process or as processes of their own.
struct Cluster {
    here: Option<Members>,
    processes: [Supervisor; 3],
    metrics: Metrics,
}

impl Cluster {
    fn new(args: &UpArgs, sup: &Supervisor, metrics: &Metrics) -> Self {
        Self {
            here: (!args.processes).then(Members::default),
            processes: [sup.apart(), sup.apart(), sup.apart()],
            metrics: metrics.clone(),
        }
    }

    async fn run(
        &mut self,
        global: &Global,
        args: &UpArgs,
        plan: &Plan,
        layout: &mut Layout,
        sup: &Supervisor,
    ) -> Result<(), CliError> {
        let id = self.start(args, plan, layout, sup).await?;
        sup.health().has("start");
        if let Err(e) = unless_stopped(sup, configure(global, args, plan)).await.and_then(|applied| applied) {
            sup.fatal("the manifests or the mirror were not applied");
            return Err(e);
        }
        // Scripts start their clients when they see this, so the manifests must be applied by then.
        if !global.quiet {
            crate::version::note_development_build(global);
            announce(args, plan, id);
            secure_files::Files::of(layout.root()).announce(args);
        }
        sup.token().cancelled().await;
        roles::ended(sup)
    }

    async fn start(
        &mut self,
        args: &UpArgs,
        plan: &Plan,
        layout: &mut Layout,
        sup: &Supervisor,
    ) -> Result<ClusterId, CliError> {
        self.start_role(args, layout, &plan.metas, sup, 0).await?;
        let client = MetaClient::connect(MetaClientConfig::new(plan.meta_addresses()), &sup.child());
        // Whatever it waits for: a quorum without a majority answers nobody.
        let id = unless_stopped(sup, bootstrap::quorum(&client, &args.bucket, plan, layout, sup)).await??;
        let patient = wait::patient_client(plan.meta_addresses(), sup);
        unless_stopped(sup, admission::check(&patient, args, plan)).await??;
        let old = ready::old_sessions(&client, plan, |name| layout.is_gone(name), sup).await?;
        self.start_role(args, layout, &plan.bookies, sup, 1).await?;
        self.start_role(args, layout, &plan.brokers, sup, 2).await?;
        tokio::select! {
            biased;
            ready = ready::wait(&client, plan, &old, sup) => ready?,
            Err(refused) = admission::refused_after_restore(&patient, args, plan) => return Err(refused),
        }
        restore::await_rebuild(&patient, args.bucket.restore_metadata.is_some(), sup).await?;
        unless_stopped(sup, bucket::announce_restore(&args.bucket, &patient)).await??;
        Ok(id)
    }

    async fn start_role(
        &mut self,
        args: &UpArgs,
        layout: &Layout,
        members: &[Member],
        sup: &Supervisor,
        role: usize,
    ) -> Result<(), CliError> {
        match &mut self.here {
            None => members.iter().try_for_each(|m| {
                let mut spec = child::Spec { name: m.name.clone(), args: m.args() };
                if args.secure {
                    spec.args.extend(secure_files::Files::of(layout.root()).member_flags());
                }
                for (flag, file) in [
                    ("metrics-token-file", &args.metrics_token_file),
                    ("audit-log-file", &args.audit_log_file),
                ] {
                    let Some(file) = file else { continue };
                    let file = std::path::absolute(file).unwrap_or_else(|_| file.clone());
                    spec.args.push(format!("--{flag}={}", file.display()));
                }
                child::run(&self.processes[role], layout.root(), spec, args.restart)
            }),
            Some(here) => unless_stopped(sup, here.start(role, members, sup, &self.metrics)).await?,
        }
    }

    /// Brokers first, so that they can hand over; the quorum last.
    async fn stop(self) {
        if let Some(here) = self.here {
            here.stop().await;
        }
        for role in self.processes.iter().rev() {
            role.stop().await;
        }
    }
}

/// Applies `-f` and `--mirror-from` once the cluster serves. A refusal stops the cluster.
async fn configure(global: &Global, args: &UpArgs, plan: &Plan) -> Result<(), CliError> {
    let is_needed = !args.manifests.is_empty() || args.mirror.is_set();
    let Some(first) = plan.brokers.first().filter(|_| is_needed) else { return Ok(()) };
    let config = tidemill_client::ClientConfig {
        timeout: wait::START_TIMEOUT,
        attempt_timeout: wait::START_TIMEOUT,
        ..tidemill_client::ClientConfig::new([first.listen.to_string()])
    };
    let security = tidemill_client::Security::default().dialer(Dialer::to(Role::Broker));
    let client = tidemill_client::Client::connect_with(config, security).await?;
    if !args.manifests.is_empty() {
        manifest::apply_files(&client, &args.manifests).await?;
    }
    args.mirror.start(&client, global.quiet).await
}

fn announce(args: &UpArgs, plan: &Plan, id: ClusterId) {
    let first = plan.brokers.first().map(|b| b.listen.to_string()).unwrap_or_default();
    if let Some(what) = weak(args.bookies) {
        output::note(&format!("warning: {what}"));
    }
    let scheme = pages::scheme(args);
    let hint = if args.listen.port() == tidemill_runtime::defaults::PORT_GRPC {
        String::new()
    } else {
        format!("--server {scheme}://{first} ")
    };
    output::note(&format!(
        "tidemill serves on {first} (cluster {id}, {}, {}, data in {}); try: tidemill {hint}topic create orders --partitions 8",
        some(plan.bookies.len(), "bookie"),
        some(plan.brokers.len(), "broker"),
        args.data_dir.display(),
    ));
    // The address of a listener. If there is none although no flag turned it off, the user is told why.
    let listener = |name: &str, flag: &str, given: Option<Listen>| {
        let address = plan.brokers.first().and_then(|broker| broker.key(&format!("{flag}-listen")));
        if address.is_none() && given.is_none() {
            output::note(&format!(
                "{name} is off because its default port is in use; choose an address with --{flag}"
            ));
        }
        address
    };
    if let Some(address) = listener("Kafka", "kafka", args.kafka) {
        output::note(&format!("Kafka bootstrap server: {address}"));
    }
    if let Some(address) = listener("SQS", "sqs", args.sqs) {
        output::note(&format!("SQS endpoint: {scheme}://{address}"));
    }
    if let Some(address) = listener("AMQP", "amqp", args.amqp) {
        output::note(&format!("AMQP URL: {}://{address}", if args.secure { "amqps" } else { "amqp" }));
    }
    if let Some(address) = listener("RabbitMQ's management API", "amqp-management", args.management()) {
        output::note(&format!("RabbitMQ management API: {scheme}://{address}/api/"));
    }
    if let Some(address) = listener("the schema registry", "schema-registry", args.schema_registry) {
        output::note(&format!("schema registry: {scheme}://{address}"));
    }
    output::note(&format!("console: {scheme}://{}/ui/", args.http));
}

/// What so few bookies cannot do.
fn weak(bookies: u8) -> Option<&'static str> {
    match bookies {
        0 | 1 => {
            Some("1 bookie instead of 3: the replication factor is 1, so losing the disk loses the data")
        }
        2 => Some(
            "2 bookies instead of 3: the replication factor is 2, and writes stop while a bookie is down",
        ),
        _ => None,
    }
}

fn some(n: usize, what: &str) -> String {
    if n == 1 { format!("1 {what}") } else { format!("{n} {what}s") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_is_not_many() {
        assert_eq!([some(1, "broker"), some(3, "bookie")], ["1 broker", "3 bookies"]);
        assert!(weak(1).is_some_and(|w| w.starts_with("1 bookie instead")) && weak(3).is_none());
    }
}
