"""The consumer's modes against a fake broker: transforming, and choosing where a partition starts."""

from fake import ConsumerTest, accept, assigned, delivery
from support import TIMEOUT

import tidemill
from tidemill.v1.messages_pb2 import RecordList


def outputs(stream, until):
    """Return the topics, sources and values of assignment 1 up to this progress, and its dead letters."""
    written, letters, processed = [], [], 0
    while processed < until:
        update = stream.update(1)
        for own in update.outputs:
            assert all(processed <= source < update.processed for source in own.sources), update
            records = RecordList.FromString(own.records).records
            written += [(own.topic, source, record.value) for source, record in zip(own.sources, records, strict=True)]
        letters += [(letter.offset, letter.attempts, letter.rejected) for letter in update.dead_letters]
        processed = max(processed, update.processed)
    return written, letters


class TransformingTest(ConsumerTest):
    def copy(self, record):
        value = record.value
        yield tidemill.Output("out", value)
        self.handle(record)
        if value == b"huge":
            yield tidemill.Output("out", bytes(15 << 20))

    def transform(self, **options):
        options = {"handler": self.copy} | options
        self.consumer = self.threads.submit(self.client.transform, "t", group="g", **options)
        if "dead_letter_topic" in options:
            self.broker.next("InitPublisher").reply()
        return self.broker.next("ConsumeStream")

    def test_outputs_and_dead_letters_travel_with_their_progress(self):
        stream = self.transform(dead_letter_topic="d", max_attempts=1, transactional_id="old")
        self.assertEqual((stream.request.start.transform, stream.request.start.consume.member_name), (True, "old"))
        given_up = delivery(1, 4, next_offset=5, dead_letter=True, pending_letter={"offset": 4, "attempts": 7})
        accept(stream, 1, deliveries=[delivery(1, 0, b"a", b"reject", b"huge", b"b"), given_up])
        written, letters = outputs(stream, 5)
        self.assertEqual(written, [("out", 0, b"a"), ("out", 3, b"b")])
        self.assertEqual(letters, [(1, 1, True), (2, 1, False), (4, 7, False)])
        self.client.stop()
        stream.drain()
        stream.reply(committed_outputs=2, committed_dead_letters=3)
        self.consumer.result(TIMEOUT)
        self.assertEqual(self.client.counters(), (2, 0, 2, 2, 3, 0))

    def test_large_outputs_are_split_between_records(self):
        stream = self.transform(handler=lambda _: [tidemill.Output(topic, bytes(60_000)) for topic in "xy"])
        accept(stream, 1, deliveries=[delivery(1, 0, *[b"v"] * 20)])
        while not stream.updates or stream.updates[-1].processed < 20:
            self.assertLess((request := stream.receive()).ByteSize(), 256 << 10)
            stream.updates += request.updates
        written = sorted(own[:2] for own in outputs(stream, 20)[0])
        self.assertEqual(written, [(topic, source) for topic in "xy" for source in range(20)])
        self.stop(stream)

    def test_a_refused_output_is_a_failed_attempt_of_its_record(self):
        seen = []
        stream = self.transform(
            on_failure=lambda error, record, attempt: seen.append((error.code, record.offset, attempt))
        )
        refused = {"offset": 1, "attempt": 2, "error": {"code": "KEY_REQUIRED"}}
        accept(stream, assigned=assigned(1, refused=refused), deliveries=[delivery(1, 0, b"a", b"b")])
        self.assertEqual(outputs(stream, 2)[0], [("out", 0, b"a"), ("out", 1, b"b")])
        self.assertEqual((seen, self.calls.qsize()), ([("KEY_REQUIRED", 1, 2)], 2))
        self.stop(stream)

    def test_a_new_stream_gets_only_the_outputs_after_its_resumption(self):
        stream = self.transform()
        accept(stream, 1, deliveries=[delivery(1, 0, b"a", b"block")])
        self.expect(b"a", b"block")
        stream.fail("UNAVAILABLE")
        stream = self.broker.next("ConsumeStream")
        self.assertEqual(stream.request.start.resumption.assignments[0].processed, 1)
        self.gate.set()
        accept(stream, deliveries=[delivery(1, 1, b"block", b"c")])
        self.assertEqual(outputs(stream, 3)[0], [("out", 1, b"block"), ("out", 2, b"c")])
        self.stop(stream)

    def test_an_older_broker_is_refused(self):
        accept(self.transform(), 1, supports_modes=False, deliveries=[delivery(1, 0, b"a")])
        self.assertIn("cannot transform records", self.consumer.exception(TIMEOUT).message)
        self.assertTrue(self.calls.empty())


class StartingTest(ConsumerTest):
    def test_a_seek_drops_earlier_deliveries_and_is_repeated_until_it_has_an_effect(self):
        seen = []
        stream = self.start(on_assigned=lambda *place: seen.append(place) or 2)
        accept(stream, assigned=assigned(1, offset=5), deliveries=[delivery(1, 5, b"stale")])
        self.assertFalse(stream.update(1, seek=2).HasField("processed"))
        stream.fail("UNAVAILABLE")
        stream = self.broker.next("ConsumeStream")
        accept(stream, deliveries=[delivery(1, 5, b"stale")])
        stream.update(1, seek=2)
        stream.send(deliveries=[delivery(1, 2, b"a", rewinds=1)])
        self.expect(b"a")
        self.assertEqual((self.stop(stream), seen), ({1: 3}, [("t", 1, 5)]))

    def test_an_invalid_position_stops_the_consumer(self):
        stream = self.start(on_assigned=lambda *_: -1)
        accept(stream, 1, deliveries=[delivery(1, 0, b"a")])
        self.assertEqual(stream.drain(), {})
        stream.end()
        self.assertIn("on_assigned", str(self.consumer.exception(TIMEOUT)))
