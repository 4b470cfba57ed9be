//! The date at which a run starts.

use host::settings::Setting;
use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::Offset;
use util::{Invalid, invalid};

const NANOS_PER_SECOND: u64 = 1_000_000_000;
const UTC: Offset = Offset::UTC;
/// From 1971, so that no clock fault reaches the epoch, until before nanoseconds overflow an `i64`.
const YEARS: std::ops::RangeInclusive<i16> = 1971..=2200;

/// The true wall-clock time at virtual time 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StartDate {
    unix_seconds: u64,
}

impl StartDate {
    /// 2026-01-01T00:00:00Z. It is fixed, so that a seed replays on any day.
    pub const DEFAULT: StartDate = StartDate { unix_seconds: 1_767_225_600 };

    /// The date at this many seconds since 1970, which must be before the year 2201.
    pub const fn from_unix_seconds(unix_seconds: u64) -> StartDate {
        StartDate { unix_seconds }
    }

    /// The seconds since 1970.
    pub const fn unix_seconds(self) -> u64 {
        self.unix_seconds
    }

    pub(crate) fn unix_ns(self) -> u64 {
        self.unix_seconds * NANOS_PER_SECOND
    }

    fn of_text(text: &str) -> Option<StartDate> {
        let time = match text.strip_prefix('@') {
            Some(seconds) => Timestamp::from_second(seconds.parse().ok()?),
            None => {
                let (date, time) = text.split_once(['T', ' ']).unwrap_or((text, "00:00:00"));
                let time = time.strip_suffix('Z').unwrap_or(time);
                UTC.to_timestamp(DateTime::strptime("%F %T", format!("{date} {time}")).ok()?)
            }
        };
        let time = time.ok().filter(|time| YEARS.contains(&UTC.to_datetime(*time).year()))?;
        Some(StartDate { unix_seconds: time.as_second() as u64 })
    }
}

impl Setting for StartDate {
    const KIND: &'static str = "date";

    fn parse(text: &str, _: &'static str) -> Result<StartDate, Invalid> {
        StartDate::of_text(text.trim()).ok_or_else(|| {
            invalid!(
                "`{text}` is not a date from {} to {}; write 2030-06-15, 2030-06-15T12:00:00Z in UTC, \
                 or @ and the seconds since 1970",
                YEARS.start(),
                YEARS.end()
            )
        })
    }

    fn show(&self) -> String {
        let time = Timestamp::from_second(self.unix_seconds as i64).expect("it is before 2201");
        time.to_string().trim_end_matches("T00:00:00Z").to_string()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn dates_agree_with_those_of_gnu_date() {
        let seconds = |text| StartDate::parse(text, "").map(|it| it.unix_seconds).ok();
        assert_eq!(seconds("2026-01-01"), Some(StartDate::DEFAULT.unix_seconds));
        assert_eq!(seconds("2028-02-29T23:59:59Z"), Some(1_835_481_599));
        assert_eq!(seconds("2028-02-29 23:59:59"), Some(1_835_481_599));
        assert_eq!(seconds("@1835481599"), Some(1_835_481_599));
        for invalid in
            ["2027-02-29", "2027-13-01", "2027-01-01T01:00:00+01:00", "today", "@1", "0-1-1"]
        {
            assert_eq!(seconds(invalid), None, "{invalid}");
        }
    }

    proptest! {
        #[test]
        fn what_is_shown_parses_again(unix_seconds in 40_000_000..7_000_000_000u64) {
            let date = StartDate { unix_seconds };
            prop_assert_eq!(StartDate::parse(&date.show(), ""), Ok(date));
        }

        #[test]
        fn no_text_panics(text in "@?[0-9]{0,21}(-[0-9]{0,5}){0,3}([T ][0-9:]{0,9}Z?)?") {
            _ = StartDate::parse(&text, "");
        }
    }
}
