"""The library's gRPC transport against grpcio's server, which is an independent implementation."""

import asyncio
import os
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from itertools import pairwise
from unittest import mock

import grpc
import hpack
from support import TIMEOUT

import tidemill
from tidemill._transport.frames import HEADER, header_frames
from tidemill._transport.link import Link

LARGE = os.urandom(9 << 20)


class Echo(grpc.GenericRpcHandler):
    def __init__(self):
        self.started, self.cancelled = threading.Event(), threading.Event()

    def service(self, details):
        return {
            "/t/One": grpc.unary_unary_rpc_method_handler(self.one),
            "/t/Peer": grpc.unary_unary_rpc_method_handler(lambda _, context: context.peer().encode()),
            "/t/Repeat": grpc.unary_stream_rpc_method_handler(lambda request, _: iter([request] * 20)),
            "/t/Join": grpc.stream_unary_rpc_method_handler(lambda requests, _: b"".join(requests)),
            "/t/Each": grpc.stream_stream_rpc_method_handler(lambda requests, _: requests),
        }.get(details.method)

    def one(self, request, context):
        context.set_trailing_metadata([pair for pair in context.invocation_metadata() if pair.key.startswith("x-")])
        if request == b"fail":
            context.abort(grpc.StatusCode.NOT_FOUND, "100% näh")
        if request == b"hang" and context.add_callback(self.cancelled.set):
            self.started.set()
            self.cancelled.wait(TIMEOUT)
        return request


class ChannelTest(unittest.TestCase):
    def serve(self, *options):
        self.echo = Echo()
        limits = [("grpc.max_receive_message_length", -1), ("grpc.max_metadata_size", 1 << 20)]
        server = grpc.server(ThreadPoolExecutor(8), [self.echo], options=[*limits, *options])
        self.server = f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}"
        server.start()
        self.addCleanup(server.stop, None)
        self.options = dict.fromkeys(["ca_file", "token_file", "cert_file", "key_file"], "")
        client = tidemill.connect(self.server, **self.options)
        self.addCleanup(client.close)
        return client.channel

    def test_each_kind_of_call_carries_more_than_its_windows(self):
        channel = self.serve()
        grpc.channel_ready_future(channel).result(TIMEOUT)
        part = LARGE[: 1 << 20]
        self.assertTrue(channel.unary_unary("/t/One")(LARGE) == LARGE)
        self.assertEqual(channel.unary_unary("/t/One")(b"", compression=grpc.Compression.Gzip), b"")
        self.assertTrue(list(channel.unary_stream("/t/Repeat")(part)) == [part] * 20)
        self.assertTrue(channel.stream_unary("/t/Join")(iter([part, b"", part])) == part * 2)
        self.assertTrue(list(channel.stream_stream("/t/Each")(iter([LARGE, b"end"]))) == [LARGE, b"end"])

    def test_a_read_can_end_at_any_byte(self):
        get_buffer, messages = Link.get_buffer, [b"first", b"", LARGE[:300], b""]
        for size in (1, 13):
            with mock.patch.object(Link, "get_buffer", lambda link, hint, size=size: get_buffer(link, hint)[:size]):
                self.assertEqual(list(self.serve().stream_stream("/t/Each")(iter(messages))), messages)

    def test_metadata_and_statuses_arrive_intact(self):
        one = self.serve().unary_unary("/t/One")
        metadata = (("x-long", "a" * 40_000), ("x-data-bin", b"\x00\xff"))
        self.assertEqual(one.with_call(b"", metadata=metadata)[1].trailing_metadata(), metadata)
        with self.assertRaises(grpc.RpcError) as raised:
            one(b"fail")
        self.assertEqual((raised.exception.code(), raised.exception.details()), (grpc.StatusCode.NOT_FOUND, "100% näh"))
        self.assertRaisesRegex(ValueError, "x-bad", one, b"", metadata=[("x-bad", "a\r\nb")])
        self.assertEqual(one.future(b"hang", timeout=0.05).code(), grpc.StatusCode.DEADLINE_EXCEEDED)

    def test_a_server_can_lower_its_header_table_size(self):
        self.assertEqual(self.serve(("grpc.http2.hpack_table_size.decoder", 0)).unary_unary("/t/One")(b"a"), b"a")
        # Unlike grpcio's, this decoder insists that the client confirms the lower size.
        decoder = hpack.Decoder()
        decoder.max_allowed_table_size = 0
        self.assertEqual(decoder.decode(header_frames(1, [("a", "b")])[HEADER.size :]), [("a", "b")])

    def test_a_cancellation_reaches_the_server_and_frees_its_stream(self):
        # By default, this server also refuses streams while it is still cleaning up a closed one.
        options = ("grpc.max_concurrent_streams", 1), ("grpc.http.overload_protection", 0)
        one = self.serve(*options).unary_unary("/t/One")
        hanging = one.future(b"hang")
        self.assertTrue(self.echo.started.wait(TIMEOUT))
        with self.assertLogs("tidemill") as logs:
            queued, called = [one.future(b"%d" % number) for number in range(3)], threading.Event()
            self.assertEqual(one.future(b"", timeout=0.05).code(), grpc.StatusCode.DEADLINE_EXCEEDED)
        times = [record.created for record in logs.records if "allows only 1 at once" in record.getMessage()]
        self.assertTrue(times and all(later - earlier > 5 for earlier, later in pairwise(times)), logs.output)
        queued[-1].add_done_callback(lambda _: called.set())
        self.assertTrue(hanging.cancel() and self.echo.cancelled.wait(TIMEOUT) and called.wait(TIMEOUT))
        self.assertRaises(grpc.FutureCancelledError, hanging.result)
        self.assertEqual([future.result(TIMEOUT) for future in queued], [b"0", b"1", b"2"])

    def test_a_stream_outlives_a_goaway_and_new_calls_move(self):
        channel, moved = self.serve(("grpc.max_connection_age_ms", 200)), threading.Event()

        def requests():
            yield b"before"
            moved.wait(TIMEOUT)
            yield b"after"

        # On a loaded machine, a connection can be too old before its first call.
        stream = channel.stream_stream("/t/Each")(requests(), wait_for_ready=True)
        peer = partial(channel.unary_unary("/t/Peer"), wait_for_ready=True)
        self.assertEqual(next(stream), b"before")
        first = peer(b"")
        while peer(b"") == first:
            pass
        moved.set()
        self.assertEqual(list(stream), [b"after"])

    def test_interceptors_wrap_it(self):
        class Tag(grpc.UnaryUnaryClientInterceptor):
            def intercept_unary_unary(self, continuation, details, request):
                return continuation(details, request + b"!")

        self.assertEqual(grpc.intercept_channel(self.serve(), Tag()).unary_unary("/t/One")(b"a"), b"a!")

    def test_asyncio_calls(self):
        async def main():
            async with tidemill.aio.connect(self.server, **self.options) as client:
                channel = client.channel
                await channel.channel_ready()
                self.assertEqual([item async for item in channel.unary_stream("/t/Repeat")(b"a")], [b"a"] * 20)
                self.assertEqual(await channel.stream_unary("/t/Join")(iter([b"a", b"b"])), b"ab")
                for kind in ("unary_unary", "unary_stream", "stream_unary", "stream_stream"):
                    call = getattr(channel, kind)("/t/Missing")(b"" if kind.startswith("unary") else None)
                    names = ("UnaryUnaryCall", "UnaryStreamCall", "StreamUnaryCall", "StreamStreamCall")
                    matches = [name for name in names if isinstance(call, getattr(grpc.aio, name))]
                    self.assertEqual(matches, [kind.title().replace("_", "") + "Call"])
                    call.cancel()
                each = channel.stream_stream("/t/Each")()
                await each.write(LARGE)
                self.assertTrue(await each.read() == LARGE)
                await each.done_writing()
                self.assertEqual((await each.read(), await each.code()), (grpc.aio.EOF, grpc.StatusCode.OK))
                with self.assertRaises(grpc.aio.AioRpcError) as raised:
                    await channel.unary_unary("/t/Missing")(b"")
                self.assertEqual(raised.exception.code(), grpc.StatusCode.UNIMPLEMENTED)

        self.serve()
        asyncio.run(asyncio.wait_for(main(), TIMEOUT))
