//! Publishing and consuming through any broker. This broker acts as the client of partition owners and group coordinators,
//! directly where it is the target itself and through [`Peers`](crate::Peers) otherwise.

mod commit;
mod commit_transaction;
mod consume;
pub(crate) mod forward;
pub(crate) mod publish;
pub(crate) mod state;
pub(crate) mod submission;
mod token;
