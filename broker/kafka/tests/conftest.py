"""One cluster for all tests that do not damage it."""

import uuid

import pytest
from helpers import start


def pytest_addoption(parser):
    parser.addoption("--full", action="store_true", help="include the third-party suites in ecosystem/")


def pytest_ignore_collect(collection_path, config):
    return True if collection_path.name == "ecosystem" and not config.getoption("--full") else None


@pytest.fixture(scope="session")
def cluster(tmp_path_factory):
    with start(tmp_path_factory.mktemp("data"), "--brokers=2") as cluster:
        yield cluster


@pytest.fixture
def name():
    """Return a new name for a topic, a group or a transactional id."""
    return f"t-{uuid.uuid4().hex}"
