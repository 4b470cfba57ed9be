//! Writes the scenario that tests an unmodified program. Its faults come from `storm/default.toml`; the
//! cluster, the clients and the checks come from a [`Storm`]. The result is an ordinary scenario file, which
//! users can edit and pass to any command.

use std::path::Path;
use std::time::Duration;

use host::settings::nearest;
use host::text::quoted;

use crate::error::Error;
use crate::files::{relative, write_atomically};
use crate::hash::short_hash;
use crate::session::Session;
use crate::text::toml_string;

const DEFAULT: &str = include_str!("storm/default.toml");
/// The comments in `default.toml` that mark the start of all faults, and of the faults that need
/// several hosts.
const ALL_FAULTS: &str = "# Faults on any number of hosts.";
const CLUSTER_FAULTS: &str = "# Faults between two or more hosts.";
/// The time from boot to the first request. `default.toml` assumes this value.
const CLIENT_DELAY: Duration = Duration::from_secs(1);

/// A protocol that the built-in clients speak.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Protocol {
    /// The Redis commands `SET` and `GET`.
    Redis,
    /// The memcached commands `set` and `get`.
    Memcached,
    /// `PUT /KEY` with the value as the body, and `GET /KEY`.
    Http,
}

/// A program and how to test it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Storm {
    /// The program and its arguments; never empty.
    command: Vec<String>,
    /// The number of hosts.
    pub hosts: u64,
    /// The command for all hosts except the first, if it differs.
    pub others: Option<String>,
    /// Environment variables, as `NAME=VALUE`.
    pub env: Vec<String>,
    /// Files to copy onto each disk, as `SOURCE:DESTINATION`.
    pub files: Vec<String>,
    /// Whether fsync guarantees only what POSIX requires, and not what ext4 does.
    pub posix_journal: bool,
    /// The protocol of the built-in clients. By default it is inferred from the program's name.
    pub speaks: Option<Protocol>,
    /// The program's port. By default it is inferred from the program's name or arguments.
    pub port: Option<u16>,
    /// A command that replaces the built-in clients.
    pub client: Option<String>,
    /// The number of concurrent clients; by default 4 built-in ones, or one command.
    pub clients: Option<u64>,
    /// How long clients send requests, in virtual time.
    pub duration: Duration,
    /// Whether to inject only the final fault.
    pub calm: bool,
    /// Whether to skip the check `linearizable`.
    pub allow_stale_reads: bool,
    /// Keys of `[check]` with their values.
    pub check_settings: Vec<(&'static str, String)>,
}

/// The defaults for a well-known server, which is recognised by its program name.
struct KnownServer {
    name: &'static str,
    speaks: Protocol,
    port: u16,
    /// A flag and value that the server needs to accept connections from other hosts.
    option: Option<[&'static str; 2]>,
}

const UNPROTECTED: Option<[&str; 2]> = Some(["--protected-mode", "no"]);
const KNOWN_SERVERS: &[KnownServer] = &[
    KnownServer { name: "redis-server", speaks: Protocol::Redis, port: 6379, option: UNPROTECTED },
    KnownServer { name: "valkey-server", speaks: Protocol::Redis, port: 6379, option: UNPROTECTED },
    KnownServer { name: "memcached", speaks: Protocol::Memcached, port: 11211, option: None },
];

impl Storm {
    /// The default test of a program: one host, for 5 s.
    pub fn new(program: &str, arguments: &[String]) -> Storm {
        Storm {
            command: [&[program.to_string()], arguments].concat(),
            hosts: 1,
            others: None,
            env: Vec::new(),
            files: Vec::new(),
            posix_journal: false,
            speaks: None,
            port: None,
            client: None,
            clients: None,
            duration: Duration::from_secs(5),
            calm: false,
            allow_stale_reads: false,
            check_settings: Vec::new(),
        }
    }

    /// Checks that the program exists, and writes the scenario to `path` or to the session's state
    /// directory. Returns the file's path in the form that [`Session::scenario`] accepts.
    pub fn save(&self, session: &Session, path: Option<&Path>) -> Result<String, Error> {
        programs::find(&quoted(&self.command[0])).map_err(Error::data)?;
        self.placeholder_notes().iter().for_each(|note| session.note(note));
        if self.others.is_some() && self.hosts == 1 {
            session.note("note: --others has no effect with a single host; add --hosts\n");
        }
        let text = self.scenario()?;
        let path = match path {
            Some(path) => path.to_path_buf(),
            None => {
                let directory = session.state_dir("storms");
                std::fs::create_dir_all(&directory)
                    .map_err(|error| Error::io(&directory, &error))?;
                // Outside a project, all storms share one directory. The hash suffix stops a later
                // storm from overwriting a file that a printed command refers to.
                let suffix = match session.library.root() {
                    Some(_) => String::new(),
                    None => format!("-{}", &short_hash(text.as_bytes())[..8]),
                };
                directory.join(format!("{}{suffix}.toml", self.name()))
            }
        };
        write_atomically(&path, &text)?;
        Ok(relative(&path))
    }

    /// The program's file name.
    fn name(&self) -> &str {
        self.command[0].rsplit('/').next().unwrap_or(&self.command[0])
    }

    fn known_server(&self) -> Option<&'static KnownServer> {
        KNOWN_SERVERS.iter().find(|known| known.name == self.name())
    }

    /// Returns a note for each `{name}` in the commands that looks like a mistyped placeholder.
    fn placeholder_notes(&self) -> Vec<String> {
        let known = ["id", "host", "hosts", "peers", "here"];
        let braced =
            self.command.iter().chain(&self.client).flat_map(|word| word.split('{').skip(1));
        let words = braced.filter_map(|rest| rest.split(['}', ':']).next());
        let note = |word: &str| {
            let near = nearest(word, known).filter(|_| !known.contains(&word))?;
            Some(format!(
                "note: `{{{word}}}` is not a placeholder, and is passed to the program \
                 unchanged; did you mean `{{{near}}}`?\n"
            ))
        };
        words.filter_map(note).collect()
    }

    /// The text of the scenario.
    fn scenario(&self) -> Result<String, Error> {
        let duration = host::unit::show(CLIENT_DELAY + self.duration);
        let end =
            if self.calm { Some(ALL_FAULTS) } else { (self.hosts == 1).then_some(CLUSTER_FAULTS) };
        let faults = end.and_then(|end| DEFAULT.split_once(end)).map_or(DEFAULT, |(kept, _)| kept);
        Ok(format!(
            "title = {}\nduration = \"{duration}\"\n{}\n\n{}\n{}\n{}",
            toml_string(&format!("{} under the default storm faults", self.name())),
            faults.replace("{duration}", &duration).trim_end(),
            self.cluster(),
            self.workload()?,
            self.checks()
        ))
    }

    fn cluster(&self) -> String {
        let option = self.known_server().and_then(|known| known.option);
        let option = option.filter(|[name, _]| !self.command.iter().any(|word| word == name));
        let command = self.command.iter().map(String::as_str).chain(option.into_iter().flatten());
        let line =
            |words: &mut dyn Iterator<Item = &str>| words.map(quoted).collect::<Vec<_>>().join(" ");
        let settings = [
            ("run", line(&mut { command })),
            ("others", self.others.clone().unwrap_or_default()),
            ("env", line(&mut self.env.iter().map(String::as_str))),
            ("files", line(&mut self.files.iter().map(String::as_str))),
            ("journal", if self.posix_journal { "posix".into() } else { String::new() }),
        ];
        let head =
            format!("[cluster]\nnode = \"program\"\nhosts = {}\n\n[cluster.config]\n", self.hosts);
        head + &assignments(&settings)
    }

    fn workload(&self) -> Result<String, Error> {
        let kind_keys = match &self.client {
            Some(client) => {
                let run = toml_string(client);
                format!(
                    "kind = \"program\"\nrun = {run}\nthink = \"100ms..300ms\"\nwithin = \"20s\"\n"
                )
            }
            None => {
                let (speaks, port) = self.protocol()?;
                let word = format!("{speaks:?}").to_lowercase();
                format!(
                    "kind = \"wire_put\"\nprotocol = \"{word}\"\nport = {port}\nthink = \"10ms..50ms\"\n"
                )
            }
        };
        let clients = self.clients.unwrap_or(if self.client.is_some() { 1 } else { 4 });
        let delay = host::unit::show(CLIENT_DELAY);
        // The count is effectively unlimited: clients run until the load phase ends.
        Ok(format!(
            "[[workload]]\n{kind_keys}clients = {clients}\ndelay = \"{delay}\"\ncount = 1000000\n"
        ))
    }

    fn checks(&self) -> String {
        let mut always = vec!["\"acked_durable\""];
        always.extend((!self.allow_stale_reads).then_some("\"linearizable\""));
        always.extend(self.client.is_some().then_some("\"command_succeeds\""));
        format!("[check]\nalways = [{}]\n{}", always.join(", "), assignments(&self.check_settings))
    }

    /// The built-in clients' protocol and port.
    fn protocol(&self) -> Result<(Protocol, u16), Error> {
        let speaks = self.speaks.or(self.known_server().map(|known| known.speaks));
        let port_arg = self.command.iter().position(|word| word == "--port" || word == "-p");
        let port_arg = port_arg.and_then(|at| self.command.get(at + 1)?.parse().ok());
        let port = self.port.or(port_arg).or(self.known_server().map(|known| known.port));
        match (speaks, port) {
            (Some(speaks), Some(port)) => Ok((speaks, port)),
            (None, _) => Err(Error::usage(format!(
                "cannot infer the protocol of `{}`; pass `--speaks redis`, `memcached` or \
                 `http`, or supply a client with `--client COMMAND`",
                self.name()
            ))),
            (_, None) => Err(Error::usage(
                "cannot infer the port that the program listens on; pass `--port`",
            )),
        }
    }
}

/// Formats a TOML assignment for each non-empty value.
fn assignments(settings: &[(&str, String)]) -> String {
    let set = settings.iter().filter(|(_, value)| !value.is_empty());
    set.map(|(key, value)| format!("{key} = {}\n", toml_string(value))).collect()
}
