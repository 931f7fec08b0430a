"""Helpers for the tests."""

import http.client
import json
import os
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest
from botocore.exceptions import ClientError
from cluster import WAIT_LIMIT_SECONDS, wait_until

BINARY = Path(os.environ["SQS_TEST_BINARY"])
CLIENTS = Path(os.environ["SQS_TEST_CLIENTS"])
NO_QUEUE = "AWS.SimpleQueueService.NonExistentQueue"
COUNTS = ["ApproximateNumberOfMessages" + kind for kind in ("", "NotVisible", "Delayed")]


@dataclass
class Queue:
    client: object
    name: str
    url: str

    @property
    def arn(self):
        return f"arn:aws:sqs:us-east-1:000000000000:{self.name}"

    def __getattr__(self, action):
        """Call any action of the client on this queue."""
        return lambda **parameters: getattr(self.client, action)(QueueUrl=self.url, **parameters)

    def send(self, body, **parameters):
        return self.send_message(MessageBody=body, **parameters)

    def receive(self, **parameters):
        parameters = {"MaxNumberOfMessages": 10, "AttributeNames": ["All"], **parameters}
        return self.receive_message(**parameters).get("Messages", [])

    def take(self, count, **parameters):
        """Wait until `count` messages have been received."""
        messages = []

        def received():
            wanted = min(10, count - len(messages))
            messages.extend(self.receive(MaxNumberOfMessages=wanted, WaitTimeSeconds=5, **parameters))
            return len(messages) >= count

        wait_until(f"{count} messages", received)
        return messages

    def delete(self, message):
        self.delete_message(ReceiptHandle=message["ReceiptHandle"])

    def hide(self, message, seconds):
        self.change_message_visibility(ReceiptHandle=message["ReceiptHandle"], VisibilityTimeout=seconds)

    def attributes(self, *names):
        return self.get_queue_attributes(AttributeNames=list(names or ["All"])).get("Attributes", {})

    def expect_counts(self, available, in_flight=0, delayed=0):
        expected = dict(zip(COUNTS, map(str, (available, in_flight, delayed)), strict=True))
        wait_until(f"the counts {expected}", lambda: self.attributes(*COUNTS) == expected)


def bodies(messages):
    return [message["Body"] for message in messages]


def subscribe(sns, topic, queue, **attributes):
    return sns.subscribe(TopicArn=topic, Protocol="sqs", Endpoint=queue.arn, Attributes=attributes)["SubscriptionArn"]


def drain(queue):
    """Return the bodies of all messages that have been stored, in order."""
    messages = []
    while received := queue.receive():
        messages += received
    return bodies(messages)


def redrive_policy(target, count):
    return json.dumps({"deadLetterTargetArn": target.arn, "maxReceiveCount": count})


def string(value, data_type="String"):
    return {"DataType": data_type, "StringValue": value}


@contextmanager
def fails(code, text=""):
    with pytest.raises(ClientError) as caught:
        yield
    error = caught.value.response["Error"]
    assert error["Code"] == code and text in error["Message"], error


def start_request(address, body=None, headers=None, method="POST", path="/"):
    connection = http.client.HTTPConnection(address, timeout=WAIT_LIMIT_SECONDS)
    connection.request(method, path, body, headers or {})
    return connection


def finish_request(connection):
    """Return the status, the headers and the body of the response."""
    with closing(connection):
        response = connection.getresponse()
        return response.status, response.headers, response.read().decode()


def start_json(address, action, body, **headers):
    body = json.dumps(body) if isinstance(body, dict) else body
    return start_request(address, body, {"X-Amz-Target": f"AmazonSQS.{action}", **headers})


def post_json(address, action, body, **headers):
    status, headers, text = finish_request(start_json(address, action, body, **headers))
    return status, headers, json.loads(text)
