//! The timestamps that a topic of the source accepts. Pure.

const AFTER: &str = "message.timestamp.after.max.ms";
const BEFORE: &str = "message.timestamp.before.max.ms";
/// Before Kafka 4, it applies in each direction that has no limit of its own.
const DIFFERENCE: &str = "message.timestamp.difference.max.ms";
const NO_TIMESTAMP: i64 = -1;

/// Why the source would refuse a record with this timestamp at `now_ms`. `setting` reads its topic's configuration.
pub(super) fn refusal<'a>(
    setting: impl Fn(&str) -> Option<&'a str>,
    timestamp: i64,
    now_ms: i64,
) -> Option<String> {
    if !is_checked(timestamp) || setting("message.timestamp.type") == Some("LogAppendTime") {
        return None;
    }
    let limit = |key| Some((key, setting(key)?.parse::<i64>().ok().filter(|ms| *ms < i64::MAX)?));
    let (key, direction) = if timestamp > now_ms { (AFTER, "future") } else { (BEFORE, "past") };
    let (key, limit) = limit(key).or_else(|| limit(DIFFERENCE))?;
    let distance = timestamp.abs_diff(now_ms);
    (distance > limit.unsigned_abs()).then(|| {
        format!(
            "is dated {distance} ms in the {direction}, and the source accepts {limit}; raise {key} there"
        )
    })
}

/// Kafka accepts a record without a timestamp.
pub(super) fn is_checked(timestamp: i64) -> bool {
    timestamp != NO_TIMESTAMP
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_direction_has_its_own_limit_or_else_the_common_one() {
        let mixed = [(AFTER, "100"), (BEFORE, "9223372036854775807"), (DIFFERENCE, "10")];
        for (settings, timestamp, expected) in [
            (&mixed[..], 1_100, None),
            (&mixed, 1_101, Some(AFTER)),
            (&mixed, 990, None),
            (&mixed, 989, Some(DIFFERENCE)),
            (&mixed, NO_TIMESTAMP, None),
            (&[(BEFORE, "5")], i64::MIN, Some(BEFORE)),
            (&[(BEFORE, "5")], i64::MAX, None),
            (&[(BEFORE, "5"), ("message.timestamp.type", "LogAppendTime")], 0, None),
        ] {
            let setting = |key: &str| settings.iter().find(|(name, _)| *name == key).map(|(_, value)| *value);
            let why = refusal(setting, timestamp, 1_000);
            assert_eq!(why.as_deref().and_then(|why| why.rsplit(' ').nth(1)), expected, "{timestamp}");
        }
    }
}
