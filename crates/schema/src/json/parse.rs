//! Builds the graph of a JSON schema, and resolves each `$ref` among the given documents. A URL is only a name.

use std::collections::{BTreeMap, HashMap};
use std::rc::Rc;

use percent_encoding::percent_decode_str;
use serde_json::{Map, Value};
use url::Url;

use super::document::{Documents, compact};
use super::keywords;
use super::model::{ANYTHING, Check, NOTHING, Node, NodeId, Parsed, Rule, Types};
use super::pattern::Patterns;
use crate::limits::MAX_DEPTH;
use crate::{Reference, SchemaError};

/// The base of relative names in a schema without `$id`.
const BASE: &str = "schema://registry/";

/// The length of a URL, and of the path to a subschema. Both are copied for nested schemas.
const MAX_LOCATION_BYTES: usize = 2048;

/// The size of all locations and enums that are copied while parsing.
const MAX_KEPT_BYTES: usize = 8 << 20;

pub(super) type Result<T> = std::result::Result<T, SchemaError>;

pub(crate) fn parse(definition: &str, references: &[Reference<'_>]) -> Result<Parsed> {
    let mut documents = Documents::default();
    let own = documents.read(definition)?;
    let others = references
        .iter()
        .map(|other| documents.read(other.definition).map_err(|e| e.in_reference(other.name)));
    let others = others.collect::<Result<Vec<_>>>()?;

    // ANYTHING, NOTHING and UNSPECIFIED.
    let rules = [Rule::AllOf, Rule::Type(Types::NONE), Rule::Type(Types::ALL)];
    let nodes = rules.map(|rule| Node::new(rule, Vec::new())).into();
    let mut parser = Parser { nodes, ..Parser::default() };
    for (reference, value) in references.iter().zip(&others) {
        parser.document(reference.name, value)?;
    }
    let root = parser.document("", &own)?;
    let mut next = 0;
    while let Some(link) = parser.links.get(next).cloned() {
        let target = parser.resolve(&link)?;
        parser.nodes[link.node.0].children.push(target);
        next += 1;
    }
    parser.check_cycles()?;
    Ok(Parsed {
        nodes: parser.nodes,
        patterns: parser.patterns.compiled,
        ambiguous_patterns: parser.patterns.ambiguous,
        root,
        canonical: own.to_string(),
        text: compact(definition),
    })
}

#[derive(Clone, Copy, PartialEq, PartialOrd)]
pub(super) enum Draft {
    V4,
    V6,
    V7,
    V2019,
    V2020,
    /// Validators assume different drafts if `$schema` names none, so the keywords of all drafts count.
    Unknown,
}

/// Where a schema is written.
#[derive(Clone)]
pub(super) struct Place<'a> {
    document: &'a str,
    pointer: String,
    base: Rc<Url>,
    depth: usize,
    pub(super) draft: Draft,
}

impl Place<'_> {
    pub(super) fn invalid(&self, message: impl AsRef<str>) -> SchemaError {
        SchemaError::invalid(format!("{}#{}: {}", self.document, self.pointer, message.as_ref()))
    }

    pub(super) fn child(&self, segments: &str) -> Self {
        let pointer = format!("{}/{segments}", self.pointer);
        Self { pointer, base: Rc::clone(&self.base), depth: self.depth + 1, ..*self }
    }

    fn url(&self, name: &str) -> Option<Url> {
        if name.is_empty() {
            return Some(Url::clone(&self.base));
        }
        if name.len() > MAX_LOCATION_BYTES {
            return None;
        }
        // A base such as `urn:shop:order` cannot be joined with a relative name.
        self.base.join(name).or_else(|_| Url::parse(BASE)?.join(name)).ok()
    }
}

/// A `$ref`.
#[derive(Clone)]
struct Link<'a> {
    node: NodeId,
    target: &'a str,
    at: Place<'a>,
}

type Resource<'a> = (&'a Value, Place<'a>);

#[derive(Default)]
pub(super) struct Parser<'a> {
    nodes: Vec<Node>,
    parsed: HashMap<*const Value, NodeId>,
    /// By the name of the reference.
    documents: BTreeMap<&'a str, Resource<'a>>,
    /// By URL, and then by document, because several may use the same `$id`.
    resources: HashMap<String, Vec<Resource<'a>>>,
    links: Vec<Link<'a>>,
    pub(super) patterns: Patterns,
    kept_bytes: usize,
}

impl<'a> Parser<'a> {
    pub(super) fn add(&mut self, rule: Rule, children: Vec<NodeId>) -> NodeId {
        self.add_checked(rule, Check::Rule, children)
    }

    pub(super) fn add_checked(&mut self, rule: Rule, check: Check, children: Vec<NodeId>) -> NodeId {
        self.nodes.push(Node { check, ..Node::new(rule, children) });
        NodeId(self.nodes.len() - 1)
    }

    /// Adds a node for a `$ref`. It gets its child when all documents have been read.
    pub(super) fn link(&mut self, target: &'a str, at: &Place<'a>) -> Result<NodeId> {
        self.keep(at.pointer.len() + at.base.as_str().len())?;
        let node = self.add(Rule::AllOf, Vec::new());
        self.links.push(Link { node, target, at: at.clone() });
        Ok(node)
    }

    pub(super) fn keep(&mut self, bytes: usize) -> Result<()> {
        self.kept_bytes += bytes;
        if self.kept_bytes > MAX_KEPT_BYTES {
            return Err(SchemaError::limit(format!(
                "the URLs, paths and enums have more than {MAX_KEPT_BYTES} bytes in total"
            )));
        }
        Ok(())
    }

    fn register(&mut self, url: String, value: &'a Value, at: &Place<'a>) -> Result<()> {
        self.keep(url.len() + at.pointer.len())?;
        let known = self.resources.entry(url).or_default();
        if known.iter().all(|(_, known)| known.document != at.document) {
            known.push((value, at.clone()));
        }
        Ok(())
    }

    fn document(&mut self, name: &'a str, value: &'a Value) -> Result<NodeId> {
        let base = Url::parse(BASE).and_then(|base| base.join(split_fragment(name).0));
        let base =
            base.map_err(|error| SchemaError::invalid(format!("invalid reference name `{name}`: {error}")))?;
        let url = base.to_string();
        let at = Place {
            document: name,
            pointer: String::new(),
            base: base.into(),
            depth: 0,
            draft: Draft::Unknown,
        };
        let mut inner = at.clone();
        if let Value::Object(object) = value {
            self.identify(value, object, &mut inner)?;
        }
        self.register(url, value, &inner)?;
        self.documents.insert(split_fragment(name).0.trim_start_matches("./"), (value, inner));
        self.schema(value, at)
    }

    pub(super) fn schema(&mut self, value: &'a Value, mut at: Place<'a>) -> Result<NodeId> {
        let object = match value {
            Value::Bool(true) => return Ok(ANYTHING),
            Value::Bool(false) => return Ok(NOTHING),
            Value::Object(object) => object,
            _ => return Err(at.invalid("a schema must be an object, true or false")),
        };
        if let Some(id) = self.parsed.get(&std::ptr::from_ref(value)) {
            return Ok(*id);
        }
        if at.depth > MAX_DEPTH {
            return Err(SchemaError::limit(format!("schemas are nested more than {MAX_DEPTH} levels deep")));
        }
        self.identify(value, object, &mut at)?;
        if at.pointer.len().max(at.base.as_str().len()) > MAX_LOCATION_BYTES {
            return Err(SchemaError::limit(format!(
                "an `$id` or a path has more than {MAX_LOCATION_BYTES} bytes"
            )));
        }
        let rules = keywords::read(self, object, &at)?;
        let id = match rules[..] {
            [] => ANYTHING,
            [only] => only,
            [.., last] if matches!(self.nodes[last.0].check, Check::Unevaluated) => {
                self.add_checked(Rule::AllOf, Check::LastChild, rules)
            }
            _ => self.add(Rule::AllOf, rules),
        };
        self.parsed.insert(value, id);
        Ok(id)
    }

    /// Applies `$schema` and `$id` to `at`, and records the names of the schema.
    fn identify(&mut self, value: &'a Value, object: &Map<String, Value>, at: &mut Place<'a>) -> Result<()> {
        let text = |key| object.get(key).and_then(Value::as_str);
        if let Some(url) = text("$schema") {
            let names = ["draft-04", "draft-06", "draft-07", "2019-09", "2020-12"];
            let mut drafts =
                names.into_iter().zip([Draft::V4, Draft::V6, Draft::V7, Draft::V2019, Draft::V2020]);
            at.draft = drafts.find(|(name, _)| url.contains(name)).map_or(Draft::Unknown, |(_, draft)| draft);
        }
        let (id, fragment) =
            split_fragment(text(if at.draft == Draft::V4 { "id" } else { "$id" }).unwrap_or(""));
        let is_ignored = at.draft <= Draft::V7 && at.depth > 0 && object.contains_key("$ref");
        if !id.is_empty() && !is_ignored {
            at.base = at
                .url(id)
                .ok_or_else(|| {
                    at.invalid(format!("`$id` must be a URL of at most {MAX_LOCATION_BYTES} bytes"))
                })?
                .into();
            self.register(at.base.to_string(), value, at)?;
        }
        for anchor in [Some(fragment), text("$anchor"), text("$dynamicAnchor")].into_iter().flatten() {
            if !anchor.is_empty() {
                self.register(format!("{}#{anchor}", at.base), value, at)?;
            }
        }
        Ok(())
    }

    fn resource(&self, url: &str, document: &str) -> Option<&Resource<'a>> {
        self.resources.get(url)?.iter().find(|(_, at)| at.document == document)
    }

    fn resolve(&mut self, Link { target, at, .. }: &Link<'a>) -> Result<NodeId> {
        let (name, fragment) = split_fragment(target);
        let url = at.url(name).map(String::from).unwrap_or_default();
        let found =
            self.resource(&url, at.document).or_else(|| self.documents.get(name.trim_start_matches("./")));
        let Some((value, place)) = found.or_else(|| self.resources.get(&url)?.first()) else {
            return Err(at.invalid(format!(
                "unknown `$ref`: add a reference named `{name}`, because files and URLs are never read"
            )));
        };
        let fragment = percent_decode_str(fragment).decode_utf8_lossy();
        let found = match fragment.strip_prefix('/') {
            Some(segments) => value.pointer(&fragment).map(|value| (value, place.child(segments))),
            None if fragment.is_empty() => Some((*value, place.clone())),
            None => self.resource(&format!("{}#{fragment}", place.base), place.document).cloned(),
        };
        let (value, place) =
            found.ok_or_else(|| at.invalid(format!("the `$ref` target `{target}` does not exist")))?;
        self.schema(value, place)
    }

    /// Rejects a schema that applies itself to the same value, because validating it never ends.
    fn check_cycles(&self) -> Result<()> {
        let mut parents = vec![Vec::new(); self.nodes.len()];
        let mut unfinished = vec![0; self.nodes.len()];
        for (index, node) in self.nodes.iter().enumerate() {
            if let Rule::AllOf
            | Rule::AnyOf
            | Rule::OneOf
            | Rule::Other { keyword: "not" | "if" | "dependencies" | "dependentSchemas", .. } = node.rule
            {
                unfinished[index] = node.children.len();
                node.children.iter().for_each(|child| parents[child.0].push(index));
            }
        }
        let mut finished: Vec<_> = (0..self.nodes.len()).filter(|index| unfinished[*index] == 0).collect();
        while let Some(index) = finished.pop() {
            for &parent in &parents[index] {
                unfinished[parent] -= 1;
                if unfinished[parent] == 0 {
                    finished.push(parent);
                }
            }
        }
        match self.links.iter().find(|link| unfinished[link.node.0] > 0) {
            Some(link) => {
                Err(link.at.invalid("the `$ref` leads to a cycle that passes through no property or item"))
            }
            None => Ok(()),
        }
    }
}

pub(super) fn split_fragment(url: &str) -> (&str, &str) {
    url.split_once('#').unwrap_or((url, ""))
}
