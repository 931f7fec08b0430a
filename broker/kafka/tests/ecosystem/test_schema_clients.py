"""Uses the schema registry with Confluent's serializers in three languages, two Go clients and the buf compiler."""

import base64
import json
import os
import shutil
import subprocess
from pathlib import Path
from urllib.parse import quote

import pytest
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import message_factory, text_format
from google.protobuf.descriptor_pb2 import FileDescriptorSet
from programs import CACHE, run
from registries import start_registries

HERE = Path(__file__).parent
ROOT = HERE.parents[3]
ORDER = {"total": {"units": 12}}
FILES = """
    file { name: "shop/Money.proto" package: "shop" syntax: "proto3" message_type { name: "Money"
      field { name: "units" number: 1 label: LABEL_OPTIONAL type: TYPE_INT32 } } }
    file { name: "shop/Order.proto" package: "shop" syntax: "proto3" dependency: "shop/Money.proto"
      message_type { name: "Order"
        field { name: "total" number: 1 label: LABEL_OPTIONAL type: TYPE_MESSAGE type_name: ".shop.Money" } } }
"""


@pytest.fixture
def api(tmp_path):
    with start_registries(tmp_path / "data") as cluster:
        yield cluster.registries[0]


@pytest.fixture
def url(api):
    return f"http://{api.address}"


@pytest.fixture(scope="module")
def npm():
    folder = shutil.copytree(HERE / "serializers", CACHE / "serializers", dirs_exist_ok=True)
    pins, stamp = (folder / "package-lock.json").read_text(), folder / "installed"
    if not stamp.exists() or stamp.read_text() != pins:
        subprocess.run(["npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund"], cwd=folder, check=True)
        stamp.write_text(pins)
    return folder


@pytest.fixture(scope="module")
def go_serializers():
    path = CACHE / "confluent-go"
    subprocess.run(["go", "build", "-buildvcs=false", "-o", path], cwd=HERE / "confluent-go", check=True)
    return path


def python_serializers(url, kind):
    """Return an order, a serializer that registers its schema, and a deserializer."""
    writer, reader = SchemaRegistryClient({"url": url}), SchemaRegistryClient({"url": url})
    if kind == "Protobuf":
        order = message_factory.GetMessages(text_format.Parse(FILES, FileDescriptorSet()).file)["shop.Order"]
        read = ProtobufDeserializer(order, schema_registry_client=reader)
        return order(**ORDER), ProtobufSerializer(order, writer), read
    schema = SchemaRegistryClient({"url": url}).get_latest_version(f"{kind}-value").schema
    if kind == "Avro":
        return ORDER, AvroSerializer(writer, schema), AvroDeserializer(reader)
    return ORDER, JSONSerializer(schema, writer), JSONDeserializer(None, schema_registry_client=reader)


@pytest.mark.parametrize("kind", ["Avro", "Json", "Protobuf"])
def test_three_languages_read_each_others_records(npm, go_serializers, api, url, kind):
    node, context = ["node", npm / "round-trip.js", url, kind], SerializationContext(kind, MessageField.VALUE)
    javascript = run(node).strip()
    order, write, read = python_serializers(url, kind)
    python = write(order, context).hex()
    go = run([go_serializers, url, kind, javascript, python], FILES).strip()
    run([*node, python, go])
    assert [read(bytes.fromhex(record), context) for record in (javascript, go)] == [order, order]
    # Their spellings of the schema are one version.
    latest = api(f"GET /subjects/{kind}-value/versions/latest")
    assert (latest["version"], len(latest["references"])) == (1, 1)
    assert {int(record[2:10], 16) for record in (javascript, python, go)} == {latest["id"]}


def test_franz_go_administers_the_registry(url):
    subprocess.run(["go", "test", "-count=1"], cwd=HERE / "sr", env={**os.environ, "REGISTRY_URL": url}, check=True)


def test_confluents_go_client_passes_its_own_test(api, url):
    """One expectation is reversed: a permanently deleted id is still served, so that its records stay readable."""
    download = ["go", "mod", "download", "-json", "github.com/confluentinc/confluent-kafka-go/v2"]
    module = json.loads(subprocess.check_output(download, cwd=HERE / "confluent-go"))
    source, copy = Path(module["Dir"]), CACHE / f"confluent-kafka-go-{module['Version']}"
    # Go's module cache is read-only, and copytree would keep that.
    for path in filter(Path.is_file, source.rglob("*")):
        target = copy / path.relative_to(source)
        target.parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(path, target)
    test = copy / "schemaregistry/schemaregistry_client_test.go"
    test.write_text(test.read_text().replace("AndIDNotFound(subject, ids[i])", "AndID(subject, ids[i])"))
    (copy / "kafka/testconf.json").write_text(json.dumps({"SchemaRegistryURL": url}))
    subprocess.run(["go", "test", "-count=1", "-vet=off", "-run=^TestClient$"], cwd=test.parent, check=True)
    # Without the URL, it would have tested a mock.
    assert api("GET /subjects?deleted=true") == ["schema9-key"]


def test_printed_protobuf_compiles_to_the_same_descriptor(npm, api, tmp_path):
    def build(folder, form):
        command = [npm / "node_modules/.bin/buf", "build", "--exclude-source-info", "--as-file-descriptor-set"]
        environment = {**os.environ, "BUF_CACHE_DIR": str(tmp_path / "cache")}
        return subprocess.check_output([*command, f"--output=-#format={form}"], cwd=folder, env=environment)

    original, printed = tmp_path / "original", tmp_path / "printed"
    shutil.copytree(ROOT / "proto", original, ignore=shutil.ignore_patterns("buf.*"))
    shutil.copytree(HERE / "protos", original, dirs_exist_ok=True)
    files = FileDescriptorSet.FromString(build(original, "binpb")).file
    own = {file.name: file for file in files if (original / file.name).exists()}
    assert len(own) > 20
    for name, file in own.items():
        references = [{"name": used, "subject": used, "version": 1} for used in file.dependency if used in own]
        body, subject = {"schemaType": "PROTOBUF", "references": references}, quote(name, safe="")
        registered = api.register(subject, body | {"schema": base64.b64encode(file.SerializeToString()).decode()})
        found = api(f"POST /subjects/{subject}", body | {"schema": (original / name).read_text()})
        assert found["id"] == registered["id"]
        (printed / name).parent.mkdir(parents=True, exist_ok=True)
        (printed / name).write_text(found["schema"])
    expected, actual = ({f["name"]: f for f in json.loads(build(at, "json"))["file"]} for at in (original, printed))
    for name in own:
        assert actual[name] == expected[name], name
