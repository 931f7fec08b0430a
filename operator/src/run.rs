//! The life of the operator: pages, lead, definitions, controllers, ordered stop.

use std::{sync::Arc, time::Duration};

use anyhow::Context as _;
use kube::{Api, Client, Resource, api::ListParams};
use tidemill_crd::{Cluster, ConsumerGroup, Exchange, Mirror, Schema, Topic, User};
use tidemill_runtime::{
    Health, Metrics, Supervisor, http,
    logs::{self, LogConfig},
    telemetry,
};
use tokio::signal::unix::{SignalKind, signal};

use crate::{
    args::{Args, LogForm},
    certificates,
    context::{Context, Settings},
    controller, definitions,
    election::Election,
    metrics::OperatorMetrics,
    platform::Platform,
};

/// Between two looks for the definitions.
const LOOK: Duration = Duration::from_secs(2);

/// For what is under way when the operator stops. Another process may lead 15 s after the last renewal, and this one gives up
/// after 10: by then it has ended.
const STOP: Duration = Duration::from_secs(4);

/// Runs until a signal, or until the lead is lost.
///
/// # Errors
/// No API server is configured, the HTTP port is taken, or the lead was lost: the process must end then, so that nothing
/// of it goes on beside the new leader.
pub async fn run(args: Args) -> anyhow::Result<()> {
    let form = match args.log_format {
        LogForm::Text => telemetry::LogFormat::Text,
        LogForm::Json => telemetry::LogFormat::Json,
    };
    logs::start(&LogConfig { format: form, filter: &args.log, prints_audit_lines: false, audit_file: None })?;
    let health = Health::new();
    let pages = Supervisor::new(health.clone());
    let sup = Supervisor::new(health.clone());
    let metrics = Metrics::new();
    logs::register(&metrics);
    let counters = OperatorMetrics::new(&metrics);
    health.waits_for("lead", "not elected yet");
    http::serve(&pages, args.http, "tidemill-operator", health.clone(), metrics).await?;
    watch_signals(&sup)?;
    let config = kube::Config::infer()
        .await
        .context("cannot find the API server: set KUBECONFIG or run inside a pod")?;
    let client = crate::api_client::new(config).context("cannot create the client of the API server")?;
    let identity =
        args.identity.clone().unwrap_or_else(|| format!("tidemill-operator-{}", uuid::Uuid::new_v4()));
    let mut election = Election::new(client.clone(), &args.lease_namespace, &args.lease_name, &identity);
    let stop = sup.token().clone();
    let elected = tokio::select! {
        () = election.wait(|why| health.waits_for("lead", why)) => true,
        () = stop.cancelled() => false,
    };
    let mut lost = None;
    if elected {
        health.has("lead");
        counters.leader.set(1);
        tracing::info!(identity, "leads");
        let work = work(client, &args, counters.clone(), &sup, &identity);
        tokio::select! {
            why = election.hold() => {
                tracing::warn!(why, "lost leadership");
                lost = Some(why);
            }
            () = work => {}
            () = stop.cancelled() => {}
        }
        end(&sup).await;
        counters.leader.set(0);
        if lost.is_none() {
            election.release().await;
        }
    }
    end(&pages).await;
    match lost {
        Some(why) => Err(anyhow::anyhow!("lost leadership: {why}")),
        None => Ok(()),
    }
}

/// Stops everything, but does not wait for ever: a controller that is stopped before its first list has come never ends, and a
/// process that stays after it lost the lead keeps the next one away.
async fn end(part: &Supervisor) {
    if tokio::time::timeout(STOP, part.stop()).await.is_err() {
        tracing::warn!("some tasks did not stop within {STOP:?}; exiting anyway");
    }
}

/// Waits for the definitions, then runs the controllers.
async fn work(client: Client, args: &Args, metrics: OperatorMetrics, sup: &Supervisor, identity: &str) {
    wait_for_definitions(&client, args, sup).await;
    let old = definitions::warn_when_old(&client).await;
    metrics.old_definitions.set(i64::try_from(old).unwrap_or(i64::MAX));
    let settings = Settings {
        repository: args.image_repository.clone(),
        version: args.default_version.clone(),
        domain: args.cluster_domain.clone(),
        namespace: args.namespace.clone(),
        own_namespace: args.lease_namespace.clone(),
        platform: Platform::discover(&client, &args.image_architectures).await,
    };
    let context = Arc::new(Context::new(client, settings, metrics, sup, identity));
    certificates::load(&context).await;
    sup.spawn("CA keys", certificates::sweep(context.clone(), sup.token().clone()));
    sup.spawn("clusters", controller::cluster::run(context.clone(), sup.clone()));
    let Some(parents) = controller::Parents::watch(&context, sup).await else { return };
    sup.spawn("topics", controller::topic::run(context.clone(), parents.clone(), sup.clone()));
    sup.spawn("consumer groups", controller::group::run(context.clone(), parents.clone(), sup.clone()));
    let users = async {
        wait_for_definition::<User>(&context.client, args).await;
        sup.spawn("users", controller::user::run(context.clone(), parents.clone(), sup.clone()));
    };
    let exchanges = async {
        wait_for_definition::<Exchange>(&context.client, args).await;
        sup.spawn("exchanges", controller::exchange::run(context.clone(), parents.clone(), sup.clone()));
    };
    let mirrors = async {
        wait_for_definition::<Mirror>(&context.client, args).await;
        sup.spawn("mirrors", controller::mirror::run(context.clone(), parents.clone(), sup.clone()));
    };
    let schemas = async {
        wait_for_definition::<Schema>(&context.client, args).await;
        sup.spawn("schemas", controller::schema::run(context.clone(), parents.clone(), sup.clone()));
    };
    Box::pin(futures::future::join4(users, exchanges, mirrors, schemas)).await;
    sup.token().cancelled().await;
}

/// Rule 14: the operator may start before its definitions exist.
async fn wait_for_definitions(client: &Client, args: &Args, sup: &Supervisor) {
    loop {
        let seen = futures::join!(
            seen::<Cluster>(client, args),
            seen::<Topic>(client, args),
            seen::<ConsumerGroup>(client, args)
        );
        match seen.0.and(seen.1).and(seen.2) {
            Ok(()) => return sup.health().has("definitions"),
            Err(why) => sup.health().waits_for("definitions", &why),
        }
        tokio::select! {
            () = tokio::time::sleep(LOOK) => {}
            () = sup.token().cancelled() => return,
        }
    }
}

/// An installation whose CRDs or roles predate Users, Exchanges, Mirrors or Schemas must keep reconciling the other kinds.
async fn wait_for_definition<K>(client: &Client, args: &Args)
where
    K: Resource<DynamicType = (), Scope = k8s_openapi::NamespaceResourceScope>
        + Clone
        + std::fmt::Debug
        + serde::de::DeserializeOwned,
{
    let mut logged = None;
    while let Err(why) = seen::<K>(client, args).await {
        if logged.as_ref() != Some(&why) {
            tracing::warn!(why, "cannot reconcile {}s yet", K::kind(&()));
            logged = Some(why);
        }
        tokio::time::sleep(LOOK * 5).await;
    }
}

async fn seen<K>(client: &Client, args: &Args) -> Result<(), String>
where
    K: Resource<DynamicType = (), Scope = k8s_openapi::NamespaceResourceScope>
        + Clone
        + std::fmt::Debug
        + serde::de::DeserializeOwned,
{
    let api: Api<K> = match &args.namespace {
        Some(namespace) => Api::namespaced(client.clone(), namespace),
        None => Api::all(client.clone()),
    };
    let name = format!("{}.tidemill.dev", K::plural(&()));
    match api.list_metadata(&ListParams::default().limit(1)).await {
        Ok(_) => Ok(()),
        Err(kube::Error::Api(s)) if s.code == 404 => {
            Err(format!("{name} is not installed: install the tidemill-crds chart or apply crds/"))
        }
        Err(kube::Error::Api(s)) if s.code == 403 => {
            Err(format!("no permission to list {name}: {}", s.message))
        }
        Err(e) => Err(e.to_string()),
    }
}

fn watch_signals(sup: &Supervisor) -> anyhow::Result<()> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let token = sup.token().clone();
    tokio::spawn(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
        tracing::info!("stopping");
        token.cancel();
    });
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn what_never_ends_is_not_waited_for() {
        let part = Supervisor::new(Health::new());
        part.spawn("a controller without its first list", std::future::pending());
        tokio::time::timeout(STOP * 2, end(&part)).await.unwrap();
    }
}
