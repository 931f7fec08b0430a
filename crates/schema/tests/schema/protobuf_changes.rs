//! Which changes to a Protobuf schema are compatible.

use tidemill_schema::Direction::{Backward, Forward};
use tidemill_schema::limits::MAX_FINDINGS;
use tidemill_schema::{Format, Reference, Schema};

use crate::protobuf::parse;

/// Each case has the earlier and the new body of the message `M`, and the paths of the backward and forward findings.
fn assert_cases(syntax: &str, cases: &[[&str; 4]]) {
    for [old, new, backward, forward] in cases {
        let [earlier, schema] = [old, new].map(|body| {
            parse(&format!("syntax = '{syntax}'; message M {{ {body} }} message N {{}} enum E {{ Z = 0; }}"))
        });
        for (direction, expected) in [(Backward, backward), (Forward, forward)] {
            let paths: Vec<_> =
                schema.check(&earlier, direction).into_iter().map(|finding| finding.path).collect();
            assert_eq!(paths.join(" "), *expected, "{direction:?}: {old} -> {new}");
        }
    }
}

#[test]
fn a_type_may_change_within_its_encoding() {
    let groups = [
        "int32 int64 uint32 uint64 bool E",
        "sint32 sint64",
        "fixed32 sfixed32",
        "fixed64 sfixed64",
        "float",
        "double",
        "string bytes",
        "M",
        "N",
    ];
    let types =
        groups.iter().flat_map(|group| group.split(' ').map(move |name| (group, format!("{name} a = 1;"))));
    for (old_group, old) in types.clone() {
        for (new_group, new) in types.clone() {
            let path = if old_group == new_group { "" } else { "M.a" };
            assert_cases("proto3", &[[&old, &new, path, path]]);
        }
    }
}

#[test]
fn fields_maps_and_messages() {
    assert_cases(
        "proto3",
        &[
            ["bool a = 1; bool b = 2;", "bool renamed = 1; string c = 3;", "", ""],
            ["bool a = 1;", "optional bool a = 1;", "", ""],
            ["int32 a = 1;", "repeated int32 a = 1;", "M.a", "M.a"],
            ["string a = 1; N b = 2;", "repeated string a = 1; repeated N b = 2;", "", ""],
            ["map<int32, N> a = 1; map<bool, N> b = 2;", "map<int64, N> renamed = 1;", "", ""],
            ["map<bool, N> a = 1;", "map<bool, M> a = 1;", "M.AEntry.value", "M.AEntry.value"],
            ["map<bool, N> a = 1;", "repeated N a = 1;", "M.a", "M.a"],
            ["message A {}", "message B {}", "M.A", "M.B"],
            ["message A {} message B {}", "message B {} message A {}", "", ""],
            ["enum F { A = 0; B = 1; } F f = 1;", "enum F { A = 0; C = 2; } F f = 1;", "", ""],
        ],
    );
}

#[test]
fn required_fields_and_groups() {
    assert_cases(
        "proto2",
        &[
            ["", "required bool a = 1;", "M.a", "M.a"],
            ["required bool a = 1;", "", "M.a", "M.a"],
            ["optional bool a = 1;", "required bool a = 1;", "M.a", ""],
            ["optional group A = 1 {}", "message A {} optional A a = 1;", "M.a", "M.a"],
        ],
    );
}

#[test]
fn oneofs() {
    let both = "oneof o { bool a = 1; bool b = 2; }";
    assert_cases(
        "proto3",
        &[
            ["", both, "", ""],
            ["optional bool a = 1;", both, "", ""],
            ["oneof renamed { bool a = 1; bool b = 2; }", both, "", ""],
            [both, "oneof o { bool a = 1; }", "M.b", ""],
            [both, "oneof renamed { bool a = 1; }", "M.b", ""],
            ["bool a = 1; bool b = 2;", both, "M.o", ""],
            ["oneof o { bool a = 1; } bool b = 2;", both, "M.o", "M.b"],
            ["oneof o { bool a = 1; } oneof p { bool b = 2; }", both, "M.o", ""],
        ],
    );
}

#[test]
fn the_package_may_not_change() {
    let findings = parse("package b;").check(&parse("package a;"), Forward);
    assert_eq!(findings[0].message, "the package changed from `a` to `b`");
}

#[test]
fn referenced_messages_are_compared_if_they_are_used() {
    let [old, new] = ["int64", "double"].map(|kind| {
        let definition = &format!(
            "message Money {{ optional {kind} cents = 1; }} message Unused {{ optional {kind} a = 1; }}"
        );
        let order = "import 'money.proto'; message Order { optional Money total = 1; }";
        Schema::parse(Format::Protobuf, order, &[Reference { name: "money.proto", definition }]).unwrap()
    });
    for direction in [Backward, Forward] {
        let findings: Vec<_> = new.check(&old, direction).iter().map(ToString::to_string).collect();
        assert_eq!(
            findings,
            ["Money.cents: field 1 changed from `int64` to `double`; \
            keep the field as it was, and add one with a new number"]
        );
    }
}

#[test]
fn the_number_of_findings_is_limited() {
    let many: String = (0..200).map(|number| format!("message M{number} {{}}")).collect();
    assert_eq!(parse("message A {}").check(&parse(&many), Backward).len(), MAX_FINDINGS);
}
