//! The [`Check`] trait and its types. A check tests an invariant, a property that must hold after
//! all faults are healed, or a condition that should occur in some runs, or it only collects
//! metrics.
//!
//! A check sees events one at a time, in O(1) where possible, and never injects anything. It gets
//! the durability of data from the simulator, not from what a node reports.

use std::any::{Any, TypeId};
use std::ops::Range;
use std::time::Duration;

use host::{Event, Mono, Role};
use performance::series::{DirectoryPeak, Quantity, SeriesRecorder};
use record::evidence::{CheckEvidence, ViolationKind};
use util::Invalid;

use crate::Time;
use crate::control::{ControlResult, ControlRun};
use crate::world::{MadsimApi, World};
pub use record::event::PhaseTimes;

/// An event with its time and origin, as passed to a check.
pub struct ObservedEvent<'a> {
    /// Virtual time in nanoseconds.
    pub at: Time,
    /// The index of the host that emitted the event. Nodes come before clients.
    pub host: usize,
    /// The boot number of the emitting host, counted from 1.
    pub boot: u32,
    /// The event itself. Use [`ObservedEvent::get`] to downcast it.
    pub event: &'a dyn Event,
}

impl ObservedEvent<'_> {
    /// Returns the event if it is of type `T`.
    pub fn get<T: Event>(&self) -> Option<&T> {
        (self.event as &dyn Any).downcast_ref()
    }
}

/// A check's read-only view of the simulator's state.
pub struct CheckView<'a> {
    pub(crate) world: &'a World,
    pub(crate) host_roles: &'a [Option<Role>],
}

impl CheckView<'_> {
    /// Virtual time in nanoseconds.
    pub fn now(&self) -> Time {
        self.world.now()
    }

    /// The number of hosts that run the node under test. They are hosts `0..nodes`.
    pub fn node_count(&self) -> usize {
        self.world.env.hosts.node_indices().len()
    }

    /// Whether the host belongs to an application, in a service that clients do not use directly.
    pub fn is_backend_service(&self, host: usize) -> bool {
        let env = &self.world.env;
        let is_backend = |group: &String| {
            env.hosts_of_group(group).any(|it| it == host)
                && !env.hosts_of_group(group).any(|it| self.was_contacted_by_client(it))
        };
        self.world.supervisor.spec(host).is_some_and(|spec| spec.has_image)
            && env.scenario_names.groups.keys().any(is_backend)
    }

    /// Whether the host's program is a job that has exited with 0.
    pub fn has_completed_job(&self, host: usize) -> bool {
        self.world.supervisor.has_completed(host)
    }

    /// Whether the host's program is restarted after a failure.
    pub fn has_restart_policy(&self, host: usize) -> bool {
        self.world.supervisor.restarts(host)
    }

    /// The number of hosts, including clients.
    pub fn host_count(&self) -> usize {
        self.world.env.hosts.len()
    }

    /// The times of the run's phase changes so far.
    pub fn phase_times(&self) -> PhaseTimes {
        self.world.run_status.phase_times()
    }

    /// The number of tasks in the host's process.
    pub fn task_count(&self, host: usize) -> usize {
        self.world.env.scheduler.live_tasks_of(host).len()
    }

    /// The number of tasks that the host has spawned, over all its boots.
    pub fn spawned_task_count(&self, host: usize) -> u64 {
        self.world.env.scheduler.spawn_count(host)
    }

    /// A host's name.
    pub fn host_name(&self, host: usize) -> &str {
        self.world.env.hosts[host].name()
    }

    /// Whether the host's process exists (it may be paused).
    pub fn is_live(&self, host: usize) -> bool {
        self.world.env.hosts[host].has_process()
    }

    /// Whether the host got an injected error so recently that the error would excuse an exit.
    pub fn has_recent_injected_error(&self, host: usize) -> bool {
        self.world.env.hosts[host].has_recent_injected_error(self.now())
    }

    /// Whether the host has just met a full disk, after which it will be restarted. It may stop in any
    /// way then.
    pub fn may_give_up_on_full_disk(&self, host: usize) -> bool {
        self.world.may_give_up_on_full_disk(host)
    }

    /// Whether the host's process is paused.
    pub fn is_paused(&self, host: usize) -> bool {
        self.world.env.hosts[host].is_paused()
    }

    /// Whether messages that `a` sends now can reach `b` without waiting for a fault to end.
    pub fn reaches(&self, a: usize, b: usize) -> bool {
        !self.world.network.is_blocked((a, b))
    }

    /// Whether any node is down, paused or unreachable from another node.
    pub fn is_any_node_unavailable(&self) -> bool {
        let env = &self.world.env;
        env.hosts.node_indices().any(|h| !self.is_live(h) || self.is_paused(h))
            || self.world.network.any_node_is_unreachable(env)
    }

    /// Whether a fault has destroyed or changed durable bytes on the host's disk.
    pub fn has_disk_damage(&self, host: usize) -> bool {
        self.world.storage.disk(host).losses().is_damaged()
    }

    /// Whether the host has lost durable bytes or directory entries in a way that cannot be
    /// reliably detected.
    pub fn has_silent_data_loss(&self, host: usize) -> bool {
        self.world.storage.disk(host).losses().has_silent_loss()
    }

    /// Whether the host's node refused to serve because of disk damage or data loss. Such a node
    /// stays down.
    pub fn has_refused_to_serve(&self, host: usize) -> bool {
        self.world.env.hosts[host].has_refused_to_serve()
    }

    /// Whether the cluster had not yet recovered from the final fault when read-back began. In that
    /// case an unreadable key may still exist, but a key that reads as missing is still lost.
    pub fn is_recovery_overdue(&self) -> bool {
        self.world.run_status.is_recovery_overdue()
    }

    /// The length of the prefix of a file that would survive a power loss now.
    pub fn durable_len(&self, host: usize, path: &str) -> u64 {
        self.world.storage.disk(host).durable_len(path)
    }

    /// Whether a file has data, and its name and all its bytes would survive a power loss now.
    pub fn is_durable(&self, host: usize, path: &str) -> bool {
        self.world.storage.disk(host).is_durable(path)
    }

    /// Whether a file exists, or is durable and its deletion is not.
    pub fn may_survive(&self, host: usize, path: &str) -> bool {
        self.world.storage.disk(host).files().may_survive(path)
    }

    /// What the host's monotonic clock reads now, in nanoseconds.
    pub fn mono_ns(&self, host: usize) -> u64 {
        self.world.clocks[host].peek_mono(self.now()).0
    }

    /// The virtual time at which the host's monotonic clock reads `mono_ns`, assuming that it keeps
    /// its current rate.
    pub fn virtual_time_at_mono(&self, host: usize, mono_ns: u64) -> Time {
        self.world.clocks[host].virtual_time_at(Mono(mono_ns))
    }

    /// The host's current boot number, counted from 1.
    pub fn boot_number(&self, host: usize) -> u32 {
        self.world.env.hosts[host].boot_number()
    }

    /// Bytes that the host's node has written to files with the I/O class `class`, over all its
    /// boots.
    pub fn written_bytes(&self, host: usize, class: &str) -> u64 {
        self.world.storage.disk(host).bytes_written(class)
    }

    /// Bytes in the host's files whose names start with `prefix`, durable or not.
    pub fn file_bytes_with_prefix(&self, host: usize, prefix: &str) -> u64 {
        self.world.storage.disk(host).file_bytes_with_prefix(prefix)
    }

    /// The number of the host's files whose names start with `prefix`, durable or not.
    pub fn file_count_with_prefix(&self, host: usize, prefix: &str) -> usize {
        self.world.storage.disk(host).file_count_with_prefix(prefix)
    }

    /// The exact peak so far of a node's `DiskUsed`, `FileCount`, `OpenFiles` or `Connections`. `None` if the nodes
    /// keep them in madsim, where the models cannot count them.
    pub fn peak_of(&self, node: usize, quantity: Quantity) -> Option<u64> {
        let api = if quantity == Quantity::Connections { MadsimApi::Net } else { MadsimApi::Fs };
        (!self.world.uses(api)).then(|| self.world.env.series.peak(node, quantity))
    }

    /// The exact peak so far of a node's top-level directory `name`, if it has had a file.
    pub fn peak_of_directory(&self, node: usize, name: &str) -> Option<DirectoryPeak> {
        self.world.env.series.disk_usage(node).peak_of_directory(name.trim_end_matches('/'))
    }

    /// Whether the host's node has ever told the memory model of an allocation, or asked it to collect.
    pub fn declares_memory(&self, host: usize) -> bool {
        self.world.memory.is_declared(host)
    }

    /// The current memory use of the host's process, in bytes.
    pub fn memory_bytes(&self, host: usize) -> u64 {
        if self.is_live(host) { self.world.memory.heap(host).held() } else { 0 }
    }

    /// The host's peak memory use in bytes, over all its boots.
    pub fn peak_memory_bytes(&self, host: usize) -> u64 {
        self.world.memory.heap(host).peak()
    }

    /// The total bytes that the host has allocated, over all its boots.
    pub fn total_allocated_bytes(&self, host: usize) -> u64 {
        self.world.memory.heap(host).allocated()
    }

    /// Whether any fault of the plan has had an effect so far.
    pub fn faults_had_effect(&self) -> bool {
        self.world.env.faults.any_effect()
    }

    /// The times in which any fault was active, the final one included, in order. The last ends at
    /// `Time::MAX` while one is active.
    pub fn fault_periods(&self) -> &[Range<Time>] {
        self.world.env.faults.periods.as_slice()
    }

    /// The series of the run so far.
    pub fn series(&self) -> &SeriesRecorder {
        &self.world.env.series
    }

    /// When a node last began to listen, became ready, or was elected. The present, while one that
    /// has restarted does not listen yet.
    pub fn last_start_step_ns(&self) -> Time {
        if self
            .world
            .network
            .closed_servers()
            .any(|host| self.boot_number(host) > 1 && self.is_live(host))
        {
            return self.now();
        }
        self.world.network.last_listen_ns.max(self.world.env.series.last_start_step_ns())
    }

    /// Whether the nodes are programs.
    pub fn runs_programs(&self) -> bool {
        self.world.supervisor.spec(0).is_some()
    }

    /// Whether any client has tried to reach the host.
    pub fn was_contacted_by_client(&self, host: usize) -> bool {
        self.world.network.was_contacted_by_client(host)
    }

    /// Whether the run has an observer, such as a report that is being recorded.
    pub fn has_observer(&self) -> bool {
        self.world.env.observer.is_enabled()
    }

    /// The role that the host last reported, such as `leader` or `follower`.
    pub fn role(&self, host: usize) -> Option<&'static str> {
        self.host_roles.get(host).copied().flatten().map(|r| r.word)
    }
}

/// A violation that a check found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The indices of the hosts involved.
    pub hosts: Vec<usize>,
    /// A one-sentence description of the violation.
    pub text: String,
}

impl Finding {
    /// Creates a finding that involves one host.
    pub fn on_host(host: usize, text: impl Into<String>) -> Finding {
        Finding { hosts: vec![host], text: text.into() }
    }
}

/// Whether an `eventually` property currently holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LivenessStatus {
    /// The property holds now.
    Holds,
    /// The property does not hold yet. The text names what is missing, and on which hosts.
    Awaits(String),
}

/// Broken guarantees that a check tolerated because the faults that the scenario allows explain
/// them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExcusedViolations {
    /// The name of the metric that counts these cases.
    pub name: &'static str,
    /// The number of cases. A count of zero is reported too.
    pub count: u64,
    /// A one-sentence description of the cases.
    pub text: String,
}

/// A check's result at the end of the run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Conclusion {
    /// The check found no violation, or has already reported it.
    Holds,
    /// The check found a violation.
    Violated(Finding),
    /// The check could not decide, for the given reason.
    Undecided(String),
}

/// The unit of a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MetricUnit {
    /// The value is in nanoseconds and is shown in milliseconds.
    Time,
    /// Bytes.
    Bytes,
    /// The value is in thousandths of a per-second rate.
    Rate,
    /// A plain number.
    Count,
    /// The value is in thousandths.
    Ratio,
}

impl MetricUnit {
    /// All units.
    pub const ALL: [MetricUnit; 5] = [
        MetricUnit::Time,
        MetricUnit::Bytes,
        MetricUnit::Rate,
        MetricUnit::Count,
        MetricUnit::Ratio,
    ];

    /// The unit's name in `--format json` output.
    pub fn as_str(self) -> &'static str {
        match self {
            MetricUnit::Time => "ms",
            MetricUnit::Bytes => "bytes",
            MetricUnit::Rate => "1/s",
            MetricUnit::Count => "count",
            MetricUnit::Ratio => "ratio",
        }
    }
}

/// A metric of one run: a name, a value and a unit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Measure {
    /// The metric's name, which ends with the unit or the statistic, as in `write_p99`.
    pub name: &'static str,
    /// The value as an integer, scaled as [`MetricUnit`] describes.
    pub value: u64,
    /// The unit and scale of `value`.
    pub unit: MetricUnit,
}

impl Measure {
    /// The value in the unit that JSON and tables use.
    pub fn number(&self) -> f64 {
        match self.unit {
            MetricUnit::Time => self.value as f64 / 1e6,
            MetricUnit::Rate | MetricUnit::Ratio => self.value as f64 / 1e3,
            MetricUnit::Bytes | MetricUnit::Count => self.value as f64,
        }
    }
}

/// The event types that a check subscribes to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventFilter {
    /// Every event.
    Everything,
    /// Only events of these types. The check is not called for others, which would not affect it.
    Only(&'static [TypeId]),
    /// Those, and any event that has a [`Meaning`](host::Meaning).
    WithMeanings(&'static [TypeId]),
}

impl EventFilter {
    /// Whether the event passes the filter.
    pub fn covers(self, event: &dyn Event) -> bool {
        let event_type = (event as &dyn std::any::Any).type_id();
        match self {
            EventFilter::Everything => true,
            EventFilter::Only(types) => types.contains(&event_type),
            EventFilter::WithMeanings(types) => {
                types.contains(&event_type) || event.meaning().is_some()
            }
        }
    }
}

host::settings! {
    /// The kind of property that a check tests.
    pub enum PropertyKind {
        /// Must hold at every moment.
        Always = "always",
        /// Must become true after all faults are healed.
        Eventually = "eventually",
        /// Should occur in at least some runs of a sweep.
        Sometimes = "sometimes",
        /// Asserts nothing and only collects metrics, in every run.
        Measures = "measures",
    }
}

/// The fault that hits all nodes simultaneously before clients read their data back.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum FinalFault {
    /// Every host loses power.
    #[default]
    PowerLoss,
    /// Every node's process is killed; the page caches survive.
    Crash,
    /// The nodes keep running.
    None,
}

/// How a scenario's checks are configured.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct CheckSettings {
    /// `check.model`.
    pub model_name: Option<String>,
    /// `check.consistency`.
    pub consistency: Option<String>,
    /// `check.final_fault`.
    pub final_fault: FinalFault,
    /// `check.never_printed`.
    pub never_printed: Option<String>,
    /// `check.final_command`.
    pub final_command: Option<String>,
    /// `check.service_recovers`, if it is set.
    pub service_recovers: Option<bool>,
    /// `check.maintenance_when`.
    pub maintenance_when: Option<String>,
    /// `check.error_share`, in parts per million.
    pub error_share_ppm: u32,
    /// The scenario's `settle`.
    pub settle: Duration,
    /// `check.allow_stale_reads`.
    pub allows_stale_reads: bool,
    /// Whether the scenario lists no checks and therefore uses its node's default checks.
    pub uses_default_checks: bool,
    /// When the steady state is, if the scenario has `recovery` or `check.steady_from`.
    pub steady_state: Option<SteadyPeriod>,
}

/// The part of a run in which the cluster must serve its clients without errors or delays.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SteadyPeriod {
    /// Whether it is the end of the load phase. Otherwise it is the end of the recovery phase.
    pub is_under_faults: bool,
    /// The time from the start of that phase.
    pub delay: Duration,
    /// Its length, unless the clients finish early.
    pub length: Duration,
}

/// A check's state and logic for one run.
pub trait Check: Send {
    /// Applies the scenario's settings before the first event. An error names the invalid key.
    fn configure(&mut self, _settings: &CheckSettings) -> Result<(), Invalid> {
        Ok(())
    }

    /// Returns the event types that the check subscribes to. The result must never change. Most
    /// events concern few checks, and calling every check would cost more than the checks' own
    /// work.
    fn hears(&self) -> EventFilter {
        EventFilter::Everything
    }

    /// Whether the check can skip all events with the same name as this one, although it subscribes
    /// to their type. Called once per event name. Worth implementing for events that are emitted
    /// for every log entry.
    fn ignores(&self, _event: &dyn Event) -> bool {
        false
    }

    /// Processes one event. An `Err` is a violation.
    fn observe(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), Finding>;

    /// Returns the result of a check that needs the whole history. Called once, after the last
    /// event, and only if no other check has failed the run.
    fn conclude(&mut self, _view: &CheckView<'_>) -> Conclusion {
        Conclusion::Holds
    }

    /// For `eventually` checks: returns whether the property holds now. Called after all faults are
    /// healed.
    fn standing(&self, _view: &CheckView<'_>) -> LivenessStatus {
        LivenessStatus::Holds
    }

    /// The hosts that [`Self::standing`] waits for. They become the hosts of the violation.
    fn awaited_hosts(&self, _view: &CheckView<'_>) -> Vec<usize> {
        Vec::new()
    }

    /// For `eventually` checks: whether the cluster has recovered from the final fault, even if it
    /// missed earlier deadlines. With `None`, the cluster counts as recovered if the property holds
    /// or is expected to fail.
    fn is_back(&self, _view: &CheckView<'_>) -> Option<bool> {
        None
    }

    /// For `sometimes` checks: the number of times that the condition occurred.
    fn count(&self) -> u64 {
        0
    }

    /// Returns the conditions that the system under test itself says some run should reach, each
    /// with the number of times that it occurred. A sweep treats them like `sometimes` checks.
    fn declared_conditions(&self) -> Vec<(String, u64)> {
        Vec::new()
    }

    /// Whether the check needs clients to read back acknowledged data. If any check does, the run
    /// ends with the final fault and a read-back.
    fn reads_back(&self) -> bool {
        false
    }

    /// Returns how much the check examined and any reasons why a pass would be vacuous. Called
    /// once, after `conclude`.
    fn evidence(&self, _view: &CheckView<'_>) -> CheckEvidence {
        CheckEvidence::default()
    }

    /// Returns the number of items that the check has compared with its rule. With zero, the check
    /// is reported as not exercised. With `None`, the counts of its evidence decide that, and
    /// without those, whether any event of a type that it subscribes to has occurred.
    fn compared(&self, _view: &CheckView<'_>) -> Option<u64> {
        None
    }

    /// Returns the kind of the violation that the check has just reported. With `None`, sweeps
    /// group its violations by the start of their text.
    fn violation_kind(&self, _view: &CheckView<'_>) -> Option<ViolationKind> {
        None
    }

    /// Whether the check needs new clients to be served after the heal and after the read-back.
    fn probes_service(&self) -> bool {
        false
    }

    /// Whether the check looks for a service that degrades. The run then watches jobs and workers at
    /// its end, and some seeds soak.
    fn watches_health(&self) -> bool {
        false
    }

    /// Called after `conclude`. If it returns a run, the check gets that run's `control_result`, and
    /// concludes again. It may then ask for another run.
    fn needed_control_run(&self, _view: &CheckView<'_>) -> Option<ControlRun> {
        None
    }

    /// Called instead of `conclude` in a control run.
    fn control_result(&self, _view: &CheckView<'_>) -> Option<ControlResult> {
        None
    }

    fn apply_control_result(&mut self, _control: ControlRun, _result: ControlResult) {}

    /// For `measures` checks: whether the check also receives events before the load phase and
    /// after the metrics close.
    fn observes_whole_run(&self) -> bool {
        false
    }

    /// Returns the cases that the check tolerated, including those during the final fault. Called
    /// once, after the last event.
    fn excused(&self) -> Option<ExcusedViolations> {
        None
    }

    /// Returns the check's metrics, collected up to the time at which the metrics close.
    fn measures(&self, _view: &CheckView<'_>) -> Vec<Measure> {
        Vec::new()
    }
}
