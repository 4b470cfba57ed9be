//! `diff A B`: shows where two runs diverge. Each is `SCENARIO@SEED`, followed by its own `--set`,
//! `--plant` and so on, or a trace file that `run --keep-trace` wrote.

use std::path::Path;

use clap::{CommandFactory, Parser};
use explain::diff::DiffSide;
use explain::trace_file;
use report::terminal::print_stdout;
use runner::error::Error;
use runner::session::Session;
use seed::history::Trace;
use util::shell::shell_quote;

use crate::args::{OutputFormat, RunOverrideArgs, parse_seed};

/// The arguments of `diff`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
A and B are each SCENARIO@SEED or a trace file from `run --keep-trace`. --set, --plan, --plant,
--mute, --interleaving and --branch apply to the run that they follow. Exits with 0 if the runs are
identical, and with 4 if they diverge.

  wavetank diff swarm@7 swarm@7 --interleaving 1")]
pub struct DiffArgs {
    /// The two runs, each followed by its own options: A [OPTIONS] B [OPTIONS].
    #[arg(required = true, num_args = 2.., trailing_var_arg = true, allow_hyphen_values = true)]
    pub words: Vec<String>,
}

/// The arguments of one of the two runs.
#[derive(Debug, Parser)]
#[command(name = "diff", no_binary_name = true)]
struct DiffSideArgs {
    what: String,
    #[command(flatten)]
    changes: RunOverrideArgs,
    #[arg(long, value_enum, default_value = "human")]
    format: OutputFormat,
}

/// Compares two runs and prints where they diverge.
pub(crate) fn cmd_diff(session: &Session, args: &DiffArgs) -> Result<i32, Error> {
    let [a, b] = parse_both_sides(&args.words)?;
    let result = explain::diff::diff_runs(
        session,
        load_diff_side(session, &a)?,
        load_diff_side(session, &b)?,
    )?;
    let label = |run_args: &DiffSideArgs| {
        format!("{}{}", shell_quote(&run_args.what), run_args.changes.to_shell_arguments())
    };
    let is_json = a.format == OutputFormat::Json || b.format == OutputFormat::Json;
    let render = if is_json { report::diff::render_json } else { report::diff::render_text };
    print_stdout(&render([&label(&a), &label(&b)], &result));
    Ok(result.exit_code())
}

/// Splits the arguments into those of run A and those of run B. An option belongs to the run before
/// it.
fn parse_both_sides(words: &[String]) -> Result<[DiffSideArgs; 2], Error> {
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
        let has_separate_value = !word.contains('=')
            && match takes_value(word) {
                Some(takes_value) => takes_value,
                // Keep the next run out of an unknown option, so that the error names the option.
                None => rest.as_slice().first().is_some_and(|next| !next.contains('@')),
            };
        if has_separate_value {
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
        DiffSideArgs::try_parse_from(words).map_err(|e| {
            Error::usage(e.to_string().trim_end().trim_start_matches("error: ").to_string())
        })
    });
    Ok([a?, b?])
}

/// Whether `option` takes a value, or `None` if it is unknown.
fn takes_value(option: &str) -> Option<bool> {
    let command = DiffSideArgs::command();
    let arg = command.get_arguments().find(|arg| arg.get_long() == option.strip_prefix("--"))?;
    Some(arg.get_action().takes_values())
}

fn load_diff_side(session: &Session, run_args: &DiffSideArgs) -> Result<DiffSide, Error> {
    let Some((name, number)) = run_args.what.rsplit_once('@') else {
        let path = Path::new(&run_args.what);
        if !path.exists() {
            let text = format!("`{}` is neither SCENARIO@SEED nor a trace file", run_args.what);
            return Err(Error::usage(text));
        }
        return Ok(DiffSide::Recorded(trace_file::read_trace_file(path)?));
    };
    let seed = parse_seed(number).map_err(Error::usage)?;
    let scenario = session.load_scenario(name, &run_args.changes.settings)?;
    let options = session.run_options(&scenario, Some(seed), &run_args.changes, Trace::Off)?;
    Ok(DiffSide::Seed(scenario, Box::new(options)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn split_on_spaces(text: &str) -> Vec<String> {
        text.split(' ').map(str::to_string).collect()
    }

    #[test]
    fn options_apply_to_the_preceding_run() {
        let [a, b] = parse_both_sides(&split_on_spaces(
            "swarm@7 --plant x --set k=v swarm@8 --interleaving=2",
        ))
        .unwrap();
        assert_eq!(
            (a.changes.injected_bugs.clone(), a.changes.settings.len(), a.changes.interleaving),
            (split_on_spaces("x"), 1, 0)
        );
        assert_eq!((b.what.as_str(), b.changes.interleaving), ("swarm@8", 2));
        let [a, b] = parse_both_sides(&split_on_spaces("a@1 --set k=v l=w b@1 --set k=v")).unwrap();
        assert_eq!((a.changes.settings.len(), b.changes.settings.len()), (2, 1));
        let unknown = parse_both_sides(&split_on_spaces("a@1 --json b@1")).unwrap_err().message;
        assert!(unknown.contains("--json"), "{unknown}");
        let [a, b] = parse_both_sides(&split_on_spaces("a@1 --allow-stale-reads b@1")).unwrap();
        assert_eq!(
            (a.changes.settings[0].0.as_str(), b.changes.settings.len()),
            ("check.allow_stale_reads", 0)
        );
        assert!(parse_both_sides(&split_on_spaces("--interleaving 1 a@1 b@2")).is_err());
        assert!(
            parse_both_sides(&split_on_spaces("a@1")).unwrap_err().message.contains("two runs")
        );
        assert!(
            parse_both_sides(&split_on_spaces("a@1 b@2 --interleavin 1"))
                .unwrap_err()
                .message
                .contains("--interleaving")
        );
    }
}
