//! What a test has asked for, and the defaults for the rest.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

pub(super) use runner::internal::CLIENT_START_DELAY as START_DELAY;

use super::client::Client;
use super::cluster::Cluster;
use super::error::{Result, UserFn};
use super::fault::Fault;
use super::server::Host;
use crate::machine::Environment;
use crate::machine::names::HostNames;

const DEFAULT_DURATION: Duration = Duration::from_secs(5);
const SCRIPT_OVERTIME: Duration = Duration::from_secs(300);

#[derive(Clone, Default)]
pub(super) struct Spec {
    pub host_names: Vec<String>,
    pub mains: Vec<UserFn<Host>>,
    pub clients: Vec<UserFn<Client>>,
    pub setups: Vec<UserFn<Client>>,
    pub scripts: Vec<UserFn<Cluster>>,
    pub faults: Vec<Fault>,
    pub bounds: Vec<String>,
    pub default_faults: Option<bool>,
    pub allows_task_panics: bool,
    pub seeds: Option<Range<u64>>,
    pub duration: Option<Duration>,
    pub settings: BTreeMap<String, String>,
}

pub(super) fn erase<A, F: Future<Output = Result> + 'static>(
    function: impl Fn(A) -> F + Send + Sync + 'static,
) -> UserFn<A> {
    Arc::new(move |argument| Box::pin(function(argument)))
}

impl Spec {
    pub fn has_default_faults(&self) -> bool {
        self.default_faults.unwrap_or(self.scripts.is_empty())
    }

    pub fn seeds(&self) -> Range<u64> {
        let has_random_faults = self.has_default_faults() || !self.faults.is_empty();
        self.seeds.clone().unwrap_or(if has_random_faults { 0..100 } else { 0..20 })
    }

    pub fn duration(&self) -> Duration {
        self.duration.unwrap_or(DEFAULT_DURATION)
    }

    pub fn script_time_limit(&self) -> Duration {
        self.duration() + SCRIPT_OVERTIME
    }

    pub fn environment(&self) -> Environment {
        let client_count = self.clients.len() + self.scripts.len() + self.setups.len().min(1);
        Environment {
            names: HostNames {
                servers: self.host_names.clone(),
                client_count: client_count as u64,
            },
            allows_task_panics: self.allows_task_panics,
            ..Environment::default()
        }
    }
}
