//! The servers for AMQP clients: the AMQP listener, and RabbitMQ.

use std::{path::Path, process::Command};

use crate::{
    args::Args,
    machine::process,
    system::{Owners, Rabbit, Running, System, Tidemill},
};

/// A running system, and what its Java clients need.
pub(crate) struct Target<'a> {
    pub(super) args: &'a Args,
    jars: &'a Path,
    pub(crate) running: Running,
    pub(super) uri: String,
}

impl Target<'_> {
    pub(super) fn java(&self) -> Command {
        let mut java = Command::new("java");
        // PerfTest formats its numbers for the locale.
        java.args(["-Xms1g", "-Xmx1g", "-XX:+UseParallelGC", "-Duser.language=en", "-cp"]);
        java.arg(self.jars.join("*"));
        java
    }
}

pub(crate) fn start_tidemill<'a>(args: &'a Args, jars: &'a Path) -> anyhow::Result<Target<'a>> {
    let port = process::ports(1)?[0];
    let flags = vec![format!("--amqp=127.0.0.1:{port}"), "--amqp-management=off".to_owned()];
    let running = Tidemill::new(args)?.with_flags(flags).start(Owners::Usual)?;
    Ok(Target { args, jars, running, uri: format!("amqp://127.0.0.1:{port}") })
}

/// The clients use the first node, which then leads their queues. That spares RabbitMQ a hop, as one broker does Tidemill.
pub(crate) fn start_rabbitmq<'a>(args: &'a Args, jars: &'a Path) -> anyhow::Result<Target<'a>> {
    let running = Rabbit::fetch(args)?.start()?;
    let uri = format!("amqp://{}", running.address.split(',').next().unwrap_or_default());
    Ok(Target { args, jars, running, uri })
}
