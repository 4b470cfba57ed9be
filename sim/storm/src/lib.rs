//! Builds the scenario that tests an unmodified program: the default faults, and the cluster, the
//! clients and the checks of a [`StormConfig`]. It is saved as an ordinary scenario file, which worker
//! processes and printed commands refer to, and which users can edit.

mod application;
mod application_faults;
mod cluster_faults;
pub mod crash;
mod fitting;
mod pace;
mod paths;
mod probe;
mod timing;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use application::Application;
use application_faults::{
    application_faults, at_own_services, final_outages, full_volume, name_faults, upgrade,
    upgrade_faults,
};
use cluster_faults::cluster_faults;
use filesystem::CrashModel;
use fitting::SettledKeys;
use host::settings::suggest_spelling;
use paths::ProjectPaths;
pub use probe::{ProbeFailure, ProbeReport};
use runner::builder::{Table, Value};
use runner::default_faults::{CLIENT_START_DELAY, default_faults, full_disk, partial_partitions};
use runner::error::Error;
use runner::files::{check_writable, relative_to_cwd, write_atomically};
use runner::hash::short_hash;
use runner::session::Session;
use util::shell::quote_in_setting;

/// A protocol that the built-in clients speak.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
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
pub struct StormConfig {
    /// The program and its arguments; never empty.
    command: Vec<String>,
    /// The number of hosts.
    pub host_count: u64,
    /// The command for all hosts except the first, if it differs.
    pub other_hosts_command: Option<String>,
    /// Environment variables, as `NAME=VALUE`, or as `NAME` for the value that each run finds in its
    /// own environment.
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
    /// Whether a cluster's load may last longer than that, in proportion to its failover time.
    pub may_lengthen_load: bool,
    /// Whether to inject only the final fault.
    pub final_fault_only: bool,
    /// Whether `reads_valid` replaces the check `linearizable`.
    pub allow_stale_reads: bool,
    /// Keys of `[check]` with their values.
    pub check_table_entries: Vec<(&'static str, String)>,
    /// Limits on metrics, such as `write_p99 <= 50ms`.
    pub bounds: Vec<String>,
    /// More `[[fault]]` tables, in which `{duration}` is the time from boot to the end of the load.
    pub fault_tables: Vec<String>,
    /// A command that must succeed before the clients and the faults.
    pub setup_command: Option<String>,
    /// The command of the version from which the hosts are upgraded.
    previous_command: Option<String>,
    /// What the built-in clients may do besides small puts and gets.
    probe_report: ProbeReport,
    /// What the scenario amounts to with the user's `--set`. Only a probed storm knows it, and only
    /// such a storm tests what depends on it.
    settled: Option<SettledKeys>,
    /// If set, it takes the place of the program, and `command` has only its name.
    application: Option<Application>,
}

/// The defaults for a well-known server, which is recognised by its program name.
struct KnownServer {
    program_names: &'static [&'static str],
    protocol: ClientProtocol,
    port: u16,
    /// A flag and value that the server needs to accept connections from other hosts.
    remote_access_flag: Option<[&'static str; 2]>,
}

const KNOWN_SERVERS: &[KnownServer] = &[
    KnownServer {
        program_names: &["redis-server", "valkey-server"],
        protocol: ClientProtocol::Redis,
        port: 6379,
        remote_access_flag: Some(["--protected-mode", "no"]),
    },
    KnownServer {
        program_names: &["memcached"],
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
            may_lengthen_load: false,
            final_fault_only: false,
            allow_stale_reads: false,
            check_table_entries: Vec::new(),
            bounds: Vec::new(),
            fault_tables: Vec::new(),
            setup_command: None,
            previous_command: None,
            probe_report: ProbeReport::default(),
            settled: None,
            application: None,
        }
    }

    /// The default test of the services in compose `files`. This unpacks their images.
    pub fn from_compose(
        session: &Session,
        files: &[PathBuf],
        scales: &BTreeMap<String, u32>,
    ) -> Result<StormConfig, Error> {
        let application = Application::load(session, files, scales)?;
        let config = StormConfig::new(application.name(), &[]);
        Ok(StormConfig {
            host_count: application.host_count(),
            application: Some(application),
            ..config
        })
    }

    /// Makes the storm test a rolling upgrade. `previous` is a command or only its program, or for an
    /// application `SERVICE=IMAGE` or `IMAGE`.
    pub fn add_previous_version(&mut self, session: &Session, previous: &str) -> Result<(), Error> {
        match &mut self.application {
            _ if previous.trim().is_empty() => Err(Error::usage("--previous is empty")),
            Some(application) => application.set_previous(session, previous),
            None if self.previous_command.is_some() => {
                Err(Error::usage("a command has only one --previous"))
            }
            None => {
                programs::find(previous)
                    .map_err(|why| Error::invalid_data(format!("--previous: {why}")))?;
                self.previous_command = Some(previous.into());
                Ok(())
            }
        }
    }

    /// The value of `on` for the hosts that have a previous version.
    fn upgraded_hosts(&self) -> Option<String> {
        let hosts = match &self.application {
            Some(application) => {
                // Services that do not depend on each other may be deployed in either order.
                let order = |is_reversed| {
                    let groups = application.upgraded_groups(is_reversed).into_iter();
                    groups.map(|it| format!("{{{it}}}")).collect::<Vec<_>>().join(",")
                };
                let mut orders = vec![order(false), order(true)];
                orders.dedup();
                orders.join("|")
            }
            None => {
                let ids = (1..=self.host_count).filter(|_| self.previous_command.is_some());
                ids.map(|it| format!("n{it}")).collect::<Vec<_>>().join(",")
            }
        };
        (!hosts.is_empty()).then_some(hosts)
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
        self.check_command(session)?;
        self.write_file(session, path)
    }

    fn check_command(&self, session: &Session) -> Result<(), Error> {
        if self.application.is_none() {
            programs::find(&quote_in_setting(&self.command[0])).map_err(Error::invalid_data)?;
        }
        self.placeholder_typo_notes().iter().for_each(|note| session.emit_diagnostic(note));
        for name in self.split_variables().0.iter().filter(|it| !it.contains('=')) {
            session.emit_diagnostic(&format!(
                "note: --env {name}: it is not set, so the program lacks it too\n"
            ));
        }
        if self.other_hosts_command.is_some() && self.host_count == 1 {
            session
                .emit_diagnostic("note: --others has no effect with a single host; add --hosts\n");
        }
        Ok(())
    }

    /// The path of the scenario's file, whose directory this creates, and the scenario.
    fn build(&self, session: &Session, path: Option<&Path>) -> Result<(PathBuf, Table), Error> {
        let path = match path {
            Some(path) => check_writable(path, "toml").map(|()| path.to_path_buf())?,
            None => {
                let directory = session.state_dir("storms");
                std::fs::create_dir_all(&directory)
                    .map_err(|error| Error::io(&directory, &error))?;
                directory.join(format!("{}.toml", self.program_name()))
            }
        };
        let paths = ProjectPaths::new(path.parent().unwrap_or(Path::new("")))?;
        Ok((path, self.scenario(&paths)?))
    }

    fn write_file(&self, session: &Session, path: Option<&Path>) -> Result<String, Error> {
        let (mut file, scenario) = self.build(session, path)?;
        let text = scenario.to_toml();
        // Outside a project, all storms share one directory. The hash suffix stops a later storm from
        // overwriting a file that a printed command refers to.
        if path.is_none() && session.library.root().is_none() {
            let hash = short_hash(text.as_bytes());
            file.set_file_name(format!("{}-{}.toml", self.program_name(), &hash[..8]));
        }
        write_atomically(&file, &text)?;
        Ok(relative_to_cwd(&file))
    }

    /// The program's file name.
    fn program_name(&self) -> &str {
        self.command[0].rsplit('/').next().unwrap_or(&self.command[0])
    }

    fn known_server(&self) -> Option<&'static KnownServer> {
        let known = KNOWN_SERVERS.iter().find(|it| it.program_names.contains(&self.program_name()));
        known.filter(|_| self.application.is_none())
    }

    /// Returns a note for each `{name}` in the commands that looks like a mistyped placeholder.
    fn placeholder_typo_notes(&self) -> Vec<String> {
        let known = ["id", "host", "hosts", "peers", "here"];
        let braced = self
            .command
            .iter()
            .chain(&self.client_command)
            .flat_map(|word| word.split('{').skip(1));
        let words = braced.filter_map(|rest| rest.split(['}', ':', '|']).next());
        let note = |word: &str| {
            let near = suggest_spelling(word, known).filter(|_| !known.contains(&word))?;
            Some(format!(
                "note: `{{{word}}}` is not a placeholder, and is passed to the program \
                 unchanged; did you mean `{{{near}}}`?\n"
            ))
        };
        words.filter_map(note).collect()
    }

    fn scenario(&self, paths: &ProjectPaths) -> Result<Table, Error> {
        let pace = self.pace();
        let load_end = pace.typical_end();
        let which = if self.fault_tables.is_empty() { "the default storm" } else { "a test's" };
        let scenario = Table::new()
            .set("title", format!("{} under {which} faults", self.program_name()))
            .set("duration", pace.faults.load.end)
            .set("profile", "ssd_lan");
        let mut scenario = match &self.application {
            Some(application) => application.set_phases(scenario),
            None => scenario
                .set("boot", "0s")
                .note("Faults start together with the servers, so that they can hit the first startup. Clients start 1 s later.")
                .set("settle", pace.settle()),
        };
        scenario = pace.await_slow_start(scenario, self.probe_report.timing.first_ack);
        if self.is_cluster() {
            scenario = scenario.set("guess_leader", true).note(&pace.describe());
        }
        let failover = pace.faults.failover;
        let aim = |fault| self.application.iter().fold(fault, at_own_services);
        if !self.final_fault_only {
            let faults = default_faults(self.host_count, load_end, failover);
            let names = self.application.iter().flat_map(|_| name_faults(load_end));
            scenario = scenario.append("fault", faults.into_iter().chain(names).map(aim));
        }
        for text in &self.fault_tables {
            let text = text.replace("{duration}", &host::unit::show_duration(load_end));
            let added = Table::parse(&text).map_err(|error| {
                Error::invalid_data(format!("an added fault is invalid: {error}"))
            })?;
            scenario = scenario.append("fault", added.tables("fault"));
        }
        if !self.final_fault_only {
            let partitions = partial_partitions(self.host_count, load_end, failover);
            scenario = scenario.append("fault", partitions.into_iter().map(aim));
            let full_disk = match &self.application {
                None => Some(full_disk(load_end)),
                // A template is written for Antithesis, which does not fill disks.
                Some(_) if self.runs_test_template() => None,
                Some(application) => full_volume(application, load_end),
            };
            scenario = scenario.append("fault", full_disk);
        }
        if let Some(settled) = self.settled.filter(|_| self.is_cluster()) {
            scenario = scenario.append(
                "fault",
                cluster_faults(self.host_count, &pace.faults, settled.final_fault),
            );
        }
        if let Some(application) = self.application.as_ref().filter(|_| !self.final_fault_only) {
            let faults = application_faults(application, load_end, !self.runs_test_template());
            let has_callers = application.host_count() > 1 && !self.runs_test_template();
            let outages = has_callers.then(|| final_outages(application, load_end));
            scenario =
                scenario.append("fault", faults.into_iter().chain(outages.into_iter().flatten()));
        }
        // Mixed versions must last for an election and some requests.
        let pause = (4 * failover).max(Duration::from_secs(1));
        if let Some(hosts) = self.upgraded_hosts() {
            let restart =
                self.application.as_ref().map_or(pace.settle(), Application::restart_time_max);
            scenario = scenario.append("fault", [upgrade(&hosts, load_end, pause, restart)]);
            let faults = upgrade_faults(self.host_count, pause).into_iter().map(aim);
            scenario = scenario.append("fault", faults.filter(|_| !self.final_fault_only));
        }
        // The setup follows the clients' workload, which keeps its position and its host names.
        let setup =
            self.setup_command.iter().map(|line| self.command_workload("setup", line, paths));
        Ok(scenario
            .set("cluster.node", "program")
            .set("cluster.hosts", self.host_count)
            .set_all(self.cluster_tables(paths))
            .append("workload", [self.workload(paths)?].into_iter().chain(setup))
            .set("check", self.checks()))
    }

    /// The tables below `[cluster]`, with their keys.
    fn cluster_tables(&self, paths: &ProjectPaths) -> Vec<(String, Table)> {
        if let Some(application) = &self.application {
            return application.cluster_tables(paths, self.crash_model, self.port);
        }
        let option = self.known_server().and_then(|known| known.remote_access_flag);
        let option = option.filter(|[name, _]| !self.command.iter().any(|word| word == name));
        let mut command = paths.executable(&self.command[0]);
        command.extend_from_slice(&self.command[1..]);
        command.extend(option.into_iter().flatten().map(String::from));
        let files = self.files_to_copy.iter().map(|mapping| paths.file_mapping(mapping));
        let (variables, passed_names) = self.split_variables();
        let config = Table::new()
            .set("run", Value::words(command))
            .set_some("others", self.other_hosts_command.as_ref().map(|it| paths.command_line(it)))
            .set_some(
                "previous_run",
                self.previous_command.as_ref().map(|it| paths.command_line(it)),
            )
            .set_some("env", Some(Value::words(variables)))
            .set_some("pass_env", Some(passed_names.join(" ")))
            .set_some("files", Some(Value::words(files)))
            .set("crash_model", self.crash_model.word());
        vec![("cluster.config".into(), self.in_project(config, paths))]
    }

    /// The words of `env`, and the names in `pass_env`. As in Docker, the last entry for a name counts,
    /// and a bare name that this process lacks unsets the variable, which is what it does in `env`.
    fn split_variables(&self) -> (Vec<&str>, Vec<&str>) {
        let mut variables = Vec::new();
        let mut passed_names: Vec<&str> = Vec::new();
        for variable in &self.env {
            passed_names.retain(|name| variable.split('=').next() != Some(*name));
            let is_passed = !variable.contains('=') && std::env::var_os(variable).is_some();
            let list = if is_passed { &mut passed_names } else { &mut variables };
            list.push(variable);
        }
        (variables, passed_names)
    }

    /// Adds the keys that accompany each command.
    fn in_project(&self, table: Table, paths: &ProjectPaths) -> Table {
        let table = table.set("project", paths.project_setting());
        table.set_some("copy_project", self.copy_project.then_some("on"))
    }

    fn command_workload(&self, kind: &str, line: &str, paths: &ProjectPaths) -> Table {
        self.in_project(Table::of_kind(kind).set("run", paths.command_line(line)), paths)
    }

    fn workload(&self, paths: &ProjectPaths) -> Result<Table, Error> {
        if self.runs_test_template() {
            return Ok(Table::of_kind("antithesis"));
        }
        let (workload, default_count) = match &self.client_command {
            Some(line) => {
                let workload = self.command_workload("program", line, paths);
                (workload.set("think", "100ms..300ms").set("within", "20s"), 1)
            }
            None if self.spread_clients => (self.built_in_workload()?, self.host_count.max(4)),
            None => (self.built_in_workload()?, 4),
        };
        Ok(workload
            .set("clients", self.client_count.unwrap_or(default_count))
            .set("delay", CLIENT_START_DELAY)
            // The count is effectively unlimited: clients run until the load phase ends.
            .set("count", 1_000_000))
    }

    fn built_in_workload(&self) -> Result<Table, Error> {
        let (protocol, port) = self.infer_protocol_and_port()?;
        // Replicas that may lag cannot be compared.
        let is_linearizable = !self.allow_stale_reads
            && self.check_table_entries.iter().all(|(key, _)| *key != "consistency");
        let workload = Table::of_kind("wire_put")
            .set("protocol", format!("{protocol:?}").to_lowercase())
            .set("port", u64::from(port))
            .set_some("spread", self.spread_clients.then_some(true))
            .set_some("from", (self.spread_clients && is_linearizable).then_some("each"))
            .set_some("compare", self.has_replicas().then_some(true))
            .set_all(self.pace().built_in_client_keys())
            .set("swarm", true)
            .note("Each seed picks its load within these limits.")
            .set("keys", 50)
            .set_some("shared", self.settled.is_some_and(|it| it.is_linearizable).then_some("80%"))
            .set_all(self.probe_report.abilities.settings());
        let omissions = self.probe_report.omissions.iter();
        Ok(omissions.fold(workload, |table, text| table.note(&format!("Left out: {text}"))))
    }

    fn checks(&self) -> Table {
        let mut checks = Table::new();
        if self.runs_test_template() {
            checks = checks
                .heading("The assertions and the exit codes of the commands are always checked.")
                .set("always", Value::list(["no_process_crash"]));
        } else {
            let reads = if self.allow_stale_reads { "reads_valid" } else { "linearizable" };
            let replies = match self.client_command {
                Some(_) => "command_succeeds",
                None => "no_corruption_reported",
            };
            let elections =
                self.settled.is_some_and(|it| it.reports_terms).then_some("election_safety");
            let always = ["acked_durable", reads, replies].into_iter().chain(elections);
            checks = checks.set("always", Value::list(always)).set("service_recovers", true);
            if self.application.is_some() && !self.final_fault_only {
                checks = checks
                    .set("final_fault_chance", "60%")
                    .note("The final fault would restart a worker that is stuck.");
            }
        }
        checks = checks.set("service_healthy", true).set_some(
            "bounds",
            (!self.bounds.is_empty()).then(|| Value::list(self.bounds.clone())),
        );
        let entries = self.check_table_entries.iter();
        entries.fold(checks, |table, (key, value)| table.set_some(key, Some(value.as_str())))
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
                programs::TEMPLATES_DIRECTORY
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
