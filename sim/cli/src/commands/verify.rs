//! `verify SCENARIO`: runs each seed three times, and checks that the runs are identical.

use std::ops::Range;

use clap::Args;
use report::terminal::print_stdout;
use runner::error::{Error, worst_exit_code};
use runner::session::Session;
use seed::outcome::exit;

use crate::args::{OutputFormat, RunOverrideArgs, parse_seed, parse_seed_range};

/// The arguments of `verify`.
#[derive(Debug, Args)]
pub struct VerifyArgs {
    /// A scenario name, or the path of a .toml file.
    pub scenario: String,
    /// The seed [default: from --plan, else MADSIM_TEST_SEED, else 0].
    #[arg(long, value_parser = parse_seed)]
    pub seed: Option<u64>,
    /// Verify a range of seeds, from A up to but excluding B.
    #[arg(long, value_name = "A..B", value_parser = parse_seed_range, conflicts_with = "seed")]
    pub seeds: Option<Range<u64>>,
    #[command(flatten)]
    pub changes: RunOverrideArgs,
    /// The output format.
    #[arg(long, value_enum, default_value = "human")]
    pub format: OutputFormat,
}

/// Verifies every seed and prints a line for each.
pub(crate) fn cmd_verify(session: &Session, args: &VerifyArgs) -> Result<i32, Error> {
    let name_or_path = &args.scenario;
    let scenario = session.load_scenario(name_or_path, &args.changes.settings)?;
    let program = session.registry.launch_command();
    let verify_seed = |seed| {
        let result = explain::verify::verify_determinism(
            session,
            name_or_path,
            &scenario,
            seed,
            &args.changes,
        )?;
        print_stdout(&match args.format {
            OutputFormat::Json => report::verify::render_json(&result),
            OutputFormat::Human => {
                report::verify::render_text(&result, program, name_or_path, &args.changes)
            }
        });
        Ok(result.exit_code())
    };
    let Some(seeds) = args.seeds.clone() else { return verify_seed(args.seed) };
    let mut code = exit::OK;
    for seed in seeds {
        code = worst_exit_code([code, verify_seed(Some(seed))?]);
    }
    Ok(code)
}
