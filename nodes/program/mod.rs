//! Command dispatch and the table of node types. Each entry in `NODES` is a subcommand that runs
//! that node (`serve`), with settings from flags and a config file (`file`). The other commands are
//! store clients (`client`), whose results `output` prints. The broker needs no client here,
//! because it works with Kafka's clients.
//!
//! A log line or diagnostic that cannot be written is dropped: a full log disk or a closed stderr
//! pipe must not terminate a node. Failing to write a command's result is an error.
//!
//! Not supported: supervising or restarting nodes.

mod args;
mod ask;
mod file;
mod kind;
#[path = "../../sim/cli/src/commands/man.rs"]
mod man;
mod members;
mod serve;
mod show;

use std::fmt::Display;
use std::future::Future;
use std::io::{self, Write};
use std::ops::RangeInclusive;
use std::pin::Pin;
use std::process::ExitCode;

use clap::FromArgMatches;
use clap::error::ErrorKind;
use host::real::Bounds;
use host::settings::{Field, Settings};
use host::{Host, Members};
use tracing_subscriber::EnvFilter;

/// The future of a running node.
type Running = Pin<Box<dyn Future<Output = io::Result<()>> + Send>>;

/// The configuration of any node type, as a trait object.
trait Config: Send {
    fn set(&mut self, name: &str, text: &str) -> Result<(), String>;
    fn validate(&self) -> Result<(), String>;
    /// Returns the resource limits for client connections. The connection limit is below the node's
    /// own, so that the host evicts a connection that has sent no message before the node rejects a
    /// new client.
    fn clients(&self) -> Bounds;
    fn run(self: Box<Self>, host: Host, members: Members) -> Running;
}

impl Config for store::Config {
    fn set(&mut self, name: &str, text: &str) -> Result<(), String> {
        Settings::set(self, name, text)
    }

    fn validate(&self) -> Result<(), String> {
        store::Config::validate(self)
    }

    fn clients(&self) -> Bounds {
        let connections = fewer(self.own.max_clients);
        Bounds { connections, frame: FRAME, unfinished: UNFINISHED, window: WINDOW }
    }

    fn run(self: Box<Self>, host: Host, members: Members) -> Running {
        Box::pin(store::run(host, *self, members))
    }
}

impl Config for broker::Config {
    fn set(&mut self, name: &str, text: &str) -> Result<(), String> {
        Settings::set(self, name, text)
    }

    fn validate(&self) -> Result<(), String> {
        broker::Config::validate(self)
    }

    fn clients(&self) -> Bounds {
        // Longer messages are not read.
        let frame = self.own.request_max.0.max(2 * self.own.message_max.0);
        let connections = fewer(self.own.max_connections);
        Bounds { connections, frame, unfinished: UNFINISHED, window: WINDOW }
    }

    fn run(self: Box<Self>, host: Host, members: Members) -> Running {
        Box::pin(broker::run(host, *self, members))
    }
}

/// Returns three quarters of the node's own connection limit.
fn fewer(most: u64) -> usize {
    let most = usize::try_from(most).unwrap_or(usize::MAX);
    (most - most / 4).max(1)
}

/// A type of node that this program can run.
struct Node {
    word: &'static str,
    /// The data directory formats that the node can read. It writes the last one (see `kind`).
    formats: RangeInclusive<u32>,
    about: &'static str,
    fields: fn() -> Vec<Field>,
    config: fn() -> Box<dyn Config>,
    /// Whether the node advertises the members' client addresses, which clients then use instead of
    /// the ones that the user gave them.
    tells_addresses: bool,
}

/// All node types. The client commands talk to the first.
const NODES: &[Node] = &[
    Node {
        word: "store",
        formats: 1..=1,
        about: "Run one node of a replicated store",
        fields: store::Config::fields,
        config: || Box::<store::Config>::default(),
        tells_addresses: false,
    },
    Node {
        word: "broker",
        formats: 1..=2,
        about: "Run one broker that serves Kafka clients",
        fields: broker::Config::fields,
        config: || Box::<broker::Config>::default(),
        tells_addresses: true,
    },
];

/// Maximum size of a message from a store client. It exceeds the store's own limit, so that the
/// store can respond with an error.
const FRAME: u64 = 64 << 20;
/// Maximum total bytes of partially received messages, across all clients.
const UNFINISHED: u64 = 256 << 20;
/// Maximum bytes of responses queued for one client. A single larger response is still sent.
const WINDOW: u64 = 256 << 10;

/// The exit code and error message of a failed command.
struct Failure {
    code: u8,
    text: String,
}

impl Failure {
    /// Invalid command-line arguments.
    fn usage(text: impl Into<String>) -> Failure {
        Failure { code: 64, text: text.into() }
    }

    /// An invalid config file.
    fn bad_file(text: impl Into<String>) -> Failure {
        Failure { code: 65, text: text.into() }
    }

    /// An I/O error, or invalid data on disk.
    fn io(text: impl Into<String>) -> Failure {
        Failure { code: 74, text: text.into() }
    }
}

/// Parses the arguments and runs the command.
pub fn main() -> ExitCode {
    let matches = match args::command().try_get_matches() {
        Ok(matches) => matches,
        Err(help) if matches!(help.kind(), ErrorKind::DisplayHelp | ErrorKind::DisplayVersion) => {
            return if help.print().is_ok() { ExitCode::SUCCESS } else { ExitCode::from(74) };
        }
        Err(wrong) => {
            let _ = wrong.print();
            return ExitCode::from(64);
        }
    };
    let node = NODES.iter().find_map(|node| Some((node, matches.subcommand_matches(node.word)?)));
    if let Ok(man) = man::Man::from_arg_matches(&matches) {
        let text = man.text(args::command());
        let given = text.and_then(|text| io::stdout().write_all(text.as_bytes()));
        return if given.is_ok() { ExitCode::SUCCESS } else { ExitCode::from(74) };
    }
    let outcome = match node {
        Some((node, matches)) => log_to_stderr("wavetank=info,warn").and_then(|()| {
            let given = args::Serve::from_arg_matches(matches).map_err(clap_says)?;
            serve::serve(file::order(node, &given)?)
        }),
        None => log_to_stderr("warn")
            .and_then(|()| ask::ask(args::Ask::from_arg_matches(&matches).map_err(clap_says)?)),
    };
    outcome.unwrap_or_else(|Failure { code, text }| {
        say(format_args!("wavetank-node: {text}"));
        ExitCode::from(code)
    })
}

/// Writes a line to stderr and ignores errors, unlike `eprintln!`, which panics.
fn say(line: impl Display) {
    let _ = writeln!(io::stderr(), "{line}");
}

fn clap_says(why: clap::Error) -> Failure {
    Failure::usage(why.to_string())
}

/// Sets up logging to stderr, filtered by `WAVETANK_LOG`, or by `default` if that is unset or
/// empty.
fn log_to_stderr(default: &str) -> Result<(), Failure> {
    let text = std::env::var("WAVETANK_LOG").unwrap_or_default();
    let chosen = if text.trim().is_empty() { default } else { text.trim() };
    let filter = EnvFilter::try_new(chosen)
        .map_err(|why| Failure::usage(format!("WAVETANK_LOG=`{chosen}`: {why}")))?;
    // Do not report a failed write to stderr on stderr, which would panic.
    let lines = tracing_subscriber::fmt().with_env_filter(filter).with_writer(io::stderr);
    lines.log_internal_errors(false).init();
    Ok(())
}
