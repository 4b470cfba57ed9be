//! Turns a compose project into the `[cluster]` of a scenario: a group for each service, and a host
//! for each replica.

mod health;
mod stock;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use compose::{Condition, Healthcheck, Project, Restart, Service, VariableNames};
use filesystem::CrashModel;
use host::settings::Text;
use program_inputs::relative_path::path_from;
use program_inputs::services::{self, Images, REFERENCE, TextSetting, mounts};
use programs::{Image, ImageSettings};
use runner::builder::{Table, Value};
use runner::error::Error;
use runner::session::Session;
use util::Invalid;

use super::paths::ProjectPaths;

const HOSTS_MAX: u64 = 64;
/// The time to start for services that do not report their health.
const BOOT_WITHOUT_HEALTHCHECK: Duration = Duration::from_secs(5);
/// The time to start, besides what the health checks allow.
const READY_WITHIN_MIN: Duration = Duration::from_secs(120);
const SETTING_DURATION_MAX: Duration = Duration::from_secs(3600);

/// A compose project whose images have been opened.
#[derive(Clone, Debug)]
pub(super) struct Application {
    /// The health checks and ports of its services include those of their images.
    project: Project,
    /// The arguments of `--compose`, relative to the project's directory.
    files: Vec<String>,
    scales: BTreeMap<String, u32>,
    /// The names of the services that have commands of a test template.
    test_services: Vec<String>,
    /// The names of the services that the user only depends on.
    third_party_services: Vec<String>,
    /// The setting `volumes`, by service.
    volumes: BTreeMap<String, String>,
    images: Images,
    /// By service.
    previous_images: BTreeMap<String, String>,
}

impl Application {
    pub fn load(
        session: &Session,
        files: &[PathBuf],
        scales: &BTreeMap<String, u32>,
    ) -> Result<Application, Error> {
        let mut project = compose::load(files, &services::environment(), scales)
            .map_err(|error| Error::invalid_data(error.to_string()))?;
        project.directory = project
            .directory
            .canonicalize()
            .map_err(|error| Error::io(&project.directory, &error))?;
        if !project.unmodelled_keys.is_empty() {
            let keys = project.unmodelled_keys.join(", ");
            project.notes.push(format!("these compose keys are not modelled: {keys}"));
        }
        project.notes.iter().for_each(|note| session.emit_diagnostic(&format!("note: {note}\n")));
        let files = files.iter().map(|file| locate(&project.directory, file));
        let mut application = Application {
            files: files.collect::<Result<_, _>>()?,
            scales: scales.clone(),
            project,
            test_services: Vec::new(),
            third_party_services: Vec::new(),
            volumes: BTreeMap::new(),
            images: Images::new(),
            previous_images: BTreeMap::new(),
        };
        let host_count = application.host_count();
        if !(1..=HOSTS_MAX).contains(&host_count) {
            return Err(Error::invalid_data(format!(
                "the services have {host_count} replicas in all; allowed: 1 to {HOSTS_MAX}. `--scale \
                 SERVICE=COUNT` changes that"
            )));
        }
        application.check_host_names()?;
        let images = application.for_each_service(Application::open_image)?;
        application.apply_images(&images)?;
        application.check_health_conditions()?;
        for Service { name, image, .. } in &application.project.services {
            let source = path_from(&application.project.directory, images[name].source.as_ref());
            let role =
                if application.third_party_services.contains(name) { " (third party)" } else { "" };
            session.emit_diagnostic(&format!(
                "{name}: image {image} from {}{role}\n",
                source.display()
            ));
        }
        Ok(application)
    }

    /// Reports the problems of all services together.
    fn for_each_service<T>(
        &self,
        step: impl Fn(&Application, &Service) -> Result<T, Invalid>,
    ) -> Result<BTreeMap<String, T>, Error> {
        let mut results = BTreeMap::new();
        let mut problems = Vec::new();
        for service in &self.project.services {
            match step(self, service) {
                Ok(result) => _ = results.insert(service.name.clone(), result),
                Err(why) => {
                    let build =
                        if service.is_built { " (built by `docker compose build`)" } else { "" };
                    problems.push(format!("service `{}`{build}: {why}", service.name));
                }
            }
        }
        if problems.is_empty() {
            Ok(results)
        } else {
            Err(Error::invalid_data(problems.join("\n")))
        }
    }

    fn image_settings(&self, service: &Service) -> ImageSettings {
        ImageSettings {
            image: Text(service.image.clone()),
            user: Text(service.user.clone().unwrap_or_default()),
            group_add: Text(service.added_groups.join(" ")),
            volumes: Text(self.volumes.get(&service.name).cloned().unwrap_or_default()),
        }
    }

    fn open_image(&self, service: &Service) -> Result<Arc<Image>, Invalid> {
        self.image_settings(service).open_image(&self.project.directory)
    }

    /// Completes the services with what their images say.
    fn apply_images(&mut self, images: &Images) -> Result<(), Error> {
        for service in &mut self.project.services {
            let config = &images[&service.name].config;
            health::merge_with_image(service, config);
            service.tcp_ports.extend(&config.exposed_tcp_ports);
        }
        self.volumes = mounts::settings(&self.project, images, &self.previous_images);
        self.images = images.clone();
        let has_commands = self.for_each_service(|application, service| {
            application.image_settings(service).has_test_commands(&application.project.directory)
        })?;
        self.test_services = has_commands.into_iter().filter(|it| it.1).map(|it| it.0).collect();
        let servers = self.project.services.iter().filter(|it| !self.is_test_client(it));
        let (stock, own): (Vec<_>, Vec<_>) =
            servers.partition(|service| stock::is_stock(service, &images[&service.name].config));
        // If all servers are stock software, they are the system under test.
        if own.iter().any(|service| !self.is_job(service)) {
            self.third_party_services = stock.iter().map(|service| service.name.clone()).collect();
        }
        Ok(())
    }

    /// Handles `--previous`, whose value is `SERVICE=IMAGE` or `IMAGE`. It applies to all services that
    /// have the same image now, unless a later one names them.
    pub(crate) fn set_previous(&mut self, session: &Session, text: &str) -> Result<(), Error> {
        let services = &self.project.services;
        let named = text.split_once('=');
        let image = named.map_or(text, |(_, image)| image);
        let current = match named {
            Some((name, _)) => {
                let service = services.iter().find(|it| it.name == name);
                &service
                    .ok_or_else(|| {
                        Error::usage(format!("--previous: there is no service `{name}`"))
                    })?
                    .image
            }
            None => self.successor_of(image)?,
        }
        .clone();
        for service in services.iter().filter(|it| it.image == current) {
            let is_named = named.is_some_and(|(name, _)| name == service.name);
            if !is_named && self.previous_images.contains_key(&service.name) {
                continue;
            }
            let settings =
                ImageSettings { image: Text(image.into()), ..self.image_settings(service) };
            let previous = settings
                .open_image(&self.project.directory)
                .map_err(|why| Error::invalid_data(format!("--previous: {why}")))?;
            session.emit_diagnostic(&format!("{}: upgraded from {image}\n", service.name));
            if previous.id == self.images[&service.name].id {
                session.emit_diagnostic(&format!(
                    "warning: {image} is the image that {} has now\n",
                    service.name
                ));
            }
            self.previous_images.insert(service.name.clone(), image.into());
        }
        self.volumes = mounts::settings(&self.project, &self.images, &self.previous_images);
        Ok(())
    }

    /// The image with the same repository as `previous`, or else the only one of the user's own.
    fn successor_of(&self, previous: &str) -> Result<&String, Error> {
        let images = |is_wanted: &dyn Fn(&Service) -> bool| -> BTreeSet<&String> {
            self.project.services.iter().filter(|it| is_wanted(it)).map(|it| &it.image).collect()
        };
        let related = images(&|it| stock::repository(&it.image) == stock::repository(previous));
        let own =
            images(&|it| !self.third_party_services.contains(&it.name) && !self.is_test_client(it));
        let only =
            [related, own].into_iter().find(|it| it.len() == 1).and_then(|mut it| it.pop_first());
        only.ok_or_else(|| {
            Error::usage(format!(
                "--previous: say which service ran `{previous}`, as in `SERVICE={previous}`"
            ))
        })
    }

    /// The groups that have a previous version, each after those that it depends on. Jobs such as
    /// migrations come as early as they can.
    pub(crate) fn upgraded_groups(&self, reverses_ties: bool) -> Vec<String> {
        let mut left: Vec<&Service> = self.project.services.iter().collect();
        if reverses_ties {
            left.reverse();
        }
        left.sort_by_key(|service| !self.is_job(service));
        let mut groups = Vec::new();
        while let Some(index) = left.iter().position(|service| {
            service.depends_on.iter().all(|it| left.iter().all(|other| other.name != it.service))
        }) {
            let name = &left.remove(index).name;
            groups.extend(self.previous_images.contains_key(name).then(|| self.group_name(name)));
        }
        groups
    }

    /// The groups of the third-party services or, without any, of the servers that others wait for.
    pub(crate) fn dependency_groups(&self) -> Vec<String> {
        let is_dependency = |service: &&Service| {
            let is_awaited = self.conditions_on(service).next().is_some() && !self.is_job(service);
            self.third_party_services.contains(&service.name)
                || is_awaited && !self.has_third_party()
        };
        self.project
            .services
            .iter()
            .filter(is_dependency)
            .map(|it| self.group_name(&it.name))
            .collect()
    }

    /// Whether any service keeps files outside its container. Otherwise the file is not meant to
    /// outlast a re-creation.
    pub(crate) fn has_lasting_files(&self) -> bool {
        self.project.services.iter().flat_map(|it| &it.mounts).any(mounts::is_meant_to_last)
    }

    /// The groups of the user's own servers that have one replica, a volume, and a disk of their own.
    pub(crate) fn own_groups_with_files(&self) -> Vec<String> {
        let has_own_files = |service: &&Service| {
            !self.third_party_services.contains(&service.name)
                && !self.is_job(service)
                && service.replicas == 1
                && service.mounts.iter().any(mounts::is_meant_to_last)
                && self.image_settings(service).shared_volumes().is_empty()
        };
        let services = self.project.services.iter().filter(has_own_files);
        services.map(|it| self.group_name(&it.name)).collect()
    }

    /// The longest that the files allow a service for a stop and a start.
    pub(crate) fn restart_time_max(&self) -> Duration {
        let time = |it: &Service| {
            health::time_to_verdict(it).saturating_add(it.stop_grace_period.unwrap_or_default())
        };
        self.project.services.iter().map(time).max().unwrap_or_default().min(SETTING_DURATION_MAX)
    }

    pub(crate) fn has_third_party(&self) -> bool {
        !self.third_party_services.is_empty()
    }

    fn is_job(&self, service: &Service) -> bool {
        self.conditions_on(service).any(|it| it == Condition::Completed)
    }

    /// Compose refuses to wait for the health of a service that has no check.
    fn check_health_conditions(&self) -> Result<(), Error> {
        let mut unchecked =
            self.project.services.iter().filter(|it| it.healthcheck == Healthcheck::Disabled);
        let dependencies = self.project.services.iter().flat_map(|it| &it.depends_on);
        let awaited =
            dependencies.filter(|it| it.condition == Condition::Healthy && it.is_required);
        match unchecked.find(|service| awaited.clone().any(|it| it.service == service.name)) {
            Some(Service { name, .. }) => Err(Error::invalid_data(format!(
                "a service waits until `{name}` is healthy, but `{name}` has no `healthcheck`"
            ))),
            None => Ok(()),
        }
    }

    /// The hosts, such as `n2`, whose names `service` uses for itself.
    fn claimed_hosts(&self, service: &Service) -> Vec<String> {
        let aliases =
            service.networks.iter().flat_map(|it| &it.aliases).chain(&service.link_aliases);
        let own = service.hostname.iter().chain(&service.container_name).chain([&service.name]);
        let names: Vec<&String> = aliases.chain(own).collect();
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
        all.filter(|it| it.service == service.name).map(|it| it.condition)
    }

    pub fn name(&self) -> &str {
        &self.project.name
    }

    pub fn host_count(&self) -> u64 {
        self.project.services.iter().map(|service| u64::from(service.replicas)).sum()
    }

    pub(crate) fn has_test_template(&self) -> bool {
        !self.test_services.is_empty()
    }

    /// Sets the lengths of the scenario's phases before and after the load.
    pub(crate) fn set_phases(&self, scenario: Table) -> Table {
        let has_all_checks =
            self.project.services.iter().all(|it| it.healthcheck != Healthcheck::Disabled);
        scenario
            .set("boot", if has_all_checks { Duration::ZERO } else { BOOT_WITHOUT_HEALTHCHECK })
            .note("Faults start once all services have started and are healthy, but not before this time.")
            .set("settle", Duration::from_secs(40))
            .note("Longer than the 30 s for which a JVM caches an address.")
    }

    /// The tables below `[cluster]`, and `[compose]`, with their keys. A service that has `client_port`
    /// becomes `n1`, which the built-in clients use.
    pub(crate) fn cluster_tables(
        &self,
        paths: &ProjectPaths,
        crash_model: CrashModel,
        client_port: Option<u16>,
    ) -> Vec<(String, Table)> {
        let awaited = self.project.services.iter().map(health::time_to_verdict);
        let ready_within =
            awaited.fold(READY_WITHIN_MIN, Duration::saturating_add).min(SETTING_DURATION_MAX);
        let config = Table::new()
            .set("project", paths.directory_setting(&self.project.directory))
            .set("crash_model", crash_model.word())
            .set("ready_within", ready_within)
            .set_some("not_modelled", Some(self.project.unmodelled_keys.join(", ")));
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
        let mut settings = self.project.services.iter().flat_map(|it| self.text_settings(it));
        if settings.any(|it| it.has_variable) {
            tables.push(("compose".into(), self.compose_table()));
        }
        tables
    }

    /// What it takes to load the project again.
    fn compose_table(&self) -> Table {
        let list = |names: Vec<String>| (!names.is_empty()).then(|| Value::list(names));
        let VariableNames { set, unset } = self.project.variables.clone();
        let scales = self.scales.iter().map(|(name, count)| format!("{name}={count}"));
        // A saved scenario runs from any directory.
        let pwd = std::env::var_os("PWD").filter(|_| set.contains("PWD"));
        let pwd = pwd.and_then(|it| locate(&self.project.directory, it.as_ref()).ok());
        Table::new()
            .heading(&format!(
                "Settings with the value of a variable are {REFERENCE}, and are read at each run."
            ))
            .set("files", Value::list(self.files.clone()))
            .set("name", self.name())
            .set_some("scale", list(scales.collect()))
            .set_some("variables", list(Vec::from_iter(set)))
            .set_some("unset", list(Vec::from_iter(unset)))
            .set_some("pwd", pwd)
    }

    /// Those that differ from the default.
    fn text_settings(&self, service: &Service) -> impl Iterator<Item = TextSetting> {
        let settings =
            services::text_settings(&self.project, service, &self.volumes[&service.name]);
        settings.into_iter().filter(|it| !it.text.is_empty())
    }

    fn group(&self, service: &Service, hosts: Vec<String>) -> Table {
        let restart = match service.restart {
            Restart::No => "no".into(),
            Restart::OnFailure(None) => "on-failure".into(),
            Restart::OnFailure(Some(count)) => format!("on-failure:{count}"),
            Restart::Always => "always".into(),
        };
        let limited = |time: Option<Duration>| time.map(|it| it.min(SETTING_DURATION_MAX));
        let stored =
            |it: TextSetting| (it.key, if it.has_variable { REFERENCE.into() } else { it.text });
        Table::new()
            .set("hosts", Value::list(hosts))
            .set_all(self.text_settings(service).map(stored))
            .set_some("previous_image", self.previous_images.get(&service.name).map(String::as_str))
            .set_some("depends_on", Some(self.dependencies(service)))
            .set_all(health::settings(service))
            .set("restart", restart)
            .set_some("stdin_open", service.keeps_stdin_open.then_some("on"))
            .set_some("pid_1", service.init.then_some("off"))
            .set_some("stop_grace_period", limited(service.stop_grace_period))
            .set_some("fault_free", self.is_test_client(service).then_some("on"))
            .set_some(
                "third_party",
                self.third_party_services.contains(&service.name).then_some("on"),
            )
    }

    fn dependencies(&self, service: &Service) -> Value {
        let present = service.depends_on.iter().filter(|it| self.has_service(&it.service));
        Value::words(present.map(|dependency| {
            let suffix = match dependency.condition {
                Condition::Started => ":started",
                Condition::Healthy if dependency.is_required => ":healthy",
                Condition::Healthy => "",
                Condition::Completed => ":completed",
            };
            self.group_name(&dependency.service) + suffix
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
        services::group_name(&self.project, service)
    }
}

/// `path` as seen from `directory`. A file that is a link stays one, because its directory is the
/// project's.
fn locate(directory: &Path, path: &Path) -> Result<String, Error> {
    let real = match path.file_name().filter(|_| !path.is_dir()) {
        Some(name) => path.with_file_name(".").canonicalize().map(|it| it.join(name)),
        None => path.canonicalize(),
    };
    let real = real.map_err(|error| Error::io(path, &error))?;
    Ok(path_from(directory, &real).display().to_string())
}
