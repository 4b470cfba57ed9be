//! The settings of the `program` node.

use std::time::Duration;

use filesystem::CrashModel;
use host::LinePattern;
use host::settings::{Setting, SettingField, Settings, Text};
use host::simulated::addresses::Networks;
use host::simulated::services::{Dependencies, RestartPolicy, ServiceSpec};
use util::{Invalid, invalid};

use super::entrypoint::EntrypointSettings;
use super::health::HealthSettings;
use super::versions::VersionSettings;
use crate::ProjectSettings;
use crate::launch::{ImageSettings, files, own_variable, reject_shell_operators};
use crate::net::hosts::ExtraHosts;

/// The longest part of a DNS name. Source: RFC 1035.
const LABEL_BYTES_MAX: usize = 63;

host::settings! {
    /// What an fsync of a file guarantees about directory entries.
    pub enum Journal {
        /// As in ext4: an fsync commits the whole journal.
        Ext4 = "ext4",
        /// Only what POSIX guarantees.
        Posix = "posix",
    }

    /// The program that runs on each host.
    pub struct Config {
        /// The command to run. `{id}` is the host's number, `{host}` its name, `{peers}` the names
        /// of the other hosts of its group.
        run: Text = "";
        /// The command for every host except the first. If empty, all hosts use `run`.
        others: Text = "";
        /// `posix` is the same as `crash_model = "posix"`.
        journal: Journal = "ext4";
        /// The number of CPUs that the program sees.
        processors: u64 = "2", "1..64";
        /// The program's initial working directory, on the simulated disk.
        folder: Text = "/data";
        /// The initial files on each host's disk. Either a local directory, which is copied to the
        /// root (`DIR/etc/x.conf` becomes `/etc/x.conf`), or space-separated `SOURCE:/DESTINATION`
        /// pairs. Modes and links are kept, but the owner can always write.
        files: Text = "";
        /// The program's environment variables, as space-separated `NAME=value` pairs. A bare `NAME`
        /// unsets one. Placeholders expand as in `run`.
        env: Text = "";
    }

    /// The file system on each host's disk.
    pub struct FileSystemSettings {
        /// What a power loss can do to unsynced operations: what ext4 or Btrfs allows, or anything
        /// that POSIX does.
        crash_model: CrashModel = "ext4";
    }

    /// How a host starts its program, and what runs beside it.
    pub struct ServiceSettings {
        /// Like `files`, for text files in which placeholders such as `{host}` and `{peers}` expand.
        templates: Text = "";
        /// A command that prepares a new disk before `run`, such as `initdb`. Its files become
        /// durable together when it exits with 0. If a fault interrupts it, it starts again on an
        /// empty disk. If no fault can hit it, a sweep's worker runs it once, and all seeds get the
        /// same disk.
        init: Text = "";
        /// A command that runs before `run` at every start, as `ExecStartPre` does in systemd.
        pre_start: Text = "";
        /// Commands that run beside `run`, one per line. A non-zero exit of one fails the run.
        sidecars: Text = "";
        /// When the host is ready, which the load phase waits for: `port:NUMBER` (it listens),
        /// `log:PATTERN` (it prints a line), `command:COMMAND` (that exits with 0 on the host), or
        /// `setup_complete` (any host reports that through an Antithesis SDK).
        ready: Readiness = "";
        /// The time from the start of the run within which `ready` must hold. A host that misses it
        /// makes the run vacuous.
        ready_within: Duration = "60s", "1ms..1h";
        /// The time from the first start to the first run of a `command:` probe. An entrypoint may
        /// start a temporary server, which an early probe would take for the real one.
        ready_after: Duration = "0ns", "0ns..1h";
        /// The time after which one run of a `command:` probe is killed.
        ready_timeout: Duration = "10s", "1ms..1h";
        /// A regular expression for the messages of the program's assertions that do not count, such
        /// as one that declares a disk error unreachable.
        ignored_assertions: LinePattern = "";
        /// The names of your environment variables that the program gets, separated by spaces. Each
        /// must be set. Their values are never stored, so use this for secrets.
        pass_env: Text = "";
    }

    /// A host as a service: its names, its start order and its restarts.
    pub struct SupervisionSettings {
        /// More names that resolve to the host, separated by spaces. The name of its group always
        /// does. `{id}` and `{host}` expand, and `{#}` is the host's number in its group.
        aliases: Text = "";
        /// The networks that the host is on, separated by spaces. Each is `NAME`, or `NAME:` with the
        /// host's aliases and static address there, separated by commas. Hosts without a common
        /// network cannot resolve or reach each other. A host without any is on all.
        networks: Networks = "";
        /// More lines of `/etc/hosts`, as space-separated `NAME=ADDRESS` pairs.
        extra_hosts: ExtraHosts = "";
        /// What `gethostname` returns, instead of `n1`, or the random name of a re-created container.
        /// It is also an alias. Placeholders such as `{host}` expand.
        hostname: Text = "";
        /// The groups that the host waits for before it starts, separated by spaces: `GROUP` (until
        /// it is ready), `GROUP:healthy` (the same, unless it is unhealthy first), `GROUP:started`, or `GROUP:completed` (until it has exited with 0).
        depends_on: Dependencies = "";
        /// Whether the program is restarted after an exit: `no`, `on-failure`, `on-failure:COUNT` or
        /// `always`. A crash or a panic still fails the run, and so does a lasting crash loop.
        restart: RestartPolicy = "";
        /// Whether the host is exempt from the final fault, and from faults that do not name it. Use
        /// it for a mock of an external service.
        fault_free: bool = "off";
        /// Whether the host runs software that you only depend on. The search does not aim at its
        /// files, a failure inside it is pointed out, and the seeds share an image's first start.
        third_party: bool = "off";
        /// Whether the host's disk loses nothing in a power loss.
        battery_backed: bool = "off";
        /// The keys of the compose file that have no effect here. The verdict names them.
        not_modelled: Text = "";
    }

    /// The lines of output by which a program reports its role. In each pattern, a group named
    /// `term` may capture the term or epoch.
    pub struct RoleSettings {
        /// A regular expression for the line that a host prints when it becomes the leader. A group
        /// `(?<term>\d+)` may capture the term.
        leader_when: LinePattern = "";
        /// The same for the line that a host prints when it starts an election.
        candidate_when: LinePattern = "";
        /// The same for the line that a host prints when it follows another, or stops leading.
        follower_when: LinePattern = "";
        /// Whether a leader needs a majority of the hosts that have `leader_when`. Turn it off for a
        /// primary that serves without its standbys.
        leader_needs_majority: bool = "on";
    }
}

/// The value of the setting `ready`.
#[derive(Clone, Debug, Default)]
pub enum Readiness {
    /// The host reports nothing.
    #[default]
    Unreported,
    /// A socket listens on the TCP port.
    Port(u16),
    /// The program prints a matching line.
    Log(LinePattern),
    /// The command exits with 0 on the host.
    Command(String),
    /// A program on any host reports `setup_complete`.
    SetupComplete,
}

impl Setting for Readiness {
    const KIND: &'static str = "condition";

    fn parse(text: &str, _: &'static str) -> Result<Readiness, Invalid> {
        match text.split_once(':').map(|(kind, argument)| (kind, argument.trim())) {
            None if text.is_empty() => Ok(Readiness::Unreported),
            None if text == "setup_complete" => Ok(Readiness::SetupComplete),
            Some(("port", port)) => match port.parse() {
                Ok(port @ 1..) => Ok(Readiness::Port(port)),
                _ => Err(invalid!("`{port}` is not a port number")),
            },
            Some(("log", pattern)) if !pattern.is_empty() => {
                LinePattern::parse(pattern, "").map(Readiness::Log)
            }
            Some(("command", line)) if !line.is_empty() => Ok(Readiness::Command(line.into())),
            _ => Err(invalid!(
                "`{text}` is not a condition; write `port:NUMBER`, `log:PATTERN`, \
                 `command:COMMAND` or `setup_complete`"
            )),
        }
    }

    fn show(&self) -> String {
        match self {
            Readiness::Unreported => String::new(),
            Readiness::Port(port) => format!("port:{port}"),
            Readiness::Log(pattern) => format!("log:{}", pattern.show()),
            Readiness::Command(line) => format!("command:{line}"),
            Readiness::SetupComplete => "setup_complete".into(),
        }
    }
}

impl ServiceSettings {
    /// The variables of `pass_env`, as `NAME=value`.
    pub(super) fn passed_variables(&self) -> Result<Vec<String>, Invalid> {
        let variables = self.pass_env.0.split_whitespace().map(own_variable);
        variables.collect::<Result<_, _>>().map_err(|why| invalid!("pass_env: {why}"))
    }

    pub(super) fn sidecar_lines(&self) -> impl Iterator<Item = &str> {
        self.sidecars.0.lines().map(str::trim).filter(|line| !line.is_empty())
    }

    /// The command lines of `init`, `pre_start`, the sidecars and the readiness probe.
    pub fn command_lines(&self) -> impl Iterator<Item = &str> {
        let before =
            [self.init.0.as_str(), &self.pre_start.0].into_iter().filter(|line| !line.is_empty());
        let probe = if let Readiness::Command(line) = &self.ready { Some(&**line) } else { None };
        before.chain(self.sidecar_lines()).chain(probe)
    }
}

/// All keys of the node's `[cluster.config]`.
#[derive(Clone, Debug, Default)]
#[allow(missing_docs)]
pub struct NodeSettings {
    pub config: Config,
    pub project: ProjectSettings,
    pub file_system: FileSystemSettings,
    pub service: ServiceSettings,
    pub roles: RoleSettings,
    pub(crate) supervision: SupervisionSettings,
    pub(crate) image: ImageSettings,
    pub(crate) entrypoint: EntrypointSettings,
    pub(crate) health: HealthSettings,
    pub(crate) versions: VersionSettings,
    /// Whether `folder` was set, so that it replaces the image's working directory.
    pub(crate) has_folder: bool,
}

impl NodeSettings {
    /// How the simulator supervises a host with these settings.
    pub fn service_spec(&self) -> ServiceSpec {
        let supervision = &self.supervision;
        let has_probe = matches!(self.service.ready, Readiness::Command(_));
        let has_timing = has_probe && self.health.has_interval();
        let if_timed = |time| if has_timing { time } else { Duration::ZERO };
        ServiceSpec {
            networks: supervision.networks.clone(),
            shared_volumes: self.image.shared_volumes(),
            is_third_party: supervision.third_party,
            is_battery_backed: supervision.battery_backed,
            reports_readiness: !matches!(
                self.service.ready,
                Readiness::Unreported | Readiness::SetupComplete
            ),
            healthy_within: if_timed(self.health.healthy_within()),
            probe_delay_max: if_timed(self.health.ready_interval + self.service.ready_timeout),
            aliases: supervision.names().map(String::from).collect(),
            restart: supervision.restart,
            dependencies: supervision.depends_on.clone(),
            start_within: self.service.ready_within,
            is_fault_free: supervision.fault_free,
            has_image: self.image.has_image(),
            has_health_check: self.image.has_image() && has_probe,
        }
    }
}

impl SupervisionSettings {
    fn names(&self) -> impl Iterator<Item = &str> {
        let aliases = self.aliases.0.split([' ', ',', '\n']);
        aliases.chain([self.hostname.0.as_str()]).filter(|name| !name.is_empty())
    }

    fn validate(&self) -> Result<(), Invalid> {
        let is_valid = |name: &&str| {
            let name = name.replace("{id}", "1").replace("{#}", "1").replace("{host}", "n1");
            name.split('.').all(|label| (1..=LABEL_BYTES_MAX).contains(&label.len()))
                && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
        };
        match self.names().find(|name| !is_valid(name)) {
            Some(name) => {
                Err(invalid!("`{name}` is not a host name; use letters, digits, `-`, `_` and `.`"))
            }
            None if self.hostname.0.len() > LABEL_BYTES_MAX => {
                Err(invalid!("`hostname` is longer than {LABEL_BYTES_MAX} bytes"))
            }
            None => Ok(()),
        }
    }
}

impl Settings for NodeSettings {
    fn fields() -> Vec<SettingField> {
        [
            Config::fields(),
            ProjectSettings::fields(),
            FileSystemSettings::fields(),
            ServiceSettings::fields(),
            HealthSettings::fields(),
            SupervisionSettings::fields(),
            ImageSettings::fields(),
            EntrypointSettings::fields(),
            VersionSettings::fields(),
            RoleSettings::fields(),
        ]
        .concat()
    }

    fn set(&mut self, name: &str, text: &str) -> Result<(), Invalid> {
        fn set_if_known(
            part: &mut impl Settings,
            name: &str,
            text: &str,
        ) -> Option<Result<(), Invalid>> {
            part.get(name).map(|_| part.set(name, text))
        }
        self.has_folder |= name == "folder";
        set_if_known(&mut self.config, name, text)
            .or_else(|| set_if_known(&mut self.image, name, text))
            .or_else(|| set_if_known(&mut self.entrypoint, name, text))
            .or_else(|| set_if_known(&mut self.project, name, text))
            .or_else(|| set_if_known(&mut self.file_system, name, text))
            .or_else(|| set_if_known(&mut self.service, name, text))
            .or_else(|| set_if_known(&mut self.supervision, name, text))
            .or_else(|| set_if_known(&mut self.health, name, text))
            .or_else(|| set_if_known(&mut self.versions, name, text))
            .unwrap_or_else(|| self.roles.set(name, text))
    }

    fn get(&self, name: &str) -> Option<String> {
        self.config
            .get(name)
            .or_else(|| self.project.get(name))
            .or_else(|| self.file_system.get(name))
            .or_else(|| self.service.get(name))
            .or_else(|| self.supervision.get(name))
            .or_else(|| self.image.get(name))
            .or_else(|| self.entrypoint.get(name))
            .or_else(|| self.health.get(name))
            .or_else(|| self.versions.get(name))
            .or_else(|| self.roles.get(name))
    }
}

/// Checks that each command can run, that the sources in `files` exist, and that `folder` is absolute.
pub fn validate_node_settings(settings: &NodeSettings) -> Result<(), String> {
    let NodeSettings { config, project, file_system, service, roles, supervision, .. } = settings;
    supervision.validate()?;
    service.passed_variables()?;
    if config.journal == Journal::Posix && file_system.crash_model == CrashModel::Btrfs {
        return Err("`journal = \"posix\"` contradicts `crash_model`; remove `journal`".into());
    }
    validate_commands(settings)?;
    // Settings are also checked one at a time, and then there may be no command yet.
    if let Some(previous) = settings.previous_version()
        && (!config.run.0.is_empty() || settings.image.has_image())
    {
        if previous.image.has_image() != settings.image.has_image() {
            return Err("`previous_image` needs `image`".into());
        }
        validate_commands(&previous).map_err(|why| format!("the previous version: {why}"))?;
    }
    if !service.init.0.is_empty() && !settings.image.shared_volumes().is_empty() {
        return Err("`init` needs a disk of its own, and a shared volume has none; run the command in a group that this one `depends_on`".into());
    }
    if !config.run.0.is_empty() || settings.image.has_image() {
        files::mappings("files", &config.files.0, &project.directory()?)?;
        files::read_templates(&service.templates.0, &project.directory()?)?;
    }
    if shlex::split(&config.env.0).is_none() {
        return Err("env: unclosed quotation mark".into());
    }
    if roles.leader_when.is_empty()
        && !(roles.candidate_when.is_empty() && roles.follower_when.is_empty())
    {
        return Err("`candidate_when` and `follower_when` need `leader_when`".into());
    }
    if config.folder.0.starts_with('/') {
        Ok(())
    } else {
        Err("`folder` must be an absolute path, starting with `/`".into())
    }
}

fn validate_commands(settings: &NodeSettings) -> Result<(), Invalid> {
    let NodeSettings { config, project, service, image, entrypoint, .. } = settings;
    if image.has_image()
        && let Some(container) = image.open(&project.directory()?)?
    {
        entrypoint.shutdown(Some(&container.image.config))?;
        entrypoint.command(&container.image.config, &config.run.0, shlex::split)?;
        return service.command_lines().try_for_each(reject_shell_operators);
    }
    entrypoint.shutdown(None)?;
    project.validate(&config.run.0)?;
    project.validate(&config.others.0)?;
    if config.run.0.is_empty() {
        return Ok(());
    }
    image.check_unused()?;
    if !entrypoint.entrypoint.0.is_empty() {
        return Err("`entrypoint` needs `image`".into());
    }
    service
        .command_lines()
        .try_for_each(|line| project.for_other_commands().validate_without_shell(line))
}

/// The contents of the files that `files` and `templates` put on a new disk.
pub fn initial_file_contents(settings: &NodeSettings) -> Vec<Vec<u8>> {
    let NodeSettings { config, project, service, .. } = settings;
    let directory = project.directory().unwrap_or_default();
    let read = |text: &Text| files::contents(&text.0, &directory).into_iter();
    read(&config.files).chain(read(&service.templates)).collect()
}
