//! Reads the fields that patterns name from a JSON body, in one pass and without keeping the rest.

use std::{borrow::Cow, fmt, ops::Bound};

use serde::de::{Deserialize, DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};

use super::value::{Fields, Scalar};

/// The largest body that is read, which is the largest message of SNS.
const MAX_BODY_BYTES: usize = 1 << 20;
/// Further values of a field are ignored, which bounds the work of a pattern.
const MAX_VALUES: usize = 10_000;

/// Adds the values of the paths that `fields` has. The items of an array count as values of the array's own path.
/// Returns whether the body is a JSON object within the limit.
pub(super) fn read<'a>(body: &'a [u8], fields: &mut Fields<'a>) -> bool {
    let mut json = serde_json::Deserializer::from_slice(body);
    let root = Reader { path: &mut String::new(), is_root: true, fields };
    body.len() <= MAX_BODY_BYTES && json.deserialize_map(root).is_ok() && json.end().is_ok()
}

struct Reader<'r, 'a> {
    path: &'r mut String,
    is_root: bool,
    fields: &'r mut Fields<'a>,
}

impl<'a> Reader<'_, 'a> {
    fn inner(&mut self) -> Reader<'_, 'a> {
        Reader { path: self.path, is_root: false, fields: self.fields }
    }

    fn add(self, value: Scalar<'a>) {
        if let Some(values) =
            self.fields.get_mut(self.path.as_str()).filter(|values| values.len() < MAX_VALUES)
        {
            values.push(value);
        }
    }
}

impl<'a> DeserializeSeed<'a> for Reader<'_, 'a> {
    type Value = ();

    fn deserialize<D: Deserializer<'a>>(self, json: D) -> Result<(), D::Error> {
        let path = self.path.as_str();
        let next = self.fields.range::<str, _>((Bound::Included(path), Bound::Unbounded)).next();
        if next.is_some_and(|(wanted, _)| wanted.starts_with(path)) {
            json.deserialize_any(self)
        } else {
            IgnoredAny::deserialize(json).map(drop)
        }
    }
}

impl<'a> Visitor<'a> for Reader<'_, 'a> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_map<A: MapAccess<'a>>(mut self, mut map: A) -> Result<(), A::Error> {
        let len = self.path.len();
        while let Some(key) = map.next_key::<String>()? {
            self.path.extend([if self.is_root { "" } else { "." }, &key]);
            map.next_value_seed(self.inner())?;
            self.path.truncate(len);
        }
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'a>>(mut self, mut items: A) -> Result<(), A::Error> {
        while items.next_element_seed(self.inner())?.is_some() {}
        Ok(())
    }

    fn visit_borrowed_str<E>(self, text: &'a str) -> Result<(), E> {
        self.add(Scalar::Text(Cow::Borrowed(text)));
        Ok(())
    }

    fn visit_str<E>(self, text: &str) -> Result<(), E> {
        self.add(Scalar::Text(Cow::Owned(text.to_owned())));
        Ok(())
    }

    fn visit_f64<E>(self, n: f64) -> Result<(), E> {
        self.add(Scalar::Number(n));
        Ok(())
    }

    fn visit_i64<E>(self, n: i64) -> Result<(), E> {
        self.add(Scalar::Number(n as f64));
        Ok(())
    }

    fn visit_u64<E>(self, n: u64) -> Result<(), E> {
        self.add(Scalar::Number(n as f64));
        Ok(())
    }

    fn visit_bool<E>(self, value: bool) -> Result<(), E> {
        self.add(Scalar::Keyword(if value { "true" } else { "false" }));
        Ok(())
    }

    fn visit_unit<E>(self) -> Result<(), E> {
        self.add(Scalar::Keyword("null"));
        Ok(())
    }
}
