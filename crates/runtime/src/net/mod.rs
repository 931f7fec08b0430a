//! Sockets: of the kernel, or of the simulation that this thread belongs to.

mod address;
#[cfg(feature = "server")]
mod admission;
#[cfg(feature = "server")]
mod bulk;
#[cfg(feature = "server")]
mod coalesced;
mod dial;
#[cfg(feature = "server")]
mod file_share;
#[cfg(feature = "server")]
pub mod http1;
#[cfg(feature = "server")]
mod listen;
mod loopback;
#[cfg(feature = "server")]
mod patience;
#[cfg(feature = "server")]
mod probe;
#[cfg(feature = "server")]
mod serve;
#[cfg(feature = "server")]
mod socket;
pub mod tls;
#[cfg(feature = "server")]
mod watchdog;
#[cfg(feature = "server")]
mod watched;

pub use self::{
    address::{AddressError, endpoint, host_port},
    dial::{Dialer, connect, lazy},
    loopback::unpace,
};
#[cfg(feature = "server")]
pub use self::{
    admission::{AUTHENTICATION_TIMEOUT, Admission, Restricted},
    listen::{BindError, Incoming, Listener, bind},
    patience::Patience,
    probe::is_refused,
    serve::{serve, serve_client},
    socket::{ConnectionInfo, Socket},
};
