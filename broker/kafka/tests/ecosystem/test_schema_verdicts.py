"""Compares the registry's compatibility verdicts with Java's Avro library and with a JSON Schema validator."""

import json
from collections import Counter
from random import Random

import pytest
from generated_schemas import SCALARS, Avro, Json, json_value
from jsonschema.validators import validator_for
from programs import POMS, java, run
from registries import start_registries


@pytest.fixture
def post(tmp_path):
    with start_registries(tmp_path) as cluster:
        yield lambda path, kind, schema: cluster.registries[0](f"POST {path}", {"schemaType": kind, "schema": schema})


def versions(generator, seed):
    """Return a schema and ten different variants of it."""
    texts, variant = {}, 0
    while len(texts) < 11:
        texts[json.dumps(generator(seed, variant).schema())] = None
        variant += 1
    return list(texts)


def test_java_agrees_on_10000_avro_pairs(post):
    subjects = [versions(Avro, seed) for seed in range(1000)]
    pairs = "".join(f"{writer}\t{reader}\n" for writer, *readers in subjects for reader in readers)
    lines = iter(run(java(POMS / "avro.xml", str(POMS / "AvroVerdicts.java")), pairs).splitlines())
    verdicts = Counter()
    for seed, (writer, *readers) in enumerate(subjects):
        registered = post(f"/subjects/s{seed}/versions", "AVRO", writer)
        for reader in readers:
            expected, spelling = next(lines).split("\t")
            answer = post(f"/compatibility/subjects/s{seed}/versions/1?verbose=true", "AVRO", reader)
            assert answer["is_compatible"] == (expected == "COMPATIBLE"), f"{answer}\n{writer}\n{reader}"
            verdicts[expected] += 1
        assert post(f"/subjects/s{seed}", "AVRO", spelling)["id"] == registered["id"]
    print(verdicts)
    assert min(verdicts["COMPATIBLE"], verdicts["INCOMPATIBLE"]) > 3000


def validator(text):
    schema = json.loads(text)
    return validator_for(schema)(schema)


def test_a_compatible_json_schema_accepts_the_earlier_values(post):
    verdicts = Counter()
    for seed in range(500):
        writer, *readers = versions(Json, seed)
        post(f"/subjects/s{seed}/versions", "JSON", writer)
        random = Random(seed)
        values = list(filter(validator(writer).is_valid, SCALARS + [json_value(random) for _ in range(200)]))
        if not values:
            continue
        for reader in readers:
            answer = post(f"/compatibility/subjects/s{seed}/versions/1", "JSON", reader)
            accepts_all = all(map(validator(reader).is_valid, values))
            assert accepts_all or not answer["is_compatible"], f"seed {seed}\n{writer}\n{reader}"
            verdicts["compatible" if answer["is_compatible"] else "unconfirmed" if accepts_all else "confirmed"] += 1
    print(verdicts)
    # The check refuses what it cannot prove, and the sample can miss a counterexample.
    assert min(verdicts["compatible"], verdicts["confirmed"]) > 2 * verdicts["unconfirmed"]
