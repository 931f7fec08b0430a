"""Sorts the errors of all client libraries into refusals and disconnections."""

import amqp.exceptions
import botocore.exceptions
import grpc
from confluent_kafka import KafkaException


class Refused(Exception):
    """A request failed, and the client knows it."""


class Disconnected(Exception):
    """The broker ended a connection, a stream or a subscription."""


def classify(error: Exception) -> Refused | Disconnected | None:
    """Return None for an error that no client expects."""
    text = f"{type(error).__name__}: {error}"
    match error:
        case Refused() | Disconnected():
            return error
        case grpc.RpcError():
            text = f"{error.code().name}: {error.details()}"
            # The broker adds details to each of its errors, and the library adds none.
            from_broker = any(entry.key == "grpc-status-details-bin" for entry in error.trailing_metadata() or ())
            timed_out = error.code() == grpc.StatusCode.DEADLINE_EXCEEDED
            return Refused(text) if from_broker or timed_out else Disconnected(text)
        case amqp.exceptions.ChannelError() | amqp.exceptions.MessageNacked() | KafkaException():
            return Refused(text)
        case botocore.exceptions.ClientError() | botocore.exceptions.ReadTimeoutError():
            return Refused(text)
        case amqp.exceptions.ConnectionError() | OSError():
            return Disconnected(text)
        case botocore.exceptions.HTTPClientError() | botocore.exceptions.ConnectionError():
            return Disconnected(text)
    return None
