//! `tidemill schema import`, and its parts that `mirror check` and `mirror import` share.

mod requests;
mod transfer;

use std::path::PathBuf;

use clap::Args;
use serde_json::json;
use tidemill_auth::login::RegistryLogin;
use tidemill_cli_common::{
    connect,
    error::{CliError, Exit},
    global::Global,
    output,
    table::{self, Output},
};
use tidemill_kafka_client::{
    registry::Registry,
    schema_import::{ImportProblem, RegistrySnapshot},
};
use tidemill_types::{ErrorCode, text::escape};

pub(crate) use self::transfer::transfer;

const WHAT: &str = "schema import";
/// The problems that the default output shows.
const MAX_SHOWN: usize = 50;

/// Options of `tidemill schema import`.
#[derive(Debug, Args)]
pub struct SchemaImportArgs {
    /// Address of a registry with Confluent's API. It is only read.
    #[arg(long, value_name = "URL")]
    from: String,
    /// User name or API key at that registry. [default: none]
    #[arg(long, value_name = "NAME", requires = "from_password_file")]
    from_username: Option<String>,
    /// File with its password or secret. [default: none]
    #[arg(long, value_name = "FILE", requires = "from_username")]
    from_password_file: Option<PathBuf>,
    /// File with a bearer token. [default: none]
    #[arg(long, value_name = "FILE", conflicts_with = "from_username")]
    from_token_file: Option<PathBuf>,
    /// CA certificates of that registry. [default: those of the system]
    #[arg(long, value_name = "FILE")]
    from_ca_file: Option<PathBuf>,
    /// Client certificate to show to it. [default: none]
    #[arg(long, value_name = "FILE", requires = "from_key_file")]
    from_cert_file: Option<PathBuf>,
    /// Private key of that certificate. [default: none]
    #[arg(long, value_name = "FILE", requires = "from_cert_file")]
    from_key_file: Option<PathBuf>,
    /// Allow a password or a token without TLS.
    #[arg(long)]
    from_allow_plaintext: bool,
    /// Import the rest if some versions conflict or are not supported.
    #[arg(long)]
    partial: bool,
    /// Show the result without storing anything.
    #[arg(long)]
    dry_run: bool,
    /// Output format. The wide format shows every problem.
    #[arg(long, short, value_enum, default_value = "table")]
    output: Output,
}

pub(crate) async fn read(login: &RegistryLogin) -> Result<RegistrySnapshot, CliError> {
    let registry =
        Registry::open(login).await.map_err(|why| CliError::usage("invalid source registry", why))?;
    let failed =
        |why| CliError::new("cannot read the source registry", why, ErrorCode::NotReady).exit(Exit::Failed);
    registry.read_all().await.map_err(failed)
}

pub(super) async fn run(global: &Global, args: SchemaImportArgs) -> Result<(), CliError> {
    let login = RegistryLogin {
        url: args.from,
        ca_file: args.from_ca_file,
        certificate_file: args.from_cert_file,
        key_file: args.from_key_file,
        username: args.from_username,
        username_file: None,
        password_file: args.from_password_file,
        token_file: args.from_token_file,
        allow_plaintext: args.from_allow_plaintext,
    };
    login.check().map_err(|why| CliError::usage("invalid --from", why))?;
    let client = connect::open(global).await?;
    let snapshot = read(&login).await?;
    let mut outcome = transfer(&client, &snapshot, true).await?;
    let stores = !args.dry_run && (args.partial || !outcome.is_blocked());
    if stores {
        outcome = transfer(&client, &snapshot, false).await?;
    }
    let shown = if args.output == Output::Wide { usize::MAX } else { MAX_SHOWN };
    for problem in outcome.problems.iter().take(shown) {
        output::note(&escape(&format!("{}: {problem}", problem.kind.name().to_lowercase())));
    }
    if outcome.problems.len() > shown {
        output::note(&format!("note: -o wide shows all {} problems", outcome.problems.len()));
    }
    let object = |p: &ImportProblem| json!({"kind": p.kind.name(), "subject": *p.key.subject, "version": p.key.number, "message": p.message});
    let (problems, [added, changed, levels]) =
        (outcome.problems.iter().map(object).collect::<Vec<_>>(), outcome.counts());
    let value = json!({
        "stored": stores, "added": added, "changed": changed, "levels": levels,
        "currentVersions": outcome.current.len(), "problems": problems,
    });
    table::object(args.output, "", &format!("{}\n", outcome.summary(stores)), &value)?;
    if outcome.is_blocked() && !args.partial {
        let why = if stores { "this registry has changed during the import" } else { "nothing was imported" };
        return Err(CliError::new(WHAT, why, ErrorCode::Conflict)
            .exit(Exit::Conflict)
            .help("fix these problems, or import the rest with --partial"));
    }
    Ok(())
}
