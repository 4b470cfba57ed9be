//! The date at which a run starts.

use host::Wall;
use host::settings::Setting;

const NANOS_PER_SECOND: u64 = 1_000_000_000;
const SECONDS_PER_DAY: u64 = 86_400;
/// From 1971, so that no clock fault reaches the epoch, until before nanoseconds overflow an `i64`.
const YEARS: std::ops::RangeInclusive<u64> = 1971..=2200;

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

    fn civil(self) -> (u64, u64, u64) {
        Wall(self.unix_seconds.saturating_mul(NANOS_PER_SECOND)).date()
    }

    fn of_text(text: &str) -> Option<StartDate> {
        if let Some(seconds) = text.strip_prefix('@') {
            return Some(StartDate { unix_seconds: seconds.parse().ok()? });
        }
        let (date, time) = text.split_once(['T', ' ']).unwrap_or((text, "00:00:00"));
        let [year, month, day] = three_numbers(date, '-')?;
        let [hour, minute, second] = three_numbers(time.strip_suffix('Z').unwrap_or(time), ':')?;
        if !YEARS.contains(&year) || day == 0 || hour > 23 || minute > 59 || second > 59 {
            return None;
        }
        let seconds = (hour * 60 + minute) * 60 + second;
        let start = StartDate {
            unix_seconds: days_since_epoch(year, month, day) * SECONDS_PER_DAY + seconds,
        };
        // February 30 would come back as a day in March.
        (start.civil() == (year, month, day)).then_some(start)
    }
}

fn three_numbers(text: &str, separator: char) -> Option<[u64; 3]> {
    let numbers = text.split(separator).map(|number| number.parse::<u16>().ok().map(u64::from));
    numbers.collect::<Option<Vec<_>>>()?.try_into().ok()
}

/// Source: Howard Hinnant, "chrono-Compatible Low-Level Date Algorithms", `days_from_civil`.
fn days_since_epoch(year: u64, month: u64, day: u64) -> u64 {
    // Years start in March, so that the leap day is their last.
    let year = year - u64::from(month <= 2);
    let day_of_year = (153 * ((month + 9) % 12) + 2) / 5 + day - 1;
    year * 365 + year / 4 - year / 100 + year / 400 + day_of_year - 719_468
}

impl Setting for StartDate {
    const KIND: &'static str = "date";

    fn parse(text: &str, _: &'static str) -> Result<StartDate, String> {
        StartDate::of_text(text.trim()).filter(|it| YEARS.contains(&it.civil().0)).ok_or_else(|| {
            format!(
                "`{text}` is not a date from {} to {}; write 2030-06-15, 2030-06-15T12:00:00Z in UTC, \
                 or @ and the seconds since 1970",
                YEARS.start(),
                YEARS.end()
            )
        })
    }

    fn show(&self) -> String {
        let (year, month, day) = self.civil();
        let date = format!("{year}-{month:02}-{day:02}");
        match self.unix_seconds % SECONDS_PER_DAY {
            0 => date,
            it => format!("{date}T{:02}:{:02}:{:02}Z", it / 3_600, it / 60 % 60, it % 60),
        }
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
