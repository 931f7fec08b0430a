"""A TCP load balancer that gives several brokers one address, as a Kubernetes Service does."""

import socket
import socketserver
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress


class Balancer(socketserver.ThreadingTCPServer):
    """Forwards each connection to the first address in `backends` that accepts it."""

    daemon_threads = True

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), socketserver.BaseRequestHandler)
        self.address = f"127.0.0.1:{self.server_address[1]}"
        self.backends: list[str] = []
        # The backend of every connection so far, in order.
        self.connections: list[str] = []

    def finish_request(self, request: socket.socket | tuple[bytes, socket.socket], _client: object) -> None:
        assert isinstance(request, socket.socket)
        for backend in self.backends:
            host, port = backend.rsplit(":", 1)
            try:
                upstream = socket.create_connection((host, int(port)))
            except OSError:
                continue
            self.connections.append(backend)
            with upstream:
                responses = threading.Thread(target=_copy, args=(upstream, request), daemon=True)
                responses.start()
                _copy(request, upstream)
                responses.join()
            return


def _copy(source: socket.socket, sink: socket.socket) -> None:
    # A reset is how a killed broker looks. The shutdown passes it on to the other side.
    with suppress(OSError):
        sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while data := source.recv(65536):
            sink.sendall(data)
    with suppress(OSError):
        sink.shutdown(socket.SHUT_RDWR)


@contextmanager
def start_balancer() -> Iterator[Balancer]:
    """Run a balancer without backends for the duration of the block."""
    with Balancer() as balancer:
        threading.Thread(target=balancer.serve_forever, daemon=True).start()
        try:
            yield balancer
        finally:
            balancer.shutdown()
