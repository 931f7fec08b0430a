//! `tidemill version`.

use std::time::Duration;

use serde_json::json;
use tidemill_cli_common::{
    connect,
    error::CliError,
    global::Global,
    output,
    table::{self, Output},
};
use tidemill_client::{Client, ClientConfig, ClientError, v1};

use crate::args::VERSION;

/// How long `version` waits for a cluster.
const VERSION_TIMEOUT: Duration = Duration::from_secs(1);

/// Says that this is a development build, if it is one. Its speed says little about Tidemill's.
pub(crate) fn note_development_build(global: &Global) {
    if env!("TIDEMILL_PROFILE") == "debug" && !global.quiet {
        output::note(
            "note: this is a development build, for trying Tidemill; to measure it or for real use, build it with --release",
        );
    }
}

/// Succeeds without a cluster too.
pub(super) fn version(global: &Global, form: Output) -> Result<(), CliError> {
    let connect_to = global.connect_to.clone();
    let config =
        ClientConfig { timeout: VERSION_TIMEOUT, connect_to, ..ClientConfig::new(global.server.clone()) };
    let security = tidemill_cli_common::security::of(global)?;
    connect::run_without_client(global, async {
        let ask = async {
            let client = Client::connect_with(config, security).await?;
            Ok::<_, ClientError>(
                client.control().get_feature_level(v1::GetFeatureLevelRequest::default()).await?.level,
            )
        };
        let level = ask.await;
        let cluster = match &level {
            Ok(level) => format!("feature level {level}"),
            Err(e) if !e.retryable => tidemill_types::text::escape(&e.to_string()).into_owned(),
            Err(_) => format!("no response from {}", global.server.join(",")),
        };
        let value = json!({
            "version": env!("CARGO_PKG_VERSION"),
            "commit": env!("TIDEMILL_COMMIT"),
            "featureLevel": tidemill_meta::FEATURE_LEVEL,
            "clusterFeatureLevel": level.ok(),
        });
        table::object(
            form,
            env!("CARGO_PKG_VERSION"),
            &format!("tidemill {}\ncluster: {cluster}\n", *VERSION),
            &value,
        )
    })
}
