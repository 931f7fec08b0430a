//! Every way in gives the same result. Each setting that deletes, drops or deduplicates has its effect, gives an error, or is listed
//! as ignored and loses nothing, through every protocol and every way to create or alter an object.
//!
//! The tables of settings drive it: such a setting without a row in [`decisions`] fails the test.

mod configuring;
mod decisions;
mod effects;
mod protocols;
mod server;

use std::thread;

use anyhow::{Context, Result, ensure};

use self::server::Server;

type Check<'a> = Box<dyn FnOnce() -> Result<()> + Send + 'a>;

#[test]
fn each_setting_that_removes_records_works_alike_on_every_way_in() -> Result<()> {
    decisions::check_complete()?;
    let mut server = Server::start()?;
    effects::prepare(&server)?;
    let checks = effects::checks(&server).into_iter().chain(configuring::checks(&server));
    let failures: Vec<String> = thread::scope(|scope| {
        let running: Vec<_> = checks.map(|check| scope.spawn(check)).collect();
        let results = running.into_iter().map(|check| check.join().ok().context("a check panicked")?);
        results.filter_map(Result::err).map(|error| format!("{error:#}")).collect()
    });
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    server.secure.cluster.kill_all()
}
