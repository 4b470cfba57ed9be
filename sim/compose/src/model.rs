//! The result of loading a project.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::time::Duration;

/// The merged compose files of an application.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Project {
    /// From `COMPOSE_PROJECT_NAME`, else the `name` key, else the directory.
    pub name: String,
    /// The absolute directory of the first file.
    pub directory: PathBuf,
    /// The services that the profiles enable and that have replicas, in file order.
    pub services: Vec<Service>,
    /// The keys that could change a service's behaviour in Docker, but have no effect in a
    /// simulation. They are sorted, and listed once each.
    pub unmodelled_keys: Vec<String>,
    /// Warnings for the user.
    pub notes: Vec<String>,
    /// The variables that the files refer to or define for a service.
    pub variables: VariableNames,
    /// By service, its keys that may have a value from the environment, from a file of variables or
    /// from `secrets`.
    pub keys_with_variables: BTreeMap<String, BTreeSet<String>>,
}

/// The names of a project's variables.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VariableNames {
    /// Those that have a value.
    pub set: BTreeSet<String>,
    /// Those that have none.
    pub unset: BTreeSet<String>,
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
    /// `environment` on top of `env_file`. A variable without a value is unset, even if the image
    /// has it.
    pub environment: BTreeMap<String, Option<String>>,
    /// `USER` or `USER:GROUP`, by name or id.
    pub user: Option<String>,
    /// Supplementary groups, by name or id.
    pub added_groups: Vec<String>,
    /// The initial working directory.
    pub working_dir: Option<String>,
    /// The result of `gethostname`.
    pub hostname: Option<String>,
    /// Replaces the name `PROJECT-SERVICE-1`.
    pub container_name: Option<String>,
    /// The aliases in the `links` of other services, sorted.
    pub link_aliases: Vec<String>,
    /// At least one, in the order in which a name is looked up in them.
    pub networks: Vec<Attachment>,
    /// More lines of `/etc/hosts`, as names with addresses.
    pub extra_hosts: Vec<(String, String)>,
    /// `deploy.replicas` or `scale`; at least 1.
    pub replicas: u32,
    /// `deploy.restart_policy`, else `restart`.
    pub restart: Restart,
    /// The services that must start first, including those of `links` and `volumes_from`. There is
    /// no cycle.
    pub depends_on: Vec<Dependency>,
    /// How to tell that the service is healthy.
    pub healthcheck: Healthcheck,
    /// When that check runs.
    pub health_timing: HealthTiming,
    /// The mounts, sorted by target, so that a parent precedes the mounts inside it.
    pub mounts: Vec<Mount>,
    /// The services whose volumes and bind mounts it gets too, each with whether that is read-only.
    pub volumes_from: Vec<(String, bool)>,
    /// The size of `/dev/shm`.
    pub shm_bytes: Option<u64>,
    /// The container side of `ports`, then `expose`, once each.
    pub tcp_ports: Vec<u16>,
    /// Whether an init process is pid 1.
    pub init: bool,
    /// Whether `stdin_open` or `tty` keeps stdin from ending.
    pub keeps_stdin_open: bool,
    /// Whether only the mounts can be written.
    pub is_read_only: bool,
    /// The name or number of the signal that requests a shutdown.
    pub stop_signal: Option<String>,
    /// The time between the stop signal and SIGKILL.
    pub stop_grace_period: Option<Duration>,
}

/// A service's membership of a network.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Attachment {
    /// The name that the engine knows, such as `shop_default`.
    pub network: String,
    /// The service's other names on this network.
    pub aliases: Vec<String>,
    /// Its static address.
    pub address: Option<Ipv4Addr>,
}

/// An entry of `depends_on`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Dependency {
    /// The name of the other service.
    pub service: String,
    /// What it must reach.
    pub condition: Condition,
    /// Whether `docker compose up` fails if it does not.
    pub is_required: bool,
}

/// The times of a health check. A zero stands for the image's value, or else Docker's default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HealthTiming {
    /// The pause before each probe.
    pub interval: Duration,
    /// The time after which a probe is killed.
    pub timeout: Duration,
    /// The time after a start in which failures do not count.
    pub start_period: Duration,
    /// The pause before each probe in that time.
    pub start_interval: Duration,
    /// The number of consecutive failures after which the container is unhealthy.
    pub retries: u32,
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
    /// A durable directory.
    Volume {
        /// `None` for an anonymous volume, of which each replica has its own.
        name: Option<String>,
        /// The directory in it that is mounted. It is relative, and empty for all of the volume.
        subpath: PathBuf,
        /// Whether an empty volume gets the image's files at the target.
        is_populated: bool,
    },
    /// A directory in memory.
    Tmpfs {
        /// Set for a named volume, which all of its containers share.
        name: Option<String>,
        /// The limit on its data.
        size_bytes: Option<u64>,
        /// That of its root.
        ownership: Ownership,
        /// Whether programs on it can be executed.
        allows_exec: bool,
    },
    /// A secret or a config whose content is in the compose file or in a variable.
    Inline {
        /// The content.
        text: String,
        /// That of the file.
        ownership: Ownership,
    },
}

/// The owner and the permissions of a file. `None` means Docker's default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[allow(missing_docs)]
pub struct Ownership {
    pub mode: Option<u32>,
    pub uid: Option<u32>,
    pub gid: Option<u32>,
}
