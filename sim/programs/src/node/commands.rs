//! Prepares the commands of a host from its settings.

use std::io;
use std::time::Duration;

use util::Invalid;

use super::{Node, NodeSettings, Readiness};
use crate::companions::{CommandProbe, Probe};
use crate::launch::{Placeholders, files};
use crate::{Launch, Program};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    /// `run`, to which an image's entrypoint applies.
    Server,
    Other,
}

impl Node<'_> {
    /// The name of a container that has been re-created, unless `hostname` is set.
    pub(super) fn generated_hostname(&self) -> Option<String> {
        let NodeSettings { image, supervision, .. } = self.settings;
        let id = self.deployment.container_id?;
        (image.has_image() && supervision.hostname.0.is_empty()).then(|| id.to_string())
    }

    /// Prepares a command with the host's environment and working directory.
    fn launch(&self, line: &str, role: Role) -> Result<Launch, Invalid> {
        let NodeSettings {
            config,
            project,
            file_system,
            service,
            supervision,
            image,
            entrypoint,
            ..
        } = self.settings;
        let placeholders = Placeholders::of_host(self.host, self.members);
        let hostname =
            Some(placeholders.expand(&supervision.hostname.0)).filter(|it| !it.is_empty());
        let hostname = hostname.or_else(|| self.generated_hostname());
        let name = hostname.as_deref().unwrap_or(self.host.name());
        let directory = project.directory()?;
        let container = image.open(&directory)?;
        let container =
            container.map(|it| it.with_recreation_count(self.deployment.recreation_count));
        let mut launch = match (container, role) {
            (None, Role::Server) => Launch::on_host(line, self.host, self.members, project)?,
            (None, Role::Other) => {
                Launch::on_host(line, self.host, self.members, &project.for_other_commands())?
            }
            (Some(container), Role::Server) => {
                let args = entrypoint
                    .command(&container.image.config, line, |it| placeholders.split(it))?;
                let container = if entrypoint.pid_1 { container.with_pid_1() } else { container };
                container.launch(args, name, self.members, directory)?
            }
            (Some(container), Role::Other) => container.launch(
                placeholders.split_command(line)?,
                name,
                self.members,
                directory,
            )?,
        };
        launch.copies_project = project.copy_project;
        launch.shutdown =
            entrypoint.shutdown(launch.container.as_ref().map(|it| &it.image.config))?;
        launch.hostname = hostname;
        launch.static_addresses =
            supervision.networks.0.iter().filter_map(|it| it.address).collect();
        launch.extra_hosts = supervision.extra_hosts.clone();
        launch.keeps_stdin_open = entrypoint.stdin_open && role == Role::Server;
        launch.crash_model = file_system.crash_model;
        launch.ignored_assertions = service.ignored_assertions.clone();
        let variables = placeholders.split(&config.env.0).unwrap_or_default();
        for variable in variables.into_iter().chain(service.passed_variables()?) {
            launch.set_variable(&variable);
        }
        if image.has_image() {
            launch.capture_assertions();
        }
        launch.program.journal = config.journal;
        launch.program.cores = config.processors;
        if self.settings.has_folder || !image.has_image() {
            launch.program.folder.clone_from(&config.folder.0);
        }
        Ok(launch)
    }

    /// Like [`Self::launch`], with the files for a new disk.
    fn launch_with_files(&self, line: &str, role: Role) -> Result<Launch, Invalid> {
        let NodeSettings { config, project, service, .. } = self.settings;
        let directory = project.directory()?;
        let placeholders = Placeholders::of_host(self.host, self.members);
        let mut launch = self.launch(line, role)?;
        launch.file_mappings = files::mappings("files", &config.files.0, &directory)?;
        // This copies the directories and links among the templates.
        launch.file_mappings.extend(files::mappings(
            "templates",
            &service.templates.0,
            &directory,
        )?);
        for (path, text) in files::read_templates(&service.templates.0, &directory)? {
            launch.program.files.insert(path, placeholders.expand(&text).into_bytes());
        }
        Ok(launch)
    }

    /// Prepares a command that runs before the server.
    pub(super) fn preparation(&self, line: &str, run: u64) -> io::Result<Launch> {
        let mut launch = self.launch_with_files(line, Role::Other).map_err(io::Error::other)?;
        launch.program.ends_with_first = true;
        launch.program.run = run;
        Ok(launch)
    }

    pub(super) fn server_launch(&self) -> io::Result<Launch> {
        let NodeSettings { config, service, .. } = self.settings;
        let is_other = self.members.me != 1 && !config.others.0.is_empty();
        let line = if is_other { &config.others.0 } else { &config.run.0 };
        let mut launch = self.launch_with_files(line, Role::Server).map_err(io::Error::other)?;
        for line in service.sidecar_lines() {
            let sidecar = self.companion(line, &mut launch)?;
            launch.companions.sidecars.push(sidecar);
        }
        launch.companions.probe = match &service.ready {
            Readiness::Port(port) => Some(Probe::Port(*port)),
            Readiness::Command(line) => {
                let is_first_boot = self.host.raw_backend().is_first_boot();
                let delay = if is_first_boot { service.ready_after } else { Duration::ZERO };
                Some(Probe::Command(Box::new(CommandProbe {
                    program: self.companion(line, &mut launch)?,
                    delay,
                    timeout: service.ready_timeout,
                    timing: self.settings.health.clone(),
                })))
            }
            _ => None,
        };
        Ok(launch)
    }

    /// Prepares a command that runs beside `server`, and makes its files visible.
    fn companion(&self, line: &str, server: &mut Launch) -> io::Result<Program> {
        let mut program = self.launch(line, Role::Other).map_err(io::Error::other)?.program;
        server.program.shown.append(&mut program.shown);
        Ok(server.with_simulated_paths(program))
    }
}
