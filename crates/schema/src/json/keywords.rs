//! Turns the keywords of one schema object into rules. Annotations and unknown keywords give none.

use std::cmp::Ordering::{self, Greater, Less};
use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value};

use super::model::{ANYTHING, Bound, Check, NodeId, Rule, Types, UNSPECIFIED};
use super::number::Exact;
use super::parse::{Draft, Parser, Place, Result};

const SIZES: [(&str, Types, Ordering); 6] = [
    ("minLength", Types::STRING, Greater),
    ("maxLength", Types::STRING, Less),
    ("minItems", Types::ARRAY, Greater),
    ("maxItems", Types::ARRAY, Less),
    ("minProperties", Types::OBJECT, Greater),
    ("maxProperties", Types::OBJECT, Less),
];

pub(super) fn read<'a>(
    parser: &mut Parser<'a>,
    object: &'a Map<String, Value>,
    at: &Place<'a>,
) -> Result<Vec<NodeId>> {
    let mut keywords = Keywords { parser, object, at, rules: Vec::new() };
    keywords.schemas_by_name("definitions")?;
    keywords.schemas_by_name("$defs")?;
    if let Some(target) = keywords.typed("$ref", "a string", Value::as_str)? {
        keywords.rules.push(keywords.parser.link(target, at)?);
        // These drafts ignore the keywords next to it.
        if at.draft <= Draft::V7 {
            return Ok(keywords.rules);
        }
    }
    if let Some(keyword) =
        ["$dynamicRef", "$recursiveRef"].into_iter().find(|key| keywords.get(key).is_some())
    {
        return Err(at.invalid(format!("`{keyword}` is not supported: use `$ref`")));
    }
    keywords.unsupported();
    keywords.values()?;
    keywords.bounds()?;
    keywords.properties()?;
    keywords.dependencies()?;
    keywords.items()?;
    keywords.combinations()?;
    Ok(keywords.rules)
}

struct Keywords<'a, 'p> {
    parser: &'p mut Parser<'a>,
    object: &'a Map<String, Value>,
    at: &'p Place<'a>,
    rules: Vec<NodeId>,
}

impl<'a> Keywords<'a, '_> {
    /// The value of a keyword, if the draft has that keyword.
    fn get(&self, keyword: &str) -> Option<&'a Value> {
        let value = self.object.get(keyword)?;
        let since = match keyword {
            "const" | "contains" | "propertyNames" => Draft::V6,
            "if" | "then" | "else" => Draft::V7,
            "dependentRequired" | "dependentSchemas" | "minContains" | "maxContains" => Draft::V2019,
            "unevaluatedItems" | "unevaluatedProperties" | "$recursiveRef" => Draft::V2019,
            "prefixItems" | "$dynamicRef" => Draft::V2020,
            "dependencies" if matches!(self.at.draft, Draft::V2019 | Draft::V2020) => return None,
            _ => Draft::V4,
        };
        (self.at.draft >= since).then_some(value)
    }

    fn typed<T>(&self, keyword: &str, expected: &str, read: fn(&'a Value) -> Option<T>) -> Result<Option<T>> {
        let invalid = || self.at.invalid(format!("`{keyword}` must be {expected}"));
        self.get(keyword).map(|value| read(value).ok_or_else(invalid)).transpose()
    }

    fn count(&self, keyword: &str) -> Result<Option<u64>> {
        self.typed(keyword, "an integer of at least 0", Value::as_u64)
    }

    fn schema(&mut self, keyword: &str) -> Result<Option<NodeId>> {
        self.get(keyword).map(|value| self.parser.schema(value, self.at.child(keyword))).transpose()
    }

    fn schemas(&mut self, keyword: &str) -> Result<Vec<NodeId>> {
        let values = self.typed(keyword, "an array of schemas", Value::as_array)?.into_iter().flatten();
        values
            .zip(0..)
            .map(|(value, i)| self.parser.schema(value, self.at.child(&format!("{keyword}/{i}"))))
            .collect()
    }

    fn schemas_by_name(&mut self, keyword: &str) -> Result<Vec<(&'a String, NodeId)>> {
        let mut schemas = Vec::new();
        for (name, value) in self.typed(keyword, "an object", Value::as_object)?.into_iter().flatten() {
            schemas.push((name, self.parser.schema(value, self.at.child(&format!("{keyword}/{name}")))?));
        }
        Ok(schemas)
    }

    fn add(&mut self, rule: Rule, children: Vec<NodeId>) {
        self.rules.push(self.parser.add(rule, children));
    }

    fn add_checked(&mut self, rule: Rule, check: Check, children: Vec<NodeId>) {
        self.rules.push(self.parser.add_checked(rule, check, children));
    }

    fn pattern(&mut self, text: &str) -> Result<usize> {
        self.parser.patterns.add(text).map_err(|why| self.at.invalid(why))
    }

    /// Finds constraints that give no rule, so that validation does not skip them.
    fn unsupported(&mut self) {
        let draft = self.get("$schema").and_then(Value::as_str).unwrap_or("");
        let what = if ["draft-00", "draft-01", "draft-02", "draft-03"].iter().any(|old| draft.contains(old)) {
            "a schema older than draft 4"
        } else if self.get("prefixItems").is_some() && self.get("items").is_some_and(Value::is_array) {
            "`prefixItems` together with an array of `items`"
        } else {
            return;
        };
        self.add_checked(Rule::AllOf, Check::Unsupported(what), Vec::new());
    }

    fn other(
        &mut self,
        keyword: &'static str,
        check: Check,
        applies_to: Types,
        value: &str,
        children: Vec<NodeId>,
    ) {
        self.add_checked(Rule::Other { keyword, applies_to, value: value.to_owned() }, check, children);
    }

    fn values(&mut self) -> Result<()> {
        let expected = "null, boolean, integer, number, string, array or object, or an array of these";
        if let Some(types) = self.typed("type", expected, types)? {
            let check = if self.at.draft == Draft::V4 { Check::PlainInteger } else { Check::Rule };
            self.add_checked(Rule::Type(types), check, Vec::new());
        }
        let listed = self.typed("enum", "an array", Value::as_array)?.map(Vec::as_slice);
        for values in listed.into_iter().chain(self.get("const").map(std::slice::from_ref)) {
            // One rule for each type, so that they can be matched with different branches of a union.
            let all = values.iter().map(Types::of).fold(Types::NONE, Types::or);
            self.add(Rule::Type(all), Vec::new());
            for (member, _) in all.without(Types::NULL).members() {
                let texts =
                    values.iter().filter(|value| Types::of(value).overlaps(member)).map(Value::to_string);
                let texts: BTreeSet<_> = texts.collect();
                self.parser.keep(texts.iter().map(String::len).sum())?;
                self.add(Rule::Enum(member, texts), Vec::new());
            }
        }
        for keyword in ["pattern", "format"] {
            if let Some(text) = self.typed(keyword, "a string", Value::as_str)? {
                let check = if keyword == "pattern" {
                    Check::Pattern(self.pattern(text)?)
                } else {
                    Check::Annotation
                };
                self.other(keyword, check, Types::STRING, text, Vec::new());
            }
        }
        Ok(())
    }

    fn bounds(&mut self) -> Result<()> {
        for (keyword, applies_to, side) in SIZES {
            if let Some(limit) = self.count(keyword)?.filter(|limit| *limit > 0 || side == Less) {
                let bound = Bound { keyword, applies_to, limit: limit.into(), side, is_exclusive: false };
                self.add(Rule::Bound(bound), Vec::new());
            }
        }
        for (plain, exclusive, side) in
            [("minimum", "exclusiveMinimum", Greater), ("maximum", "exclusiveMaximum", Less)]
        {
            // In draft 4, the second keyword is a flag for the first.
            let sources: &[_] = match self.get(exclusive).and_then(Value::as_bool) {
                Some(flag) => &[(plain, flag)],
                None => &[(plain, false), (exclusive, true)],
            };
            for &(source, is_exclusive) in sources {
                if let Some(limit) = self.typed(source, "a number", Value::as_number)?.cloned() {
                    let keyword = if is_exclusive { exclusive } else { plain };
                    let bound = Bound { keyword, applies_to: Types::NUMBER, limit, side, is_exclusive };
                    self.add(Rule::Bound(bound), Vec::new());
                }
            }
        }
        let positive = |value: &'a Value| value.as_number().filter(|number| number.as_f64() > Some(0.0));
        if let Some(factor) = self.typed("multipleOf", "a number greater than 0", positive)? {
            let check =
                Exact::parse(&factor.to_string()).map_or(Check::Unsupported("`multipleOf`"), Check::Factor);
            self.add_checked(Rule::MultipleOf(factor.clone()), check, Vec::new());
        }
        Ok(())
    }

    fn properties(&mut self) -> Result<()> {
        let (mut names, mut patterns, mut children) = (BTreeMap::new(), BTreeMap::new(), Vec::new());
        for (keyword, indexes) in [("properties", &mut names), ("patternProperties", &mut patterns)] {
            for (name, schema) in self.schemas_by_name(keyword)? {
                indexes.insert(name.clone(), children.len());
                children.push(schema);
            }
        }
        let rest = self.schema("additionalProperties")?;
        if rest.is_some() || !children.is_empty() {
            children.push(rest.unwrap_or(UNSPECIFIED));
            let compiled = patterns.iter().map(|(text, index)| Ok((self.pattern(text)?, children[*index])));
            let check = Check::PropertyPatterns(compiled.collect::<Result<_>>()?);
            self.add_checked(Rule::Properties { names, patterns }, check, children);
        }
        if let Some(names) = self.typed("required", "an array of property names", strings)? {
            self.add(Rule::Required(names), Vec::new());
        }
        if let Some(schema) = self.schema("propertyNames")? {
            self.other("propertyNames", Check::PropertyNames, Types::OBJECT, "", vec![schema]);
        }
        Ok(())
    }

    fn dependencies(&mut self) -> Result<()> {
        for keyword in ["dependencies", "dependentRequired", "dependentSchemas"] {
            for (name, value) in self.typed(keyword, "an object", Value::as_object)?.into_iter().flatten() {
                let schema = match strings(value) {
                    Some(names) => self.parser.add(Rule::Required(names), Vec::new()),
                    None => self.parser.schema(value, self.at.child(&format!("{keyword}/{name}")))?,
                };
                self.other(keyword, Check::Dependency, Types::OBJECT, name, vec![schema]);
            }
        }
        Ok(())
    }

    fn items(&mut self) -> Result<()> {
        let is_old_tuple = self.get("items").is_some_and(Value::is_array);
        let (tuple, rest) =
            if is_old_tuple { ("items", "additionalItems") } else { ("prefixItems", "items") };
        let (mut children, rest) = (self.schemas(tuple)?, self.schema(rest)?);
        if rest.is_some() || !children.is_empty() {
            children.push(rest.unwrap_or(UNSPECIFIED));
            self.add(Rule::Items, children);
        }
        if self.typed("uniqueItems", "true or false", Value::as_bool)? == Some(true) {
            self.other("uniqueItems", Check::UniqueItems, Types::ARRAY, "", Vec::new());
        }
        if let Some(schema) = self.schema("contains")? {
            let range = (self.count("minContains")?.unwrap_or(1), self.count("maxContains")?);
            self.other(
                "contains",
                Check::Contains(range.0, range.1, self.at.draft >= Draft::V2020),
                Types::ARRAY,
                &format!("{range:?}"),
                vec![schema],
            );
        }
        Ok(())
    }

    fn combinations(&mut self) -> Result<()> {
        for (keyword, rule) in [("allOf", Rule::AllOf), ("anyOf", Rule::AnyOf), ("oneOf", Rule::OneOf)] {
            if self.get(keyword).is_some() {
                let branches = self.schemas(keyword)?;
                let constants = self
                    .get(keyword)
                    .filter(|_| rule.is_union() && self.at.draft >= Draft::V6)
                    .and_then(constants);
                self.add_checked(rule, constants.map_or(Check::Rule, Check::Constants), branches);
            }
        }
        if let Some(schema) = self.schema("not")? {
            self.other("not", Check::Not, Types::ALL, "", vec![schema]);
        }
        if let Some(condition) = self.schema("if")? {
            let (then, otherwise) = (self.schema("then")?, self.schema("else")?);
            self.other(
                "if",
                Check::If,
                Types::ALL,
                "",
                vec![condition, then.unwrap_or(ANYTHING), otherwise.unwrap_or(ANYTHING)],
            );
        }
        for (keyword, applies_to) in
            [("unevaluatedProperties", Types::OBJECT), ("unevaluatedItems", Types::ARRAY)]
        {
            // Its meaning depends on the keywords next to it, so it changes whenever they do.
            if let Some(schema) = self.schema(keyword)? {
                self.other(
                    keyword,
                    Check::Unevaluated,
                    applies_to,
                    "",
                    self.rules.iter().copied().chain([schema]).collect(),
                );
            }
        }
        Ok(())
    }
}

fn types(value: &Value) -> Option<Types> {
    let names = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
    names.iter().try_fold(Types::NONE, |all, name| Some(all.or(Types::named(name.as_str()?)?)))
}

/// Recognizes the usual way to document the values of an enum. Trying hundreds of branches would exceed the work limit.
fn constants(branches: &Value) -> Option<BTreeSet<String>> {
    let mut texts = BTreeSet::new();
    for branch in branches.as_array()? {
        let value = branch.get("const").filter(|value| !value.is_array() && !value.is_object())?;
        let is_plain = branch.as_object()?.iter().all(|(key, setting)| match key.as_str() {
            "type" => types(setting).is_some_and(|types| Types::of(value).without(types) == Types::NONE),
            key => matches!(key, "const" | "title" | "description" | "deprecated" | "$comment"),
        });
        if !is_plain || !texts.insert(value.to_string()) {
            return None;
        }
    }
    Some(texts).filter(|texts| !texts.is_empty())
}

fn strings(value: &Value) -> Option<BTreeSet<String>> {
    value.as_array()?.iter().map(|name| name.as_str().map(str::to_owned)).collect()
}
