"""The conventions of Confluent's registry, serializers and brokers."""

import json

import pytest
from cluster import wait_until
from confluent_kafka import KafkaError
from confluent_kafka.admin import ConfigResource, NewTopic
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.serialization import SerializationContext
from helpers import error_of
from registries import Registry, avro, start_registries, using
from registry_mocks import foreign_registry
from schema_cli import Shell, proto
from test_schema_import import apply_schema, imported
from validating import ORDERS, PAYLOAD, Writer, create, framed

STRATEGY = "confluent.value.subject.name.strategy"
SWITCH = {"confluent.value.schema.validation": "true"}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with start_registries(tmp_path_factory.mktemp("conventions")) as cluster:
        yield cluster


@pytest.fixture
def api(cluster):
    return cluster.registries[0]


@pytest.fixture
def sh(cluster, tmp_path):
    return Shell(tmp_path, cluster)


def strategy(name):
    return {STRATEGY: f"io.confluent.kafka.serializers.subject.{name}Strategy"}


def protobuf(body, **imports):
    """Return the request for a file. Each import has its subject and version."""
    references = [{"name": f"{name}.proto", "subject": s, "version": v} for name, (s, v) in imports.items()]
    text = proto(body, *(reference["name"] for reference in references))
    return {"schemaType": "PROTOBUF", "schema": text, "references": references}


def inline(inner):
    """Return the request of `using` with the record in place of its name."""
    return {"schema": using("")["schema"].replace('"Order"', inner["schema"])}


def ids(api, subject, body):
    return {api(f"POST /subjects/{subject}{path}", body)["id"] for path in ("", "/versions")}


def test_a_schema_has_one_identity_however_it_is_split(cluster, api, name, tmp_path):
    for subject in (f"{name}-part", f"{name}-copy"):
        api.register(subject, avro("a"))
    forms = [using(f"{name}-part"), inline(avro("a")), using(f"{name}-copy")]
    for n, first in enumerate(forms):
        registered = api.register(f"{name}-{n}", first)["id"]
        assert [ids(api, f"{name}-{n}", form) for form in forms] == [{registered}] * 3
        assert api.code(f"POST /subjects/{name}-{n}", inline(avro("b"))) == 40403
    apply_schema(cluster, tmp_path, name, forms[1])
    assert ids(api, name, forms[0]) == {api(f"GET /subjects/{name}/versions/1")["id"]}


def test_javas_text_finds_a_file_whose_map_follows_a_nested_message(api, name):
    field, nested = "map<string, string> labels = 1;", "message Line {}"
    declared, printed = (protobuf(f"message M {{ {a} {b} }}") for a, b in [(nested, field), (field, nested)])
    assert {api.register(name, declared)["id"]} == ids(api, name, printed)
    # A serializer that counts the entry needs its own order.
    assert len({api.register(f"{name}-b", body)["id"] for body in (printed, declared)}) == 2


def test_a_reference_can_name_the_latest_version(api, name):
    assert api.code(f"POST /subjects/{name}-b/versions", using(name, -1)) == 42201
    for field in "ab":
        api.register(name, avro(field))
    registered = api.register(f"{name}-b", using(name, -1))
    assert registered["references"] == using(name, 2)["references"]
    assert ids(api, f"{name}-b", using(name, -1)) == ids(api, f"{name}-b", using(name, 2)) == {registered["id"]}


def test_a_version_without_metadata_inherits_it(api, name):
    def metadata(version):
        return {"properties": {"confluent:version": version, "owner": "shop"}}

    first = api.register(name, avro("a") | {"metadata": metadata("1")})
    assert ids(api, name, avro("a")) == {first["id"]}
    second = api.register(name, avro("b"))
    assert (second["metadata"], ids(api, name, avro("b"))) == (metadata("2"), {second["id"]})
    assert "metadata" not in api.register(name, avro("c") | {"metadata": {}})


def test_the_server_describes_itself(cluster, api):
    clusters = api("GET /v1/metadata/id")["scope"]["clusters"]
    assert clusters["kafka-cluster"] == cluster.admin.list_topics().cluster_id
    assert api("GET /v1/metadata/version")["version"] in cluster.cli("--version")


def test_an_older_java_client_gets_only_the_fields_that_it_knows(api, name):
    headers = {"User-Agent": "Java/17.0.2", "Content-Type": "application/vnd.schemaregistry.v1+json"}
    older = Registry(api.address, **headers)
    newer = Registry(api.address, **headers, **{"Confluent-Accept-Unknown-Properties": "true"})
    registered = older.register(name, avro())
    assert set(registered) == {"id"}
    assert set(older(f"GET /schemas/ids/{registered['id']}")) == {"schema"}
    assert set(older(f"POST /subjects/{name}", avro())) == {"subject", "version", "id", "schema"}
    assert newer.register(name, avro()) == api.register(name, avro())


def test_an_ambiguous_record_passes_and_is_not_shown_in_silence(cluster, sh, name):
    text = "message M { map<int32, int32> m = 1; message A { string a = 1; } message B { string b = 1; } }"
    own = create(cluster, name, protobuf(text), PAYLOAD)
    values = [framed(own, b"\x0a\x01x", bytes([4, 0, 2 * index])) for index in range(3)]
    assert not Writer(cluster, name).reason(*values)
    shown = sh(f"consume {name} --decode --until-end")
    assert (shown.count('{"a":"x"}'), shown.count('{"b":"x"}')) == (1, 1)
    assert "offset 1: cannot decode the value" in sh.stderr
    assert sh(f"consume {name} --decode --until-end --message shop.M.B").count('{"b":"x"}') == 2


def test_the_avro_schema_bytes_is_written_without_a_length(cluster, api, sh, name):
    cluster.create(name, **PAYLOAD)
    serializer = AvroSerializer(SchemaRegistryClient({"url": f"http://{api.address}"}), '"bytes"')
    assert not Writer(cluster, name).reason(serializer(b"abc", SerializationContext(name, "value")))
    sh(f"produce {name} --encode", '"def"\n')
    assert sorted(sh(f"consume {name} --decode --until-end").split()) == ['"abc"', '"def"']


def test_an_import_keeps_the_schemas_that_a_registration_would_refuse(cluster, api, sh, name):
    money = f"{name}-money"
    order = protobuf("message Order { Money total = 1; }", money=(money, 2), line=(f"{name}-line", 1))
    option = protobuf('message User { string id = 1 [(scalapb.field).type = "Id"]; }')
    edition = {"schemaType": "PROTOBUF", "schema": 'edition = "2099"; message E { int32 e = 1; }'}
    kept = {9004: order, 9005: option, 9006: edition}
    with foreign_registry() as source:
        source.add(money, 1, 9001, protobuf("message Money {}"))
        source.add(money, 2, 9002, protobuf("message Money { int32 cents = 1; }"))
        source.add(f"{name}-line", 1, 9003, protobuf("message Line { Money price = 1; }", money=(money, 1)))
        for schema_id, body in kept.items():
            source.add(f"{name}{schema_id}-value", 1, schema_id, body)
        (problem,) = imported(cluster, source.url)["problems"]
        assert (problem["kind"], "the edition must be" in problem["message"]) == ("Warning", True)
        assert imported(cluster, source.url)["added"] == 0
    for schema_id, body in kept.items():
        assert api(f"GET /schemas/ids/{schema_id}")["schema"] == body["schema"]
        assert api.code(f"GET /schemas/ids/{schema_id}?format=serialized") == 200
        assert ids(api, f"{name}{schema_id}-value", body) == {schema_id}
        assert api.code(f"POST /subjects/{name}/versions", body) == 42201
    for schema_id, payload, value in [(9004, b"\n\2\x08\1", {"total": {"cents": 1}}), (9005, b"\n\1a", {"id": "a"})]:
        cluster.create(topic := f"{name}{schema_id}", **PAYLOAD)
        assert not Writer(cluster, topic).reason(framed(schema_id, payload))
        assert json.loads(sh(f"consume {topic} --decode --until-end")) == value
    cluster.create(f"{name}9006", **SWITCH)
    assert not Writer(cluster, f"{name}9006").reason(framed(9006))
    assert "cannot be parsed" in api.send(f"POST /subjects/{name}9006-value/versions", ORDERS)[1]["message"]
    api(f"PUT /mode/{name}", {"mode": "IMPORT"})
    assert api.register(name, edition | {"id": 9007})["id"] == 9007


def test_an_import_keeps_schemas_whose_references_are_the_latest_or_gone(cluster, api, name):
    with foreign_registry() as source:
        for version, field in enumerate("ab", 1):
            source.add(name, version, 9100 + version, avro(field))
        source.add(f"{name}-latest", 1, 9103, using(name, -1))
        source.add(f"{name}-orphan", 1, 9104, using(f"{name}-gone"), deleted=True)
        (problem,) = imported(cluster, source.url)["problems"]
        assert (problem["kind"], f"{name}-gone" in problem["message"]) == ("Warning", True)
        assert imported(cluster, source.url)["added"] == 0
    assert api("GET /schemas/ids/9103")["references"] == using(name, 2)["references"]
    assert api("GET /schemas/ids/9104")["schema"] == using(name)["schema"]


def test_a_record_type_can_be_named_value(cluster, api, name):
    cluster.create(name, **SWITCH, **strategy("TopicRecordName"))
    own = api.register(f"{name}-value", avro(name="value"))["id"]
    assert not Writer(cluster, name).reason(framed(own, b"", b""))


@pytest.mark.parametrize("kind", ["TopicRecordName", "RecordName"])
def test_a_topic_accepts_the_subjects_of_its_strategy(cluster, api, sh, name, kind):
    cluster.create(name, **SWITCH, **strategy(kind))
    prefix, writer = f"{name}-" if kind == "TopicRecordName" else "", Writer(cluster, name)
    title = {"schemaType": "JSON", "schema": json.dumps({"title": "order-paid", "description": kind})}
    for subject, body, payload, is_accepted in [
        (f"{prefix}Placed", avro(kind, name="Placed"), b"\2", True),
        (f"{prefix}order-paid", title, b"2", True),
        (f"{prefix}shop.B", protobuf(f"message {kind} {{}} message B {{ int32 b = 1; }}"), b"\2\2\x08\3", True),
        (f"{name}-value", avro(kind, name="Value"), b"\2", False),
        (f"{name}-eu-Other", avro(kind, name="Other"), b"\2", False),
        (f"{prefix}Misnamed", avro(kind), b"\2", False),
    ]:
        why = writer.reason(framed(api.register(subject, body)["id"], payload, b""))
        assert not why if is_accepted else f"{prefix}RECORD_NAME" in why, subject
    sh(f"produce {name} --encode --subject {prefix}shop.B", '{"b":4}\n')
    assert "--subject" in sh.error(f"produce {name} --encode", 2)
    assert set(sh(f"consume {name} --decode --until-end").split()) == {f'{{"{kind}":1}}', "2", '{"b":3}', '{"b":4}'}


def test_confluents_keys_are_read_back_and_checked(cluster, name):
    def shown():
        (future,) = cluster.admin.describe_configs([ConfigResource("topic", name)]).values()
        return {key: entry.value for key, entry in future.result().items() if "strategy" in key or "confluent" in key}

    given = strategy("TopicName") | {"confluent.schema.validation.context.name": "default"}
    cluster.create(name, **given)
    wait_until("the defaults", lambda: shown() == given)
    for config in [{STRATEGY: "com.example.Own"}, {"confluent.schema.validation.context.name": "other"}]:
        error = error_of(cluster.admin.create_topics([NewTopic(f"{name}-b", 1, config=config)]))
        assert (error.code(), next(iter(config)) in error.str()) == (KafkaError.INVALID_CONFIG, True)
    both = strategy("RecordName") | {"schema.value.subject": "a"}
    assert (
        "schema.value.strategy" in error_of(cluster.admin.create_topics([NewTopic(f"{name}-b", 1, config=both)])).str()
    )
