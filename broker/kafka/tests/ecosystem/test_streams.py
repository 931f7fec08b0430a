"""The smoke test of Kafka Streams: windows, joins and suppression, with a driver that checks every result."""

from helpers import start
from programs import background, kafka, properties

MAIN = "org.apache.kafka.streams.tests.StreamsSmokeTest"
TOPICS = "data echo max min min-suppressed min-raw dif sum sws-raw sws-suppressed cnt avg tagg fk"
# The driver produces for 90 seconds and then waits up to 6 minutes for the results.
DRIVER_LIMIT_SECONDS = 900


def command(address, folder, role, instance):
    config = {
        "bootstrap.servers": address,
        "processing.guarantee": "exactly_once_v2",
        "state.dir": folder / instance,
        "auto.offset.reset": "earliest",
        "commit.interval.ms": 1000,
        "transaction.timeout.ms": 60_000,
        "session.timeout.ms": 15_000,
    }
    return kafka(MAIN, properties(folder / f"{instance}.properties", config), role)


def check(driver):
    assert driver.process.wait(DRIVER_LIMIT_SECONDS) == 0
    lines = driver.output().splitlines()
    assert "ALL-RECORDS-DELIVERED" in lines
    assert "SUCCESS" in lines


def test_exactly_once_across_a_crash(tmp_path):
    with start(tmp_path / "data", "--brokers=2") as cluster:
        for topic in TOPICS.split():
            cluster.create(topic, 2)

        with background(tmp_path / "driver", command(cluster.kafka, tmp_path, "run", "driver")) as driver:
            with (
                background(tmp_path / "first", command(cluster.kafka, tmp_path, "process", "first")) as first,
                cluster.consumer("observer") as observer,
            ):
                observer.subscribe(["tagg"])
                first.wait_until("a committed result", lambda: any(not m.error() for m in observer.consume(1, 0.5)))
            # The first instance was killed. This one has no local state, and restores it from the changelogs.
            with background(tmp_path / "second", command(cluster.kafka, tmp_path, "process", "second")):
                check(driver)
