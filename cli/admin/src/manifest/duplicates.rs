//! Finds two manifests of one object, or two objects that manage the same thing. The second would undo the first.

use std::collections::BTreeMap;

use super::{
    kind::Kind,
    read::{Manifest, Object},
};

/// The field that names what an object manages, the word for that, and its name.
fn managed(m: &Manifest) -> Option<(&'static str, &'static str, &str)> {
    Some(match &m.object {
        Object::Topic(topic) => ("spec.topicName", "topic", topic.topic_name()),
        Object::Group(group) => ("spec.groupName", "group", group.group_name()),
        Object::Exchange(exchange) => ("spec.exchangeName", "exchange", exchange.exchange_name()),
        Object::Schema(schema) => ("spec.subject", "subject", schema.subject()),
        Object::Mirror(_) => ("metadata.name", "mirror", &m.name),
        Object::Cluster(..) | Object::User(_) => return None,
    })
}

pub(super) fn report(all: &[Manifest], problems: &mut Vec<String>) {
    let (mut objects, mut managers) = (BTreeMap::new(), BTreeMap::new());
    for m in all {
        if let Some(first) = objects.insert((m.kind(), &m.namespace, &m.name), &m.at) {
            problems.push(format!("{}: {} is already defined in {first}", m.at, m.full_name()));
        } else if let Some((field, word, name)) = managed(m)
            && let Some(first) = managers.insert((word, name), m)
        {
            let state = if m.kind() == Kind::Mirror {
                "defined".to_owned()
            } else {
                format!("used by {}", first.full_name())
            };
            problems.push(format!("{}: {field}: {word} {name} is already {state} in {}", m.at, first.at));
        }
    }
}
