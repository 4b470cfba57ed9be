//! Writes the scenario that tests an unmodified program. Its faults come from `storm/default.toml`;
//! the cluster, the clients and the checks come from a [`StormConfig`]. The result is an ordinary
//! scenario file, which users can edit and pass to any command.

mod application;
mod paths;
mod probe;

use std::path::{Path, PathBuf};
use std::time::Duration;

use filesystem::CrashModel;
use host::settings::suggest_spelling;
use host::text::shell_quote;

use crate::default_faults::{self, default_faults_toml};
use crate::error::Error;
use crate::files::{check_writable, relative_to_cwd, write_atomically};
use crate::hash::short_hash;
use crate::session::Session;
use crate::text::quote_toml_string;
use application::Application;
use paths::ProjectPaths;
pub use probe::ProbeReport;

/// The time from boot to the first request. `default.toml` assumes this value.
const CLIENT_START_DELAY: Duration = Duration::from_secs(1);

/// The faults that an application gets in addition to those of `default.toml`.
const SERVICE_FAULTS_TOML: &str = include_str!("storm/services.toml");

/// A protocol that the built-in clients speak.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ClientProtocol {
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
pub struct StormConfig {
    /// The program and its arguments; never empty.
    command: Vec<String>,
    /// The number of hosts.
    pub host_count: u64,
    /// The command for all hosts except the first, if it differs.
    pub other_hosts_command: Option<String>,
    /// Environment variables, as `NAME=VALUE`.
    pub env: Vec<String>,
    /// Files to copy onto each disk, as `SOURCE:DESTINATION`.
    pub files_to_copy: Vec<String>,
    /// Whether the program and the client command start in a copy of the current directory.
    pub copy_project: bool,
    /// What a power loss can do.
    pub crash_model: CrashModel,
    /// The protocol of the built-in clients. By default it is inferred from the program's name.
    pub protocol: Option<ClientProtocol>,
    /// The program's port. By default it is inferred from the program's name or arguments.
    pub port: Option<u16>,
    /// A command that replaces the built-in clients.
    pub client_command: Option<String>,
    /// The number of concurrent clients; by default 4 built-in ones, or one command.
    pub client_count: Option<u64>,
    /// Whether the built-in clients use all hosts, and not only the first.
    pub spread_clients: bool,
    /// How long clients send requests, in virtual time.
    pub load_duration: Duration,
    /// Whether to inject only the final fault.
    pub final_fault_only: bool,
    /// Whether `reads_valid` replaces the check `linearizable`.
    pub allow_stale_reads: bool,
    /// Keys of `[check]` with their values.
    pub check_table_entries: Vec<(&'static str, String)>,
    /// More `[[fault]]` tables, in which `{duration}` expands as in `default.toml`.
    #[doc(hidden)]
    pub fault_tables: Vec<String>,
    /// A command that must succeed before the clients and the faults.
    #[doc(hidden)]
    pub setup_command: Option<String>,
    /// What the built-in clients may do besides small puts and gets.
    probe_report: ProbeReport,
    /// If set, it takes the place of the program, and `command` has only its name.
    application: Option<Application>,
}

/// The defaults for a well-known server, which is recognised by its program name.
struct KnownServer {
    program_name: &'static str,
    protocol: ClientProtocol,
    port: u16,
    /// A flag and value that the server needs to accept connections from other hosts.
    remote_access_flag: Option<[&'static str; 2]>,
}

const PROTECTED_MODE_OFF: Option<[&str; 2]> = Some(["--protected-mode", "no"]);
const KNOWN_SERVERS: &[KnownServer] = &[
    KnownServer {
        program_name: "redis-server",
        protocol: ClientProtocol::Redis,
        port: 6379,
        remote_access_flag: PROTECTED_MODE_OFF,
    },
    KnownServer {
        program_name: "valkey-server",
        protocol: ClientProtocol::Redis,
        port: 6379,
        remote_access_flag: PROTECTED_MODE_OFF,
    },
    KnownServer {
        program_name: "memcached",
        protocol: ClientProtocol::Memcached,
        port: 11211,
        remote_access_flag: None,
    },
];

impl StormConfig {
    /// The default test of a program: one host, for 5 s.
    pub fn new(program: &str, arguments: &[String]) -> StormConfig {
        StormConfig {
            command: [&[program.to_string()], arguments].concat(),
            host_count: 1,
            other_hosts_command: None,
            env: Vec::new(),
            files_to_copy: Vec::new(),
            copy_project: false,
            crash_model: CrashModel::Ext4,
            protocol: None,
            port: None,
            client_command: None,
            client_count: None,
            spread_clients: false,
            load_duration: Duration::from_secs(5),
            final_fault_only: false,
            allow_stale_reads: false,
            check_table_entries: Vec::new(),
            fault_tables: Vec::new(),
            setup_command: None,
            probe_report: ProbeReport::default(),
            application: None,
        }
    }

    /// The default test of the services in compose `files`. This unpacks their images.
    #[doc(hidden)]
    pub fn from_compose(session: &Session, files: &[PathBuf]) -> Result<StormConfig, Error> {
        let application = Application::load(session, files)?;
        let config = StormConfig::new(application.name(), &[]);
        Ok(StormConfig {
            host_count: application.host_count(),
            application: Some(application),
            ..config
        })
    }

    /// Whether the workload is the test template in the application's images.
    fn runs_test_template(&self) -> bool {
        self.client_command.is_none()
            && self.protocol.is_none()
            && self.application.as_ref().is_some_and(Application::has_test_template)
    }

    /// Checks that the program exists, and writes the scenario to `path` or to the session's state
    /// directory. Returns the file's path in the form that [`Session::load_scenario`] accepts.
    pub fn write_scenario(&self, session: &Session, path: Option<&Path>) -> Result<String, Error> {
        if self.application.is_none() {
            programs::find(&shell_quote(&self.command[0])).map_err(Error::invalid_data)?;
        }
        self.placeholder_typo_notes().iter().for_each(|note| session.emit_diagnostic(note));
        if self.other_hosts_command.is_some() && self.host_count == 1 {
            session
                .emit_diagnostic("note: --others has no effect with a single host; add --hosts\n");
        }
        self.write_file(session, path)
    }

    /// Like [`Self::write_scenario`], but the built-in clients also send the deletes and the large
    /// values that the server handles in a probe without faults, under `settings`.
    #[doc(hidden)]
    pub fn write_probed_scenario(
        &self,
        session: &Session,
        path: Option<&Path>,
        settings: &[(String, String)],
    ) -> Result<(String, ProbeReport), Error> {
        crate::preflight::check_machine()?;
        let unprobed = self.write_scenario(session, path)?;
        if self.client_command.is_some() || self.runs_test_template() {
            return Ok((unprobed, ProbeReport::default()));
        }
        let probe_report = probe::probe_server(session, &unprobed, settings)?;
        let probed = StormConfig { probe_report, ..self.clone() };
        Ok((probed.write_file(session, path)?, probed.probe_report))
    }

    fn write_file(&self, session: &Session, path: Option<&Path>) -> Result<String, Error> {
        let (path, text) = match path {
            Some(path) => {
                check_writable(path, "toml")?;
                let paths = ProjectPaths::new(path.parent().unwrap_or(Path::new("")))?;
                (path.to_path_buf(), self.scenario_toml(&paths)?)
            }
            None => {
                let directory = session.state_dir("storms");
                std::fs::create_dir_all(&directory)
                    .map_err(|error| Error::io(&directory, &error))?;
                let text = self.scenario_toml(&ProjectPaths::new(&directory)?)?;
                // Outside a project, all storms share one directory. The hash suffix stops a later
                // storm from overwriting a file that a printed command refers to.
                let suffix = match session.library.root() {
                    Some(_) => String::new(),
                    None => format!("-{}", &short_hash(text.as_bytes())[..8]),
                };
                (directory.join(format!("{}{suffix}.toml", self.program_name())), text)
            }
        };
        write_atomically(&path, &text)?;
        Ok(relative_to_cwd(&path))
    }

    /// The program's file name.
    fn program_name(&self) -> &str {
        self.command[0].rsplit('/').next().unwrap_or(&self.command[0])
    }

    fn known_server(&self) -> Option<&'static KnownServer> {
        KNOWN_SERVERS
            .iter()
            .find(|known| known.program_name == self.program_name() && self.application.is_none())
    }

    /// Returns a note for each `{name}` in the commands that looks like a mistyped placeholder.
    fn placeholder_typo_notes(&self) -> Vec<String> {
        let known = ["id", "host", "hosts", "peers", "here"];
        let braced = self
            .command
            .iter()
            .chain(&self.client_command)
            .flat_map(|word| word.split('{').skip(1));
        let words = braced.filter_map(|rest| rest.split(['}', ':']).next());
        let note = |word: &str| {
            let near = suggest_spelling(word, known).filter(|_| !known.contains(&word))?;
            Some(format!(
                "note: `{{{word}}}` is not a placeholder, and is passed to the program \
                 unchanged; did you mean `{{{near}}}`?\n"
            ))
        };
        words.filter_map(note).collect()
    }

    /// The text of the scenario.
    fn scenario_toml(&self, paths: &ProjectPaths) -> Result<String, Error> {
        let load_end = CLIENT_START_DELAY + self.load_duration;
        let duration = host::unit::show_duration(load_end);
        let mut faults = self
            .application
            .as_ref()
            .map_or(default_faults::preamble().to_string(), Application::preamble);
        if !self.final_fault_only {
            faults += &default_faults_toml(self.host_count, load_end);
            if self.application.is_some() {
                faults =
                    format!("{faults}\n{}", SERVICE_FAULTS_TOML.replace("{duration}", &duration));
            }
        }
        for table in &self.fault_tables {
            faults = format!("{}\n\n{}", faults.trim_end(), table.replace("{duration}", &duration));
        }
        let which = if self.fault_tables.is_empty() { "the default storm" } else { "a test's" };
        Ok(format!(
            "title = {}\nduration = \"{duration}\"\n{}\n\n{}\n{}\n{}",
            quote_toml_string(&format!("{} under {which} faults", self.program_name())),
            faults.trim_end(),
            self.cluster_toml(paths),
            self.workload_toml(paths)? + &self.setup_toml(paths),
            self.checks_toml()
        ))
    }

    fn cluster_toml(&self, paths: &ProjectPaths) -> String {
        if let Some(application) = &self.application {
            return application.cluster_toml(paths, self.crash_model.word(), self.port);
        }
        let option = self.known_server().and_then(|known| known.remote_access_flag);
        let option = option.filter(|[name, _]| !self.command.iter().any(|word| word == name));
        let arguments =
            self.command[1..].iter().map(String::as_str).chain(option.into_iter().flatten());
        let command =
            std::iter::once(paths.executable(&self.command[0])).chain(arguments.map(shell_quote));
        let files =
            self.files_to_copy.iter().map(|mapping| shell_quote(&paths.file_mapping(mapping)));
        let settings = [
            ("run", join_words(command)),
            ("others", paths.command_line(self.other_hosts_command.as_deref().unwrap_or_default())),
            ("env", join_words(self.env.iter().map(|variable| shell_quote(variable)))),
            ("files", join_words(files)),
            ("crash_model", self.crash_model.word().into()),
        ];
        let head = format!(
            "[cluster]\nnode = \"program\"\nhosts = {}\n\n[cluster.config]\n",
            self.host_count
        );
        head + &format_toml_assignments(&settings) + &self.project_toml(paths)
    }

    /// The keys that accompany each command.
    fn project_toml(&self, paths: &ProjectPaths) -> String {
        format_toml_assignments(&[
            ("project", paths.project_setting()),
            ("copy_project", if self.copy_project { "on".into() } else { String::new() }),
        ])
    }

    fn workload_toml(&self, paths: &ProjectPaths) -> Result<String, Error> {
        if self.runs_test_template() {
            return Ok("[[workload]]\nkind = \"antithesis\"\n".into());
        }
        let kind_keys = match &self.client_command {
            Some(client) => {
                let run = quote_toml_string(&paths.command_line(client));
                let project = self.project_toml(paths);
                format!(
                    "kind = \"program\"\nrun = {run}\n{project}think = \"100ms..300ms\"\nwithin = \"20s\"\n"
                )
            }
            None => {
                let (protocol, port) = self.infer_protocol_and_port()?;
                let word = format!("{protocol:?}").to_lowercase();
                let spread = if self.spread_clients { "spread = true\n" } else { "" };
                // Replicas that may lag cannot be compared.
                let is_linearizable = !self.allow_stale_reads
                    && self.check_table_entries.iter().all(|(key, _)| *key != "consistency");
                let from =
                    if self.spread_clients && is_linearizable { "from = \"each\"\n" } else { "" };
                let comment = |text: &String| {
                    format!("# Left out: {}\n", text.replace(char::is_control, " "))
                };
                let omissions: String = self.probe_report.omissions.iter().map(comment).collect();
                format!(
                    "kind = \"wire_put\"\nprotocol = \"{word}\"\nport = {port}\n{spread}{from}think = \"10ms..50ms\"\n\
                     # Each seed picks its load within these limits.\nswarm = true\nkeys = 50\n{omissions}{}",
                    format_toml_assignments(&self.probe_report.abilities.settings())
                )
            }
        };
        let built_in_count = if self.spread_clients { self.host_count.max(4) } else { 4 };
        let clients = self.client_count.unwrap_or(if self.client_command.is_some() {
            1
        } else {
            built_in_count
        });
        let delay = host::unit::show_duration(CLIENT_START_DELAY);
        // The count is effectively unlimited: clients run until the load phase ends.
        Ok(format!(
            "[[workload]]\n{kind_keys}clients = {clients}\ndelay = \"{delay}\"\ncount = 1000000\n"
        ))
    }

    /// It follows the clients' workload, which keeps its position and its host names.
    fn setup_toml(&self, paths: &ProjectPaths) -> String {
        let Some(command) = &self.setup_command else { return String::new() };
        let run = quote_toml_string(&paths.command_line(command));
        let project = self.project_toml(paths);
        format!("\n[[workload]]\nkind = \"setup\"\nrun = {run}\n{project}")
    }

    fn checks_toml(&self) -> String {
        if self.runs_test_template() {
            return format!(
                "# The assertions and the exit codes of the commands are always checked.\n[check]\nalways = [\"no_process_crash\"]\n{}",
                format_toml_assignments(&self.check_table_entries)
            );
        }
        let reads = if self.allow_stale_reads { "\"reads_valid\"" } else { "\"linearizable\"" };
        let mut always = vec!["\"acked_durable\"", reads];
        always.push(match self.client_command {
            Some(_) => "\"command_succeeds\"",
            None => "\"no_corruption_reported\"",
        });
        let chance = if self.application.is_some() && !self.final_fault_only {
            "# The final fault would restart a worker that is stuck.\nfinal_fault_chance = \"60%\"\n"
        } else {
            ""
        };
        format!(
            "[check]\nalways = [{}]\nservice_recovers = true\n{chance}{}",
            always.join(", "),
            format_toml_assignments(&self.check_table_entries)
        )
    }

    /// The built-in clients' protocol and port.
    fn infer_protocol_and_port(&self) -> Result<(ClientProtocol, u16), Error> {
        let protocol = self.protocol.or(self.known_server().map(|known| known.protocol));
        let port_arg = self.command.iter().position(|word| word == "--port" || word == "-p");
        let port_arg = port_arg.and_then(|at| self.command.get(at + 1)?.parse().ok());
        let port = self.port.or(port_arg).or(self.known_server().map(|known| known.port));
        match (protocol, port) {
            (Some(protocol), Some(port)) => Ok((protocol, port)),
            (None, _) if self.application.is_some() => Err(Error::usage(format!(
                "the application needs a workload: pass `--client COMMAND`, or `--speaks` with `--port`, \
                 or put a test template under {} in an image",
                programs::internal::TEMPLATES_DIRECTORY
            ))),
            (None, _) => Err(Error::usage(format!(
                "cannot infer the protocol of `{}`; pass `--speaks redis`, `memcached` or \
                 `http`, or supply a client with `--client COMMAND`",
                self.program_name()
            ))),
            (_, None) => Err(Error::usage(
                "cannot infer the port that the program listens on; pass `--port`",
            )),
        }
    }
}

fn join_words(words: impl Iterator<Item = String>) -> String {
    words.collect::<Vec<_>>().join(" ")
}

/// Formats a TOML assignment for each non-empty value.
fn format_toml_assignments(settings: &[(&str, String)]) -> String {
    let set = settings.iter().filter(|(_, value)| !value.is_empty());
    set.map(|(key, value)| format!("{key} = {}\n", quote_toml_string(value))).collect()
}
