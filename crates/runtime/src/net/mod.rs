//! Sockets: of the kernel, or of the simulation that this thread belongs to.

mod address;
#[cfg(feature = "server")]
pub mod bulk;
mod dial;
#[cfg(feature = "server")]
mod listen;
mod loopback;
#[cfg(feature = "server")]
mod probe;
#[cfg(feature = "server")]
mod serve;
#[cfg(feature = "server")]
mod socket;
#[cfg(feature = "server")]
mod watched;

#[cfg(feature = "server")]
pub(crate) use self::listen::bind_tcp;
pub use self::{
    address::{AddressError, endpoint, host_port},
    dial::{connect, lazy},
    loopback::unpace,
};
#[cfg(feature = "server")]
pub use self::{
    dial::lazy_bulk,
    listen::{BindError, Incoming, Listener, bind},
    probe::is_refused,
    serve::{Disconnect, serve, serve_clients},
    socket::Socket,
};
