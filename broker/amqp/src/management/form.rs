//! Takes the uploaded file out of a `multipart/form-data` body, as `curl -F file=@definitions.json` sends it.

use regex::bytes::Regex;

use super::error::{ApiError, Result};

/// The limit of RFC 2046.
const MAX_BOUNDARY_BYTES: usize = 70;
/// RabbitMQ's own form has three fields.
const MAX_FIELDS: usize = 16;
/// The headers of one field.
const MAX_HEADER_BYTES: usize = 4 << 10;

/// Returns the field `file` if the body is a form, and otherwise the whole body.
pub(super) fn content<'a>(content_type: &str, body: &'a [u8]) -> Result<&'a [u8]> {
    let media_type = content_type.split(';').next().unwrap_or_default();
    if !media_type.trim().eq_ignore_ascii_case("multipart/form-data") {
        return Ok(body);
    }
    let delimiter = parameter(content_type, "boundary")
        .filter(|boundary| (1..=MAX_BOUNDARY_BYTES).contains(&boundary.len()))
        .and_then(|boundary| Regex::new(&format!("(?:^|\r\n)--{}", regex::escape(boundary))).ok())
        .ok_or_else(|| ApiError::invalid("Content-Type", "a boundary of 1 to 70 characters"))?;
    let mut parts: Vec<&[u8]> = delimiter.split(body).skip(1).take(MAX_FIELDS + 1).collect();
    if !parts.pop().is_some_and(|last| last.starts_with(b"--")) {
        return Err(ApiError::invalid(
            "form",
            &format!("at most {MAX_FIELDS} fields, and a closing boundary"),
        ));
    }
    match parts.into_iter().filter_map(file).collect::<Vec<_>>()[..] {
        [file] => Ok(file),
        _ => Err(ApiError::invalid("form", "exactly one field named \"file\"")),
    }
}

/// The content of a part, if that is the field `file`.
fn file(part: &[u8]) -> Option<&[u8]> {
    let end = part.windows(4).take(MAX_HEADER_BYTES).position(|bytes| bytes == b"\r\n\r\n")?;
    let headers = String::from_utf8_lossy(&part[..end]);
    let mut headers = headers.lines().filter_map(|line| line.split_once(':'));
    let (_, disposition) = headers.find(|(name, _)| name.eq_ignore_ascii_case("content-disposition"))?;
    (parameter(disposition, "name") == Some("file")).then(|| &part[end + 4..])
}

fn parameter<'a>(header: &'a str, name: &str) -> Option<&'a str> {
    let mut parameters = header.split(';').filter_map(|parameter| parameter.trim().split_once('='));
    parameters.find(|(own, _)| own.eq_ignore_ascii_case(name)).map(|(_, value)| value.trim_matches('"'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_form_has_one_complete_file() {
        let read = |names: &[&str], end: &str| {
            let part = |name| {
                format!(
                    "--a+b\r\ncontent-disposition: form-data; filename=file; name={name}\r\n\r\n{name}\r\n"
                )
            };
            let body = names.iter().map(part).collect::<Vec<_>>().concat() + end;
            let found = content("Multipart/Form-Data; boundary=\"a+b\"", body.as_bytes());
            found.map(<[u8]>::to_vec).map_err(|error| error.reason)
        };
        assert_eq!(read(&["redirect", "\"file\""], "--a+b--\r\n").unwrap(), b"\"file\"");
        assert!(read(&["file"], "").unwrap_err().contains("closing boundary"));
        assert!(read(&["other"; 17], "--a+b--").unwrap_err().contains("at most 16 fields"));
        assert!(read(&["file", "file"], "--a+b--").unwrap_err().contains("exactly one"));
        assert!(read(&["other"], "--a+b--").unwrap_err().contains("exactly one"));
        assert!(content("multipart/form-data", b"{}").unwrap_err().reason.contains("boundary"));
    }
}
