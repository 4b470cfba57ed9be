//! `diff A B`: shows where two runs diverge. Each is `SCENARIO@SEED`, followed by its own `--set`, `--plant`
//! and so on, or a trace file that `run --keep-trace` wrote.

use std::path::Path;

use clap::Parser;
use host::text::quoted;
use kernel::diff::Side;
use kernel::error::Error;
use kernel::history::Trace;
use kernel::session::Session;
use kernel::trace_file;
use report::terminal::out;

use crate::args::{ChangeArgs, Format, seed};

/// The arguments of `diff`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
A and B are each SCENARIO@SEED or a trace file from `run --keep-trace`. --set, --plan, --plant,
--mute, --interleaving and --branch apply to the run that they follow. Exits with 0 if the runs are
identical, and with 4 if they diverge.

  cargo wavetank diff swarm@7 swarm@7 --interleaving 1")]
pub struct Args {
    /// The two runs, each followed by its own options: A [OPTIONS] B [OPTIONS].
    #[arg(required = true, num_args = 2.., trailing_var_arg = true, allow_hyphen_values = true)]
    pub words: Vec<String>,
}

/// The arguments of one of the two runs.
#[derive(Debug, Parser)]
#[command(no_binary_name = true)]
struct RunArgs {
    what: String,
    #[command(flatten)]
    changes: ChangeArgs,
    #[arg(long, value_enum, default_value = "human")]
    format: Format,
}

/// Compares two runs and prints where they diverge.
pub fn diff(session: &Session, args: &Args) -> Result<i32, Error> {
    let [a, b] = split(&args.words)?;
    let result = kernel::diff::diff(session, side(session, &a)?, side(session, &b)?)?;
    let label = |run_args: &RunArgs| {
        format!("{}{}", quoted(&run_args.what), run_args.changes.shell_arguments())
    };
    let is_json = a.format == Format::Json || b.format == Format::Json;
    let render = if is_json { report::diff::json } else { report::diff::text };
    out(&render([&label(&a), &label(&b)], &result));
    Ok(result.exit_code())
}

/// Splits the arguments into those of run A and those of run B. An option belongs to the run before
/// it.
fn split(words: &[String]) -> Result<[RunArgs; 2], Error> {
    let mut sides: Vec<Vec<&String>> = Vec::new();
    let mut rest = words.iter();
    let mut in_set = false;
    while let Some(word) = rest.next() {
        if !word.starts_with("--") {
            match sides.last_mut() {
                // `--set` takes several values.
                Some(side) if in_set && word.contains('=') && !word.contains('@') => {
                    side.push(word)
                }
                _ => {
                    in_set = false;
                    sides.push(vec![word]);
                }
            }
            continue;
        }
        in_set = word == "--set";
        let Some(side) = sides.last_mut() else {
            return Err(Error::usage(format!("`{word}` must follow the run that it applies to")));
        };
        side.push(word);
        if !word.contains('=') {
            side.extend(rest.next());
        }
    }
    let count = sides.len();
    let sides: [Vec<&String>; 2] = sides.try_into().map_err(|_| {
        Error::usage(format!(
            "diff needs exactly two runs, but got {count}; usage: diff A [OPTIONS] B [OPTIONS]"
        ))
    })?;
    let [a, b] = sides.map(|words| {
        RunArgs::try_parse_from(words).map_err(|e| {
            Error::usage(e.to_string().trim_end().trim_start_matches("error: ").to_string())
        })
    });
    Ok([a?, b?])
}

fn side(session: &Session, run_args: &RunArgs) -> Result<Side, Error> {
    let Some((name, number)) = run_args.what.rsplit_once('@') else {
        let path = Path::new(&run_args.what);
        if !path.exists() {
            let text = format!("`{}` is neither SCENARIO@SEED nor a trace file", run_args.what);
            return Err(Error::usage(text));
        }
        return Ok(Side::Recorded(trace_file::read(path)?));
    };
    let seed = seed(number).map_err(Error::usage)?;
    let scenario = session.scenario(name, &run_args.changes.sets)?;
    let options = session.options(&scenario, Some(seed), &run_args.changes, Trace::Off)?;
    Ok(Side::Seed(scenario, Box::new(options)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(text: &str) -> Vec<String> {
        text.split(' ').map(str::to_string).collect()
    }

    #[test]
    fn options_apply_to_the_preceding_run() {
        let [a, b] = split(&words("swarm@7 --plant x --set k=v swarm@8 --interleaving=2")).unwrap();
        assert_eq!(
            (a.changes.plants.clone(), a.changes.sets.len(), a.changes.interleaving),
            (words("x"), 1, 0)
        );
        assert_eq!((b.what.as_str(), b.changes.interleaving), ("swarm@8", 2));
        let [a, b] = split(&words("a@1 --set k=v l=w b@1 --set k=v")).unwrap();
        assert_eq!((a.changes.sets.len(), b.changes.sets.len()), (2, 1));
        assert!(split(&words("--interleaving 1 a@1 b@2")).is_err());
        assert!(split(&words("a@1")).unwrap_err().text.contains("two runs"));
        assert!(
            split(&words("a@1 b@2 --interleavin 1")).unwrap_err().text.contains("--interleaving")
        );
    }
}
