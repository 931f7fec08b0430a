"""The requests of a client in one process."""

from collections.abc import Awaitable, Callable

import grpc

from ._counters import Tally
from ._credentials import Credentials
from ._errors import Closed, Error
from ._responses import Response, decode_response
from ._runtime import Runtime
from ._settings import Settings
from ._transport.aio import Channel
from ._transport.transport import Transport
from .v1.admin_pb2_grpc import AdminStub
from .v1.messages_pb2 import ConsumeStreamRequest
from .v1.messages_pb2_grpc import MessagesStub
from .v1.queues_pb2_grpc import QueuesStub

REQUEST_TIMEOUT = 30.0
# Half of the time that Kubernetes gives a pod to stop.
LAST_COMMIT_TIMEOUT = 15.0


class Stubs:
    """The services that the library uses."""

    def __init__(self, channel: grpc.aio.Channel) -> None:
        self.admin = AdminStub(channel)
        self.messages = MessagesStub(channel)
        self.queues = QueuesStub(channel)
        self.consume_stream: grpc.aio.StreamStreamMultiCallable[ConsumeStreamRequest, Response] = channel.stream_stream(
            "/tidemill.v1.Messages/ConsumeStream", ConsumeStreamRequest.SerializeToString, decode_response
        )


class Connection:
    """Uses one server at a time, and moves to the next when the transport fails. It serves any event loop."""

    def __init__(self, runtime: Runtime, settings: Settings, credentials: Credentials) -> None:
        self._credentials = credentials
        self.tally = Tally()
        self.transport = transport = Transport(runtime, settings, credentials)
        self._stubs = Stubs(Channel(lambda: transport))

    async def call[T](self, request: Callable[[Stubs], Awaitable[T]]) -> T:
        """Make one request, and raise its failure as an Error."""
        if self.transport.closed:
            raise Closed
        server = self.transport.server
        try:
            return await request(self._stubs)
        except grpc.RpcError as failure:
            error = Error.from_rpc(failure)
        if error._transport:
            self.transport.leave(server)
        elif error.code == "AUTHENTICATION_EXPIRED":
            self._credentials.worked()
        elif error.code == "UNAUTHENTICATED":
            error.retryable |= self._credentials.refused()
        raise error
