//! Where a system keeps its files.

use std::path::PathBuf;

use crate::args::Args;

/// Folders of a system.
#[derive(Clone, Debug)]
pub(super) struct Place {
    /// Its data, emptied before each start.
    pub(super) data: PathBuf,
    /// Logs of its servers.
    pub(super) logs: PathBuf,
    /// Packages.
    pub(super) packages: PathBuf,
    /// Sources of the clients.
    pub(super) clients: PathBuf,
    /// The file with the security settings of Kafka's clients, if they need any.
    pub(super) client_properties: Option<PathBuf>,
}

impl Place {
    pub(super) fn new(args: &Args, name: &str) -> anyhow::Result<Self> {
        let whole = |p: &PathBuf| std::path::absolute(p);
        Ok(Self {
            data: whole(&args.data)?.join(name),
            logs: whole(&args.out)?.join("logs"),
            packages: whole(&args.packages)?,
            clients: whole(&args.clients)?,
            client_properties: None,
        })
    }

    /// The same for a system whose Kafka clients need security settings.
    pub(super) fn secure(self) -> Self {
        Self { client_properties: Some(self.data.join("client.properties")), ..self }
    }
}
