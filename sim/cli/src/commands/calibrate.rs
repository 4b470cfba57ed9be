//! `calibrate`: measures and prints the CPU cost of node operations on this machine.
//!
//! It writes a file only with `--out`, so simulation results depend on the committed costs and not
//! on the machine.

use std::path::PathBuf;

use report::terminal::{print_stderr, print_stdout};
use reproduce::calibration;
use runner::date::today;
use runner::error::Error;
use runner::files::write_atomically;
use runner::session::Session;
use seed::outcome::exit;
use util::{Invalid, invalid};

use crate::args::OutputFormat;

/// The arguments of `calibrate`.
#[derive(Debug, clap::Args)]
pub struct CalibrateArgs {
    /// Also write the costs to a file that profiles can include; its name must match
    /// measured_*.toml.
    #[arg(long, value_name = "FILE")]
    pub out: Option<PathBuf>,
    /// How many times to measure each operation.
    #[arg(long, value_name = "N", default_value_t = 101)]
    #[arg(value_parser = clap::value_parser!(u64).range(3..=10_001))]
    pub rounds: u64,
    /// The date to record, as YYYY-MM-DD [default: from SOURCE_DATE_EPOCH, or today].
    #[arg(long, value_name = "DATE", value_parser = parse_date)]
    pub date: Option<String>,
    /// The output format.
    #[arg(long, value_enum, default_value = "human")]
    pub format: OutputFormat,
}

/// Measures and prints the costs.
pub(crate) fn cmd_calibrate(session: &Session, args: &CalibrateArgs) -> Result<i32, Error> {
    if cfg!(debug_assertions) {
        let text = "`calibrate` needs a release build, such as `cargo run --release -- calibrate`; \
                    this build would measure unoptimised code";
        return Err(Error::usage(text));
    }
    if let Some(path) = &args.out {
        calibration::check_output_file_name(path)?;
    }
    let date = args.date.clone().map_or_else(today, Ok).map_err(Error::usage)?;
    let costs = calibration::run_calibration(session.registry, args.rounds, date)?;
    print_stdout(&match args.format {
        OutputFormat::Json => runner::json::to_json_line(&costs),
        OutputFormat::Human => calibration::render_calibration(&costs),
    });
    if let Some(path) = &args.out {
        write_atomically(path, &calibration::render_profile_toml(&costs))?;
        print_stderr(&format!("costs written to {}\n", path.display()));
    }
    Ok(exit::OK)
}

/// Parses a date as YYYY-MM-DD.
fn parse_date(text: &str) -> Result<String, Invalid> {
    let shape =
        |(i, c): (usize, char)| if i == 4 || i == 7 { c == '-' } else { c.is_ascii_digit() };
    let part = |range| text.get(range).and_then(|t: &str| t.parse::<u32>().ok()).unwrap_or(0);
    let fits = text.len() == 10 && text.chars().enumerate().all(shape);
    if !fits || !(1..=12).contains(&part(5..7)) || !(1..=31).contains(&part(8..10)) {
        return Err(invalid!(
            "`{text}` is not a valid date; expected YYYY-MM-DD, such as 2026-01-31"
        ));
    }
    Ok(text.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn malformed_dates_are_rejected() {
        assert_eq!(parse_date("2026-11-20").as_deref(), Ok("2026-11-20"));
        for wrong in
            ["2026-13-01", "2026-1-1", "20261120", "2026-11-00", "2026-11-200", "ä026-11-2"]
        {
            assert!(parse_date(wrong).is_err(), "{wrong}");
        }
    }
}
