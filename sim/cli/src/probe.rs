//! `probe`: a profile of one's own machines. It begins as a copy of another one; what is measured (`disk`,
//! `link`, timers), read from the output of `fio` and `ping` (`foreign`) or typed takes the place of that
//! one's constants, each with its origin. Measuring goes through the host interface, so a sync, a frame and a
//! timer cost what they cost a node, the hand-over between its threads included.
//!
//! With `--format json` one object: `{measured: {name: {samples, p50, p99, p999, max, p99_ci}}, constants:
//! {name: {value, origin}}, stands_out, profile}`, times in ms.
//!
//! Left out: memory, the drift of clocks, and what node code costs, which is `calibrate`'s.

mod disk;
mod foreign;
mod link;
mod page;
pub mod samples;
pub mod survey;

use std::path::PathBuf;
use std::time::Duration;

use host::unit::{Size, parse_size};
use kernel::outcome::exit;

use crate::args::Format;
use crate::machine::constants::Constants;
use crate::machine::load::{rate, time_within, value};
use crate::machine::{MachineArgs, about};
use kernel::error::Error;
use kernel::files::{writable, write_atomically};
use kernel::session::Session;
use report::interrupt::Interrupt;
use report::terminal::{Paint, err, out};

pub use disk::Scratch;
pub use link::{Echo, free_addresses};
use survey::{Plan, Survey};

/// `probe`.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "What is neither measured nor given is taken from --profile [default: ssd_lan]."
)]
pub struct Args {
    /// A folder on the disk that the log will be on; nothing stays in it.
    #[arg(conflicts_with_all = ["fsync", "fio"])]
    pub dir: Option<PathBuf>,
    /// Machines on which `probe --listen` runs; the profile gets the slowest link.
    #[arg(long = "peer", value_name = "HOST[:PORT]", num_args = 1..=64, conflicts_with_all = ["rtt", "ping"])]
    pub peers: Vec<String>,
    /// Answer other machines' probes for an hour after the last one [default: 0.0.0.0:7411].
    #[arg(long, value_name = "HOST[:PORT]", num_args = 0..=1, exclusive = true)]
    #[arg(default_missing_value = "0.0.0.0")]
    pub listen: Option<String>,
    /// How long to measure, 1s to 1h: a tail needs minutes.
    #[arg(long, value_name = "TIME", default_value = "2min", value_parser = time_within::<1_000, 3_600_000>)]
    pub time: Duration,
    /// The most that is written to DIR, and sent to each peer.
    #[arg(long, value_name = "SIZE", default_value = "512MB", value_parser = parse_size)]
    pub bytes: Size,
    /// What is appended before each sync.
    #[arg(long, value_name = "SIZE", default_value = "1KB", value_parser = value)]
    pub value: Size,
    /// Syncs a second, as far as the disk and --bytes allow.
    #[arg(long, value_name = "N/s", default_value = "200/s", value_parser = rate)]
    pub rate: u64,
    /// What `fio --rw=write --fdatasync=1 --output-format=json` printed, in place of DIR.
    #[arg(long, value_name = "FILE", conflicts_with = "fsync")]
    pub fio: Option<PathBuf>,
    /// What `ping` printed, in place of --peer.
    #[arg(long, value_name = "FILE", conflicts_with = "rtt")]
    pub ping: Option<PathBuf>,
    #[command(flatten)]
    pub machine: MachineArgs,
    /// Write the profile to a file, for `--profile` [default: print it, and the rest to stderr].
    #[arg(long, value_name = "FILE.toml")]
    pub out: Option<PathBuf>,
    /// For people or machines.
    #[arg(long, value_enum, default_value = "human")]
    pub format: Format,
}

/// Measures, and writes a profile.
pub fn probe(session: &Session, args: &Args) -> Result<i32, Error> {
    if let Some(address) = &args.listen {
        let echo = Echo::at(address)?;
        err(&format!("answering probes at {}; Ctrl-C ends it\n", echo.address));
        echo.until_idle(Duration::from_secs(3_600));
        return Ok(exit::OK);
    }
    let measures = args.dir.is_some() || !args.peers.is_empty();
    if !measures && args.fio.is_none() && args.ping.is_none() && !args.machine.is_given() {
        return Err(Error::usage(
            "nothing to go by: name a folder or a --peer to measure, or give --fio, --ping, --rtt or --fsync",
        ));
    }
    if args.out.as_ref().is_some_and(|path| !host::text::is_toml(&path.to_string_lossy())) {
        return Err(Error::usage("--out: the name of a profile's file ends in .toml"));
    }
    args.out.as_deref().map_or(Ok(()), |path| writable(path, "toml"))?;
    let base = Constants::load(session, args.machine.name())?;
    let mut constants = args.machine.constants(session)?;
    let mut notes = Vec::from_iter(args.machine.guessed());
    if let Some(path) = &args.fio {
        notes.push(foreign::take_fio(path, &mut constants)?);
    }
    if let Some(path) = &args.ping {
        notes.push(foreign::take_ping(path, &mut constants)?);
    }
    let (survey, interrupted) =
        if measures { measure(args, &mut constants)? } else { (Survey::default(), false) };
    let profile = constants.text(&format!("A machine with {}.", about(&constants.hardware)));
    let mut file = args.out.as_deref();
    if let Some(kept) = file.take_if(|path| interrupted && path.exists()) {
        err(&format!("{} stays as it was; the profile is printed\n", kept.display()));
    }
    if let Some(path) = file {
        let replaced = if path.exists() { ", in place of what was there" } else { "" };
        write_atomically(path, &profile)?;
        err(&format!("profile written to {}{replaced}\n", path.display()));
    }
    let page =
        page::Page { args, file, survey: &survey, constants: &constants, base: &base, notes };
    let program = session.registry.program();
    match (args.format, file) {
        (Format::Json, _) => out(&format!("{}\n", page.json(&profile))),
        (Format::Human, Some(_)) => out(&page.layout(program).text(Paint::stdout())),
        (Format::Human, None) => {
            out(&profile);
            err(&format!("\n{}", page.layout(program).text(Paint::Off)));
        }
    }
    Ok(if interrupted { exit::INTERRUPTED } else { exit::OK })
}

/// Puts what it measures into a profile; also says whether a signal has cut that short.
fn measure(args: &Args, constants: &mut Constants) -> Result<(Survey, bool), Error> {
    let mut survey = Survey::default();
    let interrupt = Interrupt::listen()?;
    let Args { time, bytes, value, rate, .. } = *args;
    let within = |dir| Scratch::within(dir, (bytes, "--bytes"), &interrupt);
    let scratch = args.dir.as_deref().map(within).transpose()?;
    let plan =
        Plan { scratch: scratch.as_ref(), writers: 1, peers: &args.peers, bytes, value, rate };
    // An eighth of the time is for bandwidths.
    survey.latencies(&plan, time * 7 / 8, interrupt.stop())?;
    survey.bandwidths(&plan, time / 8, interrupt.stop())?;
    survey.enter(&plan, constants)?;
    drop(scratch);
    let interrupted = interrupt.came();
    if interrupted {
        err("interrupted; the profile has what was measured so far\n");
    }
    Ok((survey, interrupted))
}
