"""Users and permissions that work alike on Tidemill and on RabbitMQ."""

import hashlib
from base64 import b64encode
from dataclasses import replace
from urllib.parse import quote
from uuid import uuid4

import amqp
from cluster import wait_until
from management_api import DURABLE, has

EVERYTHING = {"configure": ".*", "write": ".*", "read": ".*"}
# Each user's hash function, tags and virtual host, and its expressions for configure, write and read.
USERS = {
    "checkout": ("sha256", "", "shop", ".*", ".*", ".*"),
    "root": ("sha512", "management", "/", ".*", ".*", ".*"),
    "packer": ("md5", "", "depot", *[r"^(amq\.gen.*|amq\.default|orders[._].+)$"] * 3),
    "ops": ("sha256", "administrator", "shop", ".*", ".*", ".*"),
    "declarer": ("sha256", "", "shop", ".*", "", "^events$"),
    "blind": ("sha256", "", "shop", ".*", ".*", "^$"),
    "sender": ("sha256", "", "shop", "", r"^amq\.default$", "^events$"),
    "binder": ("sha256", "", "shop", "", "orders", "^(events|Orders:Paid)$"),
    "reader": ("sha256", "monitoring", "shop", "", "", "^(?!secret).*"),
    "regional": ("sha256", "", "shop", ".*", ".*", ".*"),
    "numbered": ("sha256", "", "shop", "", "", r"^orders\.\d+$"),
}


def hashed(password, function="sha256"):
    salt = b"salt"
    text = b64encode(salt + hashlib.new(function, salt + password.encode()).digest()).decode()
    return {"password_hash": text, "hashing_algorithm": f"rabbit_password_hashing_{function}"}


def login(api, user):
    return replace(api, user=user, password=f"öld {user}")


def set_up(api):
    """Create what `rabbitmq_definitions.json` was exported from."""
    for vhost in ["shop", "depot"]:
        api.expect(201, f"PUT vhosts/{vhost}", {})
        api.expect(201, f"PUT exchanges/{vhost}/dead", DURABLE | {"type": "fanout"})
        api.expect(201, f"PUT queues/{vhost}/orders.dead", DURABLE)
        api.expect(201, f"POST bindings/{vhost}/e/dead/q/orders.dead", {})
        policy = {"pattern": r"^orders\.new", "apply-to": "queues", "definition": {"dead-letter-exchange": "dead"}}
        api.expect(201, f"PUT policies/{vhost}/dead-letters", policy)
    for vhost in ["shop", "depot", "%2F"]:
        api.expect(201, f"PUT exchanges/{vhost}/events", DURABLE | {"type": "topic"})
    for name, (function, tags, vhost, *expressions) in USERS.items():
        password = login(api, name).password
        secret = {"password": password} if function == "sha256" else hashed(password, function)
        api.expect(201, f"PUT users/{name}", secret | {"tags": tags})
        api.expect(201, f"PUT permissions/{quote(vhost, '')}/{name}", dict(zip(EVERYTHING, expressions, strict=True)))
    api.expect(201, "PUT topic-permissions/shop/regional", {"exchange": "events", "write": r"^eu\.", "read": ".*"})


def take(channel, queue):
    found = []
    wait_until(f"a message in {queue}", lambda: found.append(channel.basic_get(queue)) or found[-1] is not None)
    return found[-1]


def applications(api):
    """Each logs in with its old password, and declares a queue whose rejected messages reach the dead letters."""
    for user, vhost in [("checkout", "shop"), ("packer", "depot")]:
        with login(api, user).connect(virtual_host=vhost, confirm_publish=True) as connection:
            channel = connection.channel()
            channel.queue_declare("orders.new", durable=True, auto_delete=False)
            channel.basic_publish(amqp.Message(user), routing_key="orders.new")
            channel.basic_reject(take(channel, "orders.new").delivery_tag, requeue=False)
            dead = take(channel, "orders.dead")
            assert dead.body == user
            has(dead.headers["x-death"][0], queue="orders.new", reason="rejected")


def declare(channel, name, **options):
    channel.queue_declare(name, durable=True, auto_delete=False, **options)


OPERATIONS = {
    "send": lambda c, name: c.basic_publish(amqp.Message(""), routing_key=name),
    "publish": lambda c, name: c.basic_publish(amqp.Message(""), name),
    "publish-eu": lambda c, _: c.basic_publish(amqp.Message(""), "events", "eu.paid"),
    "publish-us": lambda c, _: c.basic_publish(amqp.Message(""), "events", "us.paid"),
    "get": lambda c, name: c.basic_get(name, no_ack=True),
    "consume": lambda c, name: c.basic_cancel(c.basic_consume(name, no_ack=True, callback=lambda _: None)),
    "purge": lambda c, name: c.queue_purge(name),
    "bind": lambda c, name: c.queue_bind(name, "events", "key"),
    "unbind": lambda c, name: c.queue_unbind(name, "events", "key"),
    # A new binding, because repeating one needs no permission to create it.
    "bind-exchange": lambda c, name: c.exchange_bind(name, "events", uuid4().hex),
    "subscribe": lambda c, _: c.queue_bind(c.queue_declare(exclusive=True).queue, "events", "key"),
    "declare": lambda c, name: (declare(c, f"{name}.a"), c.queue_delete(f"{name}.a")),
    "declare-exchange": lambda c, name: (c.exchange_declare(f"{name}.a", "direct"), c.exchange_delete(f"{name}.a")),
    "dead-letter": lambda c, name: (
        declare(c, f"{name}.b", arguments={"x-dead-letter-exchange": ""}),
        c.queue_delete(f"{name}.b"),
    ),
    "delete": lambda c, name: c.queue_delete(name),
    "delete-exchange": lambda c, name: c.exchange_delete(name),
}


def allowed(api, user, name):
    """The operations that a user may perform in its virtual host on the queue and the exchange with this name."""
    vhost, found = USERS[user][2], set()
    with api.connect(virtual_host=vhost) as connection:
        declare(connection.channel(), name)
        connection.channel().exchange_declare(name, "fanout", durable=True, auto_delete=False)
    for operation, perform in OPERATIONS.items():
        with login(api, user).connect(virtual_host=vhost, confirm_publish=True) as connection:
            try:
                perform(connection.channel(), name)
            except amqp.AccessRefused:
                continue
            found.add(operation)
    return found


def connects(api, vhost):
    try:
        with api.connect(virtual_host=vhost):
            return True
    except (amqp.AccessRefused, amqp.NotAllowed):
        return False


def routes(api):
    """What Terraform's provider does with a user, a permission and a topic permission."""
    permission = {"configure": "", "write": r"^(a|b)\..*", "read": ".*"}
    topic = {"exchange": "amq.topic", "write": "^$", "read": ".*"}
    api.expect(201, "PUT vhosts/planned", {})
    api.expect(400, "PUT permissions/planned/tf", permission)
    api.expect(201, "PUT users/tf", {"password": login(api, "tf").password, "tags": ""})
    login(api, "tf").expect(401, "GET whoami")
    api.expect(204, "PUT users/tf", {"password": login(api, "tf").password, "tags": "team,management"})
    for found in [api.get("users/tf"), login(api, "tf").get("whoami"), *api.get("users?page=1&name=tf")["items"]]:
        has(found, name="tf", tags=["team", "management"])
    assert "tf" in [user["name"] for user in api.get("users/without-permissions")]
    for kind, body in [("permissions", permission), ("topic-permissions", topic)]:
        path, entry = f"{kind}/planned/tf", body | {"user": "tf", "vhost": "planned"}
        login(api, "tf").expect(401, f"PUT {path}", body)
        login(api, "tf").expect(401, f"GET {kind}")
        api.expect(400, f"PUT {path}", body | {"read": "*"})
        api.expect(201, f"PUT {path}", body | {"write": ".*"})
        api.expect(204, f"PUT {path}", body)
        assert api.get(path) == (entry if kind == "permissions" else [entry])
        for listed in [kind, f"users/tf/{kind}", f"vhosts/planned/{kind}"]:
            assert entry in api.get(listed)
        assert entry not in api.get(f"vhosts/%2F/{kind}")
        api.expect(204, f"DELETE {path}")
        api.expect(404, f"GET {path}")
        api.expect(404, f"DELETE {path}")
        api.expect(201, f"PUT {path}", body)
    api.expect(204, "DELETE vhosts/planned")
    assert api.get("users/tf/permissions") == api.get("users/tf/topic-permissions") == []
    api.expect(204, "PUT users/tf", {"tags": "management"})
    login(api, "tf").expect(401, "GET whoami")
    api.expect(204, "DELETE users/tf")
    for line in ["GET users/tf", "GET users/tf/permissions", "DELETE users/tf"]:
        api.expect(404, line)
