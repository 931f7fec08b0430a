"""The channel that the examples use."""

import signal
from collections.abc import Iterator
from contextlib import contextmanager

import grpc

# gRPC's default of 4 MiB is too small: a record can have 8 MiB, or 64 MiB if its producer compressed it.
MAX_RESPONSE_BYTES = 65 << 20


@contextmanager
def connect(server: str) -> Iterator[grpc.Channel]:
    """Open a channel. Ctrl-C and a failed request end the program without a traceback."""
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    with grpc.insecure_channel(server, [("grpc.max_receive_message_length", MAX_RESPONSE_BYTES)]) as channel:
        try:
            yield channel
        except grpc.RpcError as error:
            raise SystemExit(f"error: {error.details()}") from None
