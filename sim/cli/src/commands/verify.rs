//! `verify SCENARIO`: runs each seed three times, and checks that the runs are identical.

use std::ops::Range;

use clap::Args;
use kernel::error::{Error, worst};
use kernel::outcome::exit;
use kernel::session::Session;
use report::terminal::out;

use crate::args::{ChangeArgs, Format, seed, seeds};

/// The arguments of `verify`.
#[derive(Debug, Args)]
pub struct Verify {
    /// A scenario name, or the path of a .toml file.
    pub scenario: String,
    /// The seed [default: from --plan, else MADSIM_TEST_SEED, else 0].
    #[arg(long, value_parser = seed)]
    pub seed: Option<u64>,
    /// Verify a range of seeds, from A up to but excluding B.
    #[arg(long, value_name = "A..B", value_parser = seeds, conflicts_with = "seed")]
    pub seeds: Option<Range<u64>>,
    #[command(flatten)]
    pub changes: ChangeArgs,
    /// The output format.
    #[arg(long, value_enum, default_value = "human")]
    pub format: Format,
}

/// Verifies every seed and prints a line for each.
pub fn verify(session: &Session, args: &Verify) -> Result<i32, Error> {
    let name_or_path = &args.scenario;
    let scenario = session.scenario(name_or_path, &args.changes.sets)?;
    let program = session.registry.program();
    let verify_seed = |seed| {
        let result = kernel::verify::verify(session, name_or_path, &scenario, seed, &args.changes)?;
        out(&match args.format {
            Format::Json => report::verify::json(&result),
            Format::Human => report::verify::text(&result, program, name_or_path, &args.changes),
        });
        Ok(result.exit_code())
    };
    let Some(seeds) = args.seeds.clone() else { return verify_seed(args.seed) };
    let mut code = exit::OK;
    for seed in seeds {
        code = worst([code, verify_seed(Some(seed))?]);
    }
    Ok(code)
}
