//! Sockets: of the kernel, or of the simulation that this thread belongs to.

pub mod bulk;
mod dial;
mod listen;
mod loopback;
mod probe;
mod serve;
mod socket;
mod watched;

pub use dial::{connect, lazy, lazy_bulk};
pub use listen::{BindError, Incoming, Listener, bind};
pub use loopback::unpace;
pub use probe::is_refused;
pub use serve::serve;
pub use socket::Socket;
