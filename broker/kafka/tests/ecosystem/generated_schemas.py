"""Seeded Avro and JSON schemas. The variants of one seed differ in a few decisions, like versions of a subject."""

from collections.abc import Sequence
from random import Random
from typing import Any

PRIMITIVES = {"null": None, "boolean": True, "int": 1, "long": 2, "float": 1, "double": 0.5, "bytes": "", "string": "a"}
SCALARS = [None, True, False, -1, 0, 1, 2, 3, 4, 6, 0.5, 1.5, 2.5, "", "a", "b", "ab", "abc", "ccc", "abcd"]
JSON_TYPES = ["null", "boolean", "integer", "number", "string", "array", "object"]
DRAFTS = ["http://json-schema.org/draft-07/schema#", "https://json-schema.org/draft/2020-12/schema"]


class Generator:
    def __init__(self, seed: int, variant: int) -> None:
        self.seed = seed
        self.changes = Random(f"{seed} {variant}")
        self.rate = self.changes.choice([0.05, 0.15]) if variant else 0

    def pick(self, place: str, options: Sequence) -> Any:
        """Decide by the place, so that a changed decision leaves the others as they were."""
        return (self.changes if self.changes.random() < self.rate else Random(f"{self.seed} {place}")).choice(options)

    def some(self, place: str, options: Sequence) -> list:
        return [option for option in options if self.pick(f"{place}?{option}", [True, True, False])]


class Avro(Generator):
    def schema(self) -> object:
        self.defined = []
        return self.type("record", "T", 3)[0]

    def any_type(self, place: str, depth: int) -> tuple[object, list]:
        nested = ["record", "record", "array", "map", "union", "union", "union"] if depth > 0 else []
        return self.type(self.pick(place, [*PRIMITIVES, "enum", "enum", "fixed", "known", *nested]), place, depth)

    def type(self, kind: str, place: str, depth: int) -> tuple[object, list]:
        """Return a type, and a list with a default for it if there is a simple one."""
        if kind in PRIMITIVES:
            logical = {"int": "date", "long": "timestamp-millis"}.get(kind, "custom")
            spellings = [kind, {"type": kind}, {"type": kind, "logicalType": logical}]
            return self.pick(place + " spelling", spellings), [PRIMITIVES[kind]]
        if kind == "known":
            return self.pick(place + " known", self.defined), []
        if kind in ("array", "map"):
            key, default = ("items", []) if kind == "array" else ("values", {})
            return {"type": kind, key: self.any_type(place + "i", depth - 1)[0]}, [default]
        if kind == "union":
            kinds = ["null", "known", "int", "double", "string", "record", "enum", "fixed", "array"]
            kinds = [kind for kind in kinds if self.pick(f"{place} has {kind}", [True, False, False])] or ["long"]
            branches = [self.type(kind, f"{place}_{kind}", depth - 1) for kind in kinds]
            return [branch for branch, _ in branches], branches[0][1]
        return self.named(kind, place, depth)

    def named(self, kind: str, place: str, depth: int) -> tuple[object, list]:
        name, namespace = place + self.pick(place + " name", "1112"), self.pick(place + " namespace", "xxy")
        aliases = self.some(place, [f"{place}1", f"x.{place}2"])
        schema = {"type": kind, "name": name, "namespace": namespace, "aliases": aliases}
        self.defined.append(f"{namespace}.{name}")
        if kind == "fixed":
            return {**schema, "size": self.pick(place + " size", [1, 2])}, []
        if kind == "enum":
            default = self.pick(place + " fallback", [{}, {"default": "A"}])
            return {**schema, "symbols": ["A", *self.some(place, "BCD")], **default}, ["A"]
        return {**schema, "fields": [self.field(place + name, depth - 1) for name in self.some(place, "abcd")]}, []

    def field(self, place: str, depth: int) -> dict:
        value, defaults = self.any_type(place, depth)
        name, alias = self.pick(place + " field", ["12", "12", "21"])
        field = {"name": place[-1] + name, "type": value, "aliases": self.some(place, [place[-1] + alias])}
        return {**field, "default": defaults[0]} if defaults and self.some(place, ["default"]) else field


class Json(Generator):
    def schema(self) -> dict:
        self.draft = self.pick("draft", DRAFTS)
        shared = self.any_schema("shared", 1, [])
        root = self.any_schema("root", 2, ["#/$defs/shared"])
        return {"$schema": self.draft, "$defs": {"shared": shared}, **root}

    def inner(self, place: str, depth: int) -> object:
        """Return the schema of a property or an item, which may be recursive."""
        boolean = self.pick(place + " boolean", [None, None, None, True, False])
        return self.any_schema(place, depth - 1, ["#", "#/$defs/shared"]) if boolean is None else boolean

    def any_schema(self, place: str, depth: int, targets: list[str]) -> dict:
        nested = ["object", "object", "object", "array", "anyOf", "oneOf", "oneOf", "allOf", "other"]
        kinds = ["type", "enum", "number", "string", *targets, *(nested if depth > 0 else [])]
        schema = {}
        for index in range(self.pick(place + " count", [1, 1, 2])):
            schema |= self.keywords(self.pick(f"{place} {index}", kinds), f"{place}/{index}", depth, targets)
        return schema

    def keywords(self, kind: str, place: str, depth: int, targets: list[str]) -> dict:
        def sizes(*keys: str) -> dict:
            return {key: size for key in keys if (size := self.pick(place + key, [0, 0, 0, 0, 0, 1, 2, 3]))}

        if kind in targets:
            return {"$ref": kind}
        if kind == "type":
            return {"type": self.some(place, JSON_TYPES) or "null"}
        if kind == "enum":
            return {"enum": [self.pick(place + key, [*SCALARS, [], {}]) for key in ["a", *self.some(place, "bc")]]}
        if kind.endswith("Of"):
            return {kind: [self.any_schema(place + key, depth - 1, targets) for key in self.some(place, "abc") or "a"]}
        if kind == "other":
            keys = self.pick(place + " keys", [["not"], ["if", "then"], ["if", "else"]])
            return {key: self.any_schema(place + key, depth - 1, targets) for key in keys}
        schema = {"type": kind} if self.some(place, ["type"]) else {}
        if kind == "number":
            return schema | sizes("minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum", "multipleOf")
        if kind == "string":
            pattern = self.pick(place + " pattern", [{}, {}, {"pattern": "a"}, {"pattern": "b"}])
            return schema | sizes("minLength", "maxLength") | pattern
        if kind == "array":
            first, rest = ("items", "additionalItems") if self.draft == DRAFTS[0] else ("prefixItems", "items")
            schema[first] = [self.inner(place + key, depth) for key in self.some(place, "ab") or "a"]
            key = self.pick(place + " rest", [rest, rest, "items", "contains", "unevaluatedItems"])
            return schema | sizes("minItems", "maxItems") | {key: self.inner(place + "*", depth)}
        schema["properties"] = {key: self.inner(place + key, depth) for key in self.some(place, "ab")}
        schema["required"] = self.pick(place + " required", [[], [], ["a"], ["a", "b"], ["c"]])
        if pattern := self.pick(place + " pattern", ["", "", "", "", "a|c", "c"]):
            schema["patternProperties"] = {pattern: self.inner(place + "p", depth)}
        rest = self.inner(place + "*", depth)
        extras = [{}, {"additionalProperties": False}, {"additionalProperties": rest}] * 3
        extras += [{"unevaluatedProperties": rest}, {"dependencies": {"a": ["b"]}}, {"maxProperties": 1}]
        return schema | self.pick(place + " extra", extras)


def json_value(random: Random, depth: int = 2) -> object:
    """Return a value of the kind that the generated JSON schemas describe."""
    kind = random.choice(["scalar"] * (0 if depth == 2 else 5) + ["array", "object", "object"] * depth)
    if kind == "scalar":
        return random.choice(SCALARS)
    if kind == "array":
        return [json_value(random, depth - 1) for _ in range(random.randrange(5))]
    return {key: json_value(random, depth - 1) for key in random.choices("aaabbbcd", k=random.randrange(5))}
