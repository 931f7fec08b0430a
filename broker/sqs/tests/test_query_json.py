"""Responses of the Query protocol in JSON."""

import json
from urllib.parse import urlencode

import pytest
from support import NO_QUEUE, finish_request, start_request


@pytest.fixture(scope="module")
def sqs(connect):
    return connect("json")


def post(cluster, headers, **parameters):
    headers = {"Content-Type": "application/x-www-form-urlencoded", **headers}
    return finish_request(start_request(cluster.sqs, urlencode(parameters), headers))


@pytest.mark.parametrize(("headers", "asking"), [({"Accept": "application/json"}, {}), ({}, {"ContentType": "JSON"})])
def test_a_client_can_ask_for_json(cluster, create, topic, headers, asking):
    queue = create()

    def result(action, **parameters):
        status, returned, text = post(cluster, headers, Action=action, QueueUrl=queue.url, **asking, **parameters)
        assert (status, returned["Content-Type"]) == (200, "application/json"), text
        response = json.loads(text)[f"{action}Response"]
        assert response["ResponseMetadata"] == {"RequestId": returned["x-amzn-RequestId"]}
        return response.get(f"{action}Result")

    assert result("ReceiveMessage") == {"messages": None}
    sent = result("SendMessage", MessageBody="<a>")
    assert sent["SequenceNumber"] is None
    [message] = result("ReceiveMessage", **{"AttributeName.1": "ApproximateReceiveCount"})["messages"]
    assert (message["MessageId"], message["Body"], message["MessageAttributes"]) == (sent["MessageId"], "<a>", None)
    assert message["Attributes"] == [{"Name": "ApproximateReceiveCount", "Value": "1"}]
    assert result("DeleteMessage", ReceiptHandle=message["ReceiptHandle"]) is None
    assert result("ListQueues", QueueNamePrefix=queue.name) == {"queueUrls": [queue.url], "NextToken": None}
    attributes = result("GetTopicAttributes", Version="2010-03-31", TopicArn=topic)["Attributes"]
    assert (attributes["TopicArn"], attributes["SubscriptionsConfirmed"]) == (topic, "0")

    status, _, text = post(cluster, headers, Action="GetQueueUrl", QueueName="missing", **asking)
    error = json.loads(text)["Error"]
    assert (status, error["Code"], error["Type"]) == (400, NO_QUEUE, "Sender")


@pytest.mark.parametrize("accept", ["*/*", "text/xml, application/json"])
def test_other_clients_get_xml(cluster, accept):
    assert post(cluster, {"Accept": accept}, Action="ListQueues")[2].startswith("<?xml")
