//! The short way through the fixed fields of a record, for nearly all of them: no number has more than three bytes and nothing is wrong.
//! It names no error, which saves a quarter of the walk; whatever it does not take is left to [`Layout::fields`].
#![expect(clippy::inline_always, reason = "as calls, positions and results go through memory")]

use std::ops::Range;

use crate::{record::Layout, varint::unzigzag};

/// As [`Layout::fields`].
#[inline(always)]
pub(crate) fn fields(data: &[u8], mut at: usize) -> Option<(Layout, usize)> {
    let length = length(number(data, &mut at)?)?;
    let end = at + length;
    let record = data.get(..end)?;
    // The attributes.
    at += 1;
    let timestamp_delta = unzigzag(number(record, &mut at)?.into());
    let offset_delta = i32::try_from(unzigzag(number(record, &mut at)?.into())).ok()?;
    let key = nullable(record, &mut at)?;
    let value = nullable(record, &mut at)?;
    // The count of headers follows, so key and value lie within the record.
    (at < end).then_some((Layout { offset_delta, timestamp_delta, key, value, end }, at))
}

/// A varint of up to three bytes, still in its zigzag form.
#[inline(always)]
fn number(data: &[u8], at: &mut usize) -> Option<u32> {
    let mut value = 0;
    for shift in [0, 7, 14] {
        let byte = *data.get(*at)?;
        *at += 1;
        value |= u32::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(value);
        }
    }
    None
}

#[inline(always)]
fn length(zigzag: u32) -> Option<usize> {
    (zigzag & 1 == 0).then_some((zigzag >> 1) as usize)
}

#[inline(always)]
#[expect(clippy::option_option, reason = "not taken, null, or bytes")]
fn nullable(record: &[u8], at: &mut usize) -> Option<Option<Range<usize>>> {
    const NULL: u32 = 1;
    match number(record, at)? {
        NULL => Some(None),
        zigzag => {
            let start = *at;
            *at += length(zigzag)?;
            Some(Some(start..*at))
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, option, prelude::*, sample::Index};

    use super::*;
    use crate::{BatchBuilder, BatchOptions, HEADER_BYTES, Limits};

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(4096))]
        #[test]
        fn it_takes_usual_records_and_never_says_anything_else_than_the_long_way(
            key in option::of(vec(any::<u8>(), 0..4)),
            value in option::of(prop_oneof![0..4usize, 60..70usize, 8_190..8_200usize]),
            damage in vec((0..14usize, prop_oneof![0..8u8, any::<u8>()]), 0..3),
            cut in option::weighted(0.2, any::<Index>()),
        ) {
            let mut builder = BatchBuilder::new(Limits::default());
            builder.append(1, key.as_deref(), value.map(|n| vec![2; n]).as_deref(), &[]).unwrap();
            let mut record = builder.finish_with(&BatchOptions::default()).unwrap()[HEADER_BYTES..].to_vec();
            prop_assert_eq!(fields(&record, 0), Some(Layout::fields(&record, 0).unwrap()));
            for (at, byte) in damage {
                let at = at % record.len();
                record[at] = byte;
            }
            record.truncate(cut.map_or(usize::MAX, |cut| cut.index(record.len())));
            if let Some(short) = fields(&record, 0) {
                prop_assert_eq!(Ok(short), Layout::fields(&record, 0));
            }
        }
    }
}
