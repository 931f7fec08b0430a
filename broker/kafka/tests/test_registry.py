"""The schema registry's REST API."""

import uuid

import pytest
from registries import Registry, avro, start_registries, using


@pytest.fixture(scope="module")
def registries(tmp_path_factory):
    with start_registries(tmp_path_factory.mktemp("registry"), brokers=2) as cluster:
        yield cluster.registries


@pytest.fixture
def api(registries):
    return registries[0]


def test_every_broker_serves_a_version_at_once(registries, name):
    one, other = registries
    subject = f"{name}%2Fa%20b.avsc"
    for number in range(1, 6):
        added = one.register(subject, avro(f"at_once{number}"))
        assert (added["subject"], added["version"]) == (f"{name}/a b.avsc", number)
        path = [
            f"/subjects/{subject}/versions/latest",
            f"/schemas/ids/{added['id']}",
            f"/schemas/guids/{added['guid']}",
        ]
        assert other(f"GET {path[number % 3]}").items() <= added.items()
    assert other(f"GET /subjects/{subject}/versions?offset=1&limit=2") == [2, 3]
    assert other(f"GET /subjects/{subject}/versions/-1/schema") == other(f"GET /schemas/ids/{added['id']}/schema")
    assert other(f"GET /schemas?subjectPrefix={name}&latestOnly=true") == [added]
    assert other(f"GET /schemas/ids/{added['id']}/versions") == [{"subject": added["subject"], "version": 5}]


def test_the_latest_version_with_metadata_is_found(api, name):
    for major, minor in ["10", "11", "20"]:
        api.register(name, avro("tagged") | {"metadata": {"properties": {"major": major, "minor": minor}}})
    find = f"GET /subjects/{name}/metadata?key=major&value=1"
    assert [api(find + more)["version"] for more in ("", "&key=minor&value=0")] == [2, 1]
    api(f"DELETE /subjects/{name}/versions/2")
    assert [api(find + more)["version"] for more in ("", "&deleted=true")] == [1, 2]
    assert [api.code(find + more) for more in ("&key=minor&value=7", "&key=minor")] == [40403, 400]


def test_identity_ignores_spelling_but_not_references_or_metadata(api, name):
    first = api.register(name, avro("identity"))
    respelled = {"schema": "\ufeff" + avro("identity")["schema"].replace(", ", ",\r\n"), "metadata": {}, "id": -1}
    assert api.register(name, respelled) == api(f"POST /subjects/{name}", respelled) == first
    assert api.register(f"{name}-b", respelled)["id"] == first["id"]
    assert api(f"GET /schemas/ids/{first['id']}/subjects") == [name, f"{name}-b"]
    metadata = {"properties": {"owner": "shop"}}
    second = api.register(name, {**respelled, "metadata": metadata})
    assert (second["version"], second["metadata"]) == (2, metadata)
    assert len({api.register(f"{name}-c", using(name, version))["id"] for version in (1, 2)}) == 2


def test_the_guid_of_a_schema_is_the_same_in_every_release(api, name):
    assert api.register(name, {"schema": '"string"'})["guid"] == "bcdbcdca-4ea4-42b9-bf06-c67d0c0e96ee"


@pytest.mark.parametrize(
    ("level", "accepted"),
    [
        ("NONE", "1234"),
        ("BACKWARD", "234"),
        ("BACKWARD_TRANSITIVE", "34"),
        ("FORWARD", "124"),
        ("FORWARD_TRANSITIVE", "12"),
        ("FULL", "24"),
        ("FULL_TRANSITIVE", ""),
    ],
)
def test_a_level_selects_the_versions_and_directions(api, name, level, accepted):
    api(f"PUT /config/{name}", {"compatibility": "NONE"})
    api.register(name, avro(required="ab"))
    api.register(name, avro("b", "c", required="a"))
    api(f"PUT /config/{name}", {"compatibility": level})
    assert api(f"GET /config/{name}") == {"compatibilityLevel": level}
    for case, required in zip("1234", ["abd", "abc", "b", "a"], strict=True):
        result = api(f"POST /compatibility/subjects/{name}/versions?verbose=True", avro(required=required))
        assert result["is_compatible"] == (case in accepted) == (not result["messages"]), result


def test_an_incompatible_schema_is_explained_and_not_stored(api, name):
    api.register(name, avro())
    status, error = api.send(f"POST /subjects/{name}/versions", avro(required=["total"]))
    assert status == 409
    assert all(word in error["message"] for word in ("version 1", "total", "default")), error
    assert api(f"GET /subjects/{name}/versions") == [1]


def test_deletion_has_two_steps_and_only_an_erasure_removes_an_id(api, name):
    inner, outer = api.register(name, avro("erased"))["id"], api.register(f"{name}-b", using(name))["id"]
    assert api(f"GET /subjects/{name}/versions/1/referencedby") == [outer]
    for line, code in [
        ("DELETE /subjects/@", 42206),
        ("DELETE /subjects/@-b?permanent=true", 40405),
        ("DELETE /subjects/@-b/versions/1?permanent=true", 40407),
        ("DELETE /subjects/@-b/versions/2", 40402),
        ("DELETE /subjects/@-b/versions/latest", 200),
        ("DELETE /subjects/@-b/versions/1", 40406),
        ("DELETE /subjects/@-b", 40404),
        ("GET /subjects/@-b/versions/1", 40401),
        ("GET /subjects/@-b/versions/1?deleted=true", 200),
        (f"DELETE /schemas/ids/{outer}", 42205),
        ("DELETE /subjects/@-b?permanent=true", 200),
        ("GET /subjects/@-b/versions/1?deleted=true", 40401),
        ("DELETE /subjects/@", 200),
        ("GET /subjects/@/versions/1", 200),
        (f"GET /schemas/ids/{outer}", 200),
        (f"DELETE /schemas/ids/{outer}", 200),
        (f"GET /schemas/ids/{outer}", 40403),
        ("GET /subjects/@/versions/1", 40401),
    ]:
        assert api.code(line.replace("@", name)) == code, line
    assert [api(f"GET /subjects?subjectPrefix={name}&deleted={flag}") for flag in (False, True)] == [[], [name]]
    assert api.code(f"POST /subjects/{name}-b/versions", using(name)) == 42201
    assert api.register(name, avro("erased")).items() >= {"id": inner, "version": 2}.items()


def test_modes(api, name):
    post, first = f"POST /subjects/{name}/versions", api.register(name, avro())
    kept = {"id": 5000, "version": 7, "guid": str(uuid.uuid4())}
    imported = avro(required=["imported"]) | kept
    for line, body, code in [
        (post, imported, 42205),
        (f"PUT /mode/{name}", {"mode": "READONLY"}, 200),
        (post, avro(), 200),
        (post, avro("a"), 42205),
        (f"DELETE /subjects/{name}", None, 42205),
        (f"PUT /config/{name}", {"compatibility": "NONE"}, 42205),
        (f"PUT /mode/{name}", {"mode": "IMPORT"}, 42205),
        (f"PUT /mode/{name}?force=true", {"mode": "IMPORT"}, 200),
        (post, avro("a"), 42205),
        (post, imported | {"id": first["id"]}, 42205),
        (post, imported | {"version": 1}, 42205),
        (post, imported, 200),
        (post, imported, 200),
        (f"DELETE /mode/{name}", None, 200),
    ]:
        assert api.code(line, body) == code, (line, body)
    assert api(f"GET /subjects/{name}/versions/latest").items() >= kept.items()
    assert api.register(name, avro("after_import")).items() >= {"id": 5001, "version": 8}.items()


def test_indirect_references_are_limited(api, name):
    api.register(f"{name}-0", avro(name="R0"))
    for n in range(1, 102):
        body = using(f"{name}-{n - 1}", name=f"R{n - 1}") | avro(name=f"R{n}")
        assert api.code(f"POST /subjects/{name}-{n}/versions", body) == (200 if n <= 100 else 42201)


def test_a_small_broker_refuses_what_it_has_no_memory_to_parse(tmp_path):
    with start_registries(tmp_path, "--set=broker.memory-bytes=64MiB") as cluster:
        (api,) = cluster.registries
        fields = [f"f{n}" for n in range(3000)]
        api.register("a", avro(*fields))
        _, error = api.send("POST /subjects/a/versions", avro(*fields, "more"))
        assert (error["error_code"], "memory-bytes" in error["message"]) == (42201, True)


def test_bad_requests_name_their_problem_and_change_nothing(api):
    post, before = "POST /subjects/bad/versions", api("GET /subjects")
    for line, body, code, word in [
        ("GET /associations/resources/-/orders", None, 404, "path"),
        ("PUT /subjects", None, 405, "method"),
        ("GET /subjects?deleted=yes", None, 400, "deleted"),
        ("GET /subjects/%FF/versions", None, 400, "UTF-8"),
        ("GET /subjects/bad/versions/0", None, 42202, "version"),
        ("GET /schemas/ids/99999999999", None, 40403, "id"),
        ("GET /config/bad", None, 40408, "bad"),
        ("PUT /config/:.:", {"compatibility": "NONE"}, 42208, "subject"),
        ("PUT /config", {"compatibility": "SOME"}, 42203, "BACKWARD"),
        ("PUT /config", {"compatibility": "NONE", "alias": "a"}, 42205, "alias"),
        ("PUT /mode", {}, 42204, "READONLY"),
        ("POST /subjects/:.other:a/versions", avro(), 42208, "contexts"),
        ("POST /subjects/a%0Ab/versions", avro(), 42208, "control"),
        ("POST /subjects/bad", avro(), 40401, "bad"),
        (post, "{", 400, "JSON"),
        (post, "[" * 5000, 413, "values"),
        (post, " " * (2 << 20), 413, "bytes"),
        (post, {"schema": "x" * 600_000}, 42201, "limit"),
        (post, {"schema": "{"}, 42201, "schema"),
        (post, avro() | {"schemaType": "XML"}, 42201, "PROTOBUF"),
        (post, avro() | {"ruleSet": {"domainRules": [{"type": "ENCRYPT"}]}}, 42201, "ruleSet"),
        (post, avro() | {"metadata": {"tags": 1}}, 42201, "metadata"),
        (post, avro() | {"id": 2**31}, 42201, "id"),
        (post, using("absent"), 42201, "absent"),
    ]:
        _, error = api.send(line, body)
        assert (error["error_code"], word in error["message"]) == (code, True), (line, error)
    assert Registry(api.address, Origin="http://localhost").code(post, avro()) == 403
    assert (api("GET /subjects"), api("GET /config")) == (before, {"compatibilityLevel": "BACKWARD"})
