//! The life of the Schemas and Topics of the example, in the Cluster that the test of exchanges has started.

use std::{
    fs,
    process::Command,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use tidemill_e2e::{
    kube::{
        CLUSTER, Namespace, apply, argo, checkout, client, condition, delete, get, kstatus, kubectl, list,
        patch, seen, together, until,
    },
    run,
};

use crate::{listeners::node_address, merge::merged};

const LIMIT: Duration = Duration::from_secs(120);
const MONEY: &str = "money";
const PAYMENT: &str = "payments-value";
const FRAMED: &str = "payments";
const PLAIN: &str = "payments-plain";

/// The manifest of an Avro schema.
pub(crate) fn manifest(name: &str) -> Value {
    json!({
        "apiVersion": "tidemill.dev/v1alpha1",
        "kind": "Schema",
        "metadata": { "name": name },
        "spec": { "clusterRef": { "name": CLUSTER }, "type": "Avro", "definition": "\"string\"" },
    })
}

/// Waits until a condition of the object's current generation has this reason, and a message with this text.
fn wait(ns: &str, (kind, name): (&str, &str), type_: &str, reason: &str, text: &str) -> Result<Value> {
    until(&format!("{type_} of {name} to be {reason} with {text:?}"), LIMIT, || {
        let object = get(ns, kind, name)?.context("it does not exist")?;
        let matches = condition(&object, type_)
            .is_some_and(|(_, found, message)| found == reason && message.contains(text));
        ensure!(
            matches && object["status"]["observedGeneration"] == object["metadata"]["generation"],
            "{}",
            object["status"]
        );
        Ok(Some(object))
    })
}

struct Example<'a> {
    ns: &'a str,
    text: String,
    broker_ip: String,
}

impl Example<'_> {
    fn schema(&self, name: &str, reason: &str, text: &str) -> Result<Value> {
        wait(self.ns, ("schema", name), "Ready", reason, text)
    }

    fn ready_at(&self, name: &str, version: u32) -> Result<Value> {
        let object = self.schema(name, "Ready", &format!("version {version} "))?;
        ensure!(object["status"]["version"] == version && object["status"]["id"].is_u64(), "{object}");
        Ok(object)
    }

    /// Applies the example as it is written, and returns the Schema of payments.
    fn apply(&self) -> Result<Value> {
        apply(self.ns, &self.text)?;
        for topic in [FRAMED, PLAIN] {
            wait(self.ns, ("topic", topic), "SchemasFound", "Found", "")?;
            wait(self.ns, ("topic", topic), "Ready", "Ready", "")?;
        }
        self.ready_at(MONEY, 1)?;
        self.ready_at(PAYMENT, 1)
    }

    /// Writes a payment whose amount has this field 2.
    fn write(&self, field: &str) -> Result<String> {
        let record = format!("\x12{}{field}\n", char::from(u8::try_from(field.len())?));
        client(self.ns, CLUSTER, &["produce", PLAIN], &record, LIMIT)
    }

    fn versions(&self) -> Result<(u16, String)> {
        tidemill_e2e::get(node_address(self.ns, "registry")?, &format!("/subjects/{PAYMENT}/versions"))
    }

    fn stock_clients_write_and_read(&self) -> Result<()> {
        let files = json!({
            "shop/money.proto": self.ready_at(MONEY, 1)?["spec"]["definition"],
            "shop/payment.proto": self.ready_at(PAYMENT, 1)?["spec"]["definition"],
        });
        let python =
            std::env::var_os("TIDEMILL_E2E_PYTHON").context("`cargo xtask e2e` sets TIDEMILL_E2E_PYTHON")?;
        let mut command = Command::new(python);
        command
            .arg(checkout("e2e/tests/kubernetes/schemas_clients.py"))
            .arg(format!("{}:7450", self.broker_ip));
        for listener in ["kafka", "registry"] {
            command.arg(node_address(self.ns, listener)?.to_string());
        }
        let refusal = run(&mut command, files.to_string().as_bytes(), LIMIT)?.ok()?.stdout;
        ensure!(refusal.contains("amount.currency"), "{refusal}");
        Ok(())
    }

    fn the_console_shows_json(&self) -> Result<()> {
        let address = format!("{}:7451", self.broker_ip).parse()?;
        for (topic, customer) in [(PLAIN, "grpc"), (FRAMED, "kafka")] {
            let path = format!("/ui/api/records?name={topic}&from=earliest");
            let (_, body) = until("the console", LIMIT, || tidemill_e2e::get(address, &path).map(Some))?;
            let page: Value = serde_json::from_str(&body).context(body.clone())?;
            let text = page["rows"][0]["value"]["decoded"]["text"].as_str().context(body)?;
            let expected = json!({ "customer": customer, "amount": { "currency": "EUR", "cents": 250 } });
            ensure!(serde_json::from_str::<Value>(text)? == expected, "{text}");
        }
        Ok(())
    }

    fn incompatible(&self) -> String {
        self.text.replace("int32 cents", "string cents")
    }

    fn an_incompatible_change_is_refused(&self) -> Result<()> {
        // The compatible half of the commit must not be registered either.
        apply(self.ns, &self.incompatible().replace("amount = 2;", "amount = 2; string note = 3;"))?;
        let stalled = self.schema(MONEY, "Incompatible", "shop.Money.cents")?;
        ensure!(stalled["status"]["version"] == 1, "{stalled}");
        let health = (kstatus(&stalled)?, argo("examples/argocd/health/schema.lua", &stalled)?);
        ensure!(health == ("Failed".to_owned(), "Degraded".to_owned()), "{health:?}");
        self.schema(PAYMENT, "ReferenceStalled", MONEY)?;
        apply(self.ns, &self.incompatible())?;
        self.ready_at(PAYMENT, 1)?;
        ensure!(self.versions()?.1 == "[1]", "{:?}", self.versions());

        self.write("\x10\x07").context("cents as a number")?;
        let refusal = self.write("\x12\x017").err().context("cents were accepted as a string")?;
        ensure!(format!("{refusal:#}").contains("amount.cents"), "{refusal:#}");
        until("the Events", LIMIT, || {
            let events = list(self.ns, "events", "")?;
            let has =
                |reason| events.iter().any(|e| e["involvedObject"]["name"] == MONEY && e["reason"] == reason);
            Ok((has("Registered") && has("Incompatible")).then_some(()))
        })
    }

    fn a_reference_follows_a_change_and_its_revert(&self) -> Result<()> {
        apply(self.ns, &self.text.replace("cents = 2;", "cents = 2; bool exact = 3;"))?;
        let status = &self.ready_at(PAYMENT, 2)?["status"];
        ensure!(status["references"][0]["version"] == 2, "{status}");
        self.apply()?;
        wait(self.ns, ("schema", PAYMENT), "Latest", "Reverted", "").map(drop)
    }

    fn a_retained_subject_is_taken_over(&self) -> Result<()> {
        delete(self.ns, "tms", MONEY, LIMIT)?;
        self.schema(PAYMENT, "WaitingForReference", "does not exist")?;
        apply(self.ns, &self.incompatible())?;
        self.schema(MONEY, "Incompatible", "version 1 stays in use")?;
        self.apply().map(drop)
    }

    fn deletion_waits_for_referrers(&self) -> Result<()> {
        for name in [MONEY, PAYMENT] {
            patch(self.ns, "tms", name, &json!({ "spec": { "deletionPolicy": "Delete" } }))?;
            self.ready_at(name, 1)?;
        }
        kubectl(&["delete", "tms", MONEY, "-n", self.ns, "--wait=false"])?.ok()?;
        self.schema(MONEY, "Referenced", "Retain")?;
        for name in [PAYMENT, MONEY] {
            delete(self.ns, "tms", name, LIMIT)?;
        }
        ensure!(self.versions()?.0 == 404, "{:?}", self.versions());
        wait(self.ns, ("topic", PLAIN), "Ready", "WaitingForSchema", PAYMENT).map(drop)
    }

    fn mistakes_are_reported(&self) -> Result<()> {
        let registry = node_address(self.ns, "registry")?;
        let register = |subject: &str, schema: Value| {
            let (path, body) =
                (format!("/subjects/{subject}/versions"), json!({ "schema": schema.to_string() }));
            let (code, text) = until("the registry", LIMIT, || {
                tidemill_e2e::request(registry, "POST", &path, &body.to_string()).map(Some)
            })?;
            ensure!(code == 200, "{text}");
            Ok(())
        };
        register("existing", json!("string"))?;
        let pinned = json!({ "definition": r#"["null", "Hash"]"#, "references": [{ "name": "Hash", "subject": "hash", "version": 1 }] });
        let refers_to = |name: &str| json!({ "references": [{ "name": "a", "schemaRef": name }] });
        let cases = [
            ("existing", json!({}), "Exists", "adoption"),
            ("rival", json!({ "subject": PAYMENT, "deletionPolicy": "Delete" }), "Conflict", PAYMENT),
            ("broken", json!({ "definition": "{" }), "InvalidSpec", "spec.definition"),
            ("ping", refers_to("pong"), "InvalidSpec", "ping -> pong -> ping"),
            ("pong", refers_to("ping"), "InvalidSpec", "pong -> ping -> pong"),
            ("pinned", pinned, "WaitingForReference", "hash"),
        ];
        let objects = cases.iter().map(|(name, spec, ..)| merged(&manifest(name), &json!({ "spec": spec })));
        apply(self.ns, &together(objects).to_string())?;
        for (name, _, reason, text) in cases {
            self.schema(name, reason, text)?;
        }
        register("hash", json!({ "type": "fixed", "name": "Hash", "size": 4 }))?;
        patch(self.ns, "tms", "existing", &json!({ "spec": { "adoption": "Take" } }))?;
        kubectl(&["delete", "tms", "rival", "-n", self.ns])?.ok()?;
        self.ready_at("existing", 1)?;
        self.ready_at("pinned", 1).map(drop)
    }
}

pub(crate) fn validate_and_evolve(namespace: &Namespace) -> Result<()> {
    let (ns, begin) = (namespace.name(), Instant::now());
    let text = fs::read_to_string(checkout("examples/schemas/payments.yaml"))?;
    let broker = get(ns, "pod", &format!("{CLUSTER}-broker-0"))?.context("no broker")?;
    let example = Example {
        ns,
        text: text.replace("{name: demo}", &format!("{{name: {CLUSTER}}}")),
        broker_ip: broker["status"]["podIP"].as_str().context("the broker has no address")?.to_owned(),
    };
    let first = example.apply()?;
    // This reconciles both Schemas, which must write nothing.
    patch(ns, "tms", MONEY, &json!({ "metadata": { "annotations": { "synced": "again" } } }))?;
    example.stock_clients_write_and_read()?;
    example.the_console_shows_json()?;
    example.mistakes_are_reported()?;
    ensure!(example.ready_at(PAYMENT, 1)? == first, "an unchanged Schema was written");

    example.an_incompatible_change_is_refused()?;
    example.a_reference_follows_a_change_and_its_revert()?;
    example.a_retained_subject_is_taken_over()?;
    example.deletion_waits_for_referrers()?;
    example.the_console_shows_json().context("after the deletion")?;
    ensure!(example.apply()?["status"]["id"] == first["status"]["id"], "the recreated Schema has another id");
    example.write("\x10\x07")?;
    seen(format!(
        "Schemas validated gRPC and Kafka records, refused an incompatible change, and were reverted, deleted and recreated, in {:.0?}",
        begin.elapsed()
    ))
}

/// The same manifest is Ready, with the same id, in a Cluster that mirrors the first one's registry.
pub(crate) fn adopts_the_copy(namespace: &Namespace, standby: &str) -> Result<()> {
    let original = namespace.wait_ready("schema", "existing", LIMIT)?;
    let change = json!({ "spec": { "clusterRef": { "name": standby }, "subject": "existing" } });
    apply(namespace.name(), &merged(&manifest(standby), &change).to_string())?;
    let copy = namespace.wait_ready("schema", standby, LIMIT)?;
    ensure!(copy["status"]["id"] == original["status"]["id"], "{copy} differs from {original}");
    Ok(())
}
