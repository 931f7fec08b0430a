"""One cluster for all tests that do not damage it."""

import uuid

import pytest
from helpers import start


@pytest.fixture(scope="session")
def cluster(tmp_path_factory):
    with start(tmp_path_factory.mktemp("data"), "--brokers=2") as cluster:
        yield cluster


@pytest.fixture
def name():
    """Return a new name for a topic, a group or a transactional id."""
    return f"t-{uuid.uuid4().hex}"
