"""A mirror follows its source's schema registry."""

import json
from contextlib import contextmanager

from cluster import wait_until
from mirroring import MIRROR, records, status, wait_for_state
from registries import avro, start_registries, using
from test_schema_import import CONFLICT, EVERYTHING, apply_schema, current, run

VALIDATION = "schema.value.validation"
RESERVED_IDS = 1_000_000


def url_of(cluster):
    return f"http://{cluster.registries[0].address}"


def framed(schema_id):
    return b"\0" + schema_id.to_bytes(4, "big") + b"\0"


def problems(cluster):
    return " ".join(f"{problem['reason']}: {problem['message']}" for problem in status(cluster)["problems"])


@contextmanager
def standby_of(source, url, folder, brokers=1):
    flags = [f"--mirror-from={source.kafka}", f"--mirror-registry={url}"]
    with start_registries(folder, *flags, brokers=brokers) as target:
        wait_until("the mirror", lambda: bool(target.cli_json("mirror", "list")))
        wait_for_state(target, ["orders"], "Mirroring")
        wait_until("the first pass", lambda: status(target)["ready"])
        yield target


def test_a_standby_follows_fails_over_and_reverts(tmp_path):
    with start_registries(tmp_path / "source") as source:
        there = source.registries[0]
        first = there.register("orders-value", avro("a"))["id"]
        source.create("orders", schema_value_validation="Id")
        source.write("orders", [framed(first)])
        # This subject shares its first id with the other one.
        for field in "aza":
            apply_schema(source, tmp_path, "managed", avro(field))
        check = ["mirror", "check", f"--from={source.kafka}"]
        assert "RegistryNotConfigured" in source.cli(*check)
        report = source.cli_json(*check, f"--mirror-registry={url_of(source)}")
        assert report["schemaVersions"] == 3
        assert "SchemasIncomplete" not in json.dumps(report)

        with standby_of(source, url_of(source), tmp_path / "target", brokers=2) as target:
            here = target.registries[0]
            assert (here(EVERYTHING), status(target)["schemaRegistry"]) == (there(EVERYTHING), "Following")
            assert current(target, "managed") == 1
            assert target.cli_json("topic", "describe", "orders")["config"][VALIDATION] == "Id"
            assert here.register("orders-value", avro("a"))["id"] == first
            assert (here("GET /mode"), problems(target)) == ({"mode": "READONLY"}, "")
            for request in [("POST /subjects/new/versions", avro()), ("DELETE /subjects/orders-value",)]:
                assert f"read-only while mirror {MIRROR}" in here.send(*request)[1]["message"]

            # Each broker serves a schema that is newer than the last pass, with its references.
            for registry, field in zip(target.registries, ["id", "guid"], strict=True):
                there.register(f"base-{field}", avro(field))
                new = there.register(f"new-{field}", using(f"base-{field}"))
                assert registry(f"GET /schemas/{field}s/{new[field]}")["id"] == new["id"]
                assert registry.code(f"GET /subjects/base-{field}/versions/1") == 200
            assert here.code("GET /schemas/ids/999") == 40403

            wait_until("the record", lambda: len(records(target, "orders")) == 1)
            assert "SchemasIncomplete" in run(target, "mirror", "promote", MIRROR, "--force", "--yes").stderr
            second = here.register("orders-value", avro("b"))["id"]
            assert (second > RESERVED_IDS, status(target)["schemaRegistry"]) == (True, "Finished")
            target.write("orders", [framed(second)])

            there.register("orders-value", avro("c"))
            refusal = json.loads(run(target, "mirror", "revert", MIRROR, "--yes", "-ojson", code=CONFLICT).stdout)
            assert "SchemaConflict" in [finding["reason"] for finding in refusal["findings"]]
            for path in ["subjects/orders-value/versions/2", "subjects/orders-value/versions/2?permanent=true"]:
                there(f"DELETE /{path}")
            target.cli("mirror", "revert", MIRROR, "--yes")
            assert there(EVERYTHING) == here(EVERYTHING)
            assert [record.value for record in records(source, "orders")] == [framed(first), framed(second)]
            third = there.register("orders-value", avro("d"))
            assert (third["version"], third["id"]) == (3, second + 1)
            assert here.register("own", avro("own"))["id"] > second + RESERVED_IDS
