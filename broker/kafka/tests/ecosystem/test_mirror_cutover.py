"""A promotion from a real Kafka reports the applications that it would split, and passes a deleted topic."""

from cluster import wait_until
from confluent_kafka import TopicPartition
from helpers import WAIT, retried
from mirroring import MIRROR, kafka_source, mirror_of, status, values, wait_for_state

TOPICS = ["orders", "payments", "refunds"]


def test_a_partial_promotion_warns_and_a_whole_one_includes_a_deleted_topic(tmp_path):
    with kafka_source(tmp_path) as source:
        for topic in TOPICS:
            source.create(topic)
        producer = source.producer(transactional_id="shop")
        producer.init_transactions(WAIT)
        producer.begin_transaction()
        for topic in ["orders", "payments"]:
            producer.produce(topic, "a")
        producer.commit_transaction(WAIT)
        with source.consumer("billing") as consumer:
            offsets = [TopicPartition(topic, 0, 0) for topic in ["orders", "refunds"]]
            retried(lambda: consumer.commit(offsets=offsets, asynchronous=False))
        # The promotion waits for this transaction.
        producer.begin_transaction()
        producer.produce("orders", "b")
        assert producer.flush(WAIT) == 0

        with mirror_of(source, tmp_path) as target:
            wait_for_state(target, TOPICS, "Mirroring")
            target.cli("mirror", "promote", MIRROR, "orders", "--no-wait")
            expected = {
                "a transaction or a producer also uses topic payments, which the promotion leaves out",
                "group billing also uses topic refunds, which the promotion leaves out",
            }
            wait_until("the warnings", lambda: expected <= {p["message"] for p in status(target)["problems"]})
            assert [(g["name"], g["state"]) for g in status(target)["groups"]] == [("billing", "Copied")]

            target.cli("mirror", "promote", MIRROR, "--cancel")
            producer.commit_transaction(WAIT)
            source.admin.delete_topics(["refunds"])["refunds"].result()
            target.cli("mirror", "promote", MIRROR, "--yes", "--wait=170s")
            wait_for_state(target, TOPICS, "Promoted")
            assert values(target, "orders") == [(0, "a"), (2, "b")]
