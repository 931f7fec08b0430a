//! The gRPC services, one call per file.

mod add;
mod control;
mod fence;
mod info;
mod lac;
mod list;
mod read;
mod read_answers;
mod read_run;
mod read_turns;
mod read_wait;
mod recovery_add;
mod sink;

pub(crate) use add::AddService as DataService;
pub(crate) use control::ControlService;
pub(crate) use read_turns::ReadTurns;
pub(crate) use recovery_add::copies as add_copies;
use tidemill_proto::convert::{self, Details};
use tidemill_types::ErrorCode;
use tonic::Status;

/// Most ledgers, reads or LACs of a call.
const MAX_ELEMENTS: usize = 1_000;

/// Refuses a call with more elements in this field.
fn not_too_many(field: &str, elements: usize) -> Result<(), Status> {
    if elements <= MAX_ELEMENTS {
        return Ok(());
    }
    Err(invalid_field(field, &format!("at most {MAX_ELEMENTS}")))
}

fn invalid_field(field: &str, allowed: &str) -> Status {
    let details = Details { field: Some((field.to_owned(), allowed.to_owned())), ..Details::default() };
    convert::status(ErrorCode::InvalidArgument, &format!("{field}: {allowed}"), details)
}
