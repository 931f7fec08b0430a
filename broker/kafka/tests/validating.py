"""Topics that validate their records, and writes that may be refused."""

import gzip
import json
import struct

from cluster import wait_until
from confluent_kafka import KafkaError
from helpers import WAIT
from test_protocol import PRODUCE, Partition, crc32c
from wire import Flexible, length

PROTO = 'syntax = "proto3"; package shop; message Order { string id = 1; } message Refund { int64 cents = 1; }'
ORDERS = {"schemaType": "PROTOBUF", "schema": PROTO}
NUMBERS = {"schemaType": "JSON", "schema": json.dumps({"type": "integer"})}
ORDER, BROKEN_ORDER = b"\x0a\x01a", b"\x0a\x01\xff"
PAYLOAD = {"schema.value.validation": "Payload"}
PLAIN = {**PAYLOAD, "schema.value.framing": "None"}
PLAIN_FLAG = "--config=schema.value.validation=payload,schema.value.framing=none"


def framed(schema_id, payload=ORDER, indexes=b"\0"):
    return struct.pack(">bi", 0, schema_id) + indexes + payload


def create(cluster, topic, schema, config):
    """Create a topic and the subject of its values, and return the schema's id."""
    cluster.create(topic, **config)
    return cluster.registries[-1].register(f"{topic}-value", schema)["id"]


def send(producer, topic, *values, **fields):
    """Write the values, and return the error of each, or None."""
    errors = {}
    for n, value in enumerate(values):
        producer.produce(topic, value, partition=0, on_delivery=lambda e, _, n=n: errors.update({n: e}), **fields)
    assert producer.flush(WAIT) == 0
    return [errors[n] for n in range(len(values))]


def is_refused(producer, topic, value, **fields):
    """Write a record, and return whether it was invalid."""
    (error,) = send(producer, topic, value, **fields)
    assert error is None or error.name() == "INVALID_RECORD", error
    return error is not None


def varint(n):
    return length(2 * n - 1)


def encode_batch(values, compressed):
    records = [b"\0\0" + varint(n) + b"\1" + varint(len(value)) + value + b"\0" for n, value in enumerate(values)]
    data = b"".join(varint(len(record)) + record for record in records)
    body = struct.pack(">hiqqqhii", compressed, len(values) - 1, 1000, 1000, -1, -1, -1, len(values))
    body += gzip.compress(data) if compressed else data
    return struct.pack(">qiibI", 0, len(body) + 9, -1, 2, crc32c(body)) + body


class Writer(Partition, Flexible):
    """Reads the record errors of a response, which confluent-kafka does not show."""

    REQUEST = ("str", "h", "i", [("str", [("i", "bytes")])])
    RESPONSE = ([("str", [("i", "h", "q", "q", "q", [("i", "str")], "str")])], "i")

    def __init__(self, cluster, topic):
        super().__init__(cluster, topic)
        self.cluster = cluster

    def reason(self, *values, compressed=False):
        """Write one batch. Return the index of its invalid record with the reason, or an empty text."""
        topics = [(self.topic, [(0, encode_batch(values, compressed))])]
        results = []

        def reaches_the_owner():
            response = self.request((PRODUCE, 9, self.REQUEST, self.RESPONSE), None, -1, WAIT * 1000, topics)
            results.append(response[0][0][1][0])
            if results[-1][1] != KafkaError.NOT_LEADER_FOR_PARTITION:
                return True
            # A rebalance can move the partition at any time.
            self.socket.close()
            Partition.__init__(self, self.cluster, self.topic)
            return False

        wait_until("the partition's owner", reaches_the_owner)
        _, code, *_, errors, message = results[-1]
        assert code == (KafkaError.INVALID_RECORD if errors else 0), message
        return "".join(f"{index}: {why}" for index, why in errors)


def stored(cluster, topic):
    return cluster.cli("consume", topic, "--until-end").split()
