"""The limits of a tenant."""

import pytest
from cluster import wait_until
from confluent_kafka import KafkaError, TopicPartition
from confluent_kafka.admin import NewPartitions, NewTopic
from helpers import WAIT, error_of, poll_until, retried


@pytest.fixture
def limit(cluster, name):
    """Return a function that sets the limits of the names that start with `name`."""
    yield lambda *flags: cluster.cli("tenant", "set", name, f"--names={name}*", *flags)
    cluster.cli("tenant", "delete", name)


def write_error(producer, topic):
    """Write a record, and return the code of its error or None."""
    errors = []
    producer.produce(topic, b"probe", partition=0, on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(WAIT) == 0
    return None if errors[0] is None else errors[0].code()


@pytest.mark.parametrize("validate_only", [False, True])
def test_partitions_beyond_the_limit_are_a_policy_violation(cluster, name, limit, validate_only):
    limit("--max-partitions=2")
    cluster.create(name)
    created = cluster.admin.create_topics([NewTopic(f"{name}-2", 2)], validate_only=validate_only)
    grown = cluster.admin.create_partitions([NewPartitions(name, 3)], validate_only=validate_only)
    for error in map(error_of, (created, grown)):
        assert error.code() == KafkaError.POLICY_VIOLATION
        assert "uses 1 of its limit of 2 partitions, and cannot get 2 more" in error.str()
    cluster.admin.create_partitions([NewPartitions(name, 2)], validate_only=validate_only)[name].result()


def test_a_full_tenant_refuses_records_and_lets_an_open_transaction_commit(cluster, name, limit):
    cluster.create(name)
    transactional, plain = cluster.producer(transactional_id=name), cluster.producer(enable_idempotence=False)
    retried(lambda: transactional.init_transactions(WAIT))
    transactional.begin_transaction()
    transactional.produce(name, b"committed", partition=0)
    assert transactional.flush(WAIT) == 0

    limit("--max-stored-bytes=0")
    wait_until("a refusal", lambda: write_error(plain, name) == KafkaError.POLICY_VIOLATION)
    transactional.commit_transaction(WAIT)
    with cluster.consumer(name, isolation_level="read_committed") as reader:
        reader.assign([TopicPartition(name, 0, 0)])
        assert poll_until([reader], bool)[0].value() == b"committed"

    limit("--max-stored-bytes=unlimited")
    wait_until("room", lambda: write_error(plain, name) is None)
