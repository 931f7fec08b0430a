//! Exact decimal arithmetic on the text of JSON numbers.

use std::cmp::Ordering;

use serde_json::Number;

/// The number `digits * 10^exponent`. The digits have no leading or trailing zeros, so zero has none.
pub(crate) struct Exact {
    pub(crate) is_negative: bool,
    pub(crate) digits: Vec<u8>,
    pub(crate) exponent: i64,
}

impl Exact {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let unsigned = text.strip_prefix('-').unwrap_or(text);
        let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let digits = whole.bytes().chain(fraction.bytes()).map(|digit| digit.wrapping_sub(b'0'));
        let mut digits: Vec<_> = digits.skip_while(|digit| *digit == 0).collect();
        if whole.is_empty() || digits.iter().any(|digit| *digit > 9) {
            return None;
        }
        let mut exponent = i64::from(exponent.parse::<i32>().ok()?) - i64::try_from(fraction.len()).ok()?;
        while digits.pop_if(|digit| *digit == 0).is_some() {
            exponent += 1;
        }
        let is_zero = digits.is_empty();
        Some(Self {
            is_negative: text.starts_with('-') && !is_zero,
            digits,
            exponent: if is_zero { 0 } else { exponent },
        })
    }

    fn mantissa(&self) -> Option<i128> {
        self.digits.iter().try_fold(0_i128, |sum, digit| sum.checked_mul(10)?.checked_add((*digit).into()))
    }

    pub(crate) fn integer(&self) -> Option<i128> {
        let size = self.mantissa()?.checked_mul(10_i128.checked_pow(self.exponent.try_into().ok()?)?)?;
        Some(if self.is_negative { -size } else { size })
    }

    /// In binary floating point, 19.99 would not be a multiple of 0.01. The factor's digits must fit in 64 bits.
    pub(super) fn is_multiple_of(&self, factor: &Self) -> bool {
        let (Ok(zeros), Some(divisor @ 1..)) =
            (usize::try_from(self.exponent - factor.exponent), factor.mantissa())
        else {
            return self.digits.is_empty();
        };
        // The divisor contains 2 and 5 fewer than 64 times, so further zeros change nothing.
        let digits = self.digits.iter().copied().chain(std::iter::repeat_n(0, zeros.min(64)));
        digits.fold(0, |rest, digit| (rest * 10 + i128::from(digit)) % divisor) == 0
    }
}

/// Whether a number has neither a decimal point nor an exponent.
pub(super) fn is_plain(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'-')
}

/// Rounds a number in the same way as those in a schema. It fails beyond the range of a double.
pub(super) fn rounded(text: &str) -> Option<Number> {
    let mut number = text.parse().ok()?;
    normalize(&mut number);
    Some(number)
}

/// Java prints 1.0 where JavaScript and Go print 1.
pub(super) fn normalize(number: &mut Number) {
    #[expect(clippy::cast_possible_truncation, reason = "a saturated value fails the next conversion")]
    let whole =
        number.as_f64().filter(|float| number.is_f64() && float.fract() == 0.0).map(|float| float as i128);
    if let Some(whole) = whole.and_then(Number::from_i128) {
        *number = whole;
    }
}

/// Compares the text of a number with a limit.
pub(super) fn compare(text: &str, limit: &Number) -> Option<Ordering> {
    let whole = text.parse::<i128>().ok().or_else(|| rounded(text)?.as_i128());
    if let (Some(whole), Some(limit)) = (whole, limit.as_i128()) {
        return Some(whole.cmp(&limit));
    }
    let float = rounded(text).map_or_else(|| text.parse().ok(), |number| number.as_f64())?;
    float.partial_cmp(&limit.as_f64()?)
}
