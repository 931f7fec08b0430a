"""An open and a secure cluster for all tests, and clients that can reach nothing else."""

import json
import os
import subprocess
import uuid
from contextlib import contextmanager

import boto3
import botocore.session
import pytest
from botocore.config import Config
from cluster import Cluster, free_addresses, is_ready, wait_until
from secure import start_secure
from support import BINARY, CLIENTS, Queue


def pytest_addoption(parser):
    parser.addoption("--full", action="store_true", help="include slow checks, and kombu's tests that depend on timing")


@contextmanager
def running(*args, http):
    with subprocess.Popen([BINARY, *args, f"--http={http}"]) as process:
        try:
            wait_until(f"tidemill {args[0]}", lambda: process.poll() is not None or is_ready(http))
            assert process.returncode is None
            yield process
        finally:
            process.terminate()
    assert process.returncode == 0


@pytest.fixture(scope="session")
def environment():
    """Keep the SDKs from looking for real keys."""
    for name in list(os.environ):
        if name.startswith(("AWS_", "TIDEMILL_")) or name.lower().endswith("_proxy"):
            del os.environ[name]
    os.environ.update(
        AWS_ACCESS_KEY_ID="test",
        AWS_SECRET_ACCESS_KEY="test",
        AWS_DEFAULT_REGION="us-east-1",
        AWS_EC2_METADATA_DISABLED="true",
        AWS_CONFIG_FILE=os.devnull,
        AWS_SHARED_CREDENTIALS_FILE=os.devnull,
    )


@pytest.fixture(scope="session")
def cluster(environment, tmp_path_factory):
    grpc, http, sqs = free_addresses(3)
    os.environ["AWS_ENDPOINT_URL"] = f"http://{sqs}"
    data = tmp_path_factory.mktemp("data")
    flags = [f"--data-dir={data}", f"--listen={grpc}", "--bookies=1", "--set=broker.memory-bytes=128MiB"]
    with running("up", *flags, f"--sqs={sqs}", http=http):
        cluster = Cluster(BINARY, data, [grpc])
        cluster.sqs, cluster.http = sqs, http
        yield cluster


@pytest.fixture
def second_broker(cluster):
    """Start another broker with a public URL, and return the address of its SQS listener and its process."""
    grpc, http, sqs = free_addresses(3)
    meta = json.loads((cluster.data_dir / "up.json").read_text())["ports"]["meta-0"]
    flags = [f"--meta=127.0.0.1:{meta}", f"--listen={grpc}", "--name=broker-1", "--max-copies=1"]
    with running("broker", *flags, f"--sqs-listen={sqs}", "--sqs-public-url=https://sqs.test", http=http) as process:
        yield sqs, process


@pytest.fixture(scope="session")
def sessions(environment, tmp_path_factory):
    """A botocore session for each protocol."""
    models = tmp_path_factory.mktemp("models")
    (models / "sqs").mkdir()
    (models / "sqs/2012-11-05").symlink_to(CLIENTS / "query/botocore/data/sqs/2012-11-05")
    sessions = {"json": botocore.session.get_session(), "query": botocore.session.get_session()}
    sessions["query"].set_config_variable("data_path", str(models))
    return sessions


@pytest.fixture(scope="session")
def secure(sessions, tmp_path_factory):
    with start_secure(tmp_path_factory.mktemp("secure"), sessions) as secure:
        yield secure


@pytest.fixture(scope="session")
def root(secure):
    """An administrator of the secure cluster."""
    return secure.user("root", "manage:cluster")


@pytest.fixture(scope="session")
def connect(cluster, sessions):
    """Return a function that creates a client. It does not validate, so that bad input reaches the broker."""

    def connect(protocol, address=cluster.sqs, attempts=10):
        config = Config(parameter_validation=False, retries={"total_max_attempts": attempts, "mode": "standard"})
        client = boto3.Session(botocore_session=sessions[protocol]).client(
            "sqs", endpoint_url=f"http://{address}", config=config
        )
        assert client.meta.service_model.protocol == protocol
        return client

    return connect


@pytest.fixture(scope="session", params=["json", "query"])
def sqs(connect, request):
    return connect(request.param)


@pytest.fixture
def create(sqs):
    """Return a function that creates a queue with a new name and these attributes."""

    def create(fifo=False, **attributes):
        name = f"q-{uuid.uuid4().hex}" + (".fifo" if fifo else "")
        attributes = {"VisibilityTimeout": 3600, **attributes}
        if fifo:
            attributes = {"FifoQueue": "true", "ContentBasedDeduplication": "true", **attributes}
        attributes = {name: str(value) for name, value in attributes.items()}
        return Queue(sqs, name, sqs.create_queue(QueueName=name, Attributes=attributes)["QueueUrl"])

    return create


@pytest.fixture(scope="session")
def connect_sns(cluster, sessions):
    """Return a function that creates an SNS client. It does not validate, so that bad input reaches the broker."""

    def client(address=cluster.sqs, attempts=10):
        config = Config(parameter_validation=False, retries={"total_max_attempts": attempts, "mode": "standard"})
        session = boto3.Session(botocore_session=sessions["json"])
        return session.client("sns", endpoint_url=f"http://{address}", config=config)

    return client


@pytest.fixture(scope="session")
def sns(connect_sns):
    return connect_sns()


@pytest.fixture
def topic(sns):
    return sns.create_topic(Name=f"t-{uuid.uuid4().hex}")["TopicArn"]
