"""Protobuf editions, with a descriptor from protoc and Confluent's serializers."""

import base64
import json
from pathlib import Path

import pytest
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, json_format, message_factory, timestamp_pb2
from registries import start_registries
from schema_cli import Shell
from validating import PAYLOAD, PLAIN, Writer, create, framed

SAMPLES = Path(__file__).parents[3] / "fuzz/corpus/protobuf_schema"
TEXT, DESCRIPTOR = (SAMPLES / "editions.proto").read_text(), (SAMPLES / "editions.pb").read_bytes()
VALUE = {
    "id": "a",
    "rank": 0,
    "packed": [1, 2],
    "expanded": [1, 2],
    "byName": {"k": {"sku": "m"}},
    "lines": [{"sku": "l"}],
    "state": "PAID",
    "due": "1970-01-01T00:00:07Z",
}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with start_registries(tmp_path_factory.mktemp("editions")) as cluster:
        yield cluster


@pytest.fixture
def order():
    pool = descriptor_pool.DescriptorPool()
    for file in (timestamp_pb2.DESCRIPTOR.serialized_pb, DESCRIPTOR):
        pool.AddSerializedFile(file)
    return json_format.ParseDict(VALUE, message_factory.GetMessageClass(pool.FindMessageTypeByName("shop.Order"))())


def protobuf(text):
    return {"schemaType": "PROTOBUF", "schema": text}


def test_the_serializer_registers_an_edition_and_its_records_are_validated(cluster, name, order, tmp_path):
    cluster.create(name, **PAYLOAD)
    api, context = cluster.registries[0], SerializationContext(name, "value")
    client = SchemaRegistryClient({"url": f"http://{api.address}"})
    record = ProtobufSerializer(type(order), client)(order, context)
    schema_id = api(f"POST /subjects/{name}-value", protobuf(TEXT))["id"]
    assert record == framed(schema_id, order.SerializeToString())

    served = base64.b64decode(api(f"GET /schemas/ids/{schema_id}?format=serialized")["schema"])
    expected = descriptor_pb2.FileDescriptorProto.FromString(DESCRIPTOR)
    expected.name = "default"
    assert descriptor_pb2.FileDescriptorProto.FromString(served) == expected
    reader = SchemaRegistryClient({"url": f"http://{api.address}"})
    assert ProtobufDeserializer(type(order), {}, reader)(record, context) == order

    writer = Writer(cluster, name)
    assert not writer.reason(record)
    assert "required" in writer.reason(framed(schema_id, b"\x10\x01"))
    assert json.loads(Shell(tmp_path, cluster)(f"consume {name} --decode --until-end")) == VALUE


def test_the_text_of_an_edition_is_kept_compared_and_used_to_encode(cluster, name, order, tmp_path):
    # Another package gives it an id of its own, with this text.
    text, api, sh = TEXT.replace("package shop", "package kept"), cluster.registries[0], Shell(tmp_path, cluster)
    schema_id = create(cluster, name, protobuf(text), PLAIN)
    assert api(f"GET /schemas/ids/{schema_id}")["schema"] == text
    sh(f"produce {name} --encode", json.dumps(VALUE | {"count": 0}) + "\n")
    sh(f"consume {name} --until-end > record")
    assert (tmp_path / "record").read_bytes() == order.SerializeToString() + b"\n"

    changed = text.replace("option features.message_encoding = DELIMITED;", "")
    status, refusal = api.send(f"POST /subjects/{name}-value/versions", protobuf(changed))
    assert (status, "delimited" in refusal["message"]) == (409, True)
