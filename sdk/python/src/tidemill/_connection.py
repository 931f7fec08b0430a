"""The gRPC channels of a client."""

from collections.abc import Awaitable, Callable
from typing import Any, TypeVar

import grpc

from ._errors import Error
from ._settings import Settings
from .v1.admin_pb2_grpc import AdminStub
from .v1.messages_pb2_grpc import MessagesStub
from .v1.queues_pb2_grpc import QueuesStub
from .v1.transactions_pb2_grpc import TransactionsStub

T = TypeVar("T")

REQUEST_TIMEOUT = 30.0
_OPTIONS: list[tuple[str, Any]] = [
    # A record can have 64 MiB if its producer compressed it.
    ("grpc.max_receive_message_length", 65 << 20),
    ("grpc.max_metadata_size", 1 << 20),
    ("grpc.keepalive_time_ms", 10_000),
    ("grpc.keepalive_timeout_ms", 10_000),
    ("grpc.http2.ping_timeout_ms", 10_000),
    ("grpc.keepalive_permit_without_calls", 1),
    ("grpc.http2.max_pings_without_data", 0),
    ("grpc.initial_reconnect_backoff_ms", 100),
    # gRPC adds up to 20% of jitter.
    ("grpc.max_reconnect_backoff_ms", 4_000),
]


class Stubs:
    """The services of one server that the library uses."""

    def __init__(self, channel: grpc.aio.Channel) -> None:
        self.channel = channel
        self.admin = AdminStub(channel)
        self.messages = MessagesStub(channel)
        self.queues = QueuesStub(channel)
        self.transactions = TransactionsStub(channel)


class Connection:
    """Uses one server at a time, and moves to the next when the transport fails."""

    def __init__(self, settings: Settings) -> None:
        self._servers, self._credentials = settings.servers, settings.credentials()
        name = settings.tls_server_name
        self._options = [*_OPTIONS, ("grpc.ssl_target_name_override", name)] if name else _OPTIONS
        self._current = 0
        self._stubs: dict[int, Stubs] = {}
        self._blocking: dict[int, grpc.Channel] = {}
        self._closed = False

    def stubs(self) -> Stubs:
        """Return the stubs of the current server. Call this in the event loop."""
        if (index := self._index()) not in self._stubs:
            self._stubs[index] = Stubs(self._open(grpc.aio, index))
        return self._stubs[index]

    def blocking_channel(self) -> grpc.Channel:
        """Return a channel to the current server for blocking stubs."""
        if (index := self._index()) not in self._blocking:
            self._blocking.setdefault(index, self._open(grpc, index))
        return self._blocking[index]

    async def call(self, request: Callable[[Stubs], Awaitable[T]]) -> T:
        """Make one request, and raise its failure as an Error."""
        stubs = self.stubs()
        try:
            return await request(stubs)
        except grpc.RpcError as failure:
            error = Error.from_rpc(failure)
        if error._transport and self._stubs.get(self._current) is stubs:
            self._current = (self._current + 1) % len(self._servers)
        raise error

    async def close(self) -> None:
        """Close all channels."""
        self._closed = True
        for channel in self._blocking.values():
            channel.close()
        for stubs in self._stubs.values():
            await stubs.channel.close()

    def _index(self) -> int:
        if self._closed:
            raise RuntimeError("the client is closed")
        return self._current

    def _open(self, api: Any, index: int) -> Any:
        target = f"dns:///{self._servers[index]}"
        if self._credentials is None:
            return api.insecure_channel(target, self._options)
        return api.secure_channel(target, self._credentials, self._options)
