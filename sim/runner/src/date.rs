//! The date that generated files record.

use std::time::{SystemTime, UNIX_EPOCH};

use host::Wall;
use util::{Invalid, invalid};

/// Returns the date of `SOURCE_DATE_EPOCH` if it is set, or else the current date, as `YYYY-MM-DD`.
pub fn today() -> Result<String, Invalid> {
    let seconds = match std::env::var("SOURCE_DATE_EPOCH") {
        Ok(text) => text.parse().map_err(|_| {
            invalid!("SOURCE_DATE_EPOCH: `{text}` is not a number of seconds since 1970")
        })?,
        Err(_) => SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |d| d.as_secs()),
    };
    let (year, month, day) = Wall(u64::saturating_mul(seconds, 1_000_000_000)).date();
    Ok(format!("{year:04}-{month:02}-{day:02}"))
}
