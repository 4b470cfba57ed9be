//! `incidents`: lists published outages by symptom, or prints the page of one.

use std::path::PathBuf;

use kernel::error::Error;
use kernel::history::Trace;
use kernel::session::Session;
use report::terminal::{Paint, out};
use reproduce::incidents::{self, Query};

use crate::args::{Format, seed};

/// `incidents`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// An incident, to read its page; or words of a symptom or a system, to list those that have them.
    pub words: Vec<String>,
    /// Run each illness and its cure, and list what was measured.
    #[arg(long)]
    pub run: bool,
    /// List those whose symptoms your measures bear out: a line of `run --format json`, or lines such as
    /// `no_ack_max = "40s"`.
    #[arg(long, value_name = "FILE")]
    pub like: Option<PathBuf>,
    /// The seed of all runs.
    #[arg(long, value_parser = seed, default_value_t = 0)]
    pub seed: u64,
    /// For people or machines.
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
            // The line already says why its incident could not be run.
            matches.into_exit_code().or_else(|error| Ok(error.code))
        }
        Format::Human => {
            out(&incidents::text(session, &matches, Paint::stdout()));
            matches.into_exit_code()
        }
    }
}
