//! Starts the listener.

use tidemill_broker_core::{Front, FrontContext, listener::http::serve_rest};
use tidemill_runtime::net;

use crate::service::Service;

/// The usual port of a schema registry.
pub const DEFAULT_PORT: u16 = 8_081;

/// Serves the schema registry on `socket`.
#[must_use]
pub fn front(socket: net::Listener) -> Front {
    Front::new("schema registry", move |context: FrontContext| serve_rest(Service::new(), socket, &context))
}
