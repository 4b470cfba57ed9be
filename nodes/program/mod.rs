//! Command dispatch and the table of node types. Each entry in `NODE_TYPES` is a subcommand that
//! runs that node (`serve`), with settings from flags and a config file (`file`). The other
//! commands are store clients (`client`), whose results `output` prints. The broker needs no client
//! here, because it works with Kafka's clients.
//!
//! A log line or diagnostic that cannot be written is dropped: a full log disk or a closed stderr
//! pipe must not terminate a node. Failing to write a command's result is an error.
//!
//! Not supported: supervising or restarting nodes.

mod args;
mod client;
mod file;
mod kind;
#[path = "../../sim/cli/src/commands/man.rs"]
mod man;
mod members;
mod output;
mod serve;

use std::fmt::Display;
use std::future::Future;
use std::io::{self, Write};
use std::ops::RangeInclusive;
use std::pin::Pin;
use std::process::ExitCode;

use clap::FromArgMatches;
use clap::error::ErrorKind;
use host::real::ListenerLimits;
use host::settings::{SettingField, Settings};
use host::{Host, Invalid, Members};
use tracing_subscriber::EnvFilter;

/// The future of a running node.
type NodeFuture = Pin<Box<dyn Future<Output = io::Result<()>> + Send>>;

/// The configuration of any node type, as a trait object.
trait DynNodeConfig: Send {
    fn set(&mut self, name: &str, text: &str) -> Result<(), Invalid>;
    fn validate(&self) -> Result<(), String>;
    /// Returns the resource limits for client connections. The connection limit is below the node's
    /// own, so that the host evicts a connection that has sent no message before the node rejects a
    /// new client.
    fn client_limits(&self) -> ListenerLimits;
    fn run_node(self: Box<Self>, host: Host, members: Members) -> NodeFuture;
}

impl DynNodeConfig for store::Config {
    fn set(&mut self, name: &str, text: &str) -> Result<(), Invalid> {
        Settings::set(self, name, text)
    }

    fn validate(&self) -> Result<(), String> {
        store::Config::validate(self)
    }

    fn client_limits(&self) -> ListenerLimits {
        listener_limits(self.own.max_clients, MAX_STORE_REQUEST_BYTES)
    }

    fn run_node(self: Box<Self>, host: Host, members: Members) -> NodeFuture {
        Box::pin(store::run(host, *self, members))
    }
}

impl DynNodeConfig for broker::Config {
    fn set(&mut self, name: &str, text: &str) -> Result<(), Invalid> {
        Settings::set(self, name, text)
    }

    fn validate(&self) -> Result<(), String> {
        broker::Config::validate(self)
    }

    fn client_limits(&self) -> ListenerLimits {
        // Longer messages are not read.
        let frame = self.own.request_max.0.max(2 * self.own.message_max.0);
        listener_limits(self.own.max_connections, frame)
    }

    fn run_node(self: Box<Self>, host: Host, members: Members) -> NodeFuture {
        Box::pin(broker::run(host, *self, members))
    }
}

/// Allows three quarters of the node's own connection limit, and messages of `frame` bytes.
fn listener_limits(node_limit: u64, frame: u64) -> ListenerLimits {
    let node_limit = usize::try_from(node_limit).unwrap_or(usize::MAX);
    ListenerLimits {
        connections: (node_limit - node_limit / 4).max(1),
        frame,
        unfinished: MAX_PARTIAL_MESSAGE_BYTES,
        window: SEND_WINDOW_BYTES,
    }
}

/// A type of node that this program can run.
struct NodeType {
    name: &'static str,
    /// The data directory formats that the node can read. It writes the last one (see `kind`).
    data_dir_formats: RangeInclusive<u32>,
    help_summary: &'static str,
    setting_fields: fn() -> Vec<SettingField>,
    default_config: fn() -> Box<dyn DynNodeConfig>,
    /// Whether the node advertises the members' client addresses, which clients then use instead of
    /// the ones that the user gave them.
    advertises_addresses: bool,
}

/// All node types. The client commands talk to the first.
const NODE_TYPES: &[NodeType] = &[
    NodeType {
        name: "store",
        data_dir_formats: 1..=1,
        help_summary: "Run one node of a replicated store",
        setting_fields: store::Config::fields,
        default_config: || Box::<store::Config>::default(),
        advertises_addresses: false,
    },
    NodeType {
        name: "broker",
        data_dir_formats: 1..=3,
        help_summary: "Run one broker that serves Kafka clients",
        setting_fields: broker::Config::fields,
        default_config: || Box::<broker::Config>::default(),
        advertises_addresses: true,
    },
];

/// Maximum size of a message from a store client. It exceeds the store's own limit, so that the
/// store can respond with an error.
const MAX_STORE_REQUEST_BYTES: u64 = 64 << 20;
/// Maximum total bytes of partially received messages, across all clients.
const MAX_PARTIAL_MESSAGE_BYTES: u64 = 256 << 20;
/// Maximum bytes of responses queued for one client. A single larger response is still sent.
const SEND_WINDOW_BYTES: u64 = 256 << 10;

/// The exit code and error message of a failed command.
struct CliError {
    exit_code: u8,
    message: String,
}

impl CliError {
    /// Invalid command-line arguments.
    fn usage(text: impl Into<String>) -> CliError {
        CliError { exit_code: 64, message: text.into() }
    }

    /// An invalid config file.
    fn bad_config_file(text: impl Into<String>) -> CliError {
        CliError { exit_code: 65, message: text.into() }
    }

    /// An I/O error, or invalid data on disk.
    fn io(text: impl Into<String>) -> CliError {
        CliError { exit_code: 74, message: text.into() }
    }
}

/// Parses the arguments and runs the command.
pub fn main() -> ExitCode {
    let matches = match args::build_cli().try_get_matches() {
        Ok(matches) => matches,
        Err(help) if matches!(help.kind(), ErrorKind::DisplayHelp | ErrorKind::DisplayVersion) => {
            return if help.print().is_ok() { ExitCode::SUCCESS } else { ExitCode::from(74) };
        }
        Err(error) => {
            let _ = error.print();
            return ExitCode::from(64);
        }
    };
    let node =
        NODE_TYPES.iter().find_map(|node| Some((node, matches.subcommand_matches(node.name)?)));
    if let Ok(man) = man::ManOrCompletionsCommand::from_arg_matches(&matches) {
        let text = man.generate(args::build_cli());
        let result = text.and_then(|text| io::stdout().write_all(text.as_bytes()));
        return if result.is_ok() { ExitCode::SUCCESS } else { ExitCode::from(74) };
    }
    let outcome = match node {
        Some((node, matches)) => init_stderr_logging("wavetank=info,warn").and_then(|()| {
            let result = args::ServeArgs::from_arg_matches(matches).map_err(usage_error)?;
            serve::serve_node(file::build_node_spec(node, &result)?)
        }),
        None => init_stderr_logging("warn").and_then(|()| {
            client::run_client_command(
                args::ClientCommand::from_arg_matches(&matches).map_err(usage_error)?,
            )
        }),
    };
    outcome.unwrap_or_else(|CliError { exit_code: code, message: text }| {
        print_stderr(format_args!("wavetank-node: {text}"));
        ExitCode::from(code)
    })
}

/// Writes a line to stderr and ignores errors, unlike `eprintln!`, which panics.
fn print_stderr(line: impl Display) {
    let _ = writeln!(io::stderr(), "{line}");
}

fn usage_error(why: clap::Error) -> CliError {
    CliError::usage(why.to_string())
}

/// Sets up logging to stderr, filtered by `WAVETANK_LOG`, or by `default` if that is unset or
/// empty.
fn init_stderr_logging(default: &str) -> Result<(), CliError> {
    let text = std::env::var("WAVETANK_LOG").unwrap_or_default();
    let directives = if text.trim().is_empty() { default } else { text.trim() };
    let filter = EnvFilter::try_new(directives)
        .map_err(|error| CliError::usage(format!("WAVETANK_LOG=`{directives}`: {error}")))?;
    // Do not report a failed write to stderr on stderr, which would panic.
    let subscriber = tracing_subscriber::fmt().with_env_filter(filter).with_writer(io::stderr);
    subscriber.log_internal_errors(false).init();
    Ok(())
}
