//! Operators and functions, as Kubernetes defines them.

use std::{cell::RefCell, cmp::Ordering, collections::HashMap, net::IpAddr, rc::Rc};

use regex::Regex;

use super::{
    Datum::{self, Bool, Double, Int, List, Map, Null, Quantity, Text},
    Result,
};

thread_local! {
    /// The patterns of the definitions, compiled on first use.
    static PATTERNS: RefCell<HashMap<String, Rc<Regex>>> = RefCell::default();
}

/// The compiled pattern.
pub(crate) fn regex(pattern: &str) -> Result<Rc<Regex>> {
    PATTERNS.with_borrow_mut(|known| {
        if let Some(regex) = known.get(pattern) {
            return Ok(Rc::clone(regex));
        }
        let regex = Rc::new(Regex::new(pattern).map_err(|error| error.to_string())?);
        known.insert(pattern.to_owned(), Rc::clone(&regex));
        Ok(regex)
    })
}

pub(super) fn call(name: &str, arguments: &[Datum]) -> Result<Datum> {
    let result = match (name, arguments) {
        ("matches" | "find" | "findAll", [Text(text), Text(pattern)]) => {
            let regex = regex(pattern)?;
            Some(match name {
                "matches" => Bool(regex.is_match(text)),
                "find" => Datum::text(regex.find(text).map_or("", |found| found.as_str())),
                _ => List(regex.find_iter(text).map(|found| Datum::text(found.as_str())).collect()),
            })
        }
        _ => operator(name, arguments).or_else(|| function(name, arguments)),
    };
    result.ok_or_else(|| format!("cannot apply {name} to {arguments:?}"))
}

fn operator(name: &str, operands: &[Datum]) -> Option<Datum> {
    Some(match (name, operands) {
        ("!", [Bool(value)]) => Bool(!value),
        ("-", [Int(value)]) => Int(value.checked_neg()?),
        ("-", [Int(left), Int(right)]) => Int(left.checked_sub(*right)?),
        ("+", [Int(left), Int(right)]) => Int(left.checked_add(*right)?),
        ("+", [Double(left), Double(right)]) => Double(left + right),
        ("+", [Text(left), Text(right)]) => Datum::text(&format!("{left}{right}")),
        ("*", [Int(left), Int(right)]) => Int(left.checked_mul(*right)?),
        ("*", [Double(left), Double(right)]) => Double(left * right),
        ("==", [left, right]) => Bool(left == right),
        ("!=", [left, right]) => Bool(left != right),
        ("<", [left, right]) => Bool(compare(left, right)?.is_lt()),
        ("<=", [left, right]) => Bool(compare(left, right)?.is_le()),
        (">", [left, right]) => Bool(compare(left, right)?.is_gt()),
        (">=", [left, right]) => Bool(compare(left, right)?.is_ge()),
        ("in", [item, List(items)]) => Bool(items.contains(item)),
        ("in", [Text(key), Map(map)]) => Bool(map.contains_key(&**key)),
        ("[]", [List(items), Int(index)]) => items.get(usize::try_from(*index).ok()?)?.clone(),
        ("[]", [Map(map), Text(key)]) => map.get(&**key)?.clone(),
        _ => return None,
    })
}

fn compare(left: &Datum, right: &Datum) -> Option<Ordering> {
    match (left, right) {
        (Int(left), Int(right)) => Some(left.cmp(right)),
        (Double(left), Double(right)) => left.partial_cmp(right),
        _ => None,
    }
}

fn function(name: &str, arguments: &[Datum]) -> Option<Datum> {
    let count = |count: usize| i64::try_from(count).ok().map(Int);
    let milli = |text: &str| crate::Quantity::new(text).milli().ok();
    Some(match (name, arguments) {
        ("hasValue", [value]) => Bool(*value != Null),
        ("value", [value]) if *value != Null => value.clone(),
        ("size", [Text(text)]) => count(text.chars().count())?,
        ("size", [List(items)]) => count(items.len())?,
        ("size", [Map(map)]) => count(map.len())?,
        ("bytes", [Text(text)]) => List(text.bytes().map(|byte| Int(byte.into())).collect()),
        ("double", [Int(value)]) => Double(*value as f64),
        ("double", [Text(text)]) => Double(text.parse().ok()?),
        ("startsWith", [Text(text), Text(part)]) => Bool(text.starts_with(&**part)),
        ("endsWith", [Text(text), Text(part)]) => Bool(text.ends_with(&**part)),
        ("contains", [Text(text), Text(part)]) => Bool(text.contains(&**part)),
        ("lowerAscii", [Text(text)]) => Datum::text(&text.to_ascii_lowercase()),
        ("trim", [Text(text)]) => Datum::text(text.trim()),
        ("substring", [Text(text), Int(0), Int(end)]) => {
            Datum::text(&text.chars().take(usize::try_from(*end).ok()?).collect::<String>())
        }
        ("join", [List(items), Text(separator)]) => {
            let texts: Result<Vec<&str>> = items.iter().map(Datum::as_text).collect();
            Datum::text(&texts.ok()?.join(&**separator))
        }
        ("sum", [List(items)]) => {
            items.iter().try_fold(Double(0.0), |sum, item| operator("+", &[sum, item.clone()]))?
        }
        ("format", [Text(text), List(values)]) => Datum::text(&fill(text, values)?),
        ("isQuantity", [Text(text)]) => Bool(milli(text).is_some()),
        ("quantity", [Text(text)]) => Quantity(milli(text)?),
        ("compareTo", [Quantity(left), Quantity(right)]) => Int(left.cmp(right) as i64),
        ("isCIDR", [Text(text)]) => Bool(is_cidr(text)),
        _ => return None,
    })
}

/// Replaces `%s` and `%d`.
fn fill(text: &str, values: &[Datum]) -> Option<String> {
    let mut parts = text.split('%');
    let mut filled = parts.next()?.to_owned();
    for (index, part) in parts.enumerate() {
        match (part.split_at_checked(1)?, values.get(index)?) {
            (("s", rest), Text(value)) => filled += &format!("{value}{rest}"),
            (("d", rest), Int(value)) => filled += &format!("{value}{rest}"),
            _ => return None,
        }
    }
    Some(filled)
}

fn is_cidr(text: &str) -> bool {
    let Some((address, bits)) = text.split_once('/') else { return false };
    match (address.parse::<IpAddr>(), bits.parse::<u8>()) {
        (Ok(address), Ok(bits)) => bits <= if address.is_ipv4() { 32 } else { 128 },
        _ => false,
    }
}
