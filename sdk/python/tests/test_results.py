"""Writes with a request of their own, returned writes and unobserved failures, against a fake broker."""

import asyncio

from fake import PLAIN, ConsumerTest, accept, delivery
from support import TIMEOUT

import tidemill

PAIR = [tidemill.Output("t", "a"), tidemill.Output("t", "b")]
# The client refuses it without a request.
HUGE = bytes(17 << 20)


class ResultsTest(ConsumerTest):
    def refuse(self):
        self.broker.next("Publish").fail("PERMISSION_DENIED", "PERMISSION_DENIED")

    def test_a_keyed_publish_is_repeated_unchanged_and_flushed(self):
        future = self.client.publish_async("t", "a", idempotency_key="k")
        flushing = self.threads.submit(self.client.flush)
        (first := self.broker.next("Publish")).fail("UNAVAILABLE")
        second = self.broker.next("Publish")
        self.assertEqual((second.request, second.request.idempotency_key, flushing.done()), (first.request, "k", False))
        second.reply(results=[{"offset": 4}])
        flushing.result(TIMEOUT)
        self.assertEqual((future.result(0).offset, self.client.counters().published), (4, 1))

    def test_an_atomic_publish_is_repeated_only_without_doubt(self):
        writing = self.threads.submit(self.client.publish_atomic, PAIR)
        self.broker.next("Publish").fail("UNAVAILABLE", "NOT_READY", retryable=True)
        self.broker.next("Publish").reply(results=[{"offset": 1}, {"offset": 2}])
        self.assertEqual([published.offset for published in writing.result(TIMEOUT)], [1, 2])
        writing = self.threads.submit(self.client.publish_atomic, PAIR)
        self.broker.next("Publish").fail("UNAVAILABLE")
        self.assertEqual((writing.exception(TIMEOUT).outcome_unknown, self.client.counters()[:2]), (True, (2, 2)))

    def test_closing_leaves_an_atomic_publish_in_doubt(self):
        writing = self.threads.submit(self.client.publish_atomic, PAIR)
        self.broker.next("Publish")
        self.assertRaisesRegex(tidemill.Error, "not written: 0, .* unknown outcome: 2", self.client.close, timeout=0)
        self.assertTrue(writing.exception(TIMEOUT).outcome_unknown)

    def test_invalid_writes_are_named(self):
        self.assertRaisesRegex(ValueError, "invalid idempotency_key", self.client.publish, "t", "", idempotency_key="")
        self.assertRaisesRegex(ValueError, "1 to 100000 records", self.client.publish_atomic, [])
        self.assertRaisesRegex(ValueError, "one topic", self.client.publish_atomic, [*PAIR, tidemill.Output("u", "")])

    def test_only_unobserved_failures_fail_the_next_flush_or_close(self):
        self.client.publish_async("t", HUGE).exception()
        self.client.publish_async("t", "", idempotency_key="a").add_done_callback(lambda _: None)
        self.client.publish_async("t", "", idempotency_key="b")
        for _ in range(2):
            self.refuse()
        self.assertRaisesRegex(tidemill.Error, "1 write has failed.*PERMISSION_DENIED", self.client.flush)
        self.client.flush()
        for _ in range(2):
            self.client.publish_async("t", HUGE)
        self.assertRaisesRegex(tidemill.Error, "2 writes have failed.*MESSAGE_TOO_LARGE", self.client.close)

    def test_asyncio_tells_observed_failures_from_others(self):
        async def main():
            async with tidemill.aio.connect(self.server, **PLAIN) as client:
                with self.assertRaises(tidemill.Error):
                    await client.publish("t", HUGE)
                await client.flush()
                (await client.publish_async("t", "", idempotency_key="a")).cancel()
                self.refuse()

        self.assertRaisesRegex(tidemill.Error, "1 write has failed.*PERMISSION_DENIED", asyncio.run, main())

    def test_a_consumer_passes_a_record_only_after_the_writes_that_its_handler_returns(self):
        def consume(client, wrap):
            def forward(record):
                return wrap(client.publish_async("out", record.value, idempotency_key="k"))

            return client.consume("t", group="g", handler=forward, on_failure=lambda *_: tidemill.Action.STOP)

        async def consume_async(wrap):
            async with tidemill.aio.connect(self.server, **PLAIN) as client:
                await consume(client, wrap)

        for wrap in (lambda write: write, lambda write: [write]):
            for run in (lambda wrap: consume(self.client, wrap), lambda wrap: asyncio.run(consume_async(wrap))):
                running, stream = self.threads.submit(run, wrap), self.broker.next("ConsumeStream")
                accept(stream, 1, deliveries=[delivery(1, 0, b"a", b"b")])
                self.broker.next("Publish").reply(results=[{}])
                self.refuse()
                self.assertEqual(stream.drain(), {1: 1})
                stream.end()
                self.assertEqual(running.exception(TIMEOUT).message, "told to fail")

    def test_a_worker_releases_a_message_whose_returned_write_fails(self):
        def work(client):
            return client.work("q", handler=lambda _: client.publish_async("out", HUGE), stop=stop)

        async def work_async():
            async with tidemill.aio.connect(self.server, **PLAIN) as client:
                await work(client)

        for run in (lambda: work(self.client), lambda: asyncio.run(work_async())):
            stop = tidemill.Stop()
            running = self.threads.submit(run)
            self.broker.next("DescribeQueue").reply()
            self.broker.next("ReceiveStream").send(messages=[{"receipt": "r"}], lease_ms=3_600_000)
            release = self.broker.next("Release")
            stop.set()
            release.reply()
            running.result(TIMEOUT)
            self.assertIn("MESSAGE_TOO_LARGE", release.request.error)
