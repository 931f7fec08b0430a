"""A producer and a group while a broker is killed."""

import pytest
from cluster import wait_until
from confluent_kafka import ConsumerGroupTopicPartitions, TopicPartition
from helpers import WAIT, poll_until, retried, start

PARTITIONS, RECORDS = 6, 6000


@pytest.mark.parametrize(
    "member",
    [{"session_timeout_ms": 300_000}, {"group_protocol": "consumer", "heartbeat_interval_ms": None}],
    ids=["classic", "consumer"],
)
def test_nothing_is_lost_repeated_or_reset(tmp_path, name, member):
    with start(tmp_path, "--processes", "--restart=never", "--brokers=3") as cluster:
        wait_until("all brokers", lambda: len(cluster.admin.list_topics(timeout=WAIT).brokers) == 3)
        cluster.create(name, PARTITIONS)
        producer, errors = cluster.producer(linger_ms=0, batch_num_messages=20), []

        def write(numbers):
            for n in numbers:
                producer.produce(name, str(n), partition=n % PARTITIONS, on_delivery=lambda e, _: errors.append(e))

        # Nothing is committed before the end, so a reset or a rebalance would repeat records.
        with cluster.consumer(name, **member) as consumer:
            consumer.subscribe([name])
            write(range(RECORDS // 3))
            messages = poll_until([consumer], lambda messages: len(messages) >= RECORDS // 3)
            coordinator = cluster.admin.describe_consumer_groups([name])[name].result().coordinator.id
            # Some of these groups have the coordinator that is killed.
            groups, epoch = [f"{name}-{n}" for n in range(8)], messages[0].leader_epoch()
            for group in groups:
                request = [ConsumerGroupTopicPartitions(group, [TopicPartition(name, 0, 1, leader_epoch=epoch)])]
                retried(lambda g=group, r=request: cluster.admin.alter_consumer_group_offsets(r)[g].result())
            write(range(RECORDS // 3, 2 * RECORDS // 3))
            survivor = cluster.admin.list_topics(timeout=WAIT).brokers[(coordinator + 1) % 3]
            cluster.kill(f"broker-{coordinator}")
            write(range(2 * RECORDS // 3, RECORDS))
            assert producer.flush(WAIT) == 0
            assert not any(errors)
            messages += poll_until([consumer], lambda more: len(messages) + len(more) >= RECORDS)
            assert all(p.error is None for p in retried(lambda: consumer.commit(asynchronous=False)))
            # The old admin client remembers the coordinators that it has found.
            cluster.connect(f"{survivor.host}:{survivor.port}")
            for group in groups:
                request = [ConsumerGroupTopicPartitions(group)]
                found = retried(lambda g=group, r=request: cluster.admin.list_consumer_group_offsets(r)[g].result())
                assert [(p.offset, p.leader_epoch) for p in found.topic_partitions] == [(1, epoch)]
            ends = [consumer.get_watermark_offsets(TopicPartition(name, n), WAIT)[1] for n in range(PARTITIONS)]
            assert ends == [RECORDS // PARTITIONS] * PARTITIONS
            metadata = cluster.admin.list_topics(name, timeout=WAIT)
            assert {p.leader for p in metadata.topics[name].partitions.values()} <= set(metadata.brokers)
        for partition in range(PARTITIONS):
            values = [int(m.value()) for m in messages if m.partition() == partition]
            assert values == list(range(partition, RECORDS, PARTITIONS))
