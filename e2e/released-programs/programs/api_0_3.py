"""The messages and stubs of release 0.3.0, made from its recorded descriptors. They know no later field."""

import os
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import grpc
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

DESCRIPTORS = Path(__file__).parents[2] / "releases/b9d16b2e/api.binpb"

pool: Any = descriptor_pool.DescriptorPool()
for file in descriptor_pb2.FileDescriptorSet.FromString(DESCRIPTORS.read_bytes()).file:
    pool.Add(file)


def message(name: str, **fields: object) -> Any:
    """Return a message of the package tidemill.v1."""
    return message_factory.GetMessageClass(pool.FindMessageTypeByName(f"tidemill.v1.{name}"))(**fields)


def stub(service: str) -> Any:
    """Return a stub of the service at TIDEMILL_SERVER, with the methods that take a single request."""
    channel = grpc.insecure_channel(os.environ["TIDEMILL_SERVER"], [("grpc.enable_http_proxy", 0)])
    methods = {}
    for method in pool.FindServiceByName(f"tidemill.v1.{service}").methods:
        if not method.client_streaming:
            call: Any = channel.unary_stream if method.server_streaming else channel.unary_unary
            request, response = map(message_factory.GetMessageClass, (method.input_type, method.output_type))
            path = f"/tidemill.v1.{service}/{method.name}"
            methods[method.name] = call(path, request.SerializeToString, response.FromString)
    return SimpleNamespace(**methods)
