"""Java's consumer, franz-go, Streams, Connect and MirrorMaker read merged batches."""

import re
import subprocess
from collections import Counter
from pathlib import Path

import pytest
from backlog import READS, Backlog
from helpers import WAIT, start
from programs import CACHE, EXAMPLES, POMS, TOOLS, background, committed_records, java, kafka, properties, run

reads = pytest.mark.parametrize(("offset", "size"), READS)


@pytest.fixture(scope="module")
def backlog(tmp_path_factory):
    with start(tmp_path_factory.mktemp("data")) as cluster:
        # The Streams application reads this topic.
        yield Backlog(cluster, "words")


@reads
@pytest.mark.parametrize("version", ["3.9", "4.4"])
def test_java(backlog, version, offset, size):
    expected = backlog.lines(offset)
    flags = f"--bootstrap-server {backlog.cluster.kafka} --topic {backlog.topic} --partition 0 --offset {offset}"
    flags += f" --isolation-level read_committed --max-messages {len(expected)}"
    flags += f" --consumer-property max.partition.fetch.bytes={size}"
    flags += "".join(f" --property print.{field}=true" for field in ("timestamp", "offset", "key"))
    with backlog.merged():
        output = run(kafka(f"{TOOLS}.consumer.ConsoleConsumer", *flags.split(), version=version))
    found = re.findall(r"^CreateTime:(\d+)\tOffset:(\d+)\t(\S+)\t(\S+)$", output, re.M)
    assert [f"{at} {timestamp} {key} {value}" for timestamp, at, key, value in found] == expected


@reads
def test_franz_go(backlog, offset, size):
    binary, expected = CACHE / "replay", backlog.lines(offset)
    folder = Path(__file__).parent / "kfake/replay"
    subprocess.run(["go", "build", "-buildvcs=false", "-o", binary], cwd=folder, check=True)
    arguments = map(str, [backlog.cluster.kafka, backlog.topic, offset, size, len(expected)])
    with backlog.merged():
        assert run([binary, *arguments]).splitlines() == expected


def test_streams(backlog, tmp_path):
    cluster, expected = backlog.cluster, Counter(line.split()[-1] for line in backlog.lines())
    cluster.create("counts")
    config = {
        "bootstrap.servers": cluster.kafka,
        "application.id": "counter",
        "processing.guarantee": "exactly_once_v2",
        "state.dir": tmp_path / "state",
        "statestore.cache.max.bytes": 0,
    }
    command = kafka(str(POMS / "CountValues.java"), properties(tmp_path / "streams.properties", config))
    # The test's own consumer reads only transactional batches, which are never merged.
    with backlog.merged(), background(tmp_path / "streams", command) as streams:
        streams.wait_until(
            "the counts", lambda: len(committed_records(cluster.kafka, "counts", "")) >= expected.total()
        )
    counts = sorted(committed_records(cluster.kafka, "counts", "%k %s"))
    assert counts == sorted(f"{word} {n}" for word, count in expected.items() for n in range(1, count + 1))


def test_a_sink_connector(backlog, tmp_path):
    converter = "org.apache.kafka.connect.storage.StringConverter"
    worker = {
        "bootstrap.servers": backlog.cluster.kafka,
        "listeners": "http://127.0.0.1:0",
        "key.converter": converter,
        "value.converter": converter,
        "consumer.isolation.level": "read_committed",
        "offset.storage.file.filename": tmp_path / "offsets",
        "plugin.path": tmp_path / "plugins",
    }
    sink = {"name": "sink", "connector.class": "PrintValues", "topics": backlog.topic}
    files = properties(tmp_path / "worker.properties", worker), properties(tmp_path / "sink.properties", sink)
    command = kafka("org.apache.kafka.connect.cli.ConnectStandalone", *files)
    class_path = command[command.index("-cp") + 1]
    run(["javac", "-cp", class_path, "-d", tmp_path / "plugins/sink", POMS / "PrintValues.java"])
    with backlog.merged(), background(tmp_path / "connect", command) as connect:
        connect.wait_until("the last record", lambda: backlog.lines()[-1] in connect.output())
    assert re.findall(r"^\d+ \d+ k\d+ v\d+$", connect.output(), re.M) == backlog.lines()


def test_mirror_maker(backlog, tmp_path):
    expected = [line.partition(" ")[2] for line in backlog.lines()]
    with start(tmp_path / "data") as target:

        def copied():
            exists = backlog.topic in target.admin.list_topics(timeout=WAIT).topics
            return committed_records(target.kafka, backlog.topic, "%T %k %s") if exists else []

        overrides = {
            "kafka.bootstrap.servers": backlog.cluster.kafka,
            "tidemill.bootstrap.servers": target.kafka,
            "topics": backlog.topic,
            "offset.storage.partitions": 2,
        }
        file = properties(tmp_path / "mm2.properties", overrides, EXAMPLES / "mirror-maker/mm2.properties")
        command = java(POMS / "mirror-maker.xml", "org.apache.kafka.connect.mirror.MirrorMaker", file)
        with backlog.merged(), background(tmp_path / "mirror-maker", command) as mirror:
            mirror.wait_until("the copy", lambda: len(copied()) >= len(expected))
        assert copied() == expected
