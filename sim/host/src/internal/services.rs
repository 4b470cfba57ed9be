//! Hosts as services: their names and addresses, their start order and their restarts.

use std::time::Duration;

use crate::settings::Setting;

/// How the simulator supervises a host, and what it is called.
#[derive(Clone, Debug, Default)]
pub struct ServiceSpec {
    /// The names that resolve to the host, besides its own and its group's.
    pub aliases: Vec<String>,
    /// What follows an exit of its program.
    pub restart: RestartPolicy,
    /// What it waits for before it starts.
    pub dependencies: Dependencies,
    /// The time from the start of the run within which its dependencies must hold.
    pub start_within: Duration,
    /// Whether only the faults that name the host hit it.
    pub is_fault_free: bool,
    /// Whether it runs an image. Its disk is then synced before the load phase.
    pub has_image: bool,
    /// Whether its image has a probe that runs again after the heal.
    pub has_health_check: bool,
}

/// The setting `restart`. Source: docs.docker.com, "Start containers automatically".
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RestartPolicy {
    /// Like `No`, except that a program that has exited with 0 starts again after the load phase.
    #[default]
    Unset,
    /// Any exit is final.
    No,
    /// Restarts after a non-zero exit, at most this many times.
    OnFailure(Option<u32>),
    /// Restarts after any exit.
    Always,
}

impl RestartPolicy {
    /// Whether the policy ever restarts a program.
    pub fn restarts(self) -> bool {
        matches!(self, RestartPolicy::OnFailure(_) | RestartPolicy::Always)
    }
}

impl Setting for RestartPolicy {
    const KIND: &'static str = "policy";

    fn parse(text: &str, _: &'static str) -> Result<RestartPolicy, String> {
        let limit = text.strip_prefix("on-failure:").and_then(|count| count.parse().ok());
        match text {
            "" => Ok(RestartPolicy::Unset),
            "no" => Ok(RestartPolicy::No),
            "always" | "unless-stopped" => Ok(RestartPolicy::Always),
            // For Docker, a limit of 0 is no limit.
            _ if text == "on-failure" || limit.is_some() => {
                Ok(RestartPolicy::OnFailure(limit.filter(|count| *count > 0)))
            }
            _ => Err(format!(
                "`{text}` is not a restart policy; write `no`, `on-failure`, `on-failure:COUNT` or \
                 `always`"
            )),
        }
    }

    fn show(&self) -> String {
        match self {
            RestartPolicy::Unset => String::new(),
            RestartPolicy::No => "no".into(),
            RestartPolicy::OnFailure(None) => "on-failure".into(),
            RestartPolicy::OnFailure(Some(count)) => format!("on-failure:{count}"),
            RestartPolicy::Always => "always".into(),
        }
    }
}

crate::settings! {
    /// The state of another group that a host waits for.
    pub enum StartCondition {
        /// Its readiness condition holds, if it has one.
        Ready = "ready",
        /// Its program has started.
        Started = "started",
        /// Its program has exited with 0.
        Completed = "completed",
    }
}

/// The setting `depends_on`: names of groups, each with a condition.
#[derive(Clone, Debug, Default)]
pub struct Dependencies(pub Vec<(String, StartCondition)>);

impl Setting for Dependencies {
    const KIND: &'static str = "text";

    fn parse(text: &str, _: &'static str) -> Result<Dependencies, String> {
        let parse = |word: &str| {
            let (group, condition) = word.split_once(':').unwrap_or((word, "ready"));
            Ok((group.to_string(), StartCondition::parse(condition, "")?))
        };
        let words = text.split([' ', ',', '\n']).filter(|word| !word.is_empty());
        words.map(parse).collect::<Result<_, String>>().map(Dependencies)
    }

    fn show(&self) -> String {
        let words = self.0.iter().map(|(group, it)| format!("{group}:{}", it.word()));
        words.collect::<Vec<_>>().join(" ")
    }
}

/// What a fault does to a DNS query, in ascending order of severity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DnsFault {
    /// The response comes after this time.
    Delay(Duration),
    /// The response is `SERVFAIL`.
    ServerFailure,
    /// The response is `NXDOMAIN`.
    NoSuchName,
    /// There is no response.
    Timeout,
}

/// The names and addresses of a run, as one host sees them.
pub trait NameService {
    /// The hosts to which the lower-case `name` resolves.
    fn resolve(&self, name: &str) -> Vec<String>;

    /// How often `host` has changed its address.
    fn address_change_count(&self, host: &str) -> u32;

    /// Returns the fault that applies to a query of this host, and counts that as its effect.
    fn apply_dns_fault(&self) -> Option<DnsFault>;

    /// Whether the scenario has a fault on lookups or addresses, which `/etc/hosts` would hide.
    fn has_name_faults(&self) -> bool;
}
