//! The rules of an Exchange, a Mirror, a Schema and a User.

use super::{
    Rules,
    values::{FIRST, grant_pattern},
};

pub(super) fn exchange(rules: &mut Rules<'_>) {
    rules.not_dots("spec.exchangeName");
    rules.not_dots("spec.alternate");
    rules.max_bytes("spec.delayHeader", 255);
    rules.max_bytes("spec.hashHeader", 255);
    rules.across(
        "spec",
        "hashHeader",
        "!has(self.hashHeader) || self.type == 'ConsistentHash'",
        "hashHeader requires the type ConsistentHash",
    );
    rules.bindings();
}

pub(super) fn mirror(rules: &mut Rules<'_>) {
    rules.duration("spec.maxLag", "1s", "999999999d");
    rules.size("spec.bytesPerSecond", "1Ki");
    for list in ["topics.include", "topics.exclude", "groups.include", "groups.exclude", "promote.topics"] {
        rules.pattern(&format!("spec.{list}[]"), r"^[^*\p{Cc}]*[*]?$");
    }
    rules.printable("spec.resync.id", 128);
    rules.rule(
        "spec.resync.topics[]",
        "!(self in ['.','..']) && (!self.startsWith('__') || self.startsWith('__debezium'))",
        "must not be '.' or '..', or start with two underscores",
    );
    // The budget covers only the first topics. The operator checks the others.
    let topic = "self.resync.topics[i]";
    let matches = format!("p.endsWith('*') ? {topic}.startsWith(p.substring(0, size(p) - 1)) : p == {topic}");
    let is_selected = format!(
        "self.topics.include.exists(p, {matches}) && !(has(self.topics.exclude) && self.topics.exclude.exists(p, {matches}))"
    );
    rules.across(
        "spec",
        "resync.topics",
        &format!(
            "!has(self.resync) || !has(self.resync.topics) || {FIRST}.all(i, i >= size(self.resync.topics) || {is_selected})"
        ),
        "each topic to resync must be one that spec.topics selects",
    );
}

pub(super) fn schema(rules: &mut Rules<'_>) {
    for path in ["spec.subject", "spec.references[].subject"] {
        rules.printable(path, 512);
        rules.rule(
            path,
            "self != '*' && !self.startsWith(':.')",
            "must not be *, or start with the :. of a context",
        );
    }
    rules.printable("spec.references[].name", 512);
    rules.object_name("spec.references[].schemaRef");
    rules.across(
        "",
        "spec.references",
        "!has(self.spec.references) || self.spec.references.all(r, !has(r.schemaRef) || r.schemaRef != self.metadata.name)",
        "a Schema cannot refer to itself",
    );
}

pub(super) fn user(rules: &mut Rules<'_>) {
    rules.rule(
        "spec.username",
        "self == '*' || self.matches('^[A-Za-z0-9][A-Za-z0-9._@-]*$')",
        "must be *, or consist of letters, digits and . _ - @ and start with a letter or digit",
    );
    let others = [
        "serviceAccountName",
        "secretName",
        "password",
        "oidc",
        "oidcGroup",
        "certificateCommonName",
        "certificateSubject",
        "quotas",
    ];
    let has_more = others.map(|field| format!("has(self.{field})")).join(" || ");
    rules.across(
        "spec",
        "username",
        &format!("!has(self.username) || self.username != '*' || !({has_more})"),
        "* stands for all users, and can have only grants",
    );
    rules.across(
        "spec",
        "password",
        "!(has(self.password) && has(self.secretName))",
        "password and secretName are mutually exclusive",
    );
    for field in
        ["oidc.issuer", "oidc.subject", "oidcGroup.issuer", "oidcGroup.group", "certificateCommonName"]
    {
        rules.printable(&format!("spec.{field}"), 253);
    }
    rules.duration("spec.keepPreviousCredential", "0s", "30d");
    rules.printable("spec.certificateSubject", 500);
    let part = r"(CN|OU|O|L|ST|C|STREET|DC|UID|[0-9]*[.][0-9.]*)=([^,+\\]|\\.)*";
    rules.rule(
        "spec.certificateSubject",
        &format!("self.matches(r'^{part}([,+]{part})*$')"),
        "must be a subject such as CN=app,O=shop, without spaces after commas, and with the keys CN, OU, O, L, ST, C, STREET, DC, UID or OIDs",
    );
    rules.rule(
        "spec.grants[]",
        &format!("self.matches(r'{}')", grant_pattern()),
        "must be PERMISSION:KIND:NAME, such as write:topic:orders or read:group:billing-*, or manage:cluster. The permissions are describe, read, write, manage, all, create, delete, alter, configure, inspect and full, and the kinds are topic, group, queue, exchange, subject, transaction and cluster",
    );
    rules.quotas("spec.quotas");
    rules.common_metadata();
}
