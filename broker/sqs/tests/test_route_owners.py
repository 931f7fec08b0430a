"""Routes of all protocols while their owners are replaced, deleted, or lose grants."""

import itertools
import json
import os
import pty
import subprocess
import threading
import urllib.request
from base64 import b64encode
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import amqp
import pytest
from cluster import WAIT_LIMIT_SECONDS, free_addresses, wait_until
from secure import User, start_secure
from support import BINARY, Queue, bodies, subscribe


class Host:
    """A virtual host of the cluster. Topics of SNS have its prefix too."""

    def __init__(self, server, name):
        self.secure, self.amqp, self.management = server
        self.name = name
        self.admin = User("admin", self.secure.admin_token)
        self.api(self.admin, "PUT", f"vhosts/{name}", {})

    def cli(self, line):
        return self.secure.cli(*line.replace("@", f"{self.name}--").split())

    def warnings(self, line):
        finished = self.secure.run(*line.replace("@", f"{self.name}--").split())
        assert finished.returncode == 0, finished.stderr
        return finished.stderr

    def user(self, name, grants="all:queue:@* all:exchange:@*"):
        return self.secure.user(f"{self.name}--{name}", *grants.replace("@", f"{self.name}--").split())

    def rabbitmq_user(self, name):
        user = User(f"{self.name}--{name}", "correct horse")
        self.api(self.admin, "PUT", f"users/{user.name}", {"password": user.token, "tags": ""})
        self.permit(user, configure=".*", write=".*", read=".*")
        return user

    def permit(self, user, **expressions):
        self.api(self.admin, "PUT", f"permissions/{self.name}/{user.name}", expressions)

    def api(self, user, method, path, body=None):
        login = b64encode(f"{user.name}:{user.token}".encode()).decode()
        headers = {"Authorization": f"Basic {login}", "Content-Type": "application/json"}
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(f"http://{self.management}/api/{path}", data, headers, method=method)
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(request, timeout=WAIT_LIMIT_SECONDS) as response:
            return json.loads(response.read() or "null")

    @contextmanager
    def channel(self, user):
        login = {"userid": user.name, "password": user.token, "virtual_host": self.name}
        with amqp.Connection(self.amqp, confirm_publish=True, **login) as connection:
            yield connection.channel()

    def sns(self, user):
        return self.secure.client(user, "query", attempts=10, service="sns")

    def topic(self, name):
        return f"arn:aws:sns:us-east-1:000000000000:{self.name}--{name}"

    def queue(self, name):
        client, name = (self.secure.client(self.admin, attempts=10), f"{self.name}--{name}")
        return Queue(client, name, client.create_queue(QueueName=name)["QueueUrl"])

    def routes(self, filters):
        routes = self.cli(f"user routes {filters} -o name").splitlines()
        return sorted(route.replace(f"{self.name}--", "") for route in routes if f" {self.name}--" in route)

    def health(self):
        return self.secure.run("cluster", "health").stdout


@pytest.fixture(scope="module")
def server(sessions, tmp_path_factory):
    address, management = free_addresses(2)
    flags = [f"--amqp={address}", f"--amqp-management={management}", "--passwords-without-tls=amqp,amqp-management"]
    with start_secure(tmp_path_factory.mktemp("owners"), sessions, *flags) as secure:
        yield secure, address, management


def declare(channel, queue, arguments=None):
    channel.queue_declare(queue, durable=True, auto_delete=False, arguments=arguments)


def fanout(channel, exchange, arguments=None):
    channel.exchange_declare(exchange, "fanout", durable=True, auto_delete=False, arguments=arguments)


def expiring_to(queue):
    return {"x-message-ttl": 20, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": queue}


def take_all(channel, queue):
    return [message.body for message in iter(lambda: channel.basic_get(queue, no_ack=True), None)]


def set_up_binding(host, user):
    with host.channel(user) as channel:
        fanout(channel, "events")
        declare(channel, "bound")
        channel.queue_bind("bound", "events")


def set_up_alternate(host, user):
    with host.channel(user) as channel:
        fanout(channel, "rest")
        fanout(channel, "front", {"alternate-exchange": "rest"})
        declare(channel, "unrouted")
        channel.queue_bind("unrouted", "rest")


def set_up_retry(host, user):
    with host.channel(user) as channel:
        declare(channel, "retried")
        declare(channel, "retry", expiring_to("retried"))


def set_up_policy(host, user):
    with host.channel(user) as channel:
        declare(channel, "timed")
        declare(channel, "expired")
    definition = {key.removeprefix("x-"): value for key, value in expiring_to("expired").items()}
    host.api(user, "PUT", f"policies/{host.name}/timed", {"pattern": "^timed$", "definition": definition})


def set_up_subscription(host, user):
    sns = host.sns(user)
    topic = sns.create_topic(Name=f"{host.name}--news")["TopicArn"]
    subscribe(sns, topic, host.queue("subscribed"), RawMessageDelivery="true")


SETUPS = [set_up_binding, set_up_alternate, set_up_retry, set_up_policy, set_up_subscription]
DESTINATIONS = ["bound", "unrouted", "retried", "expired", "subscribed"]
ROUTES = [
    "exchange events -> queue bound",
    "exchange front -> exchange rest",
    "exchange news -> queue subscribed",
    "exchange rest -> queue unrouted",
    "queue retry -> ",
    "queue timed -> ",
]


def has_all_routes(listed):
    return len(listed) == len(ROUTES) and all(map(str.startswith, listed, ROUTES))


def send_everywhere(host, channel, sns, body):
    """Return once the broker has confirmed one message for each route."""
    for exchange, key in [("events", ""), ("front", ""), ("", "retry"), ("", "timed")]:
        channel.basic_publish(amqp.Message(body, delivery_mode=2), exchange, key)
    sns.publish(TopicArn=host.topic("news"), Message=body)


@contextmanager
def traffic(host, user, confirmed):
    """Publish steadily as the user. The yielded function waits until more messages are confirmed."""
    stop = threading.Event()
    sns = host.sns(user)

    def publish():
        with host.channel(user) as channel:
            for number in itertools.count():
                body = f"{user.name} {number}"
                send_everywhere(host, channel, sns, body)
                confirmed.append(body)
                if stop.wait(0.2):
                    return

    def wait_for_more():
        count = len(confirmed) + 2
        wait_until("more confirms", lambda: len(confirmed) >= count or publisher.done())

    with ThreadPoolExecutor(1) as pool:
        publisher = pool.submit(publish)
        try:
            yield wait_for_more
        finally:
            stop.set()
    publisher.result()


def test_no_confirmed_message_is_lost_while_every_user_is_replaced_and_deleted_twice(server):
    host, confirmed = Host(server, "rotation"), []

    def start(generation):
        creators = [host.rabbitmq_user] + [host.user] * (len(SETUPS) - 1)
        users = [create(f"owner-{n}-{generation}") for n, create in enumerate(creators)]
        for set_up, user in zip(SETUPS, users, strict=True):
            set_up(host, user)
        return users

    def delete(users):
        for user in users:
            host.api(host.admin, "DELETE", f"users/{user.name}")

    owners = start(0)
    for generation in [1, 2]:
        publisher = host.user(f"publisher-{generation}")
        with traffic(host, publisher, confirmed) as wait_for_more:
            wait_for_more()
            # New users repeat the declarations before the old ones are deleted.
            successors = start(generation)
            assert [host.routes(user.name) for user in successors] == [[]] * len(SETUPS)
            delete(owners)
            wait_for_more()
            assert has_all_routes(host.routes("--unowned"))
            # Those are deleted first, and then created again with the same names.
            for set_up, user in zip(SETUPS, successors, strict=True):
                set_up(host, user)
            assert host.routes("--unowned") == []
            delete(successors)
            wait_for_more()
            owners = start(generation)
            wait_for_more()
        delete([publisher])
    delete(owners)

    assert host.routes("--stopped") == []
    with host.channel(host.admin) as channel:
        for queue in DESTINATIONS:
            wait_until(f"all in {queue}", lambda q=queue: channel.queue_declare(q, passive=True)[1] >= len(confirmed))
            received = {body if isinstance(body, str) else body.decode() for body in take_all(channel, queue)}
            assert received == set(confirmed), queue


def test_a_revoked_reader_gets_nothing_through_any_route_and_is_reported_everywhere(server):
    host = Host(server, "revoked")
    user = host.user("app")
    for set_up in SETUPS:
        set_up(host, user)
    with host.channel(user) as channel:
        # Only the last queue of each chain stays readable.
        for exchange in ["inner", "shared"]:
            fanout(channel, exchange)
            channel.exchange_bind(exchange, "events")
        for queue in ["chained", "foreign", "last"]:
            declare(channel, queue)
        channel.queue_bind("chained", "inner")
        declare(channel, "second", expiring_to("last"))
        declare(channel, "first", expiring_to("second"))
        channel.queue_bind("first", "events")
    host.cli("exchange bind @shared --queue @foreign")
    host.cli("queue create @audit")
    host.cli("exchange bind @inner --queue @audit")
    readable = [*DESTINATIONS, "chained", "foreign", "last"]
    kept = " ".join(f"--allow read:queue:@{queue}" for queue in readable)
    host.cli(f"user alter @app --revoke all:queue:@* --revoke all:exchange:@* {kept}")

    with host.channel(host.admin) as channel:
        send_everywhere(host, channel, host.sns(host.admin), "secret")
        assert take_all(channel, "audit") == ["secret"]
    for queue in ["retry", "timed", "second"]:
        wait_until(
            f"{queue} to hold it", lambda q=queue: json.loads(host.cli(f"queue describe @{q} -o json"))["moving"]
        )
    with host.channel(user) as channel:
        assert {queue: take_all(channel, queue) for queue in readable} == {queue: [] for queue in readable}

    assert len(host.routes("@app --stopped")) == 8
    assert "RoutesStopped: the cluster has 8 stopped routes of user revoked--app" in host.health()
    wait_until("the metric", lambda: 'tidemill_broker_routes_stopped{member="broker-0"} 8\n' in host.secure.metrics())
    for path, field in [
        ("bindings/revoked/e/events/q/bound/~", "stopped"),
        ("queues/revoked/retry", "dead_lettering_stopped"),
        ("policies/revoked/timed", "stopped"),
    ]:
        assert 'its owner "revoked--app" lacks the grant read:' in host.api(host.admin, "GET", path)[field]
    assert "alternate_stopped" not in host.api(host.admin, "GET", "exchanges/revoked/front")
    host.cli("user alter @app --allow read:exchange:@rest")
    assert "lacks the grant" in host.api(host.admin, "GET", "exchanges/revoked/front")["alternate_stopped"]

    # Setting a policy again restarts its routes.
    set_up_policy(host, host.admin)
    assert bodies(host.queue("expired").take(1)) == ["secret"]
    host.cli("user alter @app --allow all:queue:@* --allow all:exchange:@*")
    host.cli("user delete @app --yes")
    wait_until("good health", lambda: "RoutesStopped" not in host.health())


def test_a_stopped_route_stays_stopped_after_its_owner_is_deleted(server):
    host = Host(server, "gone")
    user = host.user("app")
    set_up_binding(host, user)
    set_up_retry(host, user)
    host.cli("user alter @app --revoke all:exchange:@*")
    # The second user has the same name, and its deletion removes only what stops no route.
    for _ in range(2):
        host.cli("user delete @app --yes")
        host.user("app", "all:queue:@*")
        assert host.routes("--stopped") == ["exchange events -> queue bound"]
        with pytest.raises(AssertionError, match="reached no queue"):
            host.cli("exchange publish @events secret")
    why = host.api(host.admin, "GET", "bindings/gone/e/events/q/bound/~")["stopped"]
    assert 'its owner "gone--app" lacked the grant read:exchange:gone--events, and was deleted' in why
    assert "deleted." not in host.cli("user list")
    with host.channel(host.admin) as channel:
        channel.basic_publish(amqp.Message("expired", delivery_mode=2), "", "retry")
        wait_until("the dead letter of the working route", lambda: take_all(channel, "retried"))

    set_up_binding(host, host.admin)
    host.cli("user delete @app --yes")
    host.cli("exchange publish @events adopted")
    assert bodies(host.queue("bound").take(1)) == ["adopted"]


def test_a_route_under_rabbitmqs_permissions_stops_only_for_a_denial(server):
    host = Host(server, "rabbit")
    user = host.rabbitmq_user("app")
    set_up_binding(host, user)
    host.permit(user, configure="", write="", read="^bound$")
    host.cli("exchange publish @events delivered")
    host.cli("user alter @app --deny read:exchange:@events")
    with pytest.raises(AssertionError, match="reached no queue"):
        host.cli("exchange publish @events denied")
    assert bodies(host.queue("bound").take(1)) == ["delivered"]
    assert json.loads(host.cli("queue describe @bound -o json"))["dropped"] == 1
    host.cli("user delete @app --yes")
    assert host.routes("--stopped") == ["exchange events -> queue bound"]
    set_up_binding(host, host.admin)


def test_a_terminal_is_asked_before_a_change_stops_a_route(server, tmp_path):
    host = Host(server, "asked")
    manifest = tmp_path / "user.json"

    def apply(*grants):
        spec = {"clusterRef": {"name": "c"}, "grants": grants}
        header = {"apiVersion": "tidemill.dev/v1alpha1", "kind": "User", "metadata": {"name": "declared"}}
        manifest.write_text(json.dumps(header | {"spec": spec}))
        return f"apply -f {manifest}"

    def on_terminal(line, answer):
        keyboard, terminal = pty.openpty()
        with open(keyboard, "r+b", buffering=0) as screen, open(terminal) as device:
            screen.write(answer.encode() + b"\n")
            command = [BINARY, f"--server={host.secure.grpc}", *line.split()]
            streams = {"stdin": device, "stdout": device, "stderr": device}
            status = subprocess.call(command, env=host.secure.environment, timeout=WAIT_LIMIT_SECONDS, **streams)
            # Everything that the command has written comes before this.
            os.write(terminal, b"<end>")
            shown = b""
            while b"<end>" not in shown:
                shown += screen.read(4096)
        return status, shown.decode()

    set_up_binding(host, host.user("app"))
    host.cli(apply("all:queue:asked--*", "all:exchange:asked--*"))
    set_up_retry(host, User("declared", host.cli("user rotate declared -o token")))
    revoke = "user alter asked--app --revoke all:exchange:asked--*"
    for line, route in [
        (revoke, "the binding from exchange asked--events to queue asked--bound"),
        ("user create * --deny read:exchange:asked--events", "the binding from exchange asked--events"),
        (apply("all:queue:asked--retried"), "the dead-lettering of queue asked--retry"),
    ]:
        status, shown = on_terminal(line, "n")
        assert status != 0
        assert f"this stops {route}" in shown
        assert "stops 1 route" in shown
    for preview, status in [("apply --dry-run", 0), ("diff", 1)]:
        finished = host.secure.run(*apply("all:queue:asked--retried").replace("apply", preview, 1).split())
        assert finished.returncode == status
        assert "this stops the dead-lettering of queue asked--retry" in finished.stderr
        assert "stops" not in finished.stdout
    assert host.routes("--stopped") == []

    status, shown = on_terminal("user alter asked--app --allow read:topic:other", "n")
    assert (status, "Continue?" in shown) == (0, False)
    assert on_terminal(revoke, "y")[0] == 0
    warning = host.secure.run(*apply("all:queue:asked--retried").split()).stderr
    assert "1 of the routes that user declared has set up are stopped" in warning
    for user in ["asked--app", "declared"]:
        warning = host.warnings(f"user delete {user}")
        assert f"1 of the routes that user {user} has set up are stopped" in warning
        assert "restarts" not in warning
    set_up_binding(host, host.admin)
    set_up_retry(host, host.admin)
    assert host.routes("--stopped") == []


def test_a_policy_for_a_topic_outside_its_virtual_host_is_reported_as_stopped_without_its_author(server):
    host = Host(server, "outside")
    host.cli("topic create elsewhere")
    host.cli("queue create @expired --topic elsewhere")
    host.cli("queue create @timed")
    definition = {key.removeprefix("x-"): value for key, value in expiring_to("expired").items()}
    policy = {"pattern": "^timed$", "definition": definition}
    host.api(host.user("author", "manage:cluster"), "PUT", "policies/outside/timed", policy)
    assert host.routes("--stopped") == []

    assert "deleting user outside--author stops 1 route" in host.warnings("user delete @author")
    assert len(host.routes("@author --stopped")) == 1
    assert "1 stopped route of user outside--author" in host.health()
    for path, field in [("queues/outside/timed", "dead_lettering_stopped"), ("policies/outside/timed", "stopped")]:
        assert "was deleted" in host.api(host.admin, "GET", path)[field]

    host.cli("queue send @timed waiting")
    host.api(host.admin, "PUT", "policies/outside/timed", policy)
    assert host.routes("--stopped") == []
    with host.channel(host.admin) as channel:
        wait_until("the dead letter", lambda: take_all(channel, "expired"))


def test_a_route_that_completes_a_chain_warns_of_the_route_that_it_stops(server, tmp_path):
    host = Host(server, "chain")
    user = host.user("app")
    with host.channel(user) as channel:
        for exchange in ["source", "middle", "open"]:
            fanout(channel, exchange)
        channel.exchange_bind("middle", "source")
    host.cli("queue create @between")
    host.cli("exchange bind @middle --queue @between")
    host.cli("user alter @app --revoke all:queue:@* --revoke all:exchange:@* --allow read:exchange:@open")
    manifest = tmp_path / "exchange.json"
    header = {"apiVersion": "tidemill.dev/v1alpha1", "kind": "Exchange", "metadata": {"name": "chain--middle"}}
    spec = {"clusterRef": {"name": "c"}, "type": "Fanout", "alternate": "chain--open", "adoption": "Take"}
    manifest.write_text(json.dumps(header | {"spec": spec}))

    def assert_stops(line):
        assert "this has stopped the binding from exchange chain--source to" in host.warnings(line)

    for change, undo in [
        ("exchange bind @middle --exchange @open", "exchange unbind @middle --exchange @open"),
        ("exchange alter @middle --alternate @open", "exchange alter @middle --alternate="),
        ("queue alter @between --dead-letter-exchange @open", "queue alter @between --set queue.dead.letter.exchange="),
        ("policy set p ^between$ dead-letter-exchange=open --vhost chain", "policy delete p --vhost chain"),
    ]:
        assert_stops(change)
        assert "stopped" not in host.warnings(undo)
    assert_stops(f"apply -f {manifest}")
    assert host.warnings("exchange bind @middle --exchange @open") == ""

    # Without the destination, the route stops when its owner can write into the chain. The broker caches that answer.
    host.cli("user alter @app --revoke read:exchange:@open --allow read:exchange:@source --allow write:exchange:@in")
    host.cli("exchange create @in --type fanout")
    assert_stops("exchange bind @in --exchange @source")
    host.cli("exchange unbind @source --exchange @middle")
    host.cli("user delete @app")


def test_a_revocation_warns_that_routes_without_an_owner_continue(server):
    host = Host(server, "unowned")
    set_up_binding(host, host.user("old"))
    host.user("new")
    host.cli("user delete @old")
    for change in ["--revoke all:exchange:@*", "--deny read:exchange:@events"]:
        assert "`tidemill user routes --unowned`" in host.warnings(f"user alter @new {change}")
    assert host.warnings("user alter @new --revoke deny:read:exchange:@events --allow read:topic:other") == ""
