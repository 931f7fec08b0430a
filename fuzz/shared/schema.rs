//! Parses arbitrary bytes as schemas, and checks that every form of an accepted schema means the same.

use tidemill_schema::{Direction, Format, Reference, Schema, SchemaError};

/// Separates the two schemas of an input.
pub(crate) const SEPARATOR: &[u8] = b"\n----\n";

/// `data` holds a schema and, optionally, a second one. The second is used as an earlier version, and as the reference
/// `other` if the first needs one. Returns whether the first is valid.
pub(crate) fn exercise(format: Format, data: &[u8], definition: fn(&[u8]) -> String) -> bool {
    let at = data.windows(SEPARATOR.len()).position(|window| window == SEPARATOR).unwrap_or(data.len());
    let first = definition(&data[..at]);
    let second = definition(data.get(at + SEPARATOR.len()..).unwrap_or_default());
    let other = [Reference { name: "other", definition: &second }];
    let parsed = [&[][..], &other]
        .into_iter()
        .find_map(|references| Some((Schema::parse(format, &first, references).ok()?, references)));
    let Some((schema, references)) = parsed else { return false };

    let stored = Schema::parse(format, schema.text(), references);
    assert_eq!(stored.as_ref().map(Schema::canonical), Ok(schema.canonical()), "{first}");
    let served = Schema::parse(format, schema.serialized(), references);
    // A descriptor can be larger or deeper than the text that it came from.
    if !matches!(served, Err(SchemaError::Limit(_))) {
        assert_eq!(served.as_ref().map(Schema::canonical), Ok(schema.canonical()), "{first}");
    }
    assert_eq!(stored.map(|stored| schema.check(&stored, Direction::Backward)), Ok(Vec::new()), "{first}");
    if let Ok(earlier) = Schema::parse(format, &second, &[]) {
        for (new, old) in [(&schema, &earlier), (&earlier, &schema)] {
            let readable = new.check(old, Direction::Backward).is_empty();
            assert_eq!(old.check(new, Direction::Forward).is_empty(), readable, "{first}\n{second}");
        }
    }
    true
}
