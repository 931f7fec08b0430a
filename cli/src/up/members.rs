//! The members of a cluster in this process.

use tidemill_cli_common::error::CliError;
use tidemill_runtime::{Metrics, Supervisor, config::Layers};

use super::plan::Member;
use crate::roles::{bookie::Bookie, broker::Broker, config_error, meta::Meta, role::Role};

/// A running member.
pub(crate) struct Running<R: Role> {
    handle: R::Handle,
    sup: Supervisor,
}

/// Everything that runs in this process.
#[derive(Default)]
pub(crate) struct Members {
    metas: Vec<Running<Meta>>,
    bookies: Vec<Running<Bookie>>,
    brokers: Vec<Running<Broker>>,
}

impl Members {
    /// Starts the members of a role. Roles are numbered in the order of their start: meta, bookie, broker.
    pub(crate) async fn start(
        &mut self,
        role: usize,
        members: &[Member],
        sup: &Supervisor,
        metrics: &Metrics,
    ) -> Result<(), CliError> {
        match role {
            0 => start(&mut self.metas, members, sup, metrics).await,
            1 => start(&mut self.bookies, members, sup, metrics).await,
            _ => start(&mut self.brokers, members, sup, metrics).await,
        }
    }

    /// Brokers first, so that they can hand over; the quorum last.
    pub(crate) async fn stop(self) {
        stop(self.brokers).await;
        stop(self.bookies).await;
        stop(self.metas).await;
    }
}

/// The configuration of a member, checked.
pub(super) fn config<R: Role>(member: &Member) -> Result<R::Config, CliError> {
    let mut layers = Layers::new(&R::Config::default()).map_err(config_error)?;
    for (key, value) in &member.keys {
        layers.flag(key, value).map_err(config_error)?;
    }
    let config = layers.build().map_err(config_error)?;
    R::check(&config)?;
    Ok(config)
}

async fn start<R: Role>(
    into: &mut Vec<Running<R>>,
    members: &[Member],
    sup: &Supervisor,
    metrics: &Metrics,
) -> Result<(), CliError> {
    let starts = members.iter().map(|member| async move {
        let config = config::<R>(member)?;
        let part = sup.apart();
        let handle = R::start(config, &part, metrics).await?;
        Ok::<_, CliError>(Running::<R> { handle, sup: part })
    });
    // Those that started are kept also when another one did not: they are stopped in order.
    let mut failed = None;
    for started in futures::future::join_all(starts).await {
        match started {
            Ok(running) => into.push(running),
            Err(e) => failed = failed.or(Some(e)),
        }
    }
    failed.map_or(Ok(()), Err)
}

async fn stop<R: Role>(members: Vec<Running<R>>) {
    futures::future::join_all(members.into_iter().map(|m| async move {
        R::stop(m.handle).await;
        m.sup.stop().await;
    }))
    .await;
}
