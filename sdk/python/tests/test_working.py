"""A worker's credit, name and shared requests, against a fake broker."""

import queue
import threading

from fake import FakeTest
from support import TIMEOUT

import tidemill


class WorkingTest(FakeTest):
    def start(self, handler, *bodies):
        self.worker = self.threads.submit(self.client.work, "q", handler=handler, prefetch=3, name="w")
        self.broker.next("DescribeQueue").reply()
        stream = self.broker.next("ReceiveStream")
        self.assertEqual((stream.request.credit, stream.request.worker_name), (4, "w"))
        stream.send(messages=[{"receipt": body, "body": body.encode()} for body in bodies], lease_ms=3_600_000)
        return stream

    def test_handlers_continue_while_acknowledgements_share_requests(self):
        first_sent = threading.Event()

        def handle(message):
            if message.body == b"b":
                first_sent.wait(TIMEOUT)
            if message.body == b"d":
                raise tidemill.Reject("no")

        stream = self.start(handle, "a", "b", "c", "d")
        first = self.broker.next("Acknowledge")
        first_sent.set()
        reject = self.broker.next("Reject")
        self.assertEqual((first.request.receipts, reject.request.worker_name), (["a"], "w"))
        first.reply()
        second = self.broker.next("Acknowledge")
        self.assertEqual((second.request.receipts, stream.receive().credit), (["b", "c"], 1))
        self.client.stop()
        second.reply(refused=[{"index": 1}])
        reject.reply()
        self.worker.result(TIMEOUT)
        self.assertEqual(self.client.counters()[2:4], (3, 1))

    def test_an_acknowledgement_brings_the_next_message_instead_of_a_credit(self):
        def leased(body):
            return {"messages": [{"receipt": body, "body": body.encode()}], "lease_ms": 60_000}

        bodies = []
        worker = self.threads.submit(self.client.work, "q", handler=lambda m: bodies.append(m.body), lease=60)
        self.broker.next("DescribeQueue").reply()
        stream = self.broker.next("ReceiveStream")
        stream.send(**leased("a"))
        first = self.broker.next("Acknowledge")
        self.assertEqual(first.request.receive_next.lease_ms, 60_000)
        first.reply(next=leased("b"))
        self.broker.next("Acknowledge").reply()
        self.assertEqual(stream.receive().credit, 1)
        stream.send(**leased("c"))
        last = self.broker.next("Acknowledge")
        # An earlier credit would have left the stream waiting for a message.
        self.assertTrue(last.request.HasField("receive_next"))
        self.client.stop()
        last.reply(next=leased("late"))
        release = self.broker.next("Release")
        self.assertEqual((release.request.receipts, release.request.not_started), (["late"], True))
        release.reply()
        worker.result(TIMEOUT)
        self.assertEqual(bodies, [b"a", b"b", b"c"])

    def test_a_stop_returns_prefetched_messages_while_a_handler_runs(self):
        started, gate = queue.SimpleQueue(), threading.Event()
        self.addCleanup(gate.set)
        self.start(lambda message: (started.put(message.body), gate.wait(TIMEOUT)), "a", "b", "c", "d")
        self.assertEqual(started.get(timeout=TIMEOUT), b"a")
        self.client.stop()
        returned = []
        while len(returned) < 3:
            release = self.broker.next("Release")
            returned += [(receipt, release.request.not_started) for receipt in release.request.receipts]
            release.reply()
        gate.set()
        self.broker.next("Acknowledge").reply()
        self.worker.result(TIMEOUT)
        self.assertEqual((sorted(returned), started.empty()), ([("b", True), ("c", True), ("d", True)], True))
