//! A certificate's subject as Java writes it (RFC 2253), which is how Kafka names the certificate's owner.

use x509_parser::{
    asn1_rs::{Tag, ToDer},
    x509::{AttributeTypeAndValue, X509Name},
};

const KEYWORDS: [(&str, &str); 9] = [
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];

/// The parts of `name`, last first. `None` if a value cannot be encoded.
pub(super) fn text(name: &X509Name<'_>) -> Option<String> {
    let mut parts = Vec::new();
    for part in name.iter() {
        parts.push(part.iter().map(attribute).collect::<Option<Vec<_>>>()?.join("+"));
    }
    parts.reverse();
    Some(parts.join(","))
}

fn attribute(attribute: &AttributeTypeAndValue<'_>) -> Option<String> {
    let (oid, value) = (attribute.attr_type().to_id_string(), attribute.attr_value());
    let keyword = KEYWORDS.iter().find(|(known, _)| *known == oid).map(|(_, keyword)| *keyword);
    let is_text =
        [Tag::Utf8String, Tag::PrintableString, Tag::Ia5String, Tag::T61String].contains(&value.tag());
    if let (Some(keyword), true, Ok(text)) = (keyword, is_text, str::from_utf8(value.data)) {
        return Some(format!("{keyword}={}", escaped(text)));
    }
    let digits = hex::encode(value.to_der_vec().ok()?);
    Some(format!("{}=#{digits}", keyword.unwrap_or(&oid)))
}

fn escaped(value: &str) -> String {
    let inner = value.len() - value.trim_start_matches(' ').len()..value.trim_end_matches(' ').len();
    let mut text = String::new();
    for (at, c) in value.char_indices() {
        if ",=+<>#;\"\\".contains(c) || !inner.contains(&at) {
            text.push('\\');
        }
        text.push(c);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_cannot_pass_for_several_parts() {
        assert_eq!(escaped("app,O=x"), r"app\,O\=x");
        assert_eq!(escaped(r" a b\ "), r"\ a b\\\ ");
    }
}
