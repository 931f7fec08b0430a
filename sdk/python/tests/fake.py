"""A gRPC server whose responses the test writes, and the base class of the tests that use it."""

import gzip
import logging
import queue
import struct
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import grpc
from google.protobuf.message_factory import GetMessageClass
from google.rpc import error_details_pb2, status_pb2
from support import TIMEOUT

import tidemill
from tidemill.v1 import messages_pb2, queues_pb2

MODULES = messages_pb2, queues_pb2
SERVICES = [service for module in MODULES for service in module.DESCRIPTOR.services_by_name.values()]
METHODS = {method.name: method for service in SERVICES for method in service.methods}
PLAIN = dict.fromkeys(["ca_file", "token_file", "cert_file", "key_file"], "")


class Call:
    """One request of any kind, with its first message in `request`."""

    def __init__(self, method, requests, context):
        self.request, self._requests = next(requests), requests
        self._kind, self._replies = GetMessageClass(method.output_type), queue.SimpleQueue()
        self.ended, self.updates, self.commit_now = queue.SimpleQueue(), [], False
        context.add_callback(lambda: (self._replies.put(None), self.ended.put(True)))

    def send(self, **fields):
        self._replies.put(self._kind(**fields))

    def end(self):
        self._replies.put(None)

    def reply(self, **fields):
        self.send(**fields)
        self.end()

    def fail(self, status, code=None, retryable=False):
        details = status_pb2.Status()
        if code:
            details.details.add().Pack(error_details_pb2.ErrorInfo(domain="tidemill", reason=code))
        if retryable:
            details.details.add().Pack(error_details_pb2.RetryInfo())
        self._replies.put((grpc.StatusCode[status], details))

    def receive(self):
        """Return the next message, or None once the client has closed its side."""
        return next(self._requests, None)

    def update(self, assignment, **fields):
        """Wait for an update of a ConsumeStream that has these fields, and return it. Each is returned only once."""
        while True:
            for index, update in enumerate(self.updates):
                if update.assignment == assignment and all(getattr(update, k) == v for k, v in fields.items()):
                    return self.updates.pop(index)
            request = next(self._requests)
            self.updates += request.updates
            self.commit_now = request.commit_now

    def drain(self):
        """Wait until the client closes its side, and return the progress in the updates that are left."""
        self.updates += [update for request in self._requests for update in request.updates]
        return {update.assignment: update.processed for update in self.updates if update.HasField("processed")}

    def responses(self, context):
        while (reply := self._replies.get()) is not None:
            if isinstance(reply, tuple):
                context.set_trailing_metadata([("grpc-status-details-bin", reply[1].SerializeToString())])
                context.abort(reply[0], "told to fail")
            yield reply


class FakeBroker(grpc.GenericRpcHandler):
    def __init__(self):
        self.calls = {name: queue.SimpleQueue() for name in METHODS}
        self.unimplemented = set()

    def service(self, details):
        if (name := details.method.rpartition("/")[2]) in self.unimplemented:
            return None

        def serve(requests, context):
            self.calls[name].put(call := Call(METHODS[name], requests, context))
            return call.responses(context)

        parse = GetMessageClass(METHODS[name].input_type).FromString
        return grpc.stream_stream_rpc_method_handler(serve, parse, lambda message: message.SerializeToString())

    def next(self, name):
        return self.calls[name].get(timeout=TIMEOUT)


class FakeTest(unittest.TestCase):
    def setUp(self):
        logging.getLogger("tidemill").setLevel(logging.ERROR)
        self.broker, self.threads = FakeBroker(), ThreadPoolExecutor()
        server = grpc.server(ThreadPoolExecutor(16), [self.broker], options=[("grpc.max_receive_message_length", -1)])
        self.server = f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}"
        server.start()
        self.addCleanup(self.threads.shutdown, wait=False)
        self.addCleanup(server.stop, None)
        self.client = tidemill.connect(self.server, delivery_timeout=3600, **PLAIN)
        self.addCleanup(self.client.close, timeout=TIMEOUT)


class ConsumerTest(FakeTest):
    def setUp(self):
        super().setUp()
        self.calls, self.gate = queue.SimpleQueue(), threading.Event()
        self.addCleanup(self.gate.set)
        # The fake broker confirms only when a test says so.
        self.patch("tidemill._consume_stream.CONFIRMATION_TIME", 3600)

    def patch(self, name, value):
        self.enterContext(mock.patch(name, value))

    def handle(self, argument):
        """Note the call, and do what the values say."""
        is_list = isinstance(argument, list)
        values = [record.value for record in argument] if is_list else [argument.value]
        self.calls.put(values if is_list else values[0])
        (argument[0] if is_list else argument).value = b"changed"
        if b"block" in values:
            self.gate.wait(TIMEOUT)
        if b"pause" in values:
            self.client.pause("g", "t", 1)
        if b"bad" in values:
            raise ValueError("\ud800" + "é" * 1000)
        if b"reject" in values:
            raise tidemill.Reject("no")

    def start(self, **options):
        consume = self.client.consume_batches if "batch_size" in options else self.client.consume
        self.consumer = self.threads.submit(consume, "t", group="g", handler=self.handle, **options)
        if "dead_letter_topic" in options:
            self.broker.next("InitPublisher").reply()
        return self.broker.next("ConsumeStream")

    def expect(self, *calls):
        self.assertEqual([self.calls.get(timeout=TIMEOUT) for _ in calls], list(calls))

    def stop(self, stream):
        self.client.stop()
        progress = stream.drain()
        stream.end()
        self.consumer.result(TIMEOUT)
        return progress


def varint(number):
    number, encoded = number << 1 ^ number >> 63, bytearray()
    while number > 127:
        encoded.append(number & 127 | 128)
        number >>= 7
    return bytes([*encoded, number])


def stored_batch(records, attributes=0, base_time=1000, max_time=2000):
    """Encode tuples of an offset delta, a key, a value, headers and a timestamp delta."""

    def field(data):
        return varint(-1) if data is None else varint(len(data)) + data

    def record(delta, key, value, headers, elapsed):
        head = b"\0" + varint(elapsed) + varint(delta) + field(key) + field(value) + varint(len(headers))
        return field(head + b"".join(field(name) + field(value) for name, value in headers))

    body = b"".join(record(*fields) for fields in records)
    if attributes & 7 == 1 and body:
        body = gzip.compress(body[:3]) + gzip.compress(body[3:])
    fields = 0, 49 + len(body), -1, 2, 0, attributes, 0, base_time, max_time, -1, -1, -1, len(records)
    return struct.pack(">qiibIHiqqqhii", *fields) + body


def assigned(*numbers, **fields):
    """Return assignments of the topic t, whose ids are their partitions."""
    return [{"id": number, "topic": "t", "partition": number, **fields} for number in numbers]


def accept(stream, *numbers, **fields):
    first = {"resumable": True, "gives_up": True, "supports_modes": True, "resume_token": b"token", "confirmed": True}
    stream.send(**first | {"assigned": assigned(*numbers, grant=b"grant")} | fields)


def delivery(assignment, offset, *values, **fields):
    batch = stored_batch([(delta, None, value, (), 0) for delta, value in enumerate(values)])
    own = {"assignment": assignment, "offset": offset, "next_offset": offset + len(values)}
    return own | {"batches": [{"base_offset": offset, "batch": batch}]} | fields
