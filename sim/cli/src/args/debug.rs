//! The flags of `run` that look inside programs: logs, syscall traces and gdb.

use std::path::PathBuf;

use clap::ArgGroup;
use host::unit::parse_instant;
use report::run::logs::TimeRange;
use util::Invalid;

use crate::render::grep::LogPattern;

/// Flags that show what programs do, without changing the run.
#[derive(Clone, Debug, clap::Args)]
#[command(next_help_heading = "Debugging programs")]
#[command(group(ArgGroup::new("lines").args(["logs", "strace", "log_dir"]).multiple(true)))]
pub struct ProgramDebugArgs {
    /// Print each host's stdout and stderr with virtual timestamps, during the run.
    #[arg(long)]
    pub logs: bool,
    /// Print syscalls in strace's format with virtual time, host, pid and tid, during the run.
    #[arg(long)]
    pub strace: bool,
    /// Write the lines to DIR/HOST.log instead; implies --logs unless --strace is given.
    #[arg(long, value_name = "DIR")]
    pub log_dir: Option<PathBuf>,
    /// Only the lines of these hosts, such as `n1,c1`.
    #[arg(long = "host", value_name = "HOSTS", value_delimiter = ',', requires = "lines")]
    pub hosts: Vec<String>,
    /// Only the lines in this range of virtual time; either end may be omitted.
    #[arg(long, value_name = "FROM..TO", value_parser = TimeRange::parse, requires = "lines")]
    pub time: Option<TimeRange>,
    /// Only the lines that match this regular expression.
    #[arg(long, value_name = "REGEX", value_parser = LogPattern::parse)]
    #[arg(requires = "lines", allow_hyphen_values = true)]
    pub grep: Option<LogPattern>,
    /// Stop a host's program and wait for gdb to connect; PROCESS is a pid or a name.
    #[arg(long, value_name = "HOST[:PROCESS]", value_parser = GdbProcessArg::parse)]
    pub gdb: Option<GdbProcessArg>,
    /// When to stop for gdb [default: at a crash, or else at the end of the run].
    #[arg(long, value_name = "TIME|crash|violation", value_parser = StopArg::parse, requires = "gdb")]
    pub at: Option<StopArg>,
    /// The port on 127.0.0.1 to which gdb connects [default: a free one].
    #[arg(long, value_name = "PORT", requires = "gdb")]
    pub gdb_port: Option<u16>,
}

/// The value of `--gdb`.
#[derive(Clone, Debug)]
pub struct GdbProcessArg {
    pub host: String,
    /// A pid or a name.
    pub process: Option<String>,
}

impl GdbProcessArg {
    fn parse(text: &str) -> Result<GdbProcessArg, Invalid> {
        let (host, process) = match text.split_once(':') {
            Some((host, process)) => (host, Some(process)),
            None => (text, None),
        };
        if host.is_empty() || process == Some("") {
            return Err("expected HOST[:PROCESS], such as n2 or n2:redis-server".into());
        }
        Ok(GdbProcessArg { host: host.to_string(), process: process.map(str::to_string) })
    }
}

/// The value of `--at`.
#[derive(Clone, Copy, Debug)]
pub enum StopArg {
    /// A virtual time in nanoseconds.
    Time(u64),
    Crash,
    Violation,
}

impl StopArg {
    fn parse(text: &str) -> Result<StopArg, Invalid> {
        match text {
            "crash" => Ok(StopArg::Crash),
            "violation" => Ok(StopArg::Violation),
            _ if text.starts_with(char::is_alphabetic) => {
                Err("expected `crash`, `violation` or a virtual time such as 3.8s".into())
            }
            _ => Ok(parse_instant(text).map(StopArg::Time)?),
        }
    }
}
