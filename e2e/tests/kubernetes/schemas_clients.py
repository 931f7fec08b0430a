"""Stock gRPC and Confluent clients for schemas.rs. The input is a JSON object with the example's .proto files by path.

Usage: schemas_clients.py GRPC_ADDRESS KAFKA_ADDRESS REGISTRY_ADDRESS
"""

import importlib
import json
import sys
import tempfile
from pathlib import Path

import grpc
from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    KafkaError,
    Producer,
    TopicPartition,
)
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient
from confluent_kafka.schema_registry.error import SchemaRegistryError
from confluent_kafka.schema_registry.protobuf import (
    ProtobufDeserializer,
    ProtobufSerializer,
)
from confluent_kafka.serialization import MessageField, SerializationContext
from grpc_tools import protoc

TIMEOUT_SECONDS = 60
API = Path(__file__).resolve().parents[3] / "proto"


def generate(folder, files):
    for path, text in files.items():
        Path(folder, path).parent.mkdir(exist_ok=True)
        Path(folder, path).write_text(text)
    includes = [f"-I{path}" for path in (folder, API, Path(protoc.__file__).parent / "_proto")]
    api = [str(path.relative_to(API)) for path in API.glob("tidemill/v1/*.proto")]
    outputs = [f"--python_out={folder}", f"--grpc_python_out={folder}"]
    assert protoc.main(["protoc", *includes, *outputs, *files, *api]) == 0
    sys.path.insert(0, folder)


def malformed(value):
    """The currency is no longer UTF-8."""
    return value.replace(b"EUR", b"\xff\xff\xff")


def write_plain(address, payment):
    messages = importlib.import_module("tidemill.v1.messages_pb2")
    with grpc.insecure_channel(address) as channel:
        stub = importlib.import_module("tidemill.v1.messages_pb2_grpc").MessagesStub(channel)

        def publish(value):
            request = messages.PublishRequest(topic="payments-plain", records=[{"value": value}])
            return stub.Publish(request, timeout=TIMEOUT_SECONDS)

        assert not publish(payment.SerializeToString()).failed
        try:
            publish(malformed(payment.SerializeToString()))
        except grpc.RpcError as error:
            assert error.code() == grpc.StatusCode.INVALID_ARGUMENT, error
            print(error.details())
        else:
            raise AssertionError("a malformed record was accepted")


def write_and_read_framed(address, registry, payment):
    context = SerializationContext("payments", MessageField.VALUE)
    value = ProtobufSerializer(type(payment), registry)(payment, context)
    producer, errors = Producer({"bootstrap.servers": address}), []
    for record in (malformed(value), value):
        producer.produce("payments", record, on_delivery=lambda error, _: errors.append(error))
        assert producer.flush(TIMEOUT_SECONDS) == 0
    assert [error and error.code() for error in errors] == [KafkaError.INVALID_RECORD, None], errors

    consumer = Consumer({"bootstrap.servers": address, "group.id": "payments", "enable.auto.commit": False})
    consumer.assign([TopicPartition("payments", 0, OFFSET_BEGINNING)])
    record = consumer.poll(TIMEOUT_SECONDS)
    assert record is not None and record.error() is None, record
    deserializer = ProtobufDeserializer(type(payment), schema_registry_client=registry)
    assert deserializer(record.value(), context) == payment
    consumer.close()


def cannot_register(registry, money):
    try:
        registry.register_schema("shop/money.proto", Schema(money + "message Other {}", "PROTOBUF"))
    except SchemaRegistryError as error:
        assert "claimed by Schema" in error.error_message, error
    else:
        raise AssertionError("a client has changed a claimed subject")


def main():
    server, kafka, registry_address = sys.argv[1:]
    registry, files = SchemaRegistryClient({"url": f"http://{registry_address}"}), json.load(sys.stdin)
    with tempfile.TemporaryDirectory() as folder:
        generate(folder, files)
        payment = importlib.import_module("shop.payment_pb2").Payment
        amount = {"currency": "EUR", "cents": 250}
        write_plain(server, payment(customer="grpc", amount=amount))
        write_and_read_framed(kafka, registry, payment(customer="kafka", amount=amount))
    cannot_register(registry, files["shop/money.proto"])


if __name__ == "__main__":
    main()
