"""Requests in flight and their results, against a fake broker."""

import asyncio
import concurrent.futures
import time
from unittest import mock

from fake import PLAIN, FakeTest
from support import TIMEOUT

import tidemill
from tidemill.v1.messages_pb2 import RecordList

# Each of these fills a request.
LARGE = bytes(3 << 20)


def records(call):
    return RecordList.FromString(call.request.records).records


def sent(call):
    return [record.key for record in records(call)], call.request.publisher.sequence, call.request.after_previous


def write(call, offset):
    publisher = {"id": 7, "sequence": call.request.publisher.sequence + 1, "partitions": 2}
    call.reply(runs=[{"count": len(records(call)), "base_offset": offset}], publisher=publisher)


class PublishingTest(FakeTest):
    def init(self, sequence=0, max_in_flight=4):
        call = self.broker.next("InitPublisher")
        call.reply(publisher={"id": 7, "sequence": sequence, "partitions": 2}, max_in_flight=max_in_flight)
        return call.request.previous.sequence

    def in_flight(self, count):
        calls = [self.broker.next("PublishBatch") for _ in range(count)]
        return sorted(calls, key=lambda call: call.request.publisher.sequence)

    def large(self, count):
        return [self.client.publish_async("t", LARGE, key=b"%d" % number) for number in range(count)]

    def together(self, *keys):
        """Return the futures of records that share their request, and that request."""
        self.client.publish_async("t", b"")
        self.init()
        first = self.broker.next("PublishBatch")
        futures = [self.client.publish_async("t", b"", key=key) for key in keys]
        write(first, 0)
        return futures, self.broker.next("PublishBatch")

    def test_records_are_encoded_as_protobuf_would(self):
        self.client.publish_async("t", None, key=b"", headers=[("h", None)], timestamp_ms=5, traceparent="p")
        self.init()
        call = self.broker.next("PublishBatch")
        headers = [{"key": "h"}, {"key": "traceparent", "value": b"p"}]
        expected = RecordList(records=[{"key": b"", "headers": headers, "timestamp_ms": 5}])
        self.assertEqual(call.request.records, expected.SerializeToString())
        write(call, 0)

    def test_runs_resolve_futures_that_work_with_the_standard_library(self):
        futures, call = self.together(b"a", b"b", b"c", b"d")
        order = []
        for number, future in enumerate(futures):
            future.add_done_callback(lambda _, number=number: order.append(number))
        self.assertEqual(concurrent.futures.wait(futures[:2], timeout=0).done, set())
        self.assertEqual((futures[2].cancel(), futures[2].running(), futures[3].done()), (False, True, False))
        runs = [{"partition": 1, "count": 2, "base_offset": 8}, {"count": 1, "base_offset": -1}]
        runs.append({"count": 1, "base_offset": -1, "error": {"code": "KEY_REQUIRED"}})
        call.reply(partitions=[1, 0, 1, 0], runs=runs, failed=1)
        self.assertEqual(set(concurrent.futures.as_completed(futures, TIMEOUT)), set(futures))

        async def wrapped():
            return [await asyncio.wrap_future(future) for future in futures[:3]]

        self.assertEqual(asyncio.run(wrapped()), [(1, 8, ""), (0, -1, ""), (1, 9, "")])
        self.assertRaisesRegex(tidemill.Error, "KEY_REQUIRED", futures[3].result)
        self.client.flush()
        self.assertEqual((order, self.client.counters()[:2]), ([0, 1, 2, 3], (4, 1)))

    def test_four_requests_are_in_flight_and_repeated_in_order(self):
        futures = self.large(5)
        self.init()
        calls = self.in_flight(4)
        self.assertEqual(list(map(sent, calls)), [([b"%d" % n], n, n > 0) for n in range(4)])
        write(calls[1], 1)
        for call in (calls[3], calls[2], calls[0]):
            call.fail("UNAVAILABLE")
        for number in (0, 2, 3, 4):
            self.assertEqual(sent(call := self.broker.next("PublishBatch")), ([b"%d" % number], number, False))
            write(call, number)
        self.assertEqual([future.result(TIMEOUT).offset for future in futures], [0, 1, 2, 3, 4])

    def test_a_limit_of_zero_means_one_request_in_flight(self):
        futures = self.large(2)
        self.init(max_in_flight=0)
        for number in range(2):
            self.assertEqual(sent(call := self.broker.next("PublishBatch")), ([b"%d" % number], number, False))
            write(call, number)
        self.assertEqual([future.result(TIMEOUT).offset for future in futures], [0, 1])

    def test_requests_behind_one_that_is_not_written_get_new_publishers_and_no_doubt(self):
        futures = self.large(2)
        self.init()
        first, second = self.in_flight(2)
        second.fail("UNAVAILABLE")
        first.fail("INVALID_ARGUMENT", "MESSAGE_TOO_LARGE")
        self.assertEqual(self.init(sequence=2), 1)
        self.assertEqual(sent(call := self.broker.next("PublishBatch")), ([b"1"], 2, False))
        call.fail("PERMISSION_DENIED", "PERMISSION_DENIED")
        self.assertEqual([future.exception(TIMEOUT).outcome_unknown for future in futures], [False, False])

    def test_requests_behind_an_unknown_one_keep_their_publishers(self):
        futures = self.large(2)
        self.init()
        first, second = self.in_flight(2)
        first.fail("INTERNAL", "INTERNAL")
        second.fail("UNAVAILABLE")
        self.assertEqual(sent(call := self.broker.next("PublishBatch")), ([b"1"], 1, False))
        write(call, 1)
        self.assertEqual((futures[0].exception(TIMEOUT).outcome_unknown, futures[1].result(TIMEOUT).offset), (True, 1))

    def test_a_request_behind_another_is_retried_once_after_its_timeout(self):
        futures = self.large(2)
        self.init()
        first, second = self.in_flight(2)
        with mock.patch("tidemill._lane.time", monotonic=lambda: time.monotonic() + 3601):
            second.fail("UNAVAILABLE")
            write(first, 0)
            self.assertEqual(sent(call := self.broker.next("PublishBatch")), ([b"1"], 1, False))
            write(call, 1)
            self.assertEqual([future.result(TIMEOUT).offset for future in futures], [0, 1])

    def test_an_invalid_request_is_halved(self):
        futures, call = self.together(b"a", b"bad", b"c")
        for keys in ([b"a", b"bad", b"c"], [b"a"], [b"bad", b"c"], [b"bad"]):
            self.assertEqual(sent(call)[0], keys)
            if b"bad" in keys:
                call.fail("INVALID_ARGUMENT", "KEY_REQUIRED")
                self.init()
            else:
                write(call, 1)
            call = self.broker.next("PublishBatch")
        write(call, 2)
        self.assertRaisesRegex(tidemill.Error, "KEY_REQUIRED", self.client.flush)
        self.assertEqual([future.exception() is None and future.result().offset for future in futures], [1, False, 2])

    def test_the_last_sequence_waits_for_its_response(self):
        self.large(2)
        self.init(sequence=32_766)
        self.broker.next("PublishBatch").reply(runs=[{"count": 1}], publisher={"id": 8})
        call = self.broker.next("PublishBatch")
        self.assertEqual((sent(call), call.request.publisher.id), (([b"1"], 0, False), 8))
        write(call, 1)

    def test_a_request_stays_below_the_limit_of_nginx(self):
        def reply_to_send(call):
            call.reply(results=[{}] * len(call.request.messages), publisher={"id": 7})
            return len(call.request.messages)

        def reply_to_publish(call):
            write(call, 0)
            return len(records(call))

        for add, method, reply in [
            (self.client.publish_async, "PublishBatch", reply_to_publish),
            (self.client.send_async, "Send", reply_to_send),
        ]:
            left, sizes = len([add("n" * 249, bytes(1000)) for _ in range(3000)]), []
            self.init()
            while left:
                sizes.append((call := self.broker.next(method)).request.ByteSize())
                left -= reply(call)
            # gRPC adds five bytes.
            self.assertTrue(1_000_000 < max(sizes) < (1 << 20) - 5, sizes)

    def test_a_malformed_response_leaves_its_records_in_doubt(self):
        futures, call = self.together(b"a", b"b")
        call.reply(partitions=[0, 0], runs=[{"count": 1}, {"partition": 1, "count": 1}])
        self.assertEqual({future.exception(TIMEOUT).outcome_unknown for future in futures}, {True})

    def test_closing_leaves_only_the_requests_in_flight_in_doubt(self):
        futures = self.large(5)
        self.init()
        self.in_flight(4)
        self.assertRaisesRegex(tidemill.Error, "not written: 1, .* unknown outcome: 4", self.client.close, timeout=0)
        self.assertEqual([future.exception().outcome_unknown for future in futures], [True] * 4 + [False])

    def test_asyncio_futures_can_be_cancelled_beside_others(self):
        async def main():
            async with tidemill.aio.connect(self.server, **PLAIN) as client:
                futures = [await client.publish_async("t", LARGE) for _ in range(2)]
                futures[0].cancel()
                self.init()
                for offset, call in enumerate(self.in_flight(2)):
                    write(call, offset)
                return (await futures[1]).offset, client.counters().published

        self.assertEqual(asyncio.run(main()), (1, 2))
