//! Deployments that run the conformance programs of `sdk`.

use anyhow::Result;
use serde_json::{Value, json};

use crate::programs::{Application, Programs, Token};

/// The name of the ServiceAccount and the User.
pub(super) const ACCOUNT: &str = "app";

pub(super) fn build() -> Result<Programs> {
    let programs = Programs::new("libraries")?;
    for language in ["go", "python"] {
        programs.build(&format!("sdk/{language}/conformance/build.sh"), language)?;
    }
    Ok(programs)
}

/// The Deployment `publisher`, in Go.
pub(super) fn publisher(programs: &Programs, namespace: &str, arguments: &Value) -> Result<Value> {
    let script = r#"tail -n +1 -f "$0" | "$1" "$2" >>"$3""#;
    let (program, arguments) = (programs.folder.join("go/run"), arguments.to_string());
    let command = json!(["/bin/sh", "-c", script, programs.input(), program, arguments, programs.results()]);
    // The shell does not pass SIGTERM on, so there is nothing to wait for.
    programs.deployment(namespace, &application("publisher", &[("publisher", command)], 1))
}

/// The Deployment `consumer`, in Python.
pub(super) fn consumer(programs: &Programs, namespace: &str, arguments: &Value) -> Result<Value> {
    let script = r#"exec "$0" "$1" >>"$2""#;
    let program = programs.folder.join("python/run");
    let command = json!(["/bin/sh", "-c", script, program, arguments.to_string(), programs.handled()]);
    programs.deployment(namespace, &application("consumer", &[("consumer", command)], 120))
}

fn application<'a>(name: &'a str, containers: &'a [(&'a str, Value)], grace_seconds: u32) -> Application<'a> {
    Application { name, token: Token::ServiceAccount(ACCOUNT), containers, grace_seconds }
}
