//! The times at which a CronJob runs. The syntax is that of Kubernetes, and the time zone is UTC.

use k8s_openapi::jiff::{SignedDuration, Timestamp, tz::Offset};

const MINUTE: i64 = 60;
const HOUR: i64 = 60 * MINUTE;
const DAY: i64 = 24 * HOUR;
/// Long enough to find the next 29 February.
const HORIZON: i64 = 9 * 366 * DAY;
const MONTHS: [&str; 12] =
    ["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"];
const WEEKDAYS: [&str; 7] = ["sun", "mon", "tue", "wed", "thu", "fri", "sat"];

/// A parsed schedule.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Schedule {
    /// `@every`, in seconds.
    Every(i64),
    Calendar {
        minutes: Field,
        hours: Field,
        days: Field,
        months: Field,
        weekdays: Field,
    },
}

/// One of the five fields.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Field {
    /// Bit N is set if the value N matches.
    values: u64,
    /// It has a `*` without a step.
    is_wildcard: bool,
}

impl Schedule {
    /// Returns `None` for an invalid schedule, which the API server refuses too.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        if let Some(interval) = text.strip_prefix("@every ") {
            let interval: SignedDuration = interval.trim().parse().ok()?;
            return Some(Self::Every(interval.as_secs().max(1)));
        }
        let text = match text {
            "@yearly" | "@annually" => "0 0 1 1 *",
            "@monthly" => "0 0 1 * *",
            "@weekly" => "0 0 * * 0",
            "@daily" | "@midnight" => "0 0 * * *",
            "@hourly" => "0 * * * *",
            fields => fields,
        };
        let fields: Vec<&str> = text.split_whitespace().collect();
        let [minutes, hours, days, months, weekdays] = fields[..] else { return None };
        Some(Self::Calendar {
            minutes: Field::parse(minutes, 0, 59, &[])?,
            hours: Field::parse(hours, 0, 23, &[])?,
            days: Field::parse(days, 1, 31, &[])?,
            months: Field::parse(months, 1, 12, &MONTHS)?,
            weekdays: Field::parse(weekdays, 0, 6, &WEEKDAYS)?,
        })
    }

    /// The first run after a time, or `None` if the schedule never matches. Times are seconds since 1970.
    pub(crate) fn next_after(self, after_s: i64) -> Option<i64> {
        let (minutes, hours, days, months, weekdays) = match self {
            Self::Every(interval) => return after_s.checked_add(interval),
            Self::Calendar { minutes, hours, days, months, weekdays } => {
                (minutes, hours, days, months, weekdays)
            }
        };
        let start_of_next = |unit: i64, time_s: i64| time_s - time_s.rem_euclid(unit) + unit;
        let mut time_s = start_of_next(MINUTE, after_s);
        while time_s - after_s < HORIZON {
            let time = Offset::UTC.to_datetime(Timestamp::from_second(time_s).ok()?);
            let is_day = days.has(time.day());
            let is_weekday = weekdays.has(time.weekday().to_sunday_zero_offset());
            // If both fields restrict the day, either one is enough.
            let runs_today = if days.is_wildcard || weekdays.is_wildcard {
                is_day && is_weekday
            } else {
                is_day || is_weekday
            };
            let unit = if !months.has(time.month()) || !runs_today {
                DAY
            } else if !hours.has(time.hour()) {
                HOUR
            } else if !minutes.has(time.minute()) {
                MINUTE
            } else {
                return Some(time_s);
            };
            time_s = start_of_next(unit, time_s);
        }
        None
    }
}

impl Field {
    /// `names` stand for the values from `min` on.
    fn parse(text: &str, min: usize, max: usize, names: &[&str]) -> Option<Self> {
        let value = |text: &str| -> Option<usize> {
            let named =
                names.iter().position(|name| name.eq_ignore_ascii_case(text)).map(|index| min + index);
            named.or_else(|| text.parse().ok()).filter(|value| (min..=max).contains(value))
        };
        let mut field = Self::default();
        for item in text.split(',') {
            let (range, step) = match item.split_once('/') {
                Some((range, step)) => (range, Some(step.parse::<usize>().ok().filter(|step| *step > 0)?)),
                None => (item, None),
            };
            let is_all = range == "*" || range == "?";
            let values = match range.split_once('-') {
                _ if is_all => min..=max,
                Some((first, last)) => value(first)?..=value(last)?,
                None if step.is_some() => value(range)?..=max,
                None => value(range)?..=value(range)?,
            };
            let step = step.unwrap_or(1);
            field.is_wildcard |= is_all && step == 1;
            for matching in values.step_by(step) {
                field.values |= 1 << matching;
            }
        }
        Some(field)
    }

    fn has(self, value: i8) -> bool {
        self.values & (1 << value) != 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_run_follows_the_rules_of_cron() {
        let thursday: Timestamp = "2026-01-01T10:15:00Z".parse().unwrap();
        for (schedule, expected) in [
            ("* * * * *", Some("2026-01-01T10:16:00Z")),
            ("*/15 * * * *", Some("2026-01-01T10:30:00Z")),
            ("5/20 8-9,11 * * *", Some("2026-01-01T11:05:00Z")),
            ("@daily", Some("2026-01-02T00:00:00Z")),
            ("@weekly", Some("2026-01-04T00:00:00Z")),
            ("0 2 ? * MON-wed", Some("2026-01-05T02:00:00Z")),
            ("0 2 3 * mon", Some("2026-01-03T02:00:00Z")),
            ("0 0 29 feb *", Some("2028-02-29T00:00:00Z")),
            ("@every 1h30m", Some("2026-01-01T11:45:00Z")),
            ("0 0 31 2 *", None),
        ] {
            let next = Schedule::parse(schedule).unwrap().next_after(thursday.as_second());
            let next = next.map(|seconds| Timestamp::from_second(seconds).unwrap().to_string());
            assert_eq!(next.as_deref(), expected, "{schedule}");
        }
        for invalid in ["", "* * * *", "60 * * * *", "*/0 * * * *", "* * * * 7", "@often", "@every day"] {
            assert!(Schedule::parse(invalid).is_none(), "{invalid}");
        }
    }
}
