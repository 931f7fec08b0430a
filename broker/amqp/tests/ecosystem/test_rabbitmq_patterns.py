"""Compares what generated permissions and policies match on RabbitMQ and on Tidemill."""

import random
from urllib.parse import quote

import pytest
from cluster import free_addresses
from logins import declare, login
from management_api import Api, start_secure
from rabbitmq import start_rabbitmq

EXPRESSIONS = 150
WORDS = ["a", "ab", "B", "1", "42", ".", "-", "--", "_", ":", "@", " ", "é", "ж", ".dlq"]
ATOMS = [
    *["a", "b", "B", "1", ":", "_", "-", "é", ".", r"\.", r"\d", r"\w", r"\W", r"\s", r"\S", r"\Q.\E"],
    *["[a-z]", "[^.]", r"[\w.-]", "[_:@]", "[[:alpha:]]", "[[:^alnum:]]", "(a|ab)", r"(?:\d|\.)", "(?i:b)", r"(.)\1"],
]
QUANTIFIERS = ["", "", "", "*", "+", "?", "{2}", "{1,3}", "*?", "++"]
POSITIONS = ["^", "$", r"\b", r"\B", ".*", "|", "(?!a)", r"(?!.*\d)", "(?=.*[:_])", r"(?<!\.dlq)", "(?<=[a-z])", "(?i)"]


def expression(rng):
    def part():
        return rng.choice(POSITIONS) if rng.random() < 0.35 else rng.choice(ATOMS) + rng.choice(QUANTIFIERS)

    return rng.choice(["", "^"]) + "".join(part() for _ in range(rng.randint(1, 3))) + rng.choice(["", "", "$"])


@pytest.fixture(scope="module")
def names():
    rng = random.Random(1)
    return sorted({"".join(rng.choices(WORDS, k=rng.randint(2, 4))) for _ in range(25)} | {"a", "ab", "1", "a.dlq"})


@pytest.fixture(scope="module")
def servers(tmp_path_factory, names):
    (management,) = free_addresses(1)
    with (
        start_rabbitmq(tmp_path_factory.mktemp("rabbitmq"), management) as amqp,
        start_secure(tmp_path_factory.mktemp("data")) as create_user,
    ):
        both = Api(amqp, management), create_user("importer", "--allow=manage:cluster")
        for api in both:
            api.expect(201, "PUT vhosts/shop", {})
            with api.connect(virtual_host="shop") as connection:
                channel = connection.channel()
                for name in names:
                    declare(channel, name)
        yield both


def readable(api, user, read, names):
    """The queues that a new user with this expression can purge."""
    api.expect(201, f"PUT users/{user}", {"password": login(api, user).password, "tags": "management"})
    api.expect(201, f"PUT permissions/shop/{user}", {"configure": "", "write": "", "read": read})
    own = login(api, user)
    statuses = {name: own.request(f"DELETE queues/shop/{quote(name, '')}/contents")[0] for name in names}
    assert set(statuses.values()) <= {204, 401}, statuses
    return {name for name, status in statuses.items() if status == 204}


def test_permissions_and_policies_match_the_same_names(servers, names):
    rng = random.Random(2)
    rabbitmq, tidemill = servers
    selective = 0
    for number in range(EXPRESSIONS):
        text = expression(rng)
        expected = readable(rabbitmq, f"user{number}", text, names)
        assert readable(tidemill, f"user{number}", text, names) == expected, text
        tidemill.expect(201, "PUT policies/shop/p", {"pattern": text, "definition": {"max-length": 9}})
        assert {queue["name"] for queue in tidemill.get("queues/shop") if queue.get("policy")} == expected, text
        tidemill.expect(204, "DELETE policies/shop/p")
        selective += 0 < len(expected) < len(names)
    assert selective > EXPRESSIONS / 3
