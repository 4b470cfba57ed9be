//! `probe`: runs [`tune::probe`], and writes or prints the profile.

use std::path::PathBuf;
use std::time::Duration;

use host::unit::{Size, parse_size};
use interrupt::InterruptHandler;
use report::terminal::{ColourMode, defer_error, print_stderr, print_stdout};
use runner::error::Error;
use runner::files::{check_writable, write_atomically};
use runner::session::Session;
use seed::outcome::exit;
use tune::probe::{EchoServer, ProbeConfig, ProbeResult, remove_scratch_on_signal};

use crate::args::OutputFormat;
use crate::args::machine::{
    HardwareArgs, parse_bounded_duration, parse_rate_arg, parse_value_size,
};

/// The arguments of `probe`.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Values that are neither measured nor given come from --profile [default: ssd_lan]."
)]
pub struct ProbeArgs {
    /// A directory on the disk to measure (the one that will hold the log); no files are left
    /// behind.
    #[arg(conflicts_with_all = ["fsync", "fio"])]
    pub dir: Option<PathBuf>,
    /// Measure the links to these hosts, which must be running `probe --listen`; the profile uses
    /// the slowest link.
    #[arg(long = "peer", value_name = "HOST[:PORT]", num_args = 1..=64, conflicts_with_all = ["rtt", "ping"])]
    pub peers: Vec<String>,
    /// Respond to probes from other hosts, and exit after an hour without one [default:
    /// 0.0.0.0:7411].
    #[arg(long, value_name = "HOST[:PORT]", num_args = 0..=1, exclusive = true)]
    #[arg(default_missing_value = "0.0.0.0")]
    pub listen: Option<String>,
    /// How long to measure, 1s to 1h; tail latencies need several minutes.
    #[arg(long, value_name = "TIME", default_value = "2min", value_parser = parse_bounded_duration::<1_000, 3_600_000>)]
    pub time: Duration,
    /// The maximum amount of data to write to DIR, and to send to each peer.
    #[arg(long, value_name = "SIZE", default_value = "512MB", value_parser = parse_size)]
    pub bytes: Size,
    /// How much data to append before each fsync.
    #[arg(long, value_name = "SIZE", default_value = "1KB", value_parser = parse_value_size)]
    pub value: Size,
    /// The target fsync rate, as far as the disk and --bytes allow.
    #[arg(long, value_name = "N/s", default_value = "200/s", value_parser = parse_rate_arg)]
    pub rate: u64,
    /// Read the output of `fio --rw=write --fdatasync=1 --output-format=json` instead of measuring
    /// DIR.
    #[arg(long, value_name = "FILE", conflicts_with = "fsync")]
    pub fio: Option<PathBuf>,
    /// Read the output of `ping` instead of measuring a --peer.
    #[arg(long, value_name = "FILE", conflicts_with = "rtt")]
    pub ping: Option<PathBuf>,
    #[command(flatten)]
    pub machine: HardwareArgs,
    /// Write the profile to a file for use with --profile [default: stdout, with the summary on
    /// stderr].
    #[arg(long, value_name = "FILE.toml")]
    pub out: Option<PathBuf>,
    /// The output format.
    #[arg(long, value_enum, default_value = "human")]
    pub format: OutputFormat,
}

/// Measures the disk and the links, and writes a profile.
pub(crate) fn cmd_probe(session: &Session, args: &ProbeArgs) -> Result<i32, Error> {
    if let Some(address) = &args.listen {
        let echo = EchoServer::listen(address)?;
        print_stderr(&format!("listening for probes on {}; press Ctrl-C to stop\n", echo.address));
        echo.wait_until_idle(Duration::from_secs(3_600));
        return Ok(exit::OK);
    }
    let should_measure = args.dir.is_some() || !args.peers.is_empty();
    let base_machine_spec = args.machine.spec();
    if !should_measure
        && args.fio.is_none()
        && args.ping.is_none()
        && !base_machine_spec.has_any_option()
    {
        return Err(Error::usage(
            "no input for a profile; give a directory or --peer to measure, or use --fio, \
             --ping, --rtt or --fsync",
        ));
    }
    if args.out.as_ref().is_some_and(|path| !config::text::is_toml(&path.to_string_lossy())) {
        return Err(Error::usage("--out: the file name must end in .toml"));
    }
    args.out.as_deref().map_or(Ok(()), |path| check_writable(path, "toml"))?;
    let config = ProbeConfig {
        base_machine_spec,
        fio_report_file: args.fio.clone(),
        ping_transcript_file: args.ping.clone(),
        disk_dir: args.dir.clone(),
        peers: args.peers.clone(),
        duration: args.time,
        max_bytes: args.bytes,
        record_size: args.value,
        fsyncs_per_sec: args.rate,
    };
    let mut probe = ProbeResult::new(session, config)?;
    let interrupted = should_measure && run_probe_measurements(&mut probe, args)?;
    let profile = probe.profile_toml();
    let mut file = args.out.as_deref();
    if let Some(existing) = file.take_if(|path| interrupted && path.exists()) {
        print_stderr(&format!(
            "{} was not overwritten; printing the profile instead\n",
            existing.display()
        ));
    }
    if let Some(path) = file {
        let replaced = if path.exists() { ", replacing the existing file" } else { "" };
        let written = write_atomically(path, &profile);
        // The measurements are then printed instead.
        file.take_if(|_| written.is_err());
        let text = format!("profile written to {}{replaced}\n", path.display());
        defer_error(written.map(|()| print_stderr(&text)));
    }
    let program = session.registry.launch_command();
    match (args.format, file) {
        (OutputFormat::Json, _) => print_stdout(&probe.to_json()),
        (OutputFormat::Human, Some(_)) => {
            print_stdout(&probe.report_layout(program, file).render_text(ColourMode::for_stdout()))
        }
        (OutputFormat::Human, None) => {
            print_stdout(&profile);
            print_stderr(&format!(
                "\n{}",
                probe.report_layout(program, file).render_text(ColourMode::Off)
            ));
        }
    }
    Ok(if interrupted { exit::INTERRUPTED } else { exit::OK })
}

/// Runs the measurements, and returns whether a signal interrupted them.
fn run_probe_measurements(probe: &mut ProbeResult, args: &ProbeArgs) -> Result<bool, Error> {
    let interrupt = InterruptHandler::install()?;
    if let Some(dir) = &args.dir {
        remove_scratch_on_signal(&interrupt, dir);
    }
    probe.measure(&|| interrupt.is_stopped())?;
    let interrupted = interrupt.claim_output_if_stopped();
    if interrupted {
        print_stderr("interrupted; the profile is based on the measurements so far\n");
    }
    Ok(interrupted)
}
