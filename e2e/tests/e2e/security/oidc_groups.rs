//! Users that name a group of an OIDC issuer, and how their members are told apart.

use std::{fs, path::PathBuf, time::Duration};

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use tidemill_e2e::{
    Issuer,
    security::{SecureCluster, with_token},
};
use tidemill_proto::v1::{self, admin_client::AdminClient};

use super::audit::lines;
use crate::upgrade::kafka::Kafka;

/// Only a hang takes this long.
const LIMIT: Duration = Duration::from_secs(60);

/// A cluster whose users `shop` and `bank` are the groups of those names in the claim `/roles`.
struct Teams {
    secure: SecureCluster,
    issuer: Issuer,
    audit_file: PathBuf,
    folder: tempfile::TempDir,
}

impl Teams {
    fn start(brokers: u8) -> Result<Self> {
        let (issuer, folder) = (Issuer::oidc()?, tempfile::tempdir()?);
        let (audit_file, kafka, sqs) =
            (folder.path().join("audit.json"), tidemill_e2e::free()?, tidemill_e2e::free()?);
        let mut set = issuer.settings();
        set.push(format!("broker.auth-oidc-group-claims={}#/roles", issuer.name()));
        set.push("broker.internal-partitions=2".to_owned());
        let options =
            tidemill_e2e::Options { bookies: 1, brokers, processes: false, set, ..Default::default() };
        let (audit_flag, kafka_flag) =
            (format!("--audit-log-file={}", audit_file.display()), format!("--kafka={kafka}"));
        let cluster =
            tidemill_e2e::Cluster::with_args(options, &["--secure", &audit_flag, &kafka_flag], &[])?;
        let admin = fs::read_to_string(cluster.data().join("admin.token"))?.trim().to_owned();
        let teams = Self { secure: SecureCluster { cluster, admin, kafka, sqs }, issuer, audit_file, folder };
        for team in ["shop", "bank"] {
            let group = format!("{}#{team}", teams.issuer.name());
            teams.admin(&format!("user create {team} --oidc-group {group} --allow all:topic:{team}-*"))?;
        }
        Ok(teams)
    }

    /// What the CLI prints, on standard error if it fails.
    fn run(&self, token: &str, line: &str) -> Result<Result<String, String>> {
        let done = self.secure.cli(token, &line.split(' ').collect::<Vec<_>>(), b"")?;
        Ok(if done.code == Some(0) { Ok(done.stdout.trim().to_owned()) } else { Err(done.stderr) })
    }

    fn admin(&self, line: &str) -> Result<String> {
        self.run(&self.secure.admin, line)?.map_err(anyhow::Error::msg)
    }

    fn token(&self, person: &str, roles: &Value) -> Result<String> {
        self.issuer.token(&format!("id-{person}"), &json!({"preferred_username": person, "roles": roles}))
    }
}

#[test]
fn a_token_is_one_user_or_is_told_why_not() -> Result<()> {
    let teams = Teams::start(1)?;
    teams.admin(&format!("user create own --oidc {}#id-olga", teams.issuer.name()))?;
    let both = json!(["bank", "shop"]);
    for (person, roles, flag, expected) in [
        ("al", json!("shop"), "", Ok("shop")),
        ("al", json!(["shop", "x".repeat(200)]), "", Ok("shop")),
        ("al", both.clone(), " --user bank", Ok("bank")),
        ("al", both.clone(), "", Err("name one of them: bank, shop")),
        ("al", json!("shop"), " --user bank", Err("cannot act as user \"bank\", only as shop")),
        ("al", json!(["Shop"]), "", Err("one of the token's groups: \"Shop\"")),
        ("al", json!([]), "", Err("no group in the claim /roles")),
        ("al", json!(vec!["shop"; 501]), "", Err("the limit is 500")),
        ("al", json!(["shop", "x".repeat(11_900)]), "", Err("1 to 253 bytes")),
        ("olga", both, "", Ok("own")),
        ("olga", json!(7), "", Ok("own")),
    ] {
        let got = teams.run(&teams.token(person, &roles)?, &format!("auth whoami -o name{flag}"))?;
        match expected {
            Ok(user) => assert_eq!(got.as_deref(), Ok(user)),
            Err(part) => assert!(got.as_ref().is_err_and(|why| why.contains(part)), "{part}: {got:?}"),
        }
    }

    let member = teams.token("al", &json!(["shop", "bank"]))?;
    let message = format!("n,a=bank,\x01auth=Bearer {member}\x01\x01");
    let _kafka = Kafka::with_sasl(&teams.secure, "OAUTHBEARER", message)?;
    let rows: Value = serde_json::from_str(&teams.admin("stats connections --search kafka -o json")?)?;
    assert_eq!((&rows[0]["user"], &rows[0]["person"]), (&json!("bank"), &json!("al")), "{rows}");

    teams.admin(&format!("user alter bank --remove-oidc-group {}#bank --yes", teams.issuer.name()))?;
    assert_eq!(teams.run(&member, "auth whoami -o name")?.as_deref(), Ok("shop"));
    Ok(())
}

#[test]
fn a_context_gets_its_token_from_a_command() -> Result<()> {
    let teams = Teams::start(1)?;
    let file = teams.folder.path().join("token").display().to_string();
    let cli = |args: &[&str]| -> Result<tidemill_e2e::Finished> {
        let mut command = tidemill_e2e::program()?;
        tidemill_e2e::run(command.env("XDG_CONFIG_HOME", teams.folder.path()).args(args), b"", LIMIT)
    };
    let server = format!("--server={}", teams.secure.cluster.address());
    let ca = format!("--ca-file={}", teams.secure.ca_file().display());
    cli(&["context", "add", "work", &server, &ca, "--user=shop", "--", "cat", &file])?.ok()?;
    let failed = cli(&["--context=work", "auth", "whoami"])?.stderr;
    ensure!(failed.contains("the token command \"cat\" failed"), "{failed}");
    fs::write(&file, teams.token("al", &json!(["bank", "shop"]))?)?;
    assert_eq!(cli(&["--context=work", "auth", "whoami", "-o", "name"])?.ok()?.stdout, "shop\n");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn people_on_one_connection_are_named_also_in_forwarded_requests() -> Result<()> {
    let teams = Teams::start(2)?;
    teams.admin("topic create shop-orders --partitions 4")?;
    let mut client = AdminClient::new(teams.secure.channel().await?);
    for (partition, person) in (0..4).flat_map(|partition| [(partition, "al"), (partition, "zo\u{eb}")]) {
        let topic = "shop-orders".to_owned();
        teams
            .secure
            .cli(&teams.secure.admin, &["produce", &topic, &format!("--partition={partition}")], b"a\n")?
            .ok()?;
        let request =
            v1::DeleteRecordsRequest { topic, partition, before: if person == "al" { 1 } else { 2 } };
        client.delete_records(with_token(&teams.token(person, &json!("shop"))?, request)?).await?;
    }
    let of_shop = |message: &str| -> Result<Vec<Value>> {
        Ok(lines(&teams.audit_file, message)?
            .into_iter()
            .filter(|line| line["principal"] == "shop")
            .collect())
    };
    let (changes, logins) = (of_shop("changed")?, of_shop("authenticated")?);
    let rows: Vec<Value> = serde_json::from_str(&teams.admin("stats connections --search id-zo -o json")?)?;
    assert_eq!([logins.len(), rows.len()], [2, 1], "{logins:?} {rows:?}");
    assert!(changes.iter().any(|line| line["method"] == "forwarded"), "{changes:?}");
    // The details of a change end with the new log start.
    let is_first = |line: &Value| line["details"].as_str().is_some_and(|details| details.ends_with('1'));
    let authors = changes.iter().map(|line| (line, if is_first(line) { "al" } else { "zo\u{eb}" }));
    for (line, person) in
        authors.chain([(&logins[0], "al"), (&logins[1], "zo\u{eb}"), (&rows[0], "zo\u{eb}")])
    {
        let credential = format!("oidc:{}#id-{person}", teams.issuer.name());
        assert_eq!((&line["person"], &line["credential"]), (&json!(person), &json!(credential)), "{line}");
    }
    Ok(())
}
