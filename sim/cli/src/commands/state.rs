//! `state SCENARIO --seed N --at T`: prints the state of the cluster at an instant. The run ends there and is
//! not judged.

use host::unit::parse_instant;
use kernel::error::Error;
use kernel::history::Trace;
use kernel::outcome::exit;
use kernel::run::Options;
use kernel::session::{Session, known};
use report::terminal::out;
use report::text::instant;

use crate::args::{ChangeArgs, Format, seed};

/// `state`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// A scenario's name, or a path that ends in .toml.
    pub scenario: String,
    /// The seed [default: that of --plan, else MADSIM_TEST_SEED, else 0].
    #[arg(long, value_parser = seed)]
    pub seed: Option<u64>,
    /// The instant, from the start of the run: `1.25s`, `'1.445 976'` as in stories, or `end`.
    #[arg(long, value_name = "TIME", value_parser = moment)]
    pub at: u64,
    /// Only this host: n1, c2; may be given several times.
    #[arg(long = "host", value_name = "HOST")]
    pub hosts: Vec<String>,
    #[command(flatten)]
    pub changes: ChangeArgs,
    /// For people or machines.
    #[arg(long, value_enum, default_value = "human")]
    pub format: Format,
}

/// Where to look, in nanoseconds; the greatest number is where the run ends by itself.
fn moment(text: &str) -> Result<u64, String> {
    if text.trim() == "end" { Ok(u64::MAX) } else { parse_instant(text) }
}

/// Runs a seed up to the instant and prints how things stand.
pub fn state(session: &Session, args: &Args) -> Result<i32, Error> {
    let scenario = session.scenario(&args.scenario, &args.changes.sets)?;
    let options = session.options(&scenario, args.seed, &args.changes, Trace::Off)?;
    let seed = options.seed;
    let options = Options { look_at: Some(args.at), ..options };
    let outcome = kernel::run::run(&scenario, session.registry, &options).map_err(Error::data)?;
    let Some(mut sight) = outcome.sight else {
        let text =
            format!("the run ends at {} s, before that instant", instant(outcome.virtual_ns));
        return Err(Error::usage(text));
    };
    for host in &args.hosts {
        known(host, sight.hosts.iter().map(|h| h.name.as_str()), "there is no host")?;
    }
    if !args.hosts.is_empty() {
        sight.hosts.retain(|h| args.hosts.contains(&h.name));
        sight.links.retain(|(from, to, _)| args.hosts.iter().any(|h| h == from || h == to));
    }
    out(&match args.format {
        Format::Json => report::state::json(&scenario.name, seed, &sight),
        Format::Human => report::state::text(&scenario.name, seed, &sight),
    });
    Ok(exit::OK)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_moment_is_an_instant_or_the_end() {
        assert_eq!((moment("1.967"), moment("end")), (Ok(1_967_000_000), Ok(u64::MAX)));
        assert!(moment("2").is_err());
    }
}
