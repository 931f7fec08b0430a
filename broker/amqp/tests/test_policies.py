"""Policies together with changed settings, failures, grants, restores, the CLI and manifests."""

import json
import os
import signal
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest
from cluster import WAIT_LIMIT_SECONDS, CheckError, Cluster, free_addresses, is_ready, wait_until
from policies import OPERATOR, SCENARIOS, Host, copy_definitions, run_scenario, to
from support import BINARY, BROKER_SETTINGS, background, start

REJECT = {"max-length": 1, "overflow": "reject-publish"}


@pytest.mark.parametrize("scenario", SCENARIOS)
def test_policies_work_as_on_rabbitmq(cluster, scenario):
    run_scenario(scenario, cluster.amqp, cluster.management)


def test_an_export_has_the_virtual_hosts_and_policies(cluster):
    copy_definitions(Host(cluster.management, "original"), Host(cluster.management, "copy"), cluster.amqp)


def test_a_change_spares_earlier_messages_and_counts_what_it_drops(cluster):
    with Host(cluster.management, "changes").connected(cluster.amqp) as host:

        def dropped():
            return cluster.cli_json("queue", "describe", "changes--q")["droppedBy"]

        host.send(host.declare("q"), "abc")
        status, error = host.try_put("tight", "", {"max-length": 1})
        assert status == 400
        assert "would drop some of the 3 messages in queue changes--q" in error["reason"]
        assert host.ok("GET", "policies/changes") == []

        host.put("first", "", {"message-ttl": 1})
        # Of two equal priorities the first name wins, so this one stays hidden.
        host.put("tight", "", {"max-length": 1})
        assert host.request("DELETE", "policies/changes/first")[0] == 400
        host.send("q", "d")
        wait_until("the new message to expire", lambda: dropped()["expired"] == 1)
        assert host.take("q", 3) == "abc"
        host.delete("first")
        host.send("q", "efg")
        assert (host.take("q", 1), dropped()["overflow"]) == ("g", 2)


@pytest.mark.parametrize("durable", [True, False])
def test_a_dead_letter_that_waits_is_not_stranded_by_a_change(cluster, durable):
    with Host(cluster.management, f"waiting{durable}").connected(cluster.amqp) as host:

        def counts():
            shown = cluster.cli_json("queue", "describe", f"{host.name}--q")
            return {key: shown[key] for key in ["available", "moving", "deadLettered", "dropped"] if shown[key]}

        def block(body):
            host.put("p", "^q", to("closed"))
            host.fail("q", body)
            wait_until("the dead letter to wait", lambda: "moving" in counts())

        host.declare("q", durable=durable, auto_delete=True)
        host.declare("closed")
        cluster.cli("topic", "alter", f"{host.name}--closed", "--config", "read.only=true")
        block("a")
        host.put("p", "^q", to(host.declare("dead")))
        assert host.take("dead", 1) == "a"
        wait_until("the move to end", lambda: counts() == {"deadLettered": 1})
        block("b")
        host.delete("p")
        wait_until("the message to stop waiting", lambda: "moving" not in counts())
        assert counts() == {"available": 1, "deadLettered": 1}


@pytest.mark.parametrize("durable", [True, False])
def test_a_consumer_follows_a_policy_that_comes_later(cluster, durable):
    with Host(cluster.management, f"consumer{durable}").connected(cluster.amqp) as host:
        held = []
        host.channel.basic_consume(host.declare("q", durable=durable, auto_delete=True), callback=held.append)
        host.send("q", "a")
        while not held:
            host.channel.connection.drain_events(WAIT_LIMIT_SECONDS)
        host.put("p", "^q", to(host.declare("dead")))
        host.channel.basic_reject(held[0].delivery_tag, False)
        assert host.take("dead", 1) == "a"


def test_a_queue_keeps_its_own_settings_beside_its_policy(cluster):
    def cli(line):
        return cluster.cli(*line.split())

    def overrides(queue):
        return cluster.cli_json("queue", "describe", queue).get("policySettings")

    cli("queue create own--q --max-length 9")
    cli("queue create own--reader --topic own--q")
    cli("policy set cap . max-length=5 expires=1 --vhost own --operator")
    assert "operator policy: cap\n" in cli("queue describe own--q")
    assert (overrides("own--q"), overrides("own--reader")) == ({"queue.max.length": "5"}, None)
    for limit, expected in [(3, {}), (7, {"queue.max.length": "5"})]:
        cli(f"queue alter own--q --max-length {limit}")
        assert overrides("own--q") == expected
    with pytest.raises(CheckError, match="does not exist"):
        cli("policy delete cap --vhost own")
    with pytest.raises(CheckError, match=r"definition\.max-length: expected an integer of at least 0"):
        cli("policy set cap . max-length=many")
    cli("vhost delete own")
    assert overrides("own--q") is None
    assert "queue.max.length=7" in cli("queue describe own--q")


def test_a_manifest_manages_only_what_it_lists(cluster, tmp_path):
    def apply(policies, *flags):
        hosts = [{"name": "git", "defaultQueueType": "quorum", "policies": policies}] if policies else []
        spec = {"bookiePools": [{"name": "default", "storage": {"size": "5Gi"}}], "virtualHosts": hosts}
        head = {"apiVersion": "tidemill.dev/v1alpha1", "kind": "Cluster", "metadata": {"name": "demo"}}
        (tmp_path / "cluster.json").write_text(json.dumps(head | {"spec": spec}))
        return cluster.cli("apply", "-f", str(tmp_path / "cluster.json"), *flags).split()[1]

    def stored():
        names = cluster.cli("policy", "list", "--vhost=git", "-o", "name").split()
        return host.ok("GET", "vhosts/git")["default_queue_type"], names

    host = Host(cluster.management, "git")
    host.put("manual", "", REJECT)
    a, b = ({"name": name, "pattern": "", "definition": REJECT} for name in "ab")
    for bad, why in [(a, "same name"), (b | {"pattern": "("}, "pattern"), (b | {"applyTo": "x"}, "apply-to")]:
        with pytest.raises(CheckError, match=why):
            apply([a, bad])
    assert (apply([a, b], "--dry-run"), stored()) == ("configured", ("classic", ["manual"]))
    assert [apply([a, b]), apply([a, b])] == ["configured", "unchanged"]
    assert "managed by" in host.try_put("a", "other", REJECT)[1]["reason"]
    assert [host.request("DELETE", path)[0] for path in ["policies/git/a", "vhosts/git"]] == [400, 400]
    assert (apply([b]), stored()) == ("configured", ("quorum", ["b", "manual"]))
    assert (apply([]), stored()) == ("configured", ("classic", ["manual"]))


@contextmanager
def further_broker(cluster, name):
    grpc, http, amqp, management = free_addresses(4)
    meta = json.loads((cluster.data_dir / "up.json").read_text())["ports"]["meta-0"]
    command = [BINARY, "broker", f"--name={name}", f"--meta=127.0.0.1:{meta}", "--max-copies=1"]
    command += [f"--listen={grpc}", f"--http={http}", *(f"--{setting}" for setting in BROKER_SETTINGS)]
    with background([*command, f"--amqp-listen={amqp}", f"--amqp-management-listen={management}"]) as broker:
        broker.wait_until(name, lambda: is_ready(http))
        yield broker.process, Cluster(BINARY, cluster.data_dir, [grpc]), amqp, management


def test_another_broker_completes_the_change_of_a_killed_one(tmp_path):
    with (
        start(tmp_path / "data") as cluster,
        further_broker(cluster, "survivor") as (_, survivor, amqp, management),
        Host(management, "shop").connected(amqp) as host,
    ):
        first = Host(cluster.management, "shop")
        queues = [host.declare("q"), host.declare("q.private", exclusive=True)]
        host.declare("dead")
        first.put("p", "^q", REJECT)
        assert [host.send(queue, "ab") for queue in queues] == ["a", "a"]

        # The request waits for a frozen broker after it has stored the policy, and before it changes the queues.
        with further_broker(cluster, "frozen") as (frozen, *_), ThreadPoolExecutor() as pool:
            os.kill(frozen.pid, signal.SIGSTOP)
            pool.submit(first.put, "p", "^q", to("dead"))
            wait_until("the new policy", lambda: host.ok("GET", "policies/shop/p")["definition"] == to("dead"))
            cluster.kill("broker-0")

        def has_dead_letters(queue):
            return survivor.cli_json("queue", "describe", f"shop--{queue}")["deadLetterExchange"] == ""

        wait_until("the queues to change", lambda: all(map(has_dead_letters, queues)))
        for queue in queues:
            host.reject(queue)
        assert host.take("dead", 2) == "aa"


@contextmanager
def secured(data, *flags):
    """Run a secured cluster, and return its administrator's CLI and its AMQP and management addresses."""
    grpc, http, amqp, management = free_addresses(4)
    command = [BINARY, "up", "--secure", "--passwords-without-tls=amqp,amqp-management", f"--data-dir={data}"]
    command += ["--bookies=1", "--brokers=1", "--kafka=off", "--sqs=off", f"--listen={grpc}", f"--http={http}"]
    with background([*command, f"--amqp={amqp}", f"--amqp-management={management}", *flags]) as up:
        up.wait_until("the cluster", lambda: is_ready(http, data / "tls/ca.crt"))
        login = [f"--ca-file={data}/tls/ca.crt", f"--token-file={data}/admin.token"]
        yield (lambda line: Cluster(BINARY, data, [grpc]).cli(*login, *line.split())), amqp, management


def test_a_policy_has_the_access_of_its_author_also_after_a_restore(tmp_path):
    everything = "--allow all:queue:shop--* --allow all:exchange:shop--*"
    routes = to("dead") | {"alternate-exchange": "rest"}
    password = tmp_path / "password"
    password.write_text("correct horse")
    with secured(tmp_path / "old", f"--offload={tmp_path}/bucket") as (cli, amqp, management):

        def user(name, grants):
            cli(f"user create {name} {grants} --password-file {password}")
            return Host(management, "shop", (name, password.read_text()))

        author, heir = user("author", everything), user("heir", everything)
        app = user("app", "--allow all:queue:shop--q*")
        manager = user("manager", everything.replace("all:", "manage:"))
        blind = user("blind", everything + " --deny read:topic:shop--secret")
        restricted = user("restricted", everything + " --deny delete:topic:shop--secret")
        users = [app, restricted, manager, blind, author]
        assert [host.try_put("p", "^q", REJECT)[0] for host in users] == [401, 401, 201, 204, 204]
        assert [host.try_put("p", "^q", routes)[0] for host in users] == [401, 401, 401, 401, 204]
        assert author.try_put("p", "", REJECT, OPERATOR)[0] == 401
        assert author.request("PUT", "policies/%2F/p", {"pattern": "", "definition": REJECT})[0] == 401
        assert [app.request(method, "vhosts/shop")[0] for method in ["PUT", "DELETE"]] == [204, 401]
        cli("vhost set shop --default-queue-type quorum")
        cli("vhost set bank")
        cli("policy set cap . max-length=9 --operator --vhost shop")
        assert app.ok("GET", "policies") == []
        assert [vhost["name"] for vhost in app.ok("GET", "vhosts")] == ["/", "shop"]
        assert [app.request("PUT", "vhosts/shop")[0], author.request("DELETE", "vhosts/shop")[0]] == [401, 400]
        cli("topic create saved")
        cli("topic offload saved --wait")

    restore = [f"--restore-from={tmp_path}/bucket", f"--offload={tmp_path}/second"]
    with secured(tmp_path / "new", *restore) as (cli, amqp, management):
        app.management = heir.management = management
        with app.connected(amqp), heir.connected(amqp):
            for exchange in ["qx", "rest"]:
                heir.channel.exchange_declare(exchange, "fanout", auto_delete=False)
            heir.channel.queue_bind(heir.declare("dead"), "rest")
            app.fail(app.declare("q"), "a")
            assert heir.take("dead", 1) == "a"
            assert [app.describe("q")[field] for field in ["type", "operator_policy"]] == ["quorum", "cap"]

            cli("user alter author --deny read:topic:shop--q --deny read:exchange:shop--qx")
            wait_until("both routes to stop", lambda: len(cli("user routes --stopped -o name").splitlines()) == 2)
            app.fail("q", "b")
            heir.send("", "x", "qx")
            wait_until("the dead letter to wait", lambda: "waiting to be moved: 1" in cli("queue describe shop--q"))
            heir.put("p", "^q", routes)
            assert heir.take("dead", 1) == "b"
            heir.send("", "c", "qx")
            assert heir.take("dead", 1) == "c"
