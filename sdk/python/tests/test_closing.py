"""The room for records, and closing with a time limit."""

import asyncio
import socket
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor

from support import TIMEOUT, shared_cluster

import tidemill

# With its encoding and overhead, a record counts exactly 1 MiB.
MIB = bytes((1 << 20) - 136)


class ClosingTest(unittest.TestCase):
    def setUp(self):
        self.cluster = shared_cluster()

    def test_each_destination_has_a_reserve_and_the_limit_fails_all_records(self):
        async def accepted(client, topic):
            """Return the futures of the records that fit, and the task of the one that waits for room."""
            futures = []
            while True:
                task = asyncio.create_task(client.publish_async(topic, MIB))
                await asyncio.sleep(0)
                if not task.done():
                    return futures, task
                futures.append(task.result())

        async def main(server):
            client = tidemill.aio.connect(server, close_timeout=0.01, delivery_timeout=TIMEOUT)
            lanes = [await accepted(client, f"topic-{number}") for number in range(34)]
            self.assertEqual([len(futures) for futures, _ in lanes], [32] + [1] * 32 + [0])
            withdrawn = lanes.pop()[1]
            withdrawn.cancel()
            await asyncio.wait([withdrawn])
            with self.assertRaisesRegex(tidemill.Error, "not written: 97, .* unknown outcome: 0"):
                await client.close()
            errors = [future.exception() for futures, _ in lanes for future in futures]
            errors += [(await task).exception() for _, task in lanes]
            self.assertEqual({(error.code, error.outcome_unknown) for error in errors}, {("DEADLINE_EXCEEDED", False)})
            await client.close()

        with socket.create_server(("127.0.0.1", 0)) as silent:
            asyncio.run(main(f"127.0.0.1:{silent.getsockname()[1]}"))

    def test_the_limit_does_not_wait_for_blocking_handlers(self):
        client, running, release, messages = self.cluster.connect(), threading.Barrier(3), threading.Event(), []
        client.create_queue("stuck")
        client.send("stuck", b"")

        def handle(item):
            messages.extend([item] if isinstance(item, tidemill.Message) else [])
            running.wait(TIMEOUT)
            release.wait()

        with ThreadPoolExecutor() as threads:
            try:
                worker = threads.submit(client.work, "stuck", handler=handle)
                consumer = threads.submit(client.consume, "stuck", group="stuck-g", handler=handle)
                running.wait(TIMEOUT)
                with self.assertRaisesRegex(tidemill.Error, r"handlers were cancelled \(DEADLINE_EXCEEDED"):
                    client.close(timeout=0.01)
                self.assertIsNone(worker.result(TIMEOUT))
                self.assertTrue(messages[0].cancelled.is_set())
            finally:
                client.stop()
                release.set()
            self.assertIsNone(consumer.result(TIMEOUT))
        self.assertRaisesRegex(RuntimeError, "closed", client.publish, "stuck", b"")

    def test_the_limit_cancels_an_asyncio_handler(self):
        async def main(cluster):
            client, running = tidemill.aio.connect(cluster.server, **cluster.options), asyncio.Event()
            await client.create_topic("cancelled")
            await client.publish("cancelled", b"")

            async def handle(_record):
                running.set()
                await asyncio.Event().wait()

            consumer = asyncio.create_task(client.consume("cancelled", group="cancelled", handler=handle))
            await running.wait()
            with self.assertRaisesRegex(tidemill.Error, "handlers were cancelled"):
                await client.close(timeout=0.01)
            self.assertIsNone(await consumer)

        asyncio.run(asyncio.wait_for(main(self.cluster), TIMEOUT))

    def test_an_idle_client_needs_no_time_and_an_invalid_limit_is_named(self):
        client = self.cluster.connect()
        self.assertRaisesRegex(ValueError, "invalid timeout -1", client.close, timeout=-1)
        self.assertRaisesRegex(ValueError, "invalid close_timeout nan", tidemill.connect, close_timeout=float("nan"))
        client.close(timeout=0)

    def test_stop_does_not_start_the_limit(self):
        client = tidemill.connect(self.cluster.server, close_timeout=0, **self.cluster.options)
        client.stop()
        client.create_topic("after-stop")
        self.assertEqual(client.publish("after-stop", b"").offset, 0)
        client.close()
