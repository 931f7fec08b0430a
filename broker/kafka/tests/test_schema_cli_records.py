"""`tidemill produce --encode` and `tidemill consume --decode`."""

import base64
import json
import uuid

import pytest
from helpers import start_secure
from schema_cli import Shell, proto, record

SCHEMAS = {
    "protobuf": (proto("message Order { string id = 1; }"), b"\0", b"\n\1a"),
    "avro": (record("Order", id="string"), b"", b"\2a"),
    "json": ('{"type": "object", "properties": {"id": {"type": "string"}}}', b"", b'{"id":"a"}'),
}


@pytest.fixture
def sh(cluster, tmp_path):
    return Shell(tmp_path, cluster)


def register(sh, subject, text):
    return json.loads(sh(f"schema register {subject} - -o json", text))[0]


def read(sh, topic, flags="--decode"):
    return [json.loads(line) for line in sh(f"consume {topic} --until-end -o json {flags}").split("\n") if line]


def raw(field):
    return field.encode() if isinstance(field, str) else base64.b64decode(field["base64"])


@pytest.mark.parametrize("language", SCHEMAS)
def test_a_topic_without_settings_uses_confluents_prefix_or_header(sh, name, language):
    text, indexes, payload = SCHEMAS[language]
    sh(f"topic create {name} --partitions 1")
    assert "schema register" in sh.error(f"produce {name} --encode", 3)
    schema = register(sh, f"{name}-value", text)
    error = sh.error(f"produce {name} --encode", 2, '{"id": []}')
    assert "line 1" in error and ": id: " in error
    sh(f"produce {name} --encode --key k", '\ufeff{"id":"a"}\r\n\r\n')
    sh(f"produce {name} --encode --schema-header", '{"id":"a"}')
    prefixed, with_header = read(sh, name, "")
    assert raw(prefixed["value"]) == b"\0" + schema["id"].to_bytes(4) + indexes + payload
    assert raw(with_header["value"]) == payload
    assert raw(with_header["headers"][0]["value"]) == b"\1" + uuid.UUID(schema["guid"]).bytes + indexes
    sh(f"schema delete {name}-value && tidemill schema delete {name}-value --permanent")
    assert sh(f"consume {name} --decode --until-end -o '%k %v'") == 'k {"id":"a"}\n {"id":"a"}\n'
    sh(f"produce {name} --encode --schema-id {schema['id']} --whole-file", '{\n"id": "b"\n}\n')
    assert len(read(sh, name, f"--decode --group {name} --max 2")) == 2
    assert [row["value"] for row in read(sh, name, f"--decode --group {name}")] == [{"id": "b"}]


def test_decoded_output_is_encoded_to_the_same_records(sh, name):
    sh.shop(".", imported=f"{name}.proto")
    for topic in (name, f"{name}-copy"):
        sh(f"topic create {topic} --partitions 1 && tidemill schema register {topic}-value order.proto")
        register(sh, f"{topic}-key", '"long"')
    order = {"id": "a", "total": {"cents": "5"}}
    sh(f"produce {name} --encode --key-separator '|'", f"{2**63 - 1}|{json.dumps(order)}")
    sh(f"produce {name} --encode --json", '{"key": 7, "value": null, "headers": {"a": "b"}}')
    sh(f"produce {name}", "text\n\0\x7f\0\0\0unknown\n")
    sh(f"produce {name} --key 7", "a plain key")
    first, tombstone, text, unknown, _ = read(sh, name)
    assert "offset 2: cannot decode the value" in sh.stderr
    assert (first["key"], first["value"], tombstone["key"], tombstone["value"]) == (2**63 - 1, order, 7, None)
    assert text["value"] == "text" and "no schema id" in text["valueError"]
    assert str(0x7F000000) in unknown["valueError"]
    sh(f"consume {name} --decode --max 4 -o json | tidemill produce {name}-copy --json --encode")
    original, copy = ([(r["key"], r["value"], r.get("headers")) for r in read(sh, t, "")] for t in (name, topic))
    assert copy == original[:4]
    for line in ('{"value": {}, "value": {}}', '{"id": "a"}', '{"value": {}} x', "[]"):
        assert "line 1" in sh.error(f"produce {name} --json --encode", 2, line)


def test_plain_records_survive_the_recreation_of_their_subject(sh, name):
    settings = " ".join(f"--config schema.value.{s}" for s in (f"subject={name}", "framing=None", "validation=Payload"))
    sh(f"topic create {name} --partitions 1 {settings}")
    written, ids = [], []
    for text, value in (
        (SCHEMAS["protobuf"][0], {"id": "a"}),
        (proto("message Refund { int32 count = 2; }"), {"count": 3}),
        (record("Flag", on="boolean"), {"on": True}),
    ):
        ids.append(register(sh, name, text)["id"])
        sh(f"produce {name} --encode", json.dumps(value))
        written.append(value)
        for flag in ("", "--permanent"):
            assert [row["value"] for row in read(sh, name)] == written
            sh(f"schema delete {name} {flag}")
    assert [row["valueSchemaId"] for row in read(sh, name)] == ids
    assert raw(read(sh, name, "")[0]["value"]) == SCHEMAS["protobuf"][2]
    assert read(sh, name, f"--decode --schema-id {ids[1]}")[0]["value"] != written[0]


def test_a_message_is_chosen_by_name(sh, name):
    sh(f"topic create {name} --partitions 1 --config schema.value.message=shop.B.C")
    register(sh, f"{name}-value", proto("message A { bool a = 1; } message B { message C { bool c = 1; } }"))
    sh(f"produce {name} --encode --schema-header", '{"c": true}')
    sh(f"produce {name} --encode --message shop.A", '{"a": true}')
    assert "shop.D" in sh.error(f"produce {name} --encode --message shop.D", 2)
    assert [row["value"] for row in read(sh, name)] == [{"c": True}, {"a": True}]


def test_a_topics_grants_suffice_and_other_subjects_stay_hidden(tmp_path):
    with start_secure(tmp_path / "data") as cluster:
        sh = Shell(tmp_path, cluster)
        sh.shop(".")
        sh.write("secret.avsc", record("Secret", salary="string"))
        cluster.cli("topic", "create", "orders", "--partitions=1")
        cluster.cli("schema", "register", "orders-value", str(tmp_path / "order.proto"))
        [secret] = cluster.cli_json("schema", "register", "secret", str(tmp_path / "secret.avsc"))
        sh.write("token", cluster.user("app", "--allow=read:topic:orders", "--allow=write:topic:orders"))
        login = f"--ca-file {cluster.ca} --token-file token"
        sh(f"produce orders --encode {login}", '{"id": "a"}')
        sh(f"produce orders --whole-file {login}", secret["id"].to_bytes(5).decode() + "\2a")
        own, hidden = read(sh, "orders", f"--decode {login}")
        assert own["value"] == {"id": "a"}
        assert hidden["valueError"] and "salary" not in json.dumps(hidden)
        sh.shop(".", "string cents = 1;")
        reader = cluster.user("ci", "--allow=read:subject:orders-value", "--allow=read:subject:money.proto")
        sh.write("token", reader)
        assert "shop.Money.cents" in sh(f"schema check order.proto --subject orders-value {login}", code=4)
