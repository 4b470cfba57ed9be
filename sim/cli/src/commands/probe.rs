//! `probe`: runs [`tune::probe`], and writes or prints the profile.

use std::path::PathBuf;
use std::time::Duration;

use host::unit::{Size, parse_size};
use kernel::error::Error;
use kernel::files::{writable, write_atomically};
use kernel::outcome::exit;
use kernel::session::Session;
use report::interrupt::Interrupt;
use report::terminal::{Paint, err, out};
use tune::probe::{Echo, Probe, ProbeConfig, remove_scratch_on};

use crate::args::Format;
use crate::args::machine::{MachineArgs, rate, time_within, value};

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
    let machine = args.machine.spec();
    if !measures && args.fio.is_none() && args.ping.is_none() && !machine.is_given() {
        return Err(Error::usage(
            "nothing to go by: name a folder or a --peer to measure, or give --fio, --ping, --rtt or --fsync",
        ));
    }
    if args.out.as_ref().is_some_and(|path| !host::text::is_toml(&path.to_string_lossy())) {
        return Err(Error::usage("--out: the name of a profile's file ends in .toml"));
    }
    args.out.as_deref().map_or(Ok(()), |path| writable(path, "toml"))?;
    let config = ProbeConfig {
        machine,
        fio: args.fio.clone(),
        ping: args.ping.clone(),
        dir: args.dir.clone(),
        peers: args.peers.clone(),
        time: args.time,
        bytes: args.bytes,
        value: args.value,
        rate: args.rate,
    };
    let mut probe = Probe::new(session, config)?;
    let interrupted = measures && measure(&mut probe, args)?;
    let profile = probe.profile();
    let mut file = args.out.as_deref();
    if let Some(kept) = file.take_if(|path| interrupted && path.exists()) {
        err(&format!("{} stays as it was; the profile is printed\n", kept.display()));
    }
    if let Some(path) = file {
        let replaced = if path.exists() { ", in place of what was there" } else { "" };
        write_atomically(path, &profile)?;
        err(&format!("profile written to {}{replaced}\n", path.display()));
    }
    let program = session.registry.program();
    match (args.format, file) {
        (Format::Json, _) => out(&probe.json()),
        (Format::Human, Some(_)) => out(&probe.layout(program, file).text(Paint::stdout())),
        (Format::Human, None) => {
            out(&profile);
            err(&format!("\n{}", probe.layout(program, file).text(Paint::Off)));
        }
    }
    Ok(if interrupted { exit::INTERRUPTED } else { exit::OK })
}

/// Measures, and returns whether a signal cut that short.
fn measure(probe: &mut Probe, args: &Args) -> Result<bool, Error> {
    let interrupt = Interrupt::listen()?;
    if let Some(dir) = &args.dir {
        remove_scratch_on(&interrupt, dir);
    }
    probe.measure(&|| interrupt.is_stopped())?;
    let interrupted = interrupt.came();
    if interrupted {
        err("interrupted; the profile has what was measured so far\n");
    }
    Ok(interrupted)
}
