"""Java's consumer returns the same records before and after they are packed."""

from packing import READS, TOPIC, check_before_and_after_packing
from programs import TOOLS, kafka, run


def line(offset, timestamp, key, value, headers):
    """Return what the console consumer prints for a record."""

    def text(field):
        return "null" if field is None else field

    printed = ",".join(f"{name}:{text(content)}" for name, content in headers) or "NO_HEADERS"
    return f"CreateTime:{timestamp}\tOffset:{offset}\t{printed}\t{text(key)}\t{text(value)}"


def test_java_returns_the_same_records_from_blocks(tmp_path):
    def check(cluster, records):
        for offset, size in READS:
            flags = f"--bootstrap-server {cluster.kafka} --topic {TOPIC} --partition 0 --offset {offset}"
            flags += f" --max-messages {len(records) - offset} --consumer-property max.partition.fetch.bytes={size}"
            flags += "".join(f" --property print.{field}=true" for field in ("timestamp", "offset", "key", "headers"))
            output = run(kafka(f"{TOOLS}.consumer.ConsoleConsumer", *flags.split()))
            found = [printed for printed in output.splitlines() if printed.startswith("CreateTime:")]
            assert found == [line(*record) for record in records[offset:]]

    check_before_and_after_packing(tmp_path, check)
