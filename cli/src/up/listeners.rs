//! The first broker's listeners for other protocols.

use std::net::{Ipv4Addr, SocketAddr};

use tidemill_cli_common::error::CliError;
use tidemill_types::units;

use super::{args::UpArgs, layout::Layout};

/// The value of a flag such as `--sqs`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Listen {
    /// Do not serve the protocol.
    Off,
    /// Serve it on this address, or fail.
    At(SocketAddr),
}

impl Listen {
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        if text.eq_ignore_ascii_case("off") {
            return Ok(Self::Off);
        }
        units::parse_listen_address(text).map(Self::At).map_err(|e| format!("{e}, or \"off\""))
    }
}

/// The first broker's configuration keys for the listeners that only it has.
pub(super) fn keys(args: &UpArgs, layout: &mut Layout) -> Result<Vec<(String, String)>, CliError> {
    let listeners = [
        ("sqs", args.sqs, tidemill_sqs::DEFAULT_PORT),
        ("amqp", args.amqp, tidemill_amqp::DEFAULT_PORT),
        ("amqp-management", args.management(), tidemill_amqp::MANAGEMENT_PORT),
        ("schema-registry", args.schema_registry, tidemill_registry::DEFAULT_PORT),
    ];
    let mut keys = Vec::new();
    for (name, flag, default_port) in listeners {
        if let Some(address) = address(flag, name, default_port, layout)? {
            keys.push((format!("{name}-listen"), address.to_string()));
            // Another program may still take the default port before the broker binds it.
            keys.push((format!("{name}-optional"), flag.is_none().to_string()));
        }
    }
    Ok(keys)
}

/// The address of the listener `name`. Without a flag it is `default_port` on the loopback interface, if that is free.
pub(super) fn address(
    flag: Option<Listen>,
    name: &str,
    default_port: u16,
    layout: &mut Layout,
) -> Result<Option<SocketAddr>, CliError> {
    Ok(match flag {
        None => layout.claim_if_free(default_port).then_some((Ipv4Addr::LOCALHOST, default_port).into()),
        Some(Listen::Off) => None,
        Some(Listen::At(at)) if at.port() == 0 => Some((at.ip(), layout.port(name)?).into()),
        Some(Listen::At(at)) => {
            // The claim keeps another `up` from taking this port as its default. Without it, binding reports the conflict.
            layout.claim_if_free(at.port());
            Some(at)
        }
    })
}
