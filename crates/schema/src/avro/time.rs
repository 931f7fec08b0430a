//! The logical types for dates and times, as ISO 8601 text.

use jiff::Timestamp;
use jiff::civil::{self, Date, DateTime};
use jiff::tz::Offset;

const DAY_NANOS: i128 = 86_400_000_000_000;
const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Time {
    form: Form,
    unit_nanos: i128,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Form {
    Date,
    TimeOfDay,
    Instant,
    Local,
}

impl Time {
    pub(super) fn named(kind: &str, logical: &str) -> Option<Self> {
        let (form, unit_nanos) = match (kind, logical) {
            ("int", "date") => (Form::Date, DAY_NANOS),
            ("int", "time-millis") => (Form::TimeOfDay, 1_000_000),
            ("long", "time-micros") => (Form::TimeOfDay, 1000),
            ("long", "timestamp-millis") => (Form::Instant, 1_000_000),
            ("long", "timestamp-micros") => (Form::Instant, 1000),
            ("long", "timestamp-nanos") => (Form::Instant, 1),
            ("long", "local-timestamp-millis") => (Form::Local, 1_000_000),
            ("long", "local-timestamp-micros") => (Form::Local, 1000),
            ("long", "local-timestamp-nanos") => (Form::Local, 1),
            _ => return None,
        };
        Some(Self { form, unit_nanos })
    }

    /// Fails for a value outside the calendar or the day.
    pub(super) fn print(self, units: i64) -> Option<String> {
        let nanos = i128::from(units) * self.unit_nanos;
        if !(Timestamp::MIN.as_nanosecond()..=Timestamp::MAX.as_nanosecond()).contains(&nanos) {
            return None;
        }
        let utc = Offset::UTC.to_datetime(Timestamp::from_nanosecond(nanos).ok()?);
        match self.form {
            Form::Date => Some(utc.date().to_string()),
            Form::TimeOfDay => (0..DAY_NANOS).contains(&nanos).then(|| utc.time().to_string()),
            Form::Instant => Some(format!("{utc}Z")),
            Form::Local => Some(utc.to_string()),
        }
    }

    /// Fails instead of rounding, or of dropping a part that the type cannot store.
    pub(super) fn parse(self, text: &str) -> Option<i128> {
        let has_offset = || text.split_once(':').is_some_and(|(_, rest)| rest.contains(['+', '-', '[']));
        let nanos = match self.form {
            Form::Instant => text.parse::<Timestamp>().ok()?.as_nanosecond(),
            _ if has_offset() => return None,
            Form::Date | Form::Local => text.parse::<DateTime>().ok()?.duration_since(EPOCH).as_nanos(),
            Form::TimeOfDay if text.parse::<Date>().is_ok() => return None,
            Form::TimeOfDay => text.parse::<civil::Time>().ok()?.duration_since(EPOCH.time()).as_nanos(),
        };
        (nanos % self.unit_nanos == 0).then(|| nanos / self.unit_nanos)
    }
}
