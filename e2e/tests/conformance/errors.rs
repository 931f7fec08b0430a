//! Every error means the same after it has passed through a language's gRPC library.

use std::{
    io::{BufRead, BufReader},
    process::{Command, Stdio},
};

use anyhow::{Context, Result, ensure};
use serde_json::json;
use tidemill_proto::convert::{self, Details};
use tidemill_types::ErrorCode;
use tonic::Code;

use crate::{
    program::Process,
    session::{Session, each},
};

/// A line for the error server, and the gRPC status, code, subcode and retry rule that the library must report for it.
type Case = (String, (i32, &'static str, &'static str, bool));

fn cases() -> Vec<Case> {
    let case = |name: String, status: Code, code: ErrorCode, subcode| {
        (name, (status as i32, code.wire(), subcode, code.retryable()))
    };
    let mut cases = Vec::new();
    for &code in ErrorCode::ALL {
        let own_status = convert::status(code, "", Details::default()).code();
        let status = if code.retryable() { Code::Unavailable } else { own_status };
        cases.push(case(code.to_string(), status, code, ""));
    }
    for (status, code, subcode) in [
        (Code::Unavailable, ErrorCode::Overloaded, "QUEUE_FULL"),
        (Code::FailedPrecondition, ErrorCode::WrongState, "OF_A_LATER_VERSION"),
    ] {
        cases.push(case(format!("{code}/{subcode}"), status, code, subcode));
    }
    for (status, code) in [
        (Code::Unavailable, ErrorCode::NotReady),
        (Code::DeadlineExceeded, ErrorCode::DeadlineExceeded),
        (Code::Unimplemented, ErrorCode::Unsupported),
    ] {
        cases.push(case((status as i32).to_string(), status, code, ""));
    }
    cases
}

#[test]
fn every_error_keeps_its_code_and_its_retry_rule() -> Result<()> {
    let path = tidemill_e2e::build_folder()?.join("examples/error_server");
    let started = Command::new(&path).stdout(Stdio::piped()).spawn();
    let mut server = Process(started.with_context(|| format!("cannot start {}", path.display()))?);
    let mut address = String::new();
    BufReader::new(server.0.stdout.as_mut().context("no output")?).read_line(&mut address)?;

    let cases = cases();
    let check = |session: &Session| {
        let mut program = session.start(&json!({"role": "errors"}))?;
        program.write(&cases.iter().map(|(name, _)| format!("{name}\n")).collect::<String>())?;
        program.finish()?;
        let statuses = program.all("status");
        let mut wrong = Vec::new();
        for (name, expected) in &cases {
            let event = statuses.iter().find(|event| event.name == *name);
            let found = event.map(|e| (e.grpc, e.code.as_str(), e.subcode.as_str(), e.retryable));
            if found != Some(*expected) {
                wrong.push(format!("{name} became {found:?} instead of {expected:?}"));
            }
        }
        ensure!(wrong.is_empty(), "{}", wrong.join("\n"));
        Ok(())
    };
    each(&Session::all(address.trim())?, check).map(drop)
}
