//! `incidents`: lists published outages by symptom, or shows one in detail.

use std::path::PathBuf;

use kernel::error::Error;
use kernel::history::Trace;
use kernel::session::Session;
use report::terminal::{Paint, out};
use reproduce::incidents::{self, Query};

use crate::args::{Format, seed};

/// The arguments of `incidents`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The name of an incident to show in detail, or keywords to search symptoms and systems for.
    pub words: Vec<String>,
    /// Run each incident with and without its fix, and list the measured values.
    #[arg(long)]
    pub run: bool,
    /// List the incidents that match your own metrics. FILE holds the output of
    /// `run --format json`, or lines such as `no_ack_max = "40s"`.
    #[arg(long, value_name = "FILE")]
    pub like: Option<PathBuf>,
    /// The seed for all runs.
    #[arg(long, value_parser = seed, default_value_t = 0)]
    pub seed: u64,
    /// The output format.
    #[arg(long, value_enum, default_value = "human")]
    pub format: Format,
}

/// Prints the incidents that match the arguments.
pub fn incidents(session: &Session, args: &Args) -> Result<i32, Error> {
    let query = Query {
        words: args.words.clone(),
        like: args.like.clone(),
        run: args.run,
        seed: args.seed,
        trace: if args.format == Format::Json { Trace::Off } else { Trace::Short },
    };
    let matches = incidents::find(session, &query)?;
    match args.format {
        Format::Json => {
            out(&incidents::json(&matches));
            // The JSON line already contains the error, so only its exit code is needed.
            matches.into_exit_code().or_else(|error| Ok(error.code))
        }
        Format::Human => {
            out(&incidents::text(session, &matches, Paint::stdout()));
            matches.into_exit_code()
        }
    }
}
