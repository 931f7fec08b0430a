"""A gRPC client on the standard library's sockets, with the interfaces of grpcio's channels.

grpcio's own transport cannot serve a process that forks. `grpc.aio` has no fork support. That of the synchronous API
depends on a process-wide variable, and is skipped while another thread is in a call, after which a child can hang or
crash. Nothing here has a native thread or state outside its `Runtime`, so a child simply starts afresh.

`dial` opens sockets, `link` speaks HTTP/2 on one, `transport` keeps a link open, and `call` is the state of a request.
`blocking` and `aio` are the channels for generated stubs, and `channel` is what those two share.
"""
