"""Planned promotions with a schema registry: from a real Kafka, and back to a former primary."""

from contextlib import ExitStack
from itertools import pairwise

from cluster import wait_until
from mirroring import MIRROR, kafka_source, promote, records, status, wait_for_state
from registries import avro, start_registries
from registry_mocks import foreign_registry
from test_mirror_schemas import RESERVED_IDS, VALIDATION, framed, problems, standby_of, url_of
from test_schema_import import CONFLICT, EVERYTHING, apply_schema, current, imported, run


def requests_per_pass(registry):
    starts = [n for n, path in enumerate(registry.requests) if path == "/config"]
    return [end - start for start, end in pairwise(starts)]


def test_a_migration_from_kafka_waits_for_every_schema(tmp_path):
    with kafka_source(tmp_path) as kafka, foreign_registry() as there:
        for topic in ["orders", "_schemas"]:
            kafka.create(topic)
        kafka.write("orders", [framed(1)])
        for n in [1, 2]:
            there.add("orders-value", n, n, avro(f"f{n}"))
        for n in range(200):
            there.add(f"other-{n:03}", 1, 1, avro("f1"))
        with start_registries(tmp_path / "plain") as plain:
            assert "RegistryNotConfigured" in plain.cli("mirror", "check", f"--from={kafka.kafka}")
            plain.cli("mirror", "import", f"--from={kafka.kafka}", f"--mirror-registry={there.url}")
            assert len(plain.registries[0](EVERYTHING)) == 202

        with standby_of(kafka, there.url, tmp_path / "target") as target:
            here = target.registries[0]
            wait_until("a cheap pass", lambda: any(count < 50 for count in requests_per_pass(there)))

            # Other registries reuse the numbers of a subject that was deleted permanently.
            there.subjects = {**there.subjects, "orders-value": {1: {"id": 3, **avro("f3")}}}
            there.subjects = {name: found for name, found in there.subjects.items() if name != "other-000"}
            wait_until("the new subject", lambda: here("GET /subjects/orders-value/versions/latest")["id"] == 3)
            wait_until("the deletion", lambda: "other-000" not in here("GET /subjects"))

            there.fault = lambda _: (401, {})
            assert all(f"f{n}" in here(f"GET /schemas/ids/{n}")["schema"] for n in [1, 2, 3])
            assert here.send("GET /schemas/ids/4")[0] == 503
            # Neither the next id nor the subjects in turn reveal this version.
            there.add("other-199", 2, 50, avro("late"), ruleSet={"domainRules": [{"type": "ENCRYPT"}]})
            run(target, "mirror", "promote", MIRROR, "--yes", "--wait=1s", code=5)
            wait_until("the blocker", lambda: "schemas are not all copied" in problems(target))
            assert (status(target)["schemaRegistry"], status(target)["ready"]) == ("Failing", False)
            there.fault = lambda _: None
            wait_until("the unsupported version", lambda: "it has rules" in problems(target))
            wait_until(
                "the health finding", lambda: "all schemas" in run(target, "cluster", "health", code=None).stdout
            )
            check = ["mirror", "check", f"--from={kafka.kafka}", f"--mirror-registry={there.url}"]
            assert "SchemaUnsupported: other-199" in run(target, *check, code=CONFLICT).stdout
            there.add("other-199", 2, 50, avro("late"))
            wait_for_state(target, ["orders"], "Promoted")
            assert here("GET /subjects/other-199/versions/2")["id"] == 50

            # This registry has no IMPORT mode, so the topic stays here.
            new = framed(here.register("orders-value", avro("new"))["id"])
            target.write("orders", [new])
            assert "IMPORT mode" in run(target, "mirror", "revert", MIRROR, "--yes", code=CONFLICT).stderr
            target.write("orders", [new])
            assert len(records(kafka, "orders")) == 1


def test_failback_keeps_the_ids_of_both_clusters(tmp_path):
    with ExitStack() as first_run, ExitStack() as stack:
        east = first_run.enter_context(start_registries(tmp_path / "east"))
        ids = [east.registries[0].register("orders-value", avro("a"))["id"]]
        east.create("orders", schema_value_validation="Payload")
        east.write("orders", [framed(ids[0])])
        west = stack.enter_context(standby_of(east, url_of(east), tmp_path / "west"))
        wait_until("the record", lambda: len(records(west, "orders")) == 1)
        west.cli("mirror", "promote", MIRROR, "--force", "--yes")
        # Both clusters now have a version 2.
        stranded = east.registries[0].register("orders-value", avro("east"))["id"]
        ids.append(west.registries[0].register("orders-value", avro("west"))["id"])
        west.write("orders", [framed(ids[1])])
        for cluster in [east, west]:
            cluster.cli("topic", "alter", "orders", "--config=read.only=true")
        first_run.close()

        east = stack.enter_context(standby_of(west, url_of(west), tmp_path / "east"))
        here = east.registries[0]
        promote(east, ["orders"])
        assert here(EVERYTHING) == west.registries[0](EVERYTHING)
        assert "east" in here(f"GET /schemas/ids/{stranded}")["schema"]
        ids.append(here.register("orders-value", avro("back"))["id"])
        east.write("orders", [framed(ids[2])])
        assert [record.value for record in records(east, "orders")] == [framed(n) for n in ids]
        assert east.cli_json("topic", "describe", "orders")["config"][VALIDATION] == "Payload"


def test_deleting_the_mirror_ends_the_read_only_state(tmp_path):
    with start_registries(tmp_path / "source") as source:
        source.registries[0].register("orders-value", avro())
        source.create("orders")
        with standby_of(source, url_of(source), tmp_path / "target") as target:
            target.cli("mirror", "delete", MIRROR, "--yes")
            assert target.registries[0].register("own", avro("own"))["id"] > RESERVED_IDS


def test_a_standby_follows_a_reverted_manifest_and_its_end(tmp_path):
    with start_registries(tmp_path / "source") as source:
        source.create("orders")
        for field in "aba":
            apply_schema(source, tmp_path, "orders-value", avro(field))
        with standby_of(source, url_of(source), tmp_path / "target") as target:
            apply_schema(source, tmp_path, "orders-value", avro("b"))
            wait_until("the latest version", lambda: current(target, "orders-value") == 2)
            apply_schema(source, tmp_path, "orders-value", avro("a"))
            promote(target, ["orders"])
            assert current(target, "orders-value") == 1


def test_a_planned_promotion_can_leave_unsupported_schemas_behind(tmp_path):
    with start_registries(tmp_path / "source") as source, foreign_registry() as there:
        source.registries[0].register("orders-value", avro("a"))
        source.create("orders", schema_value_validation="Id")
        source.write("orders", [framed(1)])
        there.add("orders-value", 1, 1, avro("a"))
        with standby_of(source, there.url, tmp_path / "target") as target:
            there.add("rules", 1, 2, avro(), ruleSet={"domainRules": [{"type": "ENCRYPT"}]})
            there.add(":.tenant:orders", 1, 1, avro())
            run(target, "mirror", "promote", MIRROR, "--yes", "--wait=1s", code=5)
            wait_until("the advice", lambda: "schema import --partial" in problems(target))

        source.write("orders", [framed(1)])
        there.add("orders-value", 2, 3, avro("late"))
        with start_registries(tmp_path / "target", f"--mirror-from={source.kafka}") as target:
            wait_for_state(target, ["orders"], "Promoted")
            assert imported(target, there.url, "--partial")["added"] == 1
            target.write("orders", [framed(3)])
            assert [record.value for record in records(target, "orders")] == [framed(n) for n in [1, 1, 3]]
            assert target.cli_json("topic", "describe", "orders")["config"][VALIDATION] == "Id"
            assert target.registries[0].register("own", avro("own"))["id"] > RESERVED_IDS
