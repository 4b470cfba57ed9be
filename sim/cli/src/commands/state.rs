//! `state SCENARIO --seed N --at T`: prints the state of the cluster at a point in virtual time.
//! The run stops there and gets no verdict.

use std::path::PathBuf;

use host::unit::parse_instant;
use report::terminal::{print_stderr, print_stdout};
use report::text::format_virtual_time;
use runner::error::Error;
use runner::session::{Session, require_known_name};
use seed::history::Trace;
use seed::outcome::exit;
use seed::run::{Hooks, Options, run_seed};
use storm::crash::export::{self, ClusterFiles};
use util::Invalid;

use crate::args::{OutputFormat, RunOverrideArgs, parse_seed};

/// The arguments of `state`.
#[derive(Debug, clap::Args)]
pub struct StateArgs {
    /// A scenario name, or the path of a .toml file.
    pub scenario: String,
    /// The seed [default: from --plan, else MADSIM_TEST_SEED, else 0].
    #[arg(long, value_parser = parse_seed)]
    pub seed: Option<u64>,
    /// The time since the start of the run: `1.25s`, `'1.445 976'` as printed in timelines, or
    /// `end`.
    #[arg(long, value_name = "TIME", value_parser = parse_at_flag)]
    pub at: u64,
    /// Show only this host, such as n1 or c2 (repeatable).
    #[arg(long = "host", value_name = "HOST")]
    pub hosts: Vec<String>,
    /// Write each host's files, as programs see them, to DIR/n1, DIR/n2 and so on.
    #[arg(long, value_name = "DIR")]
    pub export: Option<PathBuf>,
    /// Export only what would survive any power loss.
    #[arg(long, requires = "export")]
    pub durable: bool,
    #[command(flatten)]
    pub changes: RunOverrideArgs,
    /// The output format.
    #[arg(long, value_enum, default_value = "human")]
    pub format: OutputFormat,
}

/// Parses `--at` into nanoseconds. `end` becomes `u64::MAX`.
fn parse_at_flag(text: &str) -> Result<u64, Invalid> {
    if text.trim() == "end" { Ok(u64::MAX) } else { Ok(parse_instant(text)?) }
}

/// Runs a seed up to the given time and prints the state of the cluster.
pub(crate) fn cmd_state(session: &Session, args: &StateArgs) -> Result<i32, Error> {
    let scenario = session.load_scenario(&args.scenario, &args.changes.settings)?;
    let options = session.run_options(&scenario, args.seed, &args.changes, Trace::Off)?;
    let seed = options.seed;
    let options = Options { look_at: Some(args.at), ..options };
    let (outcome, files) = match &args.export {
        Some(directory) => {
            export::check_unused(directory)?;
            let (outcome, files) = ClusterFiles::run(session, &scenario, &options)?;
            (outcome, Some((files, directory)))
        }
        None => (run_seed(&scenario, session.registry, &options, Hooks::default())?, None),
    };
    let Some(mut snapshot) = outcome.sight else {
        let text = format!(
            "the run ends at {} s, before the time given with --at",
            format_virtual_time(outcome.virtual_ns)
        );
        return Err(Error::usage(text));
    };
    for host in &args.hosts {
        require_known_name(host, snapshot.hosts.iter().map(|h| h.name.as_str()), "unknown host")?;
    }
    if !args.hosts.is_empty() {
        snapshot.hosts.retain(|h| args.hosts.contains(&h.name));
        snapshot.links.retain(|(from, to, _)| args.hosts.iter().any(|h| h == from || h == to));
    }
    print_stdout(&match args.format {
        OutputFormat::Json => crate::render::state::render_json(&scenario.name, seed, &snapshot),
        OutputFormat::Human => crate::render::state::render_text(&scenario.name, seed, &snapshot),
    });
    if let Some((files, directory)) = files {
        let mut exported = Vec::new();
        for host in snapshot.hosts.iter().map(|host| host.name.as_str()) {
            exported.extend(files.export(host, args.durable, directory)?.then_some(host));
        }
        if exported.is_empty() {
            print_stderr("nothing was exported: no host has files\n");
        } else {
            print_stderr(&format!(
                "files of {} saved to {}\n",
                exported.join(", "),
                directory.display()
            ));
        }
    }
    Ok(exit::OK)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn at_accepts_a_time_or_end() {
        assert_eq!(
            (parse_at_flag("1.967"), parse_at_flag("end")),
            (Ok(1_967_000_000), Ok(u64::MAX))
        );
        assert!(parse_at_flag("2").is_err());
    }
}
