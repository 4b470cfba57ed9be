//! The command line. Node commands come from the table in `mod.rs`, and client commands from
//! `ClientCommand`. Each command's help documents the environment variables and exit codes. A typo
//! gets the closest name as a suggestion.
//!
//! Not supported: short options, and flags for anything that is better expressed in a config file.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Command, Subcommand, ValueEnum};
use host::unit::parse_duration;

use super::man::ManOrCompletionsCommand;
use super::{NODE_TYPES, NodeType};

const ABOUT: &str = "\
    Runs the same node code as the simulator, on real sockets and a real disk, and sends requests \
    to a store";

const HELP_EXAMPLES: &str = "\
Examples:
  cargo real store --config n1.toml
  cargo real put --config n1.toml greeting hello
  cargo real status --clients 127.0.0.1:8001,127.0.0.1:8002,127.0.0.1:8003
  cargo real broker --me 1 --data b1 --peers 127.0.0.1:9192 --clients 127.0.0.1:9092
  echo hello | kcat -P -b 127.0.0.1:9092 -t greetings

`store` and `broker` run a node. All other commands are store clients; for a broker, use Kafka's clients.
Nodes have no authentication or encryption; keep their ports on a trusted network.
`cargo real help COMMAND` describes a command and its exit codes.";

const SERVE_HELP: &str = "\
There is no authentication or encryption: any host that can reach the client or peer port can read,
change and delete all data. Listening on an address other than loopback logs a warning.

FILE is TOML, with the same units as in scenarios. Flags override it:

  me   = 1                        # this member's id; with --me and --data, all members can share one file
  data = \"n1\"                     # the data directory, relative to this file
  [[member]]                      # one per member; ids start at 1
  id     = 1
  peer   = \"127.0.0.1:7001\"       # listen address for peers
  client = \"127.0.0.1:8001\"       # listen address for clients; a broker also advertises it
  [config]                        # settings, see below
  heartbeat = \"100ms\"

SIGINT, SIGTERM and SIGHUP (unless ignored, as under nohup) start a graceful shutdown. A second signal
exits immediately.
Logs go to stderr; lines that cannot be written are dropped. WAVETANK_LOG is a tracing-subscriber filter:
the default is `wavetank=info,warn`, `wavetank=debug` logs more, and `off` logs nothing.
Exit codes: 0 graceful shutdown, 3 a task panicked, 64 usage error, 65 invalid config file, 74 I/O error or
corrupt data on disk, 130 second signal.";

const CLIENT_HELP: &str = "\
The members' addresses come from --clients, or from a node's config file (--config). Nodes report their ids
and each other's addresses, so --clients may be in any order, and one address is usually enough.
Logs go to stderr, filtered by WAVETANK_LOG (default `warn`; `wavetank=debug` logs more).
Exit codes: 0 done; 1 `not done`: the command was not applied and never will be (no leader in time,
rejected, version mismatch), or there is no such key; 6 `unknown`: the command may have been applied, or may
still be; 6 `no answer`: a read (get, range, status) got no response; 64 usage error; 65 invalid config file;
74 I/O error, including a result that cannot be written.";

/// The flags of a node command.
#[derive(Debug, Args)]
pub struct ServeArgs {
    /// Read the members, data directory and settings from this file
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// This node's member id, starting at 1
    #[arg(long, value_name = "N")]
    pub me: Option<u64>,
    /// The node's data directory; created if missing
    #[arg(long, value_name = "DIR")]
    pub data: Option<PathBuf>,
    /// The members' peer addresses, in order of member id
    #[arg(long, value_name = "ADDR,...", value_delimiter = ',', requires = "clients")]
    pub peers: Vec<String>,
    /// The members' client addresses, in the same order
    #[arg(long, value_name = "ADDR,...", value_delimiter = ',', requires = "peers")]
    pub clients: Vec<String>,
    /// Override a setting
    #[arg(long = "set", value_name = "KEY=VALUE", value_parser = parse_setting, num_args = 1..)]
    pub sets: Vec<(String, String)>,
}

/// The options of every client command: addresses, timeout and output format.
#[derive(Debug, Args)]
pub struct ClientOptions {
    /// The client addresses of one or more members, in any order
    #[arg(long, value_name = "ADDR,...", value_delimiter = ',', conflicts_with = "config")]
    pub clients: Vec<String>,
    /// Read the members from a node's config file
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// How long to keep retrying
    #[arg(long, value_name = "TIME", default_value = "5s", value_parser = parse_timeout)]
    pub within: Duration,
    /// The output format
    #[arg(long, value_enum, default_value = "human")]
    pub format: OutputFormat,
}

/// The output format of a client command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum OutputFormat {
    /// Plain text; `get` writes the raw value.
    Human,
    /// One JSON object.
    Json,
}

/// The subcommands of `members`.
#[derive(Debug, Subcommand)]
pub enum MembersCommand {
    /// List the voters and learners
    Show {
        #[command(flatten)]
        whom: ClientOptions,
    },
    /// Add hosts as voters once they have most of the log, or as learners
    Add {
        /// The member ids to add
        #[arg(required = true, value_name = "ID")]
        ids: Vec<u64>,
        /// Add them as non-voting learners
        #[arg(long)]
        learner: bool,
        #[command(flatten)]
        whom: ClientOptions,
    },
    /// Remove voters or learners from the cluster
    Remove {
        /// The member ids to remove
        #[arg(required = true, value_name = "ID")]
        ids: Vec<u64>,
        #[command(flatten)]
        whom: ClientOptions,
    },
}

/// The value to write, given as an argument, on stdin or in a file.
#[derive(Debug, Args)]
pub struct ValueArgs {
    /// The value; `-` reads it from stdin
    #[arg(required_unless_present = "value_file", conflicts_with = "value_file")]
    pub value: Option<String>,
    /// Read the value from a file
    #[arg(long, value_name = "FILE")]
    pub value_file: Option<PathBuf>,
}

/// The store's client commands.
#[derive(Debug, Subcommand)]
pub enum ClientCommand {
    /// Set the value of a key
    Put {
        /// The key
        key: String,
        #[command(flatten)]
        value: ValueArgs,
        #[command(flatten)]
        whom: ClientOptions,
    },
    /// Print the value of a key
    Get {
        /// The key
        key: String,
        #[command(flatten)]
        whom: ClientOptions,
    },
    /// Delete a key; succeeds even if it does not exist
    Delete {
        /// The key
        key: String,
        #[command(flatten)]
        whom: ClientOptions,
    },
    /// Compare and set: write a value only if the key has the expected version
    Cas {
        /// The key
        key: String,
        /// The expected version; 0 means that the key must not exist
        expected: u64,
        #[command(flatten)]
        value: ValueArgs,
        #[command(flatten)]
        whom: ClientOptions,
    },
    /// Print a range of keys and their values, in key order
    Range {
        /// The first key (inclusive)
        #[arg(default_value = "")]
        from: String,
        /// The end key (exclusive); by default, the range has no end
        #[arg(default_value = "")]
        to: String,
        /// Return at most N keys; the store also limits the size of the response
        #[arg(long, value_name = "N", default_value_t = 1000)]
        limit: u32,
        #[command(flatten)]
        whom: ClientOptions,
    },
    /// Transfer leadership to another member
    Transfer {
        /// The id of the new leader
        to: u64,
        #[command(flatten)]
        whom: ClientOptions,
    },
    /// Show or change the cluster's membership
    #[command(subcommand)]
    Members(MembersCommand),
    /// Show each member's leader, applied index, key count and state hash
    Status {
        #[command(flatten)]
        whom: ClientOptions,
    },
}

/// Builds the command-line definition.
pub fn build_cli() -> Command {
    // Cargo sets this variable for the programs that it runs.
    let under_cargo = std::env::var_os("CARGO_MANIFEST_DIR").is_some();
    let program = if under_cargo { "cargo real" } else { "wavetank-node" };
    let base = Command::new(program)
        .bin_name(program)
        .version(env!("CARGO_PKG_VERSION"))
        .after_help(HELP_EXAMPLES.replace("cargo real", program))
        .subcommand_required(true);
    // Derived subcommands overwrite `about` with their doc comment, so set `ABOUT` last.
    let cli = ClientCommand::augment_subcommands(base)
        .mut_subcommands(|subcommand| subcommand.after_help(CLIENT_HELP));
    let cli = ManOrCompletionsCommand::augment_subcommands(cli).about(ABOUT);
    NODE_TYPES.iter().fold(cli, |command, node| command.subcommand(build_node_subcommand(node)))
}

fn build_node_subcommand(node: &NodeType) -> Command {
    let mut help = format!("{SERVE_HELP}\n\nSettings:\n");
    for field in (node.setting_fields)() {
        let allowed = match field.allowed {
            "" => String::new(),
            range => format!("   # {}", range.replace("..", " to ").replace('|', ", ")),
        };
        help +=
            &format!("  {} = \"{}\"{allowed}\n      {}\n", field.name, field.default, field.about);
    }
    ServeArgs::augment_args(Command::new(node.name)).about(node.help_summary).after_help(help)
}

fn parse_setting(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.trim().is_empty() => {
            Ok((key.trim().to_string(), value.trim().to_string()))
        }
        _ => Err("expected KEY=VALUE".to_string()),
    }
}

fn parse_timeout(text: &str) -> Result<Duration, String> {
    match parse_duration(text)? {
        span if span.is_zero() || span > Duration::from_secs(86_400) => {
            Err("must be between 1ns and 1d".to_string())
        }
        span => Ok(span),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_are_valid_and_document_exit_codes_and_logging() {
        build_cli().debug_assert();
        let man = |sub: &Command| ManOrCompletionsCommand::has_subcommand(sub.get_name());
        for sub in build_cli().get_subcommands_mut().filter(|sub| !man(sub)) {
            let help = sub.render_help().to_string();
            for expected in ["Exit codes: 0", "WAVETANK_LOG"] {
                assert!(help.contains(expected), "{}: {expected}", sub.get_name());
            }
        }
    }

    #[test]
    fn help_describes_each_node_type() {
        let help = build_cli().render_help().to_string();
        assert!(help.starts_with(&ABOUT[..40]), "{help}");
        for node in NODE_TYPES {
            assert!(help.contains(node.help_summary), "{help}");
        }
    }

    #[test]
    fn typo_gets_closest_name_as_suggestion() {
        let error_for = |args: &[&str]| {
            let argv = [&["cargo real"], args].concat();
            build_cli().try_get_matches_from(argv).unwrap_err().to_string()
        };
        assert!(error_for(&["sttus"]).contains("'status'"));
        assert!(error_for(&["stor"]).contains("'store'"));
        assert!(error_for(&["get", "k", "--cleints", "a:1"]).contains("'--clients'"));
        assert!(error_for(&["get", "k", "--within", "5"]).contains("no unit"));
        assert!(error_for(&["put", "k"]).contains("VALUE"));
    }
}
