"""New versions must not change the meaning of records that have no schema id."""

import json
import urllib.request

import pytest
from cluster import CheckError, wait_until
from helpers import WAIT
from registries import avro, start_registries
from schema_cli import Shell, proto
from validating import ORDERS, PLAIN, PROTO, create


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with start_registries(tmp_path_factory.mktemp("unframed")) as cluster:
        yield cluster


def refusal(cluster, subject, schema):
    api = cluster.registries[0]
    assert not api(f"POST /compatibility/subjects/{subject}/versions", schema)["is_compatible"]
    status, result = api.send(f"POST /subjects/{subject}/versions", schema)
    assert status == 409
    return result["message"]


def first_record(cluster, topic):
    """Return the value as the console shows it, and the record as the CLI prints it."""
    url = f"http://{cluster.http}/ui/api/records?name={topic}&from=earliest"
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url, timeout=WAIT) as response:
        shown = json.load(response)["rows"][0]["value"]
    return shown, cluster.cli_json("consume", topic, "--until-end", "--decode")


def test_reordered_fields_are_refused_until_the_topic_has_framing(cluster, name, tmp_path):
    subject, swapped, file = f"{name}-value", avro("qty", "price"), tmp_path / "order.avsc"
    create(cluster, name, avro("price", "qty"), PLAIN)
    assert f'position of `price`, and topic "{name}"' in refusal(cluster, subject, swapped)
    file.write_text(swapped["schema"])
    with pytest.raises(CheckError, match="keep the order"):
        cluster.cli("schema", "register", subject, str(file))
    sh, check = Shell(tmp_path, cluster), f"schema check order.avsc --subject={subject}"
    assert "keep the order" in sh(check, code=4)
    cluster.cli("topic", "alter", name, "--config=schema.value.framing=Confluent")
    sh(check)
    assert cluster.registries[0].register(subject, swapped)["version"] == 2


def test_a_dry_run_refuses_reordered_fields(cluster, name, tmp_path):
    def apply(schema, *flags):
        file, manifest = tmp_path / "order.avsc", tmp_path / "order.yaml"
        file.write_text(schema["schema"])
        manifest.write_text(cluster.cli("schema", "manifest", str(file), f"--subject={name}-value"))
        cluster.cli("apply", "-f", str(manifest), *flags)

    cluster.create(name, **PLAIN)
    apply(avro("a", "b"))
    with pytest.raises(CheckError, match="keep the order"):
        apply(avro("b", "a"), "--dry-run")


def test_the_position_of_a_removed_field_is_not_reused(cluster, name):
    cluster.create(name, schema_key_framing="None", schema_key_subject=name)
    for schema in [avro("a", "b"), avro("a")]:
        cluster.registries[0].register(name, schema)
    assert "version 1, Order.c" in refusal(cluster, name, avro("a", "c"))


def test_another_first_message_needs_the_topic_to_name_its_own(cluster, name):
    subject, moved = f"{name}-value", {**ORDERS, "schema": PROTO.replace("message", "message New {} message", 1)}
    create(cluster, name, ORDERS, PLAIN)
    assert "keep `shop.Order` first" in refusal(cluster, subject, moved)
    cluster.cli("topic", "alter", name, "--config=schema.value.message=shop.Order")
    assert cluster.registries[0].register(subject, moved)["version"] == 2


def test_a_record_decodes_after_a_rename_and_many_added_fields(cluster, name):
    create(cluster, name, avro("old"), PLAIN)
    cluster.write(name, [b"\2"])
    for count in range(20):
        text = avro("new", *(f"f{n}" for n in range(count)))["schema"].replace('"new"', '"new", "aliases": ["old"]')
        cluster.registries[0].register(f"{name}-value", {"schema": text})
    shown, printed = first_record(cluster, name)
    assert json.loads(shown["decoded"]["text"]) == printed["value"] == {"new": 1}


def test_contradicting_versions_make_a_record_ambiguous_and_can_still_evolve(cluster, name):
    api, subject = cluster.registries[0], f"{name}-value"
    first = create(cluster, name, avro("price", "qty"), PLAIN)
    cluster.write(name, [b"\6\4"])
    api(f"PUT /config/{subject}", {"compatibility": "NONE"})
    second = api.register(subject, avro("qty", "price"))["id"]
    api(f"DELETE /config/{subject}")
    api.register(subject, avro("qty", "price", "tax"))
    shown, printed = first_record(cluster, name)
    for reason in [shown["undecodable"], printed["valueError"]]:
        assert f"ambiguous: schemas {second} and {first}" in reason
    chosen = cluster.cli("consume", name, "--until-end", "--decode", f"--schema-id={first}")
    assert json.loads(chosen) == {"price": 3, "qty": 2}


def test_a_re_created_subject_with_another_first_message_is_ambiguous_until_the_topic_names_one(cluster, name):
    api, subject = cluster.registries[0], f"{name}-value"
    order, refund = "message Order { int32 qty = 1; }", "message Refund { int32 cents = 1; }"
    first = create(cluster, name, {**ORDERS, "schema": proto(order + refund)}, PLAIN)
    cluster.write(name, [b"\x08\5"])
    api(f"DELETE /subjects/{subject}")
    second = api.register(subject, {**ORDERS, "schema": proto(refund + order)})["id"]
    shown, printed = first_record(cluster, name)
    for reason in [shown["undecodable"], printed["valueError"]]:
        assert f"ambiguous: schemas {second} and {first}" in reason
    cluster.cli("topic", "alter", name, "--config=schema.value.message=shop.Order")
    wait_until("the setting", lambda: first_record(cluster, name)[0].get("decoded"))
    shown, printed = first_record(cluster, name)
    assert json.loads(shown["decoded"]["text"]) == printed["value"] == {"qty": 5}
