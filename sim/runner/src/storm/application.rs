//! Turns a compose project into the `[cluster]` of a scenario: a group for each service, and a host
//! for each replica.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use compose::{Condition, Healthcheck, Mount, MountSource, Project, Restart, Service};
use filesystem::CrashModel;
use host::internal::quote_in_setting;
use host::settings::Text;
use programs::internal::ImageSettings;

use super::paths::{ProjectPaths, path_from};
use crate::builder::{Table, Value, join_words};
use crate::error::Error;
use crate::session::Session;

const HOSTS_MAX: u64 = 64;
const DNS_LABEL_BYTES_MAX: usize = 63;
/// The placeholders that a group cannot be named after.
const RESERVED_NAMES: [&str; 5] = ["here", "host", "hosts", "id", "peers"];
/// The time to start for services that do not report their health.
const BOOT_WITHOUT_HEALTHCHECK: Duration = Duration::from_secs(5);
/// Docker runs the first health check after `interval`, by default 30 s. An entrypoint needs far less
/// virtual time, and idle services cost CPU time.
const FIRST_HEALTHCHECK_DELAY: Duration = Duration::from_secs(3);
const READY_WITHIN_MIN: Duration = Duration::from_secs(120);
const SETTING_DURATION_MAX: Duration = Duration::from_secs(3600);

/// A compose project whose images have been opened.
#[derive(Clone, Debug)]
pub(super) struct Application {
    /// The health checks and ports of its services include those of their images.
    project: Project,
    /// The names of the services that have commands of a test template.
    test_services: Vec<String>,
}

impl Application {
    pub fn load(session: &Session, files: &[PathBuf]) -> Result<Application, Error> {
        let variables = std::env::vars_os()
            .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
        let mut project = compose::load(files, &variables.collect())
            .map_err(|error| Error::invalid_data(error.to_string()))?;
        project.services.retain(|service| service.replicas > 0);
        project.directory = project
            .directory
            .canonicalize()
            .map_err(|error| Error::io(&project.directory, &error))?;
        if !project.ignored_keys.is_empty() {
            project.notes.push(format!(
                "these compose keys are ignored: {}",
                project.ignored_keys.join(", ")
            ));
        }
        project.notes.iter().for_each(|note| session.emit_diagnostic(&format!("note: {note}\n")));
        let mut application = Application { project, test_services: Vec::new() };
        let host_count = application.host_count();
        if !(1..=HOSTS_MAX).contains(&host_count) {
            return Err(Error::invalid_data(format!(
                "the services have {host_count} replicas in all; allowed: 1 to {HOSTS_MAX}"
            )));
        }
        application.open_images(session)?;
        application.check_health_conditions()?;
        application.check_host_names()?;
        Ok(application)
    }

    /// Reports all missing images together.
    fn open_images(&mut self, session: &Session) -> Result<(), Error> {
        let Project { services, directory, .. } = &mut self.project;
        let mut problems = Vec::new();
        for service in services {
            let settings = ImageSettings {
                image: Text(service.image.clone()),
                user: Text(service.user.clone().unwrap_or_default()),
                group_add: Text::default(),
                volumes: Text(volumes_setting(service, directory)),
            };
            let found = settings.open_image(directory);
            let found = found.and_then(|it| Ok((it, settings.has_test_commands(directory)?)));
            let (image, has_test_commands) = match found {
                Ok(found) => found,
                Err(why) => {
                    let build =
                        if service.is_built { " (built by `docker compose build`)" } else { "" };
                    problems.push(format!("service `{}`{build}: {why}", service.name));
                    continue;
                }
            };
            let source = path_from(directory, image.source.as_ref());
            session.emit_diagnostic(&format!(
                "{}: image {} from {}\n",
                service.name,
                service.image,
                source.display()
            ));
            if service.healthcheck == Healthcheck::FromImage {
                service.healthcheck = image
                    .config
                    .healthcheck
                    .clone()
                    .map_or(Healthcheck::Disabled, Healthcheck::Command);
            }
            service.tcp_ports.extend(&image.config.exposed_tcp_ports);
            self.test_services.extend(has_test_commands.then(|| service.name.clone()));
        }
        if problems.is_empty() { Ok(()) } else { Err(Error::invalid_data(problems.join("\n"))) }
    }

    /// Compose refuses to wait for the health of a service that has no check.
    fn check_health_conditions(&self) -> Result<(), Error> {
        let mut unchecked =
            self.project.services.iter().filter(|it| it.healthcheck == Healthcheck::Disabled);
        match unchecked
            .find(|service| self.conditions_on(service).any(|it| it == Condition::Healthy))
        {
            Some(Service { name, .. }) => Err(Error::invalid_data(format!(
                "a service waits until `{name}` is healthy, but `{name}` has no `healthcheck`"
            ))),
            None => Ok(()),
        }
    }

    /// The hosts, such as `n2`, whose names `service` uses for itself.
    fn claimed_hosts(&self, service: &Service) -> Vec<String> {
        let names: Vec<&String> =
            service.aliases.iter().chain(&service.hostname).chain([&service.name]).collect();
        (1..=self.host_count())
            .map(|number| format!("n{number}"))
            .filter(|host| names.contains(&host))
            .collect()
    }

    /// A service that is called `n2` becomes that host, which is possible only for one replica.
    fn check_host_names(&self) -> Result<(), Error> {
        let mut taken = BTreeSet::new();
        for service in &self.project.services {
            for (index, host) in self.claimed_hosts(service).into_iter().enumerate() {
                if index > 0 || service.replicas > 1 || !taken.insert(host.clone()) {
                    return Err(Error::invalid_data(format!(
                        "service `{}`: `{host}` is the name of another simulated host; rename it",
                        service.name
                    )));
                }
            }
        }
        Ok(())
    }

    /// What the other services wait for in `service`.
    fn conditions_on(&self, service: &Service) -> impl Iterator<Item = Condition> {
        let all = self.project.services.iter().flat_map(|it| &it.depends_on);
        all.filter(|(name, _)| *name == service.name).map(|(_, condition)| *condition)
    }

    pub fn name(&self) -> &str {
        &self.project.name
    }

    pub fn host_count(&self) -> u64 {
        self.project.services.iter().map(|service| u64::from(service.replicas)).sum()
    }

    pub fn has_test_template(&self) -> bool {
        !self.test_services.is_empty()
    }

    /// Sets the lengths of the scenario's phases before and after the load.
    pub fn set_phases(&self, scenario: Table) -> Table {
        let has_all_checks =
            self.project.services.iter().all(|it| it.healthcheck != Healthcheck::Disabled);
        scenario
            .set("boot", if has_all_checks { Duration::ZERO } else { BOOT_WITHOUT_HEALTHCHECK })
            .note("Faults start once all services have started and are healthy, but not before this time.")
            .set("settle", Duration::from_secs(40))
            .note("Longer than the 30 s for which a JVM caches an address.")
    }

    /// The tables below `[cluster]`, with their keys. A service that has `client_port` becomes `n1`,
    /// which the built-in clients use.
    pub fn cluster_tables(
        &self,
        paths: &ProjectPaths,
        crash_model: CrashModel,
        client_port: Option<u16>,
    ) -> Vec<(String, Table)> {
        let awaited = self.project.services.iter().filter_map(|service| service.healthy_within);
        let ready_within = awaited
            .fold(Duration::ZERO, Duration::saturating_add)
            .clamp(READY_WITHIN_MIN, SETTING_DURATION_MAX);
        let config = Table::new()
            .set("project", paths.directory_setting(&self.project.directory))
            .set("crash_model", crash_model.word())
            .set("ready_after", FIRST_HEALTHCHECK_DELAY)
            .set("ready_timeout", Duration::from_secs(30))
            .set("ready_within", ready_within);
        let mut tables = vec![("cluster.config".to_string(), config)];
        let mut services: Vec<&Service> = self.project.services.iter().collect();
        services.sort_by_key(|it| !client_port.is_some_and(|port| it.tcp_ports.contains(&port)));
        let claimed: Vec<String> = services.iter().flat_map(|it| self.claimed_hosts(it)).collect();
        let mut free =
            (1..).map(|number| format!("n{number}")).filter(|host| !claimed.contains(host));
        for service in services {
            let mut hosts = self.claimed_hosts(service);
            hosts.extend(free.by_ref().take(service.replicas as usize - hosts.len()));
            let key = format!("cluster.group.{}", self.group_name(&service.name));
            tables.push((key, self.group(service, hosts)));
        }
        tables
    }

    fn group(&self, service: &Service, hosts: Vec<String>) -> Table {
        let line =
            |words: &[String]| Vec::from_iter(words.iter().map(|it| self.quote(it))).join(" ");
        // Docker uses the image's entrypoint unless it is replaced, even by nothing.
        let entrypoint = service.entrypoint.as_deref();
        let entrypoint =
            entrypoint.map(|words| if words.is_empty() { "''".into() } else { line(words) });
        let variables: Vec<_> =
            service.environment.iter().map(|(name, value)| format!("{name}={value}")).collect();
        let ready = match &service.healthcheck {
            Healthcheck::Command(words) => Some(format!("command:{}", line(words))),
            _ => None,
        };
        let restart = match service.restart {
            Restart::No => "no".into(),
            Restart::OnFailure(None) => "on-failure".into(),
            Restart::OnFailure(Some(count)) => format!("on-failure:{count}"),
            Restart::Always => "always".into(),
        };
        let limited = |time: Option<Duration>| time.map(|it| it.min(SETTING_DURATION_MAX));
        let mut aliases = service.aliases.clone();
        aliases.extend(Some(service.name.clone()).filter(|name| self.group_name(name) != *name));
        let container_name = format!("{}-{}-1", self.name(), service.name);
        aliases.extend(
            Some(container_name)
                .filter(|name| service.replicas == 1 && name.len() <= DNS_LABEL_BYTES_MAX),
        );
        Table::new()
            .set("hosts", Value::list(hosts))
            .set_some("image", Some(service.image.as_str()))
            .set_some("entrypoint", entrypoint)
            .set_some("run", service.command.as_deref().map(line))
            .set_some("env", Some(line(&variables)))
            .set_some("user", service.user.as_deref())
            .set_some("folder", service.working_dir.as_deref())
            .set_some("volumes", Some(volumes_setting(service, &self.project.directory)))
            .set_some("hostname", service.hostname.as_deref())
            .set_some("aliases", Some(aliases.join(" ")))
            .set_some("depends_on", Some(self.dependencies(service)))
            .set_some("ready", ready)
            .set_some(
                "ready_timeout",
                limited(service.healthcheck_timeout.filter(|it| !it.is_zero())),
            )
            .set("restart", restart)
            .set_some("stdin_open", service.keeps_stdin_open.then_some("on"))
            .set_some("pid_1", service.init.then_some("off"))
            .set_some("stop_signal", service.stop_signal.as_deref())
            .set_some("stop_grace_period", limited(service.stop_grace_period))
            .set_some("fault_free", self.is_test_client(service).then_some("on"))
    }

    fn dependencies(&self, service: &Service) -> Value {
        let present = service.depends_on.iter().filter(|(name, _)| self.has_service(name));
        Value::words(present.map(|(name, condition)| {
            let suffix = match condition {
                Condition::Started => ":started",
                Condition::Healthy => "",
                Condition::Completed => ":completed",
            };
            self.group_name(name) + suffix
        }))
    }

    /// Whether the service only drives a test template. Its commands keep their records in files that
    /// they do not fsync, because Antithesis has no disk faults.
    fn is_test_client(&self, service: &Service) -> bool {
        self.test_services.contains(&service.name)
            && self.test_services.len() < self.project.services.len()
            && service.tcp_ports.is_empty()
            && self.conditions_on(service).next().is_none()
    }

    fn has_service(&self, name: &str) -> bool {
        self.project.services.iter().any(|service| service.name == name)
    }

    fn group_name(&self, service: &str) -> String {
        let mut name = service.replace('.', "_");
        while RESERVED_NAMES.contains(&name.as_str()) || name != service && self.has_service(&name)
        {
            name.push('_');
        }
        name
    }

    /// Quotes a word so that nothing in it is taken for a placeholder.
    fn quote(&self, word: &str) -> String {
        let is_name = |text: &str| {
            let (list, _port) = text.split_once(':').unwrap_or((text, ""));
            ["id", "host"].contains(&text)
                || ["hosts", "peers"].contains(&list)
                || self.project.services.iter().any(|it| self.group_name(&it.name) == list)
        };
        let quoted = quote_in_setting(word);
        let mut parts = quoted.split('{');
        let start = parts.next().unwrap_or_default().to_string();
        parts.fold(start, |text, part| {
            let content = part.split('}').next().unwrap_or_default();
            // The second kind is expanded before the line is split, so an empty quote disarms it.
            let escape = match content {
                _ if is_name(content.trim_start_matches('=')) && part.contains('}') => "=",
                _ if content == "here" || content.contains('|') => "''",
                _ => "",
            };
            format!("{text}{{{escape}{part}")
        })
    }
}

fn volumes_setting(service: &Service, directory: &Path) -> String {
    let root = service.is_read_only.then(|| "/:ro".to_string());
    join_words(root.into_iter().chain(service.mounts.iter().map(
        |Mount { source, target, is_read_only }| {
            let source = match source {
                MountSource::Bind(path) if path.exists() => {
                    format!("{}:", path_from(directory, path).display())
                }
                // Docker creates a missing source as an empty directory.
                MountSource::Bind(_) | MountSource::Volume => String::new(),
                MountSource::Tmpfs => "tmpfs:".into(),
            };
            format!("{source}{target}{}", if *is_read_only { ":ro" } else { "" })
        },
    )))
}
