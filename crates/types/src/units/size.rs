//! Sizes such as `4096`, `10GiB`, `10Gi` and `500 MB`.

use bytesize::ByteSize;

use super::ValueError;

/// Parses a size into bytes. `Ki`, `Mi`, ... are powers of 1024, and `k`, `M`, ... are powers of 1000. The final `B`
/// is optional and case does not matter.
///
/// # Errors
/// An unknown unit, a negative value, or 2^63 bytes or more.
pub fn parse_size(text: &str) -> Result<u64, ValueError> {
    match text.trim().parse::<ByteSize>() {
        Ok(size) if i64::try_from(size.as_u64()).is_ok() => Ok(size.as_u64()),
        Ok(_) => Err(ValueError::new("expected a size below 8EiB")),
        Err(_) => Err(ValueError::new("expected a size such as 4096, 512KiB, 10GiB or 500MB")),
    }
}

/// Formats bytes in the largest binary unit that is exact, as Kubernetes spells it: `10Gi`, `1500`.
#[must_use]
pub fn format_size(bytes: u64) -> String {
    [("Pi", 50), ("Ti", 40), ("Gi", 30), ("Mi", 20), ("Ki", 10)]
        .into_iter()
        .find(|(_, shift)| bytes > 0 && bytes.trailing_zeros() >= *shift)
        .map_or_else(|| bytes.to_string(), |(unit, shift)| format!("{}{unit}", bytes >> shift))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn usual_spellings_are_accepted() {
        for text in ["1610612736", "1.5GiB", "1.5Gi", "1536 MiB", "1536mib"] {
            assert_eq!(parse_size(text), Ok(3 << 29), "{text}");
        }
        assert_eq!(parse_size("500MB"), Ok(500_000_000));
        for bad in ["", "GiB", "10gigs", "-1", "1,5GiB", "8Ei", "99999999999999999999"] {
            assert!(parse_size(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn formatting_is_exact() {
        for (bytes, text) in [(0, "0"), (1_500, "1500"), (3 << 29, "1536Mi"), (10 << 30, "10Gi")] {
            assert_eq!((format_size(bytes).as_str(), parse_size(text)), (text, Ok(bytes)));
        }
    }
}
