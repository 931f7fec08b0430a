"""Signatures, tokens, revocation and quotas on a secure cluster."""

import json
import subprocess
from contextlib import ExitStack, closing
from datetime import UTC, datetime, timedelta

import pytest
from cluster import WAIT_LIMIT_SECONDS, wait_until
from secure import User
from support import CLIENTS, Queue, bodies, fails, redrive_policy
from test_clients import run


def create(secure, user, name, **attributes):
    client = secure.client(user, attempts=10)
    return Queue(client, name, client.create_queue(QueueName=name, Attributes=attributes)["QueueUrl"])


def seen_by(secure, user, queue, **options):
    return Queue(secure.client(user, **options), queue.name, queue.url)


def finish(connection):
    """Return the error code, or OK, and the body."""
    response = connection.getresponse()
    return response.headers.get("x-amzn-query-error", "OK").split(";")[0], response.read().decode()


def post(connection, body, headers):
    connection.request("POST", "/", body, headers)
    return finish(connection)


def post_once(secure, body, headers, **options):
    with closing(secure.connect(**options)) as connection:
        return post(connection, body, headers)


@pytest.mark.parametrize("protocol", ["json", "query"])
def test_only_the_right_key_over_tls_is_accepted(secure, root, protocol):
    queue = create(secure, root, f"keys-{protocol}")
    large = "é +&" * 200_000
    seen_by(secure, root, queue, protocol=protocol).send(large)
    assert bodies(queue.take(1)) == [large]
    for user, scheme, code, text in [
        (User(root.name, "wrong"), "https", "SignatureDoesNotMatch", "secret access key"),
        (User("nobody", root.token), "https", "InvalidClientTokenId", "name of a user"),
        (root, "http", "InvalidSecurity", "requires TLS"),
    ]:
        with fails(code, text):
            seen_by(secure, user, queue, protocol=protocol, scheme=scheme).send("x")


def test_a_signature_covers_the_time_the_action_the_host_and_the_body(secure, root):
    signed = secure.sign(root, "ListQueues", "{}")

    def at(minutes):
        return secure.sign(root, "ListQueues", "{}", at=datetime.now(UTC) + timedelta(minutes=minutes))

    for body, headers, code, text in [
        ("{}", at(-10), "OK", ""),
        ("{}", at(10), "OK", ""),
        ("{}", at(-16), "RequestExpired", "15 minutes"),
        ("{}", at(25), "RequestExpired", "15 minutes"),
        ("{ }", signed, "SignatureDoesNotMatch", ""),
        ("{}", signed | {"Host": "localhost"}, "SignatureDoesNotMatch", ""),
        ("{}", signed | {"X-Amz-Target": "AmazonSQS.PurgeQueue"}, "SignatureDoesNotMatch", ""),
        ("{}", secure.sign(root, None, "{}") | {"X-Amz-Target": "ListQueues"}, "IncompleteSignature", "x-amz-target"),
        ("{}", signed | {"Authorization": signed["Authorization"].replace("host;", "")}, "IncompleteSignature", "host"),
        ("{}", secure.sign(root, "ListQueues", "{}", service="s3"), "IncompleteSignature", "/sqs/"),
        ("{}", signed | {"X-Amz-Date": "today"}, "IncompleteSignature", "X-Amz-Date"),
        ("{}", signed | {"Authorization": "Basic eDp5"}, "IncompleteSignature", "Bearer"),
        ("{}", signed | {"Authorization": f"Bearer {root.token}"}, "OK", ""),
        ("{}", signed | {"Authorization": "Bearer tm_wrong"}, "InvalidClientTokenId", "token"),
    ]:
        result = post_once(secure, body, headers)
        assert result[0] == code and text in result[1], result


def test_a_client_certificate_needs_no_signature(secure, tmp_path):
    secure.user("holder", flags=["--certificate=holder"])
    files = tmp_path / "tls.crt", tmp_path / "tls.key"
    command = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-noenc"]
    command += ["-subj", "/CN=holder", "-addext", "basicConstraints=CA:FALSE", "-out", files[0], "-keyout", files[1]]
    command += ["-CA", secure.ca_file, "-CAkey", secure.data / "tls/ca.key"]
    subprocess.run(command, check=True, timeout=WAIT_LIMIT_SECONDS)
    code, text = post_once(secure, '{"QueueName":"a"}', {"X-Amz-Target": "GetQueueUrl"}, certificate=files)
    assert code == "AccessDenied" and "holder" in text


def test_unverified_bodies_do_not_take_the_memory_of_users(secure, root):
    queue = create(secure, root, "memory")
    headers = secure.sign(User(root.name, "wrong"), "SendMessage", "") | {"Content-Length": str(6 << 20)}
    with ExitStack() as stack:
        for _ in range(24):
            stack.enter_context(closing(secure.connect())).request("POST", "/", "{", headers)
        newcomer = seen_by(secure, root, queue)
        newcomer.send("small")
        newcomer.send("x" * 1_000_000)


def test_a_receipt_handle_works_only_for_its_user(secure, root):
    queue = create(secure, root, "handles", VisibilityTimeout="3600")
    first, second = (seen_by(secure, secure.user(name, "read:queue:handles"), queue) for name in ("first", "second"))
    queue.send("x")
    [message] = first.take(1)
    with fails("ReceiptHandleIsInvalid"):
        second.delete(message)
    with fails("ReceiptHandleIsInvalid"):
        second.hide(message, 0)
    queue.expect_counts(0, in_flight=1)
    first.delete(message)
    queue.expect_counts(0)


def test_deleting_a_user_ends_its_long_poll(secure, root):
    create(secure, root, "polled")
    user, body = secure.user("poller", "read:queue:polled"), '{"QueueUrl":"polled","WaitTimeSeconds":20}'
    with closing(secure.connect()) as connection:
        assert post(connection, "{}", secure.sign(user, "ListQueues", "{}"))[0] == "OK"
        connection.request("POST", "/", body, secure.sign(user, "ReceiveMessage", body))
        secure.cli("user", "delete", "poller", "--yes")
        code, text = finish(connection)
        assert code == "InvalidClientTokenId" or "AUTHENTICATION_EXPIRED" in text, text
        assert post(connection, body, secure.sign(user, "ReceiveMessage", body))[0] == "InvalidClientTokenId"


def test_a_move_task_belongs_to_its_user(secure, root):
    dead = create(secure, root, "move-dead")
    target = create(secure, root, "move-target", RedrivePolicy=redrive_policy(dead, 5))
    for _ in range(10):
        dead.send_message_batch(Entries=[{"Id": str(n), "MessageBody": "x"} for n in range(10)])
    dead.expect_counts(100)
    owner, other = (secure.client(secure.user(name, "read,write,manage:queue:move-*")) for name in ("owner", "other"))

    def start():
        task = owner.start_message_move_task(SourceArn=dead.arn, DestinationArn=target.arn, MaxNumberOfMessagesPerSecond=1)
        return task["TaskHandle"]

    def states(client):
        return [task["Status"] for task in client.list_message_move_tasks(SourceArn=dead.arn).get("Results", [])]

    handle = start()
    assert (states(owner), states(dead.client), states(other)) == (["RUNNING"], ["RUNNING"], [])
    with fails("ResourceNotFoundException"):
        other.cancel_message_move_task(TaskHandle=handle)
    owner.cancel_message_move_task(TaskHandle=handle)
    wait_until("the cancellation", lambda: states(owner) == ["CANCELLED"])

    def latest():
        return dead.client.list_message_move_tasks(SourceArn=dead.arn)["Results"][0]

    start()
    secure.cli("user", "alter", "owner", "--revoke", "read,write,manage:queue:move-*")
    wait_until("the task to wait", lambda: "waits until its user has the grant" in latest().get("FailureReason", ""))
    moved = latest()["ApproximateNumberOfMessagesMoved"]
    secure.cli("user", "alter", "owner", "--allow", "read,write,manage:queue:move-*")
    wait_until("the task to continue", lambda: latest()["ApproximateNumberOfMessagesMoved"] > moved)
    assert (latest()["Status"], latest().get("FailureReason")) == ("RUNNING", None)
    secure.cli("user", "delete", "owner", "--yes")
    wait_until("the task to fail", lambda: latest()["Status"] == "FAILED")
    assert "was deleted" in latest()["FailureReason"]


def test_a_user_over_its_quota_gets_the_error_that_sdks_retry(secure, root):
    queue = create(secure, root, "quota", VisibilityTimeout="3600")
    sender = secure.user("sender", "write:queue:quota", flags=["--quota-bytes-in=1000"])
    seen_by(secure, sender, queue).send("x" * 500_000)
    with fails("RequestThrottled", "bytes in"):
        seen_by(secure, sender, queue, protocol="query").send("x")
    with pytest.raises(queue.client.exceptions.ClientError) as caught:
        seen_by(secure, sender, queue, attempts=2).send("x")
    assert caught.value.response["ResponseMetadata"]["RetryAttempts"] == 1

    receiver = seen_by(secure, secure.user("receiver", "read:queue:quota", flags=["--quota-bytes-out=1000"]), queue)
    [message] = receiver.take(1)
    with fails("RequestThrottled", "bytes out"):
        receiver.receive()
    receiver.delete(message)
    queue.expect_counts(0)


def test_connections_count_until_they_close(secure):
    headers = secure.sign(secure.user("single", flags=["--quota-connections=1"]), "ListQueues", "{}")
    with closing(secure.connect()) as first:
        assert [post(first, "{}", headers)[0] for _ in range(2)] == ["OK", "OK"]
        code, text = post_once(secure, "{}", headers)
        assert code == "RequestThrottled" and "1 connections" in json.loads(text)["message"]
    wait_until("a free connection", lambda: post_once(secure, "{}", headers)[0] == "OK")


def test_refusals_are_audited_without_secrets(secure, root):
    post_once(secure, "{}", secure.sign(User(root.name, "wrong"), "ListQueueTags", "{}"))
    words = ["authentication failed", "ListQueueTags", "127.0.0.1:", "does not match"]
    wait_until("the line", lambda: any(all(w in line for w in words) for line in secure.log.read_text().splitlines()))
    assert not any(secret in secure.log.read_text() for secret in (root.token, root.secret))


def test_javascript_sdk(secure):
    user = secure.user("node", "read,write,manage:queue:node.fifo")
    keys = {"AWS_ACCESS_KEY_ID": user.name, "AWS_SECRET_ACCESS_KEY": user.secret}
    paths = {"NODE_PATH": f"{CLIENTS}/node/node_modules", "NODE_EXTRA_CA_CERTS": secure.ca_file}
    run("node", "node/round-trip.js", f"https://{secure.sqs}", **keys, **paths)


def test_a_rotation_keeps_the_previous_secret_key_only_if_it_is_asked_to(secure):
    def result(user):
        return post_once(secure, "{}", secure.sign(user, "ListQueues", "{}"))[0]

    def rotate(*flags):
        return User("rotated", secure.cli("user", "rotate", "rotated", *flags, "-o", "token"))

    first = secure.user("rotated", "read:queue:rotated")
    second = rotate("--keep-previous=1h")
    assert [result(first), result(second)] == ["OK", "OK"]
    third = rotate()
    assert [result(user) for user in (first, second, third)] == ["SignatureDoesNotMatch"] * 2 + ["OK"]
