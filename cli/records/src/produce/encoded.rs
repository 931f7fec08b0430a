//! From a line to a record, with `--encode`.

use std::borrow::Cow;

use super::{
    json, object_value,
    parse::{self, Form},
    parsed::Parsed,
};
use crate::schemas::{Encoder, PartEncoder};

/// `key` is that of `--key`.
pub(super) fn parse<'a>(
    encoder: &Encoder,
    form: &Form,
    line: &'a [u8],
    key: Option<&[u8]>,
) -> Result<Parsed<'a>, String> {
    let mut encoders = [encoder.key.as_ref(), encoder.value.as_ref()];
    let mut record =
        if *form == Form::Json { from_object(line, &mut encoders)? } else { parse::parse(form, line)? };
    record.key = record.key.or_else(|| key.map(|key| Cow::Owned(key.to_vec())));
    for (data, encoder) in [&mut record.key, &mut record.value].into_iter().zip(encoders) {
        if let (Some(data), Some(encoder)) = (data, encoder) {
            *data = Cow::Owned(encoder.encode(data, &mut record.headers)?);
        }
    }
    Ok(record)
}

/// Reads an object as `consume --decode -o json` prints it. A part that was not decoded loses its encoder and is copied.
fn from_object<'a>(line: &'a [u8], encoders: &mut [Option<&PartEncoder>; 2]) -> Result<Parsed<'a>, String> {
    let Some(mut members) = object_value::members(line) else {
        return json::parse(line).and_then(|_| Err("expected a JSON object".to_owned()));
    };
    let mut take =
        |name: &str| Some(members.remove(members.iter().position(|member| member.name == name)?).value);
    let mut documents = [None, None];
    let fields = [["key", "keySchemaId", "keyError"], ["value", "valueSchemaId", "valueError"]];
    for (index, [name, id, error]) in fields.into_iter().enumerate() {
        let was_decoded = take(id).is_some();
        if take(error).is_some() {
            encoders[index] = None;
        } else if encoders[index].is_some() {
            // A decoded null is an Avro or JSON document. Any other is a tombstone.
            documents[index] = take(name).filter(|text| was_decoded || *text != b"null");
            if take(name).is_some() {
                return Err(format!("duplicate field `{name}`"));
            }
        } else if was_decoded {
            return Err(format!("the {name} was decoded, but there is no subject to encode it"));
        }
    }
    let others = members.iter().map(|member| member.text).collect::<Vec<_>>().join(&b',');
    let others = [b"{", &others[..], b"}"].concat();
    // The columns of this object are not those of the line.
    let Parsed { key, value, headers, timestamp, partition } = json::parse(&others)
        .map_err(|why| why.rsplit_once(" at column ").map_or(why.as_str(), |(why, _)| why).to_owned())?;
    let [key, value] = [(documents[0], key), (documents[1], value)]
        .map(|(document, raw)| document.map(Cow::Borrowed).or_else(|| Some(Cow::Owned(raw?.into_owned()))));
    Ok(Parsed { key, value, headers, timestamp, partition })
}
