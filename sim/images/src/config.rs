//! The image configuration.
//!
//! The `oci-spec` crate is not used, because it drops Docker's `Healthcheck` and `Shell`. Go writes
//! an empty list as `null`, so every field is an `Option`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize, de::IgnoredAny};

use crate::digest::Digest;

/// How to run an image.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageConfig {
    /// The start of argv.
    pub entrypoint: Vec<String>,
    /// The default for the rest of argv.
    pub cmd: Vec<String>,
    /// Environment variables, as `NAME=value`.
    pub env: Vec<String>,
    /// `USER` or `USER:GROUP`, by name or id. Empty means root.
    pub user: String,
    /// The initial working directory. Empty means `/`.
    pub working_dir: String,
    /// The mount points of anonymous volumes, sorted.
    pub volumes: Vec<String>,
    /// The TCP ports of `EXPOSE`, sorted.
    pub exposed_tcp_ports: Vec<u16>,
    /// The name or number of the signal that requests a shutdown.
    pub stop_signal: Option<String>,
    /// The argv of the health check, with `CMD-SHELL` expanded.
    pub healthcheck: Option<Vec<String>>,
    /// When that check runs.
    pub health_timing: HealthTiming,
}

/// The options of `HEALTHCHECK`. A zero stands for Docker's default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs)]
pub struct HealthTiming {
    pub interval: Duration,
    pub timeout: Duration,
    pub start_period: Duration,
    pub start_interval: Duration,
    pub retries: u32,
}

#[derive(Deserialize)]
pub(crate) struct ConfigDocument {
    pub os: String,
    pub architecture: String,
    pub config: Option<RunSettings>,
    pub rootfs: RootFs,
}

#[derive(Deserialize)]
pub(crate) struct RootFs {
    /// The digests of the uncompressed layers, lowest first.
    pub diff_ids: Option<Vec<Digest>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct RunSettings {
    entrypoint: Option<Vec<String>>,
    cmd: Option<Vec<String>>,
    env: Option<Vec<String>>,
    user: Option<String>,
    working_dir: Option<String>,
    volumes: Option<BTreeMap<String, IgnoredAny>>,
    exposed_ports: Option<BTreeMap<String, IgnoredAny>>,
    stop_signal: Option<String>,
    healthcheck: Option<HealthcheckSettings>,
    shell: Option<Vec<String>>,
}

/// The times are in nanoseconds.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct HealthcheckSettings {
    test: Option<Vec<String>>,
    interval: Option<i64>,
    timeout: Option<i64>,
    start_period: Option<i64>,
    start_interval: Option<i64>,
    retries: Option<i64>,
}

impl HealthcheckSettings {
    fn timing(&self) -> HealthTiming {
        let time = |ns: Option<i64>| Duration::from_nanos(ns.unwrap_or(0).max(0) as u64);
        HealthTiming {
            interval: time(self.interval),
            timeout: time(self.timeout),
            start_period: time(self.start_period),
            start_interval: time(self.start_interval),
            retries: self.retries.and_then(|it| it.try_into().ok()).unwrap_or(0),
        }
    }
}

impl From<RunSettings> for ImageConfig {
    fn from(settings: RunSettings) -> Self {
        let shell = settings.shell.filter(|shell| !shell.is_empty());
        let shell = shell.unwrap_or_else(|| vec!["/bin/sh".into(), "-c".into()]);
        let check = settings.healthcheck.unwrap_or_default();
        let health_timing = check.timing();
        let test = check.test.unwrap_or_default();
        let healthcheck = match test.split_first() {
            Some((_, [])) => None,
            Some((form, argv)) if form == "CMD" => Some(argv.to_vec()),
            Some((form, script)) if form == "CMD-SHELL" => Some([&shell, script].concat()),
            _ => None,
        };
        let ports = settings.exposed_ports.unwrap_or_default().into_keys();
        let ports: BTreeSet<u16> =
            ports.filter_map(|port| port.trim_end_matches("/tcp").parse().ok()).collect();
        Self {
            entrypoint: settings.entrypoint.unwrap_or_default(),
            cmd: settings.cmd.unwrap_or_default(),
            env: settings.env.unwrap_or_default(),
            user: settings.user.unwrap_or_default(),
            working_dir: settings.working_dir.unwrap_or_default(),
            volumes: settings.volumes.unwrap_or_default().into_keys().collect(),
            exposed_tcp_ports: ports.into_iter().collect(),
            stop_signal: settings.stop_signal.filter(|signal| !signal.is_empty()),
            healthcheck,
            health_timing,
        }
    }
}
