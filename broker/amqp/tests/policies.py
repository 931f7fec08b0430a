"""Scenarios with policies that must pass on both Tidemill and RabbitMQ."""

from contextlib import contextmanager, suppress

import amqp
import pytest
from amqp.exceptions import MessageNacked, PreconditionFailed
from cluster import wait_until
from management_api import Api

QUORUM = {"x-queue-type": "quorum"}
OPERATOR = "operator-policies"


def to(queue):
    """Return the keys that send dead letters to a queue."""
    return {"dead-letter-exchange": "", "dead-letter-routing-key": queue}


class Host:
    """One user's view of a virtual host."""

    def __init__(self, management, name, login=("guest", "guest")):
        self.management, self.name, self.login = management, name, login

    def request(self, method, path, body=None):
        return Api("", self.management, *self.login).request(f"{method} {path}", body)

    def ok(self, method, path, body=None):
        status, response = self.request(method, path, body)
        assert status < 300, response
        return response

    def try_put(self, name, pattern, definition, kind="policies", **fields):
        body = {"pattern": pattern, "definition": definition} | fields
        return self.request("PUT", f"{kind}/{self.name}/{name}", body)

    def put(self, *args, **fields):
        status, response = self.try_put(*args, **fields)
        assert status < 300, response

    def delete(self, name):
        self.ok("DELETE", f"policies/{self.name}/{name}")

    @contextmanager
    def connected(self, address):
        with amqp.Connection(address, *self.login, virtual_host=self.name, confirm_publish=True) as connection:
            self.channel = connection.channel()
            yield self

    def declare(self, queue, arguments=None, **flags):
        flags = {"durable": True, "auto_delete": False} | flags
        return self.channel.queue_declare(queue, arguments=arguments, **flags).queue

    def describe(self, queue):
        return self.ok("GET", f"queues/{self.name}/{queue}?disable_stats=true")

    def send(self, key, bodies, exchange=""):
        """Publish each character, and return those that were confirmed."""
        confirmed = ""
        for body in bodies:
            with suppress(MessageNacked):
                self.channel.basic_publish(amqp.Message(body), exchange, key)
                confirmed += body
        return confirmed

    def wait_for(self, queue, count):
        wait_until(f"{count} in {queue}", lambda: self.channel.queue_declare(queue, passive=True)[1] == count)

    def take(self, queue, count):
        self.wait_for(queue, count)
        return "".join(self.channel.basic_get(queue, no_ack=True).body for _ in range(count))

    def reject(self, queue, requeue=False):
        self.wait_for(queue, 1)
        self.channel.basic_reject(self.channel.basic_get(queue).delivery_tag, requeue)

    def fail(self, queue, body):
        self.send(queue, body)
        self.reject(queue)


def run_scenario(scenario, address, management):
    host = Host(management, scenario.__name__)
    assert host.request("PUT", f"vhosts/{host.name}")[0] == 201
    with host.connected(address):
        scenario(host)


def every_kind_of_queue_follows_its_policy(host):
    def declare(when):
        return [
            host.declare(f"work:{when}", {"x-max-length": 9}),
            host.declare(f"work.shared.{when}", durable=False, auto_delete=True),
            host.declare("", exclusive=True),
        ]

    queues = declare("before")
    for dead in ["first", "second"]:
        host.declare(dead)
        host.put("p", r"^(work[:.]|amq\.gen)", to(dead))
        queues += declare(dead)
        for queue in queues:
            host.fail(queue, "x")
        assert host.take(dead, len(queues)) == "x" * len(queues)
    declare("before")
    described = host.describe("work:before")
    described["arguments"].pop("x-queue-type", None)
    assert (described["policy"], described["arguments"]) == ("p", {"x-max-length": 9})

    host.put("p", r"^(work[:.]|amq\.gen)", {"max-length": 1, "overflow": "reject-publish"})
    assert {host.send(queue, "ab") for queue in queues} == {"a"}
    host.delete("p")
    assert {host.send(queue, "cd") for queue in queues} == {"cd"}
    assert {host.take(queue, 3) for queue in queues} == {"acd"}


def one_policy_of_each_kind_applies(host):
    host.put("a", "", {"max-length": 7})
    host.put("low", "", {"expires": 600_000}, priority=-1)
    host.put("exchanges", "", {"max-length": 1}, priority=9, **{"apply-to": "exchanges"})
    limits = {"delivery-limit": -1, "max-length": 2, "overflow": "reject-publish"}
    host.put("with-a-quorum-key", "^(?!classic-).*", limits, priority=1)
    host.put("a", "", {"delivery-limit": 4, "max-length": 3, "overflow": "drop-head"}, OPERATOR)
    shown = [host.describe(host.declare(*queue)) for queue in [("classic", {}), ("quorum", QUORUM)]]
    assert [(q.get("policy"), q.get("operator_policy"), q["effective_policy_definition"]) for q in shown] == [
        ("a", None, {"max-length": 7}),
        ("with-a-quorum-key", "a", {"delivery-limit": 4, "max-length": 2, "overflow": "drop-head"}),
    ], shown


def arguments_win_except_for_lower_limits(host):
    host.declare("own")
    host.put("p", "^q", {"max-length": 2, "overflow": "reject-publish"} | to("other"))
    own = {"x-overflow": "drop-head", "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "own"}
    for limit, kept, dead in [(1, "d", "abc"), (3, "cd", "ab")]:
        queue = host.declare(f"q{limit}", own | {"x-max-length": limit})
        assert host.send(queue, "abcd") == "abcd"
        assert (host.take("own", len(dead)), host.take(queue, len(kept))) == (dead, kept)
    # A quorum queue takes the policy's overflow. RabbitMQ lets it exceed the limit slightly.
    assert "h" not in host.send(host.declare("quorum", own | QUORUM), "abcdefgh")


def a_delivery_limit_replaces_the_default(host):
    host.declare("dead")
    for queue, limit, own, deliveries in [("raised", 22, {}, 23), ("own", -1, {"x-delivery-limit": 1}, 2)]:
        host.put(queue, queue, {"delivery-limit": limit} | to("dead"))
        host.send(host.declare(queue, QUORUM | own), "x")
        for _ in range(deliveries):
            host.reject(queue, requeue=True)
        assert host.take("dead", 1) == "x"
    host.put("none", "none", {"delivery-limit": -1})
    host.send(host.declare("none", QUORUM), "y")
    for _ in range(22):
        host.reject("none", requeue=True)
    assert host.take("none", 1) == "y"


def messages_and_idle_queues_expire(host):
    host.declare("dead")
    for durable in [True, False]:
        for name in ["short", "idle"]:
            host.declare(f"{name}{durable}", durable=durable, auto_delete=True)
    host.put("short", "^short", {"message-ttl": 1} | to("dead"))
    host.put("idle", "^idle", {"expires": 100})
    for durable in [True, False]:
        host.send(f"short{durable}", "x")
    assert host.take("dead", 2) == "xx"
    paths = [f"queues/{host.name}/idle{durable}" for durable in [True, False]]
    wait_until("the queues to expire", lambda: all(host.request("GET", path)[0] == 404 for path in paths))


def an_exchange_gets_an_alternate(host):
    def declare(name, arguments=None):
        host.channel.exchange_declare(name, "fanout", auto_delete=False, arguments=arguments)

    for name in ["rest", "own"]:
        declare(name)
        host.channel.queue_bind(host.declare(name), name)
    declare("x:before")
    host.send("", "0", "x:before")
    host.put("p", r"^(x:|amq\.direct)", {"alternate-exchange": "rest"})
    declare("x:before")
    declare("x:after")
    declare("x:own", {"alternate-exchange": "own"})
    for body, exchange in zip("abcd", ["x:before", "x:after", "amq.direct", "x:own"], strict=True):
        host.send("", body, exchange)
    shown = host.ok("GET", f"exchanges/{host.name}/x:after")
    assert (shown["policy"], shown["arguments"]) == ("p", {})
    host.delete("p")
    host.send("", "e", "x:before")
    assert (host.take("rest", 3), host.take("own", 1)) == ("abc", "d")


def a_lasting_queue_gets_the_default_type(host):
    host.ok("PUT", f"vhosts/{host.name}", {"default_queue_type": "quorum"})
    queues = {"a": {}, "b": {"durable": False}, "c": {"auto_delete": True}, "d": {"exclusive": True}}
    types = [host.describe(host.declare(name, **flags))["type"] for name, flags in queues.items()]
    assert types == ["quorum", "classic", "classic", "classic"]
    assert host.describe(host.declare("a", QUORUM))["arguments"] == QUORUM
    with pytest.raises(PreconditionFailed, match="x-queue-type"):
        host.declare("a", {"x-queue-type": "classic"})


def what_is_set_reads_back(host):
    settings = {"description": "Shop", "tags": ["eu", "prod"], "default_queue_type": "quorum"}
    assert host.request("GET", "vhosts/short-lived")[0] == 404
    host.ok("PUT", "vhosts/short-lived", settings | {"tags": "eu, prod"})
    assert host.ok("GET", "vhosts/short-lived").items() >= settings.items()
    policy = {"pattern": "^a", "apply-to": "queues", "priority": -3, "definition": {"queue-version": 2, "expires": 5}}
    for kind in ["policies", OPERATOR]:
        path, stored = f"{kind}/short-lived/a%20b", policy | {"name": "a b", "vhost": "short-lived"}
        assert [host.request("PUT", path, policy)[0] for _ in range(2)] == [201, 204]
        definitions = [{}, {"colour": 1}, {"max-length": "1"}, {"expires": 0}, {"overflow": "up"}, {"max-age": "1x"}]
        for bad in [{"pattern": "("}, {"apply-to": "topics"}, *({"definition": keys} for keys in definitions)]:
            assert host.request("PUT", path, policy | bad)[0] == 400, bad
        assert [host.ok("GET", path)] == host.ok("GET", f"{kind}/short-lived") == [stored]
        assert [host.request(method, path)[0] for method in ["DELETE", "DELETE", "GET"]] == [204, 404, 404]
        host.ok("PUT", path, policy)
    assert host.try_put("p", "", to("dead"), OPERATOR)[0] == 400
    host.ok("POST", "definitions/short-lived", {"queues": [{"name": "q:1", "durable": True, "auto_delete": False}]})
    statuses = [host.request(method, "vhosts/short-lived")[0] for method in ["DELETE", "GET", "DELETE", "PUT"]]
    assert statuses == [204, 404, 404, 201]
    assert [host.ok("GET", f"{kind}/short-lived") for kind in ["policies", OPERATOR, "queues"]] == [[], [], []]


SCENARIOS = [
    every_kind_of_queue_follows_its_policy,
    one_policy_of_each_kind_applies,
    arguments_win_except_for_lower_limits,
    a_delivery_limit_replaces_the_default,
    messages_and_idle_queues_expire,
    an_exchange_gets_an_alternate,
    a_lasting_queue_gets_the_default_type,
    what_is_set_reads_back,
]


def copy_definitions(source, target, address):
    """Export the virtual host `source`, whose AMQP address is given, and check its import as `target`."""
    source.ok("PUT", f"vhosts/{source.name}", {"description": "d", "tags": "t", "default_queue_type": "quorum"})
    source.put("p", "^q", to("7") | {"max-length": 7}, priority=2)
    source.put("p", "", {"message-ttl": 90_000}, OPERATOR)
    with source.connected(address):
        queues = [source.declare("q1"), source.declare("q2", {"x-queue-type": "classic"})]
    exported = source.ok("GET", "definitions")
    file = {
        section: [entry | {key: target.name} for entry in exported[section] if entry[key] == source.name]
        for section, key in [("vhosts", "name"), ("policies", "vhost"), ("parameters", "vhost"), ("queues", "vhost")]
    }
    target.ok("POST", "definitions", file)

    def state(host):
        fields = ["type", "policy", "operator_policy", "effective_policy_definition"]
        shown = [host.describe(queue)[field] for queue in queues for field in fields]
        return host.ok("GET", f"vhosts/{host.name}")["metadata"], shown

    assert state(target) == state(source)
