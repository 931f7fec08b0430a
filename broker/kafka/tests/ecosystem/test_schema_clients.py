"""Uses the schema registry with Confluent's JavaScript serializers and franz-go's client."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer
from confluent_kafka.serialization import MessageField, SerializationContext
from programs import CACHE, run
from registries import start_registries

HERE = Path(__file__).parent


@pytest.fixture
def url(tmp_path):
    with start_registries(tmp_path) as cluster:
        yield f"http://{cluster.registries[0].address}"


@pytest.fixture(scope="module")
def script():
    folder = shutil.copytree(HERE / "serializers", CACHE / "serializers", dirs_exist_ok=True)
    pins, stamp = (folder / "package-lock.json").read_text(), folder / "installed"
    if not stamp.exists() or stamp.read_text() != pins:
        subprocess.run(["npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund"], cwd=folder, check=True)
        stamp.write_text(pins)
    return folder / "round-trip.js"


@pytest.mark.parametrize("kind", ["Avro", "Json", "Protobuf"])
def test_javascript_serializers(script, url, kind):
    record = bytes.fromhex(run(["node", script, url, kind]))
    client = SchemaRegistryClient({"url": url})
    schema = client.get_schema(int.from_bytes(record[1:5]))
    assert len(schema.references) == 1
    if kind == "Protobuf":
        assert "Money total = 1;" in schema.schema_str
    else:
        read = AvroDeserializer(client) if kind == "Avro" else JSONDeserializer(None, schema_registry_client=client)
        assert read(record, SerializationContext(kind, MessageField.VALUE)) == {"total": {"units": 12}}


def test_franz_go_administers_the_registry(url):
    subprocess.run(["go", "test", "-count=1"], cwd=HERE / "sr", env={**os.environ, "REGISTRY_URL": url}, check=True)
