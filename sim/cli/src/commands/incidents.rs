//! `incidents`: lists published outages by symptom, or shows one in detail.

use std::path::PathBuf;

use report::terminal::{ColourMode, print_stdout};
use reproduce::incidents::{self, IncidentQuery};
use runner::error::Error;
use runner::session::Session;
use seed::history::Trace;

use crate::args::{OutputFormat, parse_seed};

/// The arguments of `incidents`.
#[derive(Debug, clap::Args)]
pub struct IncidentsArgs {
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
    #[arg(long, value_parser = parse_seed, default_value_t = 0)]
    pub seed: u64,
    /// The output format.
    #[arg(long, value_enum, default_value = "human")]
    pub format: OutputFormat,
}

/// Prints the incidents that match the arguments.
pub(crate) fn cmd_incidents(session: &Session, args: &IncidentsArgs) -> Result<i32, Error> {
    let query = IncidentQuery {
        keywords: args.words.clone(),
        user_metrics_file: args.like.clone(),
        run_matches: args.run,
        seed: args.seed,
        trace_level: if args.format == OutputFormat::Json { Trace::Off } else { Trace::Short },
    };
    let matches = incidents::find_incidents(session, &query)?;
    match args.format {
        OutputFormat::Json => {
            print_stdout(&incidents::render_json(&matches));
            // The JSON line already contains the error, so only its exit code is needed.
            matches.into_exit_code().or_else(|error| Ok(error.exit_code))
        }
        OutputFormat::Human => {
            print_stdout(&incidents::render_incidents(session, &matches, ColourMode::for_stdout()));
            matches.into_exit_code()
        }
    }
}
