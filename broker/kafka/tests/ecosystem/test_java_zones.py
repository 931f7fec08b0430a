"""Java consumers with `client.rack` and the consumer protocol read the partitions that are led in their zone."""

import pytest
from programs import POMS, background, kafka
from test_zones import ZONES, create_spread, start_zoned


@pytest.fixture(scope="module")
def zoned(tmp_path_factory):
    with start_zoned(tmp_path_factory.mktemp("zoned")) as cluster:
        yield cluster


@pytest.mark.parametrize("assignor", ["uniform", "range"])
def test_java_members_read_in_their_own_zones(zoned, tmp_path, name, assignor):
    expected = create_spread(zoned, name)
    common = f"topic={name},group.id={name},group.protocol=consumer,group.remote.assignor={assignor}"
    members = [f"{common},client.id={zone},client.rack={zone}" for zone in reversed(ZONES)]
    command = kafka(str(POMS / "RackConsumers.java"), zoned.kafka, *members)
    with background(tmp_path / "consumers", command) as consumers:
        consumers.wait_until(
            "local assignments", lambda: {e["member"]: set(e["partitions"]) for e in consumers.events()} == expected
        )
