//! A fault that a test adds to its scenario.

use std::ops::Range;
use std::time::Duration;

/// Short enough that the host comes back while the clients still run.
const DEFAULT_LASTS: &str = "100ms..1s";

/// A fault to inject. By default it hits one random host at a random time during the load, and ends
/// after 100 ms to 1 s. The simulator validates it when the test runs.
#[derive(Clone, Debug)]
#[must_use = "a fault has no effect until it is added to a test"]
pub struct Fault(FaultFields);

/// The contents of a [`Fault`], which users do not see.
#[derive(Clone, Debug)]
#[cfg_attr(feature = "sim", derive(serde::Serialize, serde::Deserialize))]
pub struct FaultFields {
    /// The kind, such as `crash`.
    pub kind: String,
    /// One selector, or any number of host names.
    pub on: Vec<String>,
    /// The time until it ends.
    pub lasts: Option<Duration>,
    /// The other keys of its table.
    pub params: Vec<(String, String)>,
    start: Option<FaultStart>,
}

#[derive(Clone, Debug)]
#[cfg_attr(feature = "sim", derive(serde::Serialize, serde::Deserialize))]
enum FaultStart {
    At(Duration),
    Between(Range<Duration>),
    AfterEvent { name: String, nth: u64 },
}

impl Fault {
    /// A fault of any kind, such as `disk_full`. `wavetank explain KIND` lists its parameters.
    pub fn new(kind: &str) -> Fault {
        Fault(FaultFields {
            kind: kind.to_string(),
            on: Vec::new(),
            lasts: None,
            params: Vec::new(),
            start: None,
        })
    }

    /// Kills the process, and restarts it when the fault ends. The page cache survives.
    pub fn crash() -> Fault {
        Fault::new("crash")
    }

    /// Cuts the host's power, and boots it when the fault ends. Unsynced data may be lost.
    pub fn power_loss() -> Fault {
        Fault::new("power_loss")
    }

    /// Stops the process until the fault ends, as SIGSTOP does.
    pub fn pause() -> Fault {
        Fault::new("pause")
    }

    /// Cuts the links between the target hosts and the rest of the cluster.
    pub fn partition() -> Fault {
        Fault::new("network_partition")
    }

    /// Targets a host by name, or hosts by a selector: `one`, `minority`, `majority`, `each`,
    /// `leader`, `follower`, or `there` for the host of the event in [`Fault::after_event`].
    /// Repeated calls add host names.
    pub fn on(mut self, target: &str) -> Fault {
        self.0.on.push(target.to_string());
        self
    }

    /// Starts the fault at `time` after the start of the load phase.
    pub fn at(self, time: Duration) -> Fault {
        Fault(FaultFields { start: Some(FaultStart::At(time)), ..self.0 })
    }

    /// Like [`Fault::at`], with a time that each seed samples from `times`.
    pub fn between(self, times: Range<Duration>) -> Fault {
        Fault(FaultFields { start: Some(FaultStart::Between(times)), ..self.0 })
    }

    /// Starts the fault at the `nth` occurrence, counted from 1, of an event such as `synced` or
    /// `renamed` on any host. The default target is then the host of that event.
    pub fn after_event(self, name: &str, nth: u64) -> Fault {
        Fault(FaultFields {
            start: Some(FaultStart::AfterEvent { name: name.to_string(), nth }),
            ..self.0
        })
    }

    /// Ends the fault after `duration`. With zero, it lasts until all faults are healed.
    pub fn lasts(self, duration: Duration) -> Fault {
        Fault(FaultFields { lasts: Some(duration), ..self.0 })
    }

    /// Sets any key of a scenario's `[[fault]]` table, as in `.set("chance", "50%")`. It takes
    /// precedence over the other methods.
    pub fn set(mut self, key: &str, value: impl ToString) -> Fault {
        self.0.params.retain(|(other, _)| other != key);
        self.0.params.push((key.to_string(), value.to_string()));
        self
    }
}

impl FaultFields {
    /// Unwraps a fault.
    pub fn of(fault: Fault) -> FaultFields {
        fault.0
    }

    /// Whether the test has said when it starts.
    pub fn has_start(&self) -> bool {
        self.start.is_some()
    }

    /// The dotted keys of its `[[fault]]` table. `default_when` is a time or a range, such as `1s..6s`.
    pub fn keys(&self, default_when: &str) -> Vec<(&str, String)> {
        let on = match self.start {
            _ if !self.on.is_empty() => &self.on.join(","),
            Some(FaultStart::AfterEvent { .. }) => "there",
            _ => "one",
        };
        let mut keys = vec![("kind", self.kind.clone()), ("on", on.to_string())];
        match &self.start {
            None => keys.push(("when", default_when.to_string())),
            Some(FaultStart::At(time)) => keys.push(("when", format_duration(*time))),
            Some(FaultStart::Between(Range { start, end })) => keys
                .push(("when", format!("{}..{}", format_duration(*start), format_duration(*end)))),
            Some(FaultStart::AfterEvent { name, nth }) => {
                keys.extend([("when.event", name.clone()), ("when.nth", nth.to_string())])
            }
        }
        keys.push(("lasts", self.lasts.map_or(DEFAULT_LASTS.to_string(), format_duration)));
        for (key, value) in &self.params {
            keys.retain(|(other, _)| other != key && !other.starts_with(&format!("{key}.")));
            keys.push((key, value.clone()));
        }
        keys
    }
}

/// Formats `duration` in the largest unit that is exact.
fn format_duration(duration: Duration) -> String {
    let ns = duration.as_nanos();
    let mut units = [("s", 1_000_000_000), ("ms", 1_000_000), ("us", 1_000)].into_iter();
    let (unit, unit_ns) =
        units.find(|(_, unit_ns)| ns.is_multiple_of(*unit_ns)).unwrap_or(("ns", 1));
    format!("{}{unit}", ns / unit_ns)
}
