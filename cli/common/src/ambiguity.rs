//! Finds values that parse, but that a person may have meant in another way.

use tidemill_types::units::{Unit, parse_absolute_time, parse_duration, parse_size};

/// How a value is read, and what to write instead. The text follows the name of the flag or field and its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ambiguity {
    /// The reading is a reasonable one, so the command continues with a warning.
    Doubtful(String),
    /// The rest of the value contradicts the reading, so the command should refuse it.
    Misread(String),
}

/// Checks a duration or a size.
#[must_use]
pub fn of_unit(unit: Unit, text: &str) -> Option<Ambiguity> {
    of_number(text).or_else(|| match unit {
        Unit::Millis => of_duration(text),
        Unit::Bytes => of_size(text),
    })
}

/// Checks a count. A plus sign suggests that it is added to the current value.
#[must_use]
pub fn of_number(text: &str) -> Option<Ambiguity> {
    let number: u64 = text.trim().strip_prefix('+')?.parse().ok()?;
    Some(Ambiguity::Doubtful(format!("it means {number}, not {number} more; write it without the sign")))
}

/// Checks an offset or a time.
#[must_use]
pub fn of_position(text: &str) -> Option<Ambiguity> {
    let text = text.trim();
    let time = text.strip_prefix('@');
    if let Some(ago) = time.unwrap_or(text).strip_prefix('-') {
        return of_duration(ago);
    }
    if let Some(ms @ 1..10_000_000) = time.and_then(|time| time.parse::<u64>().ok()) {
        return Some(Ambiguity::Doubtful(format!(
            "it means {ms} ms after the start of 1970; write {ms} for an offset, or a date such as 2026-01-31"
        )));
    }
    if text.len() == 8 && text.starts_with("20") && text.bytes().all(|b| b.is_ascii_digit()) {
        let date = format!("{}-{}-{}", &text[..4], &text[4..6], &text[6..]);
        let is_date = parse_absolute_time(&date).is_ok();
        return is_date
            .then(|| Ambiguity::Doubtful(format!("it means an offset; write {date} for the date")));
    }
    of_number(text)
}

/// `M` means months, unless another unit in upper case makes the parser read the whole text in lower case.
fn of_duration(text: &str) -> Option<Ambiguity> {
    const ADVICE: &str = "write m for minutes, or months";
    let units: Vec<&str> = text.split(|c: char| !c.is_alphabetic()).filter(|unit| !unit.is_empty()).collect();
    let (before, after) = units.split_at(units.iter().position(|unit| *unit == "M")?);
    let has = |units: &[&str], initials: &[char]| {
        units.iter().any(|unit| unit.to_lowercase().starts_with(initials))
    };
    let is_months = parse_duration(text).ok()? != parse_duration(&text.to_lowercase()).ok()?;
    // People write the larger units first.
    let (suggests_minutes, suggests_months) =
        (has(before, &['h', 'd', 'w']), has(before, &['y']) || has(after, &['d', 'w']));
    let reading =
        if is_months { "M means months here, not minutes" } else { "M means minutes here, not months" };
    match (is_months, suggests_minutes, suggests_months) {
        (false, true, _) | (true, false, true) => None,
        (true, true, _) | (false, false, true) => Some(Ambiguity::Misread(format!("{reading}; {ADVICE}"))),
        (_, false, false) => Some(Ambiguity::Doubtful(format!("{reading}; {ADVICE}"))),
    }
}

/// Java and Docker read `512m` as MiB, and Kubernetes as thousandths. `Mb` usually means megabits.
fn of_size(text: &str) -> Option<Ambiguity> {
    let text = text.trim();
    let text = text.strip_suffix("/s").unwrap_or(text);
    let bytes = parse_size(text).ok()?;
    let unit = text.trim_start_matches(|c: char| !c.is_alphabetic());
    let reading = match unit {
        "m" | "g" | "t" => {
            format!("write {0}B for powers of 1000, or {0}iB for powers of 1024", unit.to_uppercase())
        }
        _ if unit.starts_with(char::is_uppercase) && unit.ends_with('b') => {
            format!("b does not mean bits here, so write {}", unit.replace('b', "B"))
        }
        _ => return None,
    };
    Some(Ambiguity::Doubtful(format!("it means {bytes} bytes; {reading}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outcome(found: Option<Ambiguity>) -> String {
        match found {
            None => "clear".to_owned(),
            Some(Ambiguity::Doubtful(text)) => format!("warning: {text}"),
            Some(Ambiguity::Misread(text)) => format!("error: {text}"),
        }
    }

    #[test]
    fn an_upper_case_m_is_checked_against_its_neighbours() {
        for (texts, start) in [
            (
                &[
                    "30m",
                    "1h30m",
                    "1H30M",
                    "1y6M",
                    "6M1d",
                    "6months",
                    "500MS",
                    "7D",
                    "5000",
                    "unlimited",
                    "M",
                ][..],
                "clear",
            ),
            (&["30M", "1.5 M", "5M30s"], "warning: M means months"),
            (&["5M30S"], "warning: M means minutes"),
            (&["1h30M", "2d 5M"], "error: M means months"),
            (&["1Y6M", "6M1D"], "error: M means minutes"),
            (&["+5000"], "warning: it means 5000, not 5000 more"),
        ] {
            for text in texts {
                let found = outcome(of_unit(Unit::Millis, text));
                assert!(found.starts_with(start), "{text}: {found}");
            }
        }
    }

    #[test]
    fn sizes_that_other_tools_read_differently_get_a_warning() {
        for text in ["4096", "10k", "500M", "500MB", "500mb", "10Gi", "10GiB", "unlimited"] {
            assert_eq!(of_unit(Unit::Bytes, text), None, "{text}");
        }
        for (text, part) in
            [("512m", "512000000 bytes; write MB"), ("1g", "or GiB"), ("8Mb/s", "so write MB")]
        {
            let found = outcome(of_unit(Unit::Bytes, text));
            assert!(found.starts_with("warning: ") && found.contains(part), "{text}: {found}");
        }
    }

    #[test]
    fn positions_that_look_like_another_kind_get_a_warning() {
        for text in ["earliest", "120", "20269999", "-1h", "-30m", "@0", "@1769860800000", "2026-01-31"] {
            assert_eq!(of_position(text), None, "{text}");
        }
        for (text, part) in [
            ("+5", "not 5 more"),
            ("-30M", "months"),
            ("@-30M", "months"),
            ("@2026", "start of 1970"),
            ("20260131", "write 2026-01-31"),
        ] {
            let found = outcome(of_position(text));
            assert!(found.starts_with("warning: ") && found.contains(part), "{text}: {found}");
        }
    }
}
