//! The result of loading a project.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

/// The merged compose files of an application.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Project {
    /// From `COMPOSE_PROJECT_NAME`, else the `name` key, else the directory.
    pub name: String,
    /// The absolute directory of the first file.
    pub directory: PathBuf,
    /// The services that the profiles enable, in file order. There is at least one.
    pub services: Vec<Service>,
    /// The keys that have no effect in a simulation, sorted and once each.
    pub ignored_keys: Vec<String>,
    /// Warnings for the user.
    pub notes: Vec<String>,
}

/// One service. `None` means the image's setting or Docker's default.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Service {
    /// The key under `services`.
    pub name: String,
    /// The image name. For `build` without `image` it is `PROJECT-SERVICE`.
    pub image: String,
    /// Whether the service has a `build` key.
    pub is_built: bool,
    /// Replaces the image's `Cmd`.
    pub command: Option<Vec<String>>,
    /// Replaces the image's `Entrypoint`, and discards its `Cmd`.
    pub entrypoint: Option<Vec<String>>,
    /// `environment` on top of `env_file`. Variables without a value are omitted.
    pub environment: BTreeMap<String, String>,
    /// `USER` or `USER:GROUP`, by name or id.
    pub user: Option<String>,
    /// The initial working directory.
    pub working_dir: Option<String>,
    /// The result of `gethostname`.
    pub hostname: Option<String>,
    /// More DNS names, sorted: network aliases, `container_name` and aliases in others' `links`.
    pub aliases: Vec<String>,
    /// `deploy.replicas` or `scale`. It can be 0.
    pub replicas: u32,
    /// `deploy.restart_policy`, else `restart`.
    pub restart: Restart,
    /// The enabled services that must start first, including `links`. There is no cycle.
    pub depends_on: Vec<(String, Condition)>,
    /// How to tell that the service is healthy.
    pub healthcheck: Healthcheck,
    /// `start_period + retries * (interval + timeout)`, if the file configures a health check.
    pub healthy_within: Option<Duration>,
    /// The mounts, sorted by target, so that a parent precedes the mounts inside it.
    pub mounts: Vec<Mount>,
    /// The container side of `ports`, then `expose`, once each.
    pub tcp_ports: Vec<u16>,
    /// Whether an init process is pid 1.
    pub init: bool,
    /// Whether `stdin_open` or `tty` keeps stdin from ending.
    pub keeps_stdin_open: bool,
    /// The `timeout` of the health check.
    pub healthcheck_timeout: Option<Duration>,
    /// Whether only the mounts can be written.
    pub is_read_only: bool,
    /// The name or number of the signal that requests a shutdown.
    pub stop_signal: Option<String>,
    /// The time between the stop signal and SIGKILL.
    pub stop_grace_period: Option<Duration>,
}

/// When a service that has exited is restarted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Restart {
    /// Never.
    #[default]
    No,
    /// After a non-zero exit status, with an optional limit on the number of restarts.
    OnFailure(Option<u32>),
    /// After every exit. This includes `unless-stopped`.
    Always,
}

/// The state that a dependency must reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    /// Its process has started.
    Started,
    /// Its health check has passed.
    Healthy,
    /// It has exited with 0.
    Completed,
}

/// The health check of a service.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Healthcheck {
    /// The image's check, if it has one.
    #[default]
    FromImage,
    /// No check, even if the image has one.
    Disabled,
    /// An argv, with `CMD-SHELL` expanded to `/bin/sh -c`.
    Command(Vec<String>),
}

/// A volume, bind mount, tmpfs, secret or config.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mount {
    /// The absolute path in the container, without `..` or a trailing slash.
    pub target: String,
    /// What is mounted.
    pub source: MountSource,
    /// Whether writes fail.
    pub is_read_only: bool,
}

/// The contents of a mount.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MountSource {
    /// An absolute real path. If it does not exist, Docker mounts an empty directory.
    Bind(PathBuf),
    /// A durable directory that starts with the image's files at the target.
    Volume,
    /// An empty directory in memory.
    Tmpfs,
}
