"""What the blocking and the asyncio channel share."""

import abc
import queue
import weakref
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import Any

import grpc

from .call import Call, Status
from .transport import Transport


@dataclass(frozen=True)
class Method:
    """A method of a service, as a generated stub describes it."""

    path: str
    serializer: Callable[[Any], bytes] | None
    deserializer: Callable[[bytes], Any] | None
    streams_requests: bool
    streams_responses: bool

    def encode(self, request: Any) -> bytes:
        """Serialize a request."""
        return self.serializer(request) if self.serializer else bytes(request)

    def read(self, call: Call) -> tuple[Any, Status | None]:
        """Return the next response or the final status. The call must be readable."""
        if (message := call.take()) is None:
            return None, call.status
        try:
            return self.deserializer(message) if self.deserializer else message, None
        except Exception as error:
            call.cancel()
            call.incoming.clear()
            call.cancelled, call.status = False, Status(grpc.StatusCode.INTERNAL, f"invalid response: {error}")
            return None, call.status

    def only_response(self, call: Call) -> tuple[Any, Status]:
        """Return the response, if there is one, and the status of a call that has ended."""
        response, status = self.read(call)
        assert call.status
        if status and status.code is grpc.StatusCode.OK:
            call.status = Status(grpc.StatusCode.INTERNAL, "the server sent no response")
        return response, call.status


class BaseChannel(abc.ABC):
    """Asks for its transport at each request, so that its stubs survive new connections and forks."""

    def __init__(self, transport: Callable[[], Transport]) -> None:
        self._transport = transport
        self._calls: weakref.WeakValueDictionary[int, Call] = weakref.WeakValueDictionary()
        self._closed = False

    def unary_unary(
        self, method: str, request_serializer: Any = None, response_deserializer: Any = None, *_: Any, **__: Any
    ) -> Any:
        """Return the function for a method with one request and one response."""
        return self._bind(Method(method, request_serializer, response_deserializer, False, False))

    def unary_stream(
        self, method: str, request_serializer: Any = None, response_deserializer: Any = None, *_: Any, **__: Any
    ) -> Any:
        """Return the function for a method with one request and a stream of responses."""
        return self._bind(Method(method, request_serializer, response_deserializer, False, True))

    def stream_unary(
        self, method: str, request_serializer: Any = None, response_deserializer: Any = None, *_: Any, **__: Any
    ) -> Any:
        """Return the function for a method with a stream of requests and one response."""
        return self._bind(Method(method, request_serializer, response_deserializer, True, False))

    def stream_stream(
        self, method: str, request_serializer: Any = None, response_deserializer: Any = None, *_: Any, **__: Any
    ) -> Any:
        """Return the function for a method with streams in both directions."""
        return self._bind(Method(method, request_serializer, response_deserializer, True, True))

    @abc.abstractmethod
    def _bind(self, method: Method) -> Any: ...

    @abc.abstractmethod
    def _closed_error(self) -> Exception: ...

    def _start(
        self,
        method: Method,
        request: Any,
        timeout: float | None = None,
        metadata: Iterable[tuple[str, str | bytes]] | None = None,
        credentials: grpc.CallCredentials | None = None,
        wait_for_ready: bool | None = None,
        compression: grpc.Compression | None = None,
    ) -> Call:
        if self._closed or (transport := self._transport()).closed:
            raise self._closed_error()
        if credentials is not None:
            if not transport.tls:
                raise ValueError("a request's credentials need a client with TLS")
            metadata = [*(metadata or ()), *_metadata_of(vars(credentials)["_credentials"], transport, method)]
        call = Call(
            transport.runtime,
            method.path,
            None if method.streams_requests else method.encode(request),
            timeout=timeout,
            metadata=metadata or (),
            wait_for_ready=bool(wait_for_ready),
            compress=compression == grpc.Compression.Gzip,
        )
        self._calls[id(call)] = call
        transport.start(call)
        return call

    def _running(self) -> list[Call]:
        # Unlike iterating, this is safe while other threads start calls.
        return [call for reference in self._calls.valuerefs() if (call := reference()) and not call.status]

    def _close(self) -> None:
        self._closed = True
        for call in self._running():
            call.cancel("the channel is closed")


def _metadata_of(credentials: Any, transport: Transport, method: Method) -> Iterator[tuple[str, str | bytes]]:
    """Ask the plugins of a `grpc.CallCredentials`, for which grpcio has no public interface."""
    for part in getattr(credentials, "_call_credentialses", ()):
        yield from _metadata_of(part, transport, method)
    if plugin := getattr(credentials, "_metadata_plugin", None):
        answers: queue.SimpleQueue[tuple[Any, ...]] = queue.SimpleQueue()
        service, _, name = method.path.rpartition("/")
        plugin(f"https://{transport.server}{service}", name, lambda *answer: answers.put(answer))
        metadata, _code, problem = answers.get()
        if problem is not None:
            raise ValueError(f"the request's credentials failed: {problem.decode(errors='replace')}")
        yield from metadata or ()
    elif not hasattr(credentials, "_call_credentialses"):
        raise ValueError("a request's credentials must come from a metadata plugin or an access token")
