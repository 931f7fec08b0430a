"""Both forms of the client against a real cluster with TLS and a token. The conformance suite covers faults."""

import asyncio
import os
import re
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta

from support import TIMEOUT, shared_cluster, until

import tidemill
from tidemill.v1.queues_pb2 import DescribeQueueRequest, PurgeQueueRequest
from tidemill.v1.queues_pb2_grpc import QueuesStub

TRACE = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"


def setUpModule():
    global cluster
    cluster = shared_cluster()


class BlockingTest(unittest.TestCase):
    def setUp(self):
        self.client = cluster.connect()
        self.addCleanup(self.client.close)
        watchdog = threading.Timer(TIMEOUT, self.client.stop)
        watchdog.start()
        self.addCleanup(watchdog.cancel)

    def take(self, topic, count, **options):
        """Return the next values that the topic's group receives."""
        values, stop = [], tidemill.Stop()

        def keep(record):
            values.append(record.value)
            if len(values) == count:
                stop.set()

        self.client.consume(topic, group=f"{topic}-g", handler=keep, stop=stop, **options)
        return values

    def test_a_received_tombstone_is_published_as_one(self):
        self.client.create_topic("table", config={"cleanup.policy": "compact"})
        for value in (None, b""):
            self.client.publish("table", value, key=b"k")
        for record in self.client.read("table", until_end=True):
            self.client.publish("table", record.value, key=record.key)
        self.assertEqual(self.take("table", 4), [None, b""] * 2)

    def test_an_invalid_record_fails_alone(self):
        self.client.create_topic("compacted", config={"cleanup.policy": "compact"})
        keys = [b"a", b"b", None, b"c", b""]
        futures = [self.client.publish_async("compacted", b"value", key=key) for key in keys]
        self.assertRaisesRegex(tidemill.Error, "1 write has failed", self.client.flush)
        self.assertTrue(all(future.done() for future in futures))
        error = futures.pop(2).exception()
        self.assertEqual((error.code, error.retryable, error.outcome_unknown), ("KEY_REQUIRED", False, False))
        self.assertEqual([future.result().offset for future in futures], [0, 1, 2, 3])

    def test_buffers_are_copied(self):
        self.client.create_queue("buffers")
        buffer, seen = bytearray(b"old"), []
        for write in (self.client.publish_async, self.client.send_async):
            write("buffers", buffer, key=memoryview(buffer)[1:], headers={"name": buffer})
        buffer[:] = b"new"
        self.assertRaises(TypeError, self.client.publish, "buffers", 3)

        def keep(record):
            seen.append((record.value, record.key, record.header("name")))
            if len(seen) == 2:
                self.client.stop()

        self.client.consume("buffers", group="buffers-g", handler=keep)
        self.assertEqual(seen, [(b"old", b"ld", b"old")] * 2)

    def test_text_and_timedelta_are_accepted(self):
        minute, seen = timedelta(minutes=1), []
        options = {"delivery_timeout": minute, "close_timeout": minute, **cluster.options}
        with tidemill.connect(cluster.server, **options) as client:
            client.create_queue("text", give_up_after=minute)
            client.send("text", "é", key="k", headers={"h": "v"}, delay=timedelta(0), ttl=60 * minute)

            def handle(message):
                seen.append((message.body, message.key, message.header("h")))
                if len(seen) == 1:
                    raise tidemill.Retry(delay=timedelta(0))
                client.stop()

            client.work("text", handler=handle, lease=minute)
        self.assertEqual(seen, [("é".encode(), b"k", b"v")] * 2)

    def test_a_transformation_gives_up_rejected_records_and_refused_outputs(self):
        self.client.create_topic("raw", partitions=2)
        self.client.create_topic("cooked", config={"max.message.bytes": "10000"})
        self.client.create_topic("raw-dead")
        for value in ("a", "reject", "b", "grow", "c"):
            self.client.publish("raw", value, key="k")

        def cook(record):
            if record.value == b"reject":
                raise tidemill.Reject("no")
            last = os.urandom(20_000) if record.value == b"grow" else record.value.upper()
            return [tidemill.Output("cooked", record.value), tidemill.Output("cooked", last)]

        with ThreadPoolExecutor() as threads:
            options = {"dead_letter_topic": "raw-dead", "max_attempts": 2, "stop": (stop := tidemill.Stop())}
            running = threads.submit(self.client.transform, "raw", group="cook", handler=cook, **options)
            try:
                until(lambda: running.done() or self.client.counters().published >= 11)
            finally:
                stop.set()
            running.result()
        self.assertEqual(b"".join(record.value for record in self.client.read("cooked", until_end=True)), b"aAbBcC")
        letters = [record.value for record in self.client.read("raw-dead", until_end=True)]
        self.assertEqual((letters, self.client.counters().dead_letters), ([b"reject", b"grow"], 2))

    def test_threads_share_a_client(self):
        self.client.create_topic("shared")

        def publish_in_turn(_thread):
            return [self.client.publish("shared", b"value").offset for _ in range(10)]

        with ThreadPoolExecutor(4) as threads:
            offsets = [offset for own in threads.map(publish_in_turn, range(4)) for offset in own]
        self.assertEqual(len(offsets), 40)
        known = [offset for offset in offsets if offset != -1]
        self.assertEqual(len(set(known)), len(known))
        self.assertEqual(self.client.publish("shared", b"last").offset, 40)

    def test_an_interrupted_consumer_continues_at_the_unfinished_record(self):
        self.client.create_topic("interrupted")
        for value in (b"0", b"1", b"", None):
            self.client.publish("interrupted", value)

        def handle(record):
            self.assertIs(threading.current_thread(), threading.main_thread())
            if record.offset == 1:
                raise KeyboardInterrupt

        with self.assertRaises(KeyboardInterrupt):
            self.client.consume("interrupted", group="interrupted-g", handler=handle)
        self.assertEqual(self.take("interrupted", 3), [b"1", b"", None])

    def test_at_most_once_does_not_repeat_a_failed_record(self):
        self.client.create_topic("once")
        for value in (b"1", b"two", b"3"):
            self.client.publish("once", value)
        options = {"at_most_once": True, "on_failure": lambda *_: tidemill.Action.STOP}
        with self.assertRaises(ValueError):
            self.client.consume("once", group="once-g", handler=lambda record: int(record.value), **options)
        self.assertEqual(self.take("once", 1, at_most_once=True), [b"3"])

    def test_lists_pass_a_bad_record_to_the_dead_letter_topic(self):
        self.client.create_topic("lists", partitions=2)
        self.client.create_topic("lists-dead")
        for number in range(20):
            value = b"bad" if number == 7 else b"%d" % number
            self.client.publish_async("lists", value, partition=number % 2, headers={"trace": b"t"})
        self.client.flush()
        stored, stop = [], tidemill.Stop()

        def store(records):
            stored.extend([int(record.value) for record in records])
            if len(stored) == 19:
                stop.set()

        options = {"concurrency": 2, "dead_letter_topic": "lists-dead", "max_attempts": 2, "stop": stop}
        self.client.consume_batches("lists", group="lists-g", handler=store, **options)
        self.assertEqual(sorted(stored), [number for number in range(20) if number != 7])
        letter = next(self.client.read("lists-dead"))
        names = "origin-queue", "origin-partition", "origin-offset", "deliveries", "dead-letter-reason"
        origin = [letter.header(f"tidemill-{name}") for name in names]
        self.assertEqual(origin, [b"lists-g", b"1", b"3", b"2", b"max-deliveries"])
        self.assertEqual((letter.value, letter.header("trace")), (b"bad", b"t"))
        self.assertEqual(next(self.client.read("lists", partition=1, offset=4)).value, b"9")
        self.assertEqual(self.client.counters()[:3], (20, 0, 19))

    def test_a_queue_can_read_an_existing_topic(self):
        self.client.create_topic("source", partitions=3)
        self.client.create_queue("on-source", fifo=True, settings={"queue.topics": "source"})
        queue = QueuesStub(self.client.channel).DescribeQueue(DescribeQueueRequest(name="on-source"))
        self.assertEqual((queue.topics, queue.partitions), (["source"], 3))

    def test_a_fifo_key_keeps_its_order_after_a_failure(self):
        self.client.create_queue("fifo", fifo=True, partitions=2, settings={"queue.lease.ms": "600000"})
        for body in (b"0", b"1", b"2"):
            self.client.send("fifo", body, key=b"key")
        seen = []

        def handle(message):
            seen.append((message.body, message.deliveries))
            if len(seen) == 1:
                raise tidemill.Retry(delay=0)
            if message.body == b"2":
                self.client.stop()

        self.client.work("fifo", handler=handle, concurrency=3)
        self.assertEqual(seen, [(b"0", 1), (b"0", 2), (b"1", 1), (b"2", 1)])
        queue = QueuesStub(self.client.channel).DescribeQueue(DescribeQueueRequest(name="fifo"))
        self.assertEqual((queue.counts.acknowledged, queue.partitions), (3, 2))


class AsyncioTest(unittest.TestCase):
    def run_with_client(self, test):
        async def main():
            async with tidemill.aio.connect(cluster.server, **cluster.options) as client:
                await asyncio.wait_for(test(client), TIMEOUT)

        asyncio.run(main())

    def test_records_pass_through_a_transformation_in_order(self):
        async def test(client):
            await client.create_topic("in")
            await client.create_topic("out-1")
            values, seen, failed = [b"v%d" % n for n in range(20)], [], []
            await asyncio.gather(*(client.publish("in", value, traceparent=TRACE) for value in values))

            async def upper(record):
                if record.offset == 3 and not failed:
                    failed.append(record.value)
                    raise ValueError("once")
                return [tidemill.Output("out-1", record.value.upper())]

            async def keep(record):
                seen.append((record.value, record.traceparent))
                if len(seen) == len(values):
                    client.stop()

            await asyncio.gather(
                client.transform("in", group="upper", transactional_id="upper", handler=upper),
                client.consume(re.compile(r"out-\d"), group="reader", handler=keep),
            )
            self.assertEqual((seen, failed), ([(value.upper(), TRACE) for value in values], [b"v3"]))

        self.run_with_client(test)

    def test_cancelling_a_worker_lets_its_handler_finish(self):
        async def test(client):
            await client.create_queue("jobs", settings={"queue.lease.ms": "600000"})
            await client.send("jobs", b"job")

            async def handle(_message):
                worker.cancel()
                await client.send("jobs", b"next")

            worker = asyncio.create_task(client.work("jobs", handler=handle))
            await asyncio.wait([worker])
            counts = (await QueuesStub(client.channel).DescribeQueue(DescribeQueueRequest(name="jobs"))).counts
            self.assertEqual((worker.cancelled(), counts.acknowledged, counts.in_flight), (True, 1, 0))

        self.run_with_client(test)

    def test_a_lost_lease_cancels_the_handler(self):
        async def test(client):
            await client.create_queue("purged")
            await client.send("purged", b"job")
            cancelled = []

            async def handle(message):
                try:
                    await QueuesStub(client.channel).PurgeQueue(PurgeQueueRequest(name="purged"))
                    await asyncio.Event().wait()
                except asyncio.CancelledError:
                    cancelled.append(message.cancelled.is_set())
                    client.stop()
                    raise

            await client.work("purged", handler=handle, lease=3)
            self.assertEqual(cancelled, [True])

        self.run_with_client(test)

    def test_a_worker_waits_for_its_queue_and_works_past_a_bad_job(self):
        async def test(client):
            async def handle(message):
                if message.body == b"bad":
                    raise ValueError("always")
                client.stop()

            with self.assertLogs("tidemill") as logs:
                worker = asyncio.create_task(client.work("late", handler=handle, wait_for_creation=True))
                await asyncio.to_thread(until, lambda: any("waiting until" in line for line in logs.output))
            await client.create_queue("late", settings={"queue.lease.ms": "60000"})
            await client.create_queue("late", settings={"queue.lease.ms": "70000"}, keep_existing=True)
            await asyncio.gather(client.send("late", b"bad"), client.send("late", b"good"))
            await worker

        self.run_with_client(test)

    def test_an_unknown_name_is_an_error(self):
        async def test(client):
            for code, call in [
                ("UNKNOWN_TOPIC", lambda: client.publish("missing", b"")),
                ("UNKNOWN_TOPIC", lambda: client.consume("missing", group="missing-g", handler=print)),
                ("UNKNOWN_QUEUE", lambda: client.work("missing", handler=print)),
            ]:
                with self.assertRaises(tidemill.Error) as raised:
                    await call()
                self.assertEqual(raised.exception.code, code)

        self.run_with_client(test)
