//! ElasticMQ: one SQS server that keeps its messages in memory.

use std::{fs, process::Command, time::Duration};

use super::{Place, java};
use crate::{
    args::Args,
    files,
    process::{self, Server},
};

const POM: &str = "elasticmq";

/// Fetches the server and starts it on a loopback port.
pub(crate) fn start(args: &Args, port: u16) -> anyhow::Result<Vec<Server>> {
    let place = Place::new(args, POM)?;
    let jars = java::fetch(&place, POM)?;
    files::emptied(&place.data)?;
    fs::create_dir_all(&place.logs)?;
    let config = place.data.join("elasticmq.conf");
    let text = format!(
        "include classpath(\"application.conf\")\n\
         node-address {{ host = \"127.0.0.1\", port = {port} }}\n\
         rest-sqs {{ bind-hostname = \"127.0.0.1\", bind-port = {port} }}\n\
         rest-stats {{ enabled = false, bind-hostname = \"127.0.0.1\" }}\n"
    );
    fs::write(&config, text)?;
    let mut server = Command::new("java");
    server.args(["-Xms1g", "-Xmx1g", "-cp", &java::all_of(&jars)]);
    server.arg(format!("-Dconfig.file={}", config.display())).arg("org.elasticmq.server.Main");
    let mut servers = vec![Server::start(server, place.logs.join("elasticmq.log"))?];
    process::wait_for(port, &mut servers, Duration::from_secs(120))?;
    Ok(servers)
}
