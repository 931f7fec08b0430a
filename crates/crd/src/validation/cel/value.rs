//! The values of expressions.

use std::{collections::BTreeMap, rc::Rc};

use serde_json::Value;

use super::Result;

/// A value. Cloning it is cheap.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Datum {
    /// Also an `oldSelf` without a value.
    Null,
    Bool(bool),
    Int(i64),
    Double(f64),
    Text(Rc<str>),
    /// In thousandths.
    Quantity(u128),
    List(Rc<[Datum]>),
    /// A map or an object.
    Map(Rc<BTreeMap<String, Datum>>),
}

impl From<&Value> for Datum {
    fn from(value: &Value) -> Self {
        match value {
            Value::Null => Self::Null,
            Value::Bool(value) => Self::Bool(*value),
            Value::Number(number) => {
                number.as_i64().map_or_else(|| Self::Double(number.as_f64().unwrap_or_default()), Self::Int)
            }
            Value::String(text) => Self::text(text),
            Value::Array(items) => Self::List(items.iter().map(Self::from).collect()),
            Value::Object(map) => {
                Self::Map(Rc::new(map.iter().map(|(key, value)| (key.clone(), Self::from(value))).collect()))
            }
        }
    }
}

impl Datum {
    pub(super) fn text(text: &str) -> Self {
        Self::Text(text.into())
    }

    pub(super) fn as_bool(&self) -> Result<bool> {
        if let Self::Bool(value) = self { Ok(*value) } else { Err(format!("{self:?} is not a boolean")) }
    }

    pub(crate) fn as_text(&self) -> Result<&str> {
        if let Self::Text(text) = self { Ok(text) } else { Err(format!("{self:?} is not a string")) }
    }

    /// The value of a key, if this is a map that has it.
    pub(crate) fn get(&self, key: &str) -> Option<&Self> {
        if let Self::Map(map) = self { map.get(key) } else { None }
    }

    /// The items of a list, or the keys of a map.
    pub(crate) fn items(&self) -> Result<Rc<[Self]>> {
        match self {
            Self::List(items) => Ok(Rc::clone(items)),
            Self::Map(map) => Ok(map.keys().map(|key| Self::text(key)).collect()),
            other => Err(format!("{other:?} is not a list or a map")),
        }
    }
}
