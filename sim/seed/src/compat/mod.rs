//! Names from earlier releases. They forward to today's, and are hidden from the docs. This workspace
//! does not use them: CI also compiles it with `--cfg without_compat`, which removes this module.

mod files;

use std::collections::BTreeMap;
use std::future::Future;
use std::ops::Range;

use host::Rng;
use host::settings::Settings;
use host::unit::Ratio;

use crate::Time;
use crate::check::{CheckView, Finding, MetricUnit};
use crate::claims::figure::{Dimension, PrintedFigure, PublishedValue};
use crate::claims::{ClaimRole, Provenance};
use crate::digest::Digest;
use crate::draw::{JitterStream, RandomStreams};
use crate::event::{OpOutcome, PhaseTimes};
use crate::fault::CorruptionSpec;
use crate::fault::FaultControl;
use crate::fault::NodeSettingOverrides;
use crate::history::History;
use crate::model::clock::HostClock;
use crate::model::disk::DirtyPageTracker;
use crate::model::files::FileNo;
use crate::model::link::Link;
use crate::model::memory::{AllocError, Collection, Heap, MemoryParams};
use crate::model::overlaps::ActiveFaultValues;
use crate::model::share::RoundRobin;
use crate::model::tolerance::CorruptionBudgets;
use crate::plan::HostGroups;
use crate::plan::Plan;
use crate::plan::Swarm;
use crate::profile::{Constant, Hardware};
use crate::registry::{BootFn, Definition, Params, Registry};
use crate::scenario::Scenario;
use crate::verdict::{Excuse, Violation};
use crate::workload::Client;
use crate::world::{IoFaultKind, RetryOverride, RetryOverrides};

pub mod check {
    pub use crate::check::{
        CheckView as View, EventFilter as Hears, ExcusedViolations as Excused,
        LivenessStatus as Standing, MetricUnit as Unit, ObservedEvent as Fact,
        PhaseTimes as Instants, PropertyKind as Property,
    };
}

pub mod claims {
    pub use crate::claims::{ClaimRole as Role, ClaimRow as Row, SimulatedQuantity as Simulated};
}

pub mod claims_figure {
    pub use crate::claims::figure::{
        PrintedFigure as Figure, PublishedValue as Printed, is_same_quantity as same,
    };
}

pub mod digest {
    pub use crate::digest::{DIGEST_CHECKPOINT_INTERVAL as STRIDE, DigestEntry as Entry};
}

pub mod draw {
    pub use crate::draw::{JitterStream as Weather, RandomStreams as Draws, hash_pair as mix};
}

pub mod event {
    pub use crate::event::{OpOutcome as OpEnd, PhaseTimes as Instants};
}

pub mod fault {
    pub use crate::fault::{
        CorruptionSpec as Damage, DamageOnset as Shows, FaultControl as Control,
        IoFaultKind as Trouble, NodeSettingOverrides as Changes,
    };
}

#[allow(missing_docs)]
pub mod printed {
    use host::LinePattern;
    use host::settings::Setting;

    pub use crate::internal::printed_pattern_in as pattern_text;
    pub use crate::trigger::PRINTED_EVENT as EVENT;

    pub fn event_name(pattern: &str) -> Result<String, String> {
        crate::trigger::TriggerSource::printed(pattern).map(|source| source.to_string())
    }

    pub fn pattern(event_name: &str) -> Option<LinePattern> {
        LinePattern::parse(pattern_text(event_name)?, "").ok()
    }
}

#[allow(missing_docs)]
#[derive(Debug)]
pub struct Trigger {
    pub line: usize,
    pub word: String,
    pub on: Option<usize>,
    pub left: u64,
    pub after: Time,
}

pub mod history {
    pub use super::Trigger;
    pub use crate::history::ActiveCheck as Watch;
}

pub mod model_disk {
    pub use crate::model::disk::{DirtyPageTracker as Cache, DiskParams as DiskLaw};
}

pub mod model_files {
    pub use super::files::{Files, SectorOutcomeFn, SectorOutcomeFn as Fates, SyncMark};
    pub use crate::model::files::{DamageReport as Toll, SectorOutcome as Sector};
}

pub mod model_latent {
    pub use crate::model::latent::{
        DamageCause as Cause, DamageKind as Counts, DamageOnset as Shows,
    };
}

pub mod model_link {
    pub use crate::model::link::TransmitOutcome as Verdict;
    pub use crate::model::link::{LinkParams as LinkLaw, TransmitOutcome as Fate};
}

pub mod model_memory {
    pub use crate::model::memory::{AllocError as Lack, MemoryParams as MemoryLaw};
}

pub mod model_overlaps {
    pub use crate::model::overlaps::ActiveFaultValues as Overlaps;
}

pub mod model_share {
    pub use crate::model::share::RoundRobin as Share;
}

pub mod model_tolerance {
    pub use crate::model::tolerance::CorruptionBudgets as Tolerance;
}

pub mod observe {
    pub use crate::observe::{
        BusyReason as Busy, DeliveryStep as Step, ObservedActivity as Seen,
        RunObservers as Audience, TaskCause as Cause,
    };
}

pub mod outcome {
    pub use crate::outcome::{
        FailureClass as Class, IneffectiveFault as Idle, NoEffectReason as Why,
        RunTraceLine as Line, SymptomResult as SymptomSeen,
    };
}

pub mod plan {
    pub use crate::plan::{
        ClientOpId as Op, EACH_OCCURRENCE as EACH, ExpectedOutcome as Expect,
        FaultDurationSpec as Lasts, FaultRecurrence as Each, FiredFault as Fired,
        HostGroups as Between, LatencyJitterMode as Sky, PlannedFault as Drawn, SkippedOps as Mask,
        shrink_candidates as simpler,
    };
}

pub mod profile {
    pub use crate::profile::{CpuCost as Price, DeviceSharing as Devices};
}

pub mod registry {
    pub use crate::check::PropertyKind as Claim;
    pub use crate::registry::{
        BootFn as Boot, CheckDefinition as CheckWord, Definition as Word, EmbeddedFile as Builtin,
        PropertyKind as Property, define_fault as fault, define_node as node,
        define_workload as workload, did_you_mean as near, unknown_name_error as unknown,
    };
}

pub mod run {
    pub use crate::run::{
        POLL_OVERHEAD_MAX_PPM as TAX_MAX_PPM, POLL_OVERHEAD_WARN_PPM as TAX_WARN_PPM,
        SIMULATOR_PANIC_PREFIX as PANICKED, THREAD_SPAWN_ERROR_PREFIX as NO_THREAD,
        format_metric as show, poll_overhead_ppm as tax, run_observed as run_before,
    };
}

pub mod scenario {
    /// The optional keys of fc6327ef.
    pub const OPTIONAL_KEYS: &[&str] = &[
        "duration_jitter",
        "check.model",
        "check.consistency",
        "check.final_fault",
        "check.steady_from",
    ];

    pub use crate::scenario::{
        CheckTable as CheckHead, CiBudget as Budget, ExpectedSymptoms as Shows,
        FULL_SCALE_TABLE as FULL, PublishedIncident as Incident, ShowsSection as ShowsHead,
        TopLevelKeys as Head, translate_legacy_key as today,
    };
}

pub mod scenario_keys {
    pub use crate::scenario::keys::{TableSchema as Table, table_schemas as tables};
}

pub mod shared {
    pub use crate::shared::{MadsimPlugin as Plugin, RunHandle as Shared};
}

pub mod workload {
    pub use crate::workload::{
        NodeHostSetting as Named, RetryOverride as Urge, RetryOverrides as Urges,
        WorkloadRun as Load,
    };
}

pub mod world {
    pub use super::Trigger;
    pub use crate::world::{
        EACH_OCCURRENCE as EACH, FaultRecurrence as Each, HostStateSnapshot as HostSight,
        IoFaultKind as Trouble, RetryOverride as Urge, RetryOverrides as Urges,
        WorldSnapshot as Sight,
    };
}

pub mod model {
    #[doc(hidden)]
    pub mod atlas {
        pub use crate::model::tolerance::{Budget, CorruptionBudgets as Atlas};
    }
}

impl CheckView<'_> {
    #[doc(hidden)]
    pub fn nodes(&self) -> usize {
        self.node_count()
    }

    #[doc(hidden)]
    pub fn hosts(&self) -> usize {
        self.host_count()
    }

    #[doc(hidden)]
    pub fn instants(&self) -> PhaseTimes {
        self.phase_times()
    }

    #[doc(hidden)]
    pub fn tasks(&self, host: usize) -> usize {
        self.task_count(host)
    }

    #[doc(hidden)]
    pub fn spawned(&self, host: usize) -> u64 {
        self.spawned_task_count(host)
    }

    #[doc(hidden)]
    pub fn name(&self, host: usize) -> &str {
        self.host_name(host)
    }

    #[doc(hidden)]
    pub fn live(&self, host: usize) -> bool {
        self.is_live(host)
    }

    #[doc(hidden)]
    pub fn paused(&self, host: usize) -> bool {
        self.is_paused(host)
    }

    #[doc(hidden)]
    pub fn disturbed(&self) -> bool {
        self.is_any_node_unavailable()
    }

    #[doc(hidden)]
    pub fn damaged(&self, host: usize) -> bool {
        self.has_disk_damage(host)
    }

    #[doc(hidden)]
    pub fn forgot(&self, host: usize) -> bool {
        self.has_silent_data_loss(host)
    }

    #[doc(hidden)]
    pub fn refused(&self, host: usize) -> bool {
        self.has_refused_to_serve(host)
    }

    #[doc(hidden)]
    pub fn overdue(&self) -> bool {
        self.is_recovery_overdue()
    }

    #[doc(hidden)]
    pub fn true_time(&self, host: usize, mono_ns: u64) -> Time {
        self.virtual_time_at_mono(host, mono_ns)
    }

    #[doc(hidden)]
    pub fn boot(&self, host: usize) -> u32 {
        self.boot_number(host)
    }

    #[doc(hidden)]
    pub fn written(&self, host: usize, class: &str) -> u64 {
        self.written_bytes(host, class)
    }

    #[doc(hidden)]
    pub fn bytes_below(&self, host: usize, prefix: &str) -> u64 {
        self.file_bytes_with_prefix(host, prefix)
    }

    #[doc(hidden)]
    pub fn held(&self, host: usize) -> u64 {
        self.memory_bytes(host)
    }

    #[doc(hidden)]
    pub fn held_max(&self, host: usize) -> u64 {
        self.peak_memory_bytes(host)
    }

    #[doc(hidden)]
    pub fn allocated(&self, host: usize) -> u64 {
        self.total_allocated_bytes(host)
    }
}

impl Finding {
    #[doc(hidden)]
    pub fn at(host: usize, text: impl Into<String>) -> Finding {
        Self::on_host(host, text)
    }
}

impl MetricUnit {
    #[doc(hidden)]
    pub fn word(self) -> &'static str {
        self.as_str()
    }
}

impl ClaimRole {
    #[doc(hidden)]
    pub const WORDS: [(&'static str, &'static str); 5] = Self::KEYWORDS;

    #[doc(hidden)]
    pub fn word(self) -> &'static str {
        self.keyword()
    }
}

impl Provenance {
    #[doc(hidden)]
    pub const WORDS: [(&'static str, &'static str); 3] = Self::KEYWORDS;

    #[doc(hidden)]
    pub fn word(self) -> &'static str {
        self.keyword()
    }
}

impl Dimension {
    #[doc(hidden)]
    pub fn fits(self, unit: &str) -> bool {
        self.matches_unit(unit)
    }
}

impl PrintedFigure {
    #[doc(hidden)]
    pub fn show(&self, value: f64) -> String {
        self.format_in_same_unit(value)
    }
}

impl PublishedValue {
    #[doc(hidden)]
    pub fn model(&self) -> &PrintedFigure {
        self.figure_for_formatting()
    }
}

impl Digest {
    #[doc(hidden)]
    pub fn keep(&mut self, window: Range<u64>) {
        self.set_recorded_range(window)
    }

    #[doc(hidden)]
    pub fn tell(&mut self, at: Time, host: &str, text: String) {
        self.set_last_entry_text(at, host, text)
    }

    #[doc(hidden)]
    pub fn entries(&self) -> u64 {
        self.entry_count()
    }
}

impl JitterStream {
    #[doc(hidden)]
    pub fn draw(&mut self, streams: &RandomStreams, stream: &str, key: u64, now_ns: u64) -> u64 {
        self.sample(streams, stream, key, now_ns)
    }
}

impl FaultControl<'_> {
    #[doc(hidden)]
    pub fn change(&mut self, host: usize, changes: &NodeSettingOverrides) {
        self.override_settings(host, changes)
    }

    #[doc(hidden)]
    pub fn some_clients(&mut self, probability: Ratio) -> Vec<usize> {
        self.sample_clients(probability)
    }

    #[doc(hidden)]
    pub fn urge(&mut self, host: usize, retry_override: RetryOverride) {
        self.set_retry_override(host, retry_override)
    }

    #[doc(hidden)]
    pub fn calm(&mut self) {
        self.clear_retry_overrides()
    }

    #[doc(hidden)]
    pub fn again(&mut self, after_ns: Time, number: u64) {
        self.schedule_follow_up(after_ns, number)
    }

    #[doc(hidden)]
    pub fn nodes(&self) -> usize {
        self.node_count()
    }

    #[doc(hidden)]
    pub fn hosts(&self) -> usize {
        self.host_count()
    }

    #[doc(hidden)]
    pub fn name(&self, host: usize) -> String {
        self.host_name(host)
    }

    #[doc(hidden)]
    pub fn choice(&self, name: &str) -> Rng {
        self.repeatable_rng(name)
    }

    #[doc(hidden)]
    pub fn over(&mut self, kind: &'static str, hosts: &[usize]) {
        self.emit_fault_ended(kind, hosts)
    }

    #[doc(hidden)]
    pub fn effect(&mut self, count: u64) {
        self.add_effects(count)
    }

    #[doc(hidden)]
    pub fn io(&mut self, host: usize, prefix: &str, io_fault: IoFaultKind) -> bool {
        self.inject_io_fault(host, prefix, io_fault)
    }

    #[doc(hidden)]
    pub fn no_io(&mut self, host: usize) {
        self.clear_io_fault(host)
    }

    #[doc(hidden)]
    pub fn damage(
        &mut self,
        host: usize,
        prefix: &str,
        location_count: u64,
        spec: CorruptionSpec,
    ) -> u64 {
        self.corrupt_files(host, prefix, location_count, spec)
    }

    #[doc(hidden)]
    pub fn unwipe(&mut self, host: usize) {
        self.boot_after_wipe(host)
    }

    #[doc(hidden)]
    pub fn copy_disk(&mut self, host: usize) -> bool {
        self.snapshot_disk(host)
    }

    #[doc(hidden)]
    pub fn restore_disk(&mut self, host: usize) {
        self.restore_disk_snapshot(host)
    }

    #[doc(hidden)]
    pub fn spare_tasks(&mut self, host: usize) {
        self.cancel_task_panics(host)
    }

    #[doc(hidden)]
    pub fn forget_connections(&mut self, from: usize, to: usize) {
        self.blackhole_connections(from, to)
    }

    #[doc(hidden)]
    pub fn know_connections(&mut self, from: usize, to: usize) {
        self.unblackhole_connections(from, to)
    }

    #[doc(hidden)]
    pub fn keep_frames(&mut self, from: usize, to: usize) {
        self.undo_lose_frames(from, to)
    }

    #[doc(hidden)]
    pub fn spare_frames(&mut self, from: usize, to: usize) {
        self.end_message_fault(from, to)
    }
}

impl NodeSettingOverrides {
    #[doc(hidden)]
    pub fn told(&self) -> String {
        self.timeline_suffix()
    }
}

impl History {
    #[doc(hidden)]
    pub fn violations(&mut self) -> Vec<Violation> {
        self.take_violations()
    }

    #[doc(hidden)]
    pub fn excused(&self) -> Vec<Excuse> {
        self.excused_cases()
    }

    #[doc(hidden)]
    pub fn claims(&self) -> u64 {
        self.failable_check_count()
    }
}

impl HostClock {
    #[doc(hidden)]
    pub fn go_on(&mut self, now: Time) {
        self.unstop(now)
    }

    #[doc(hidden)]
    pub fn fall_asleep(&mut self, now: Time) {
        self.suspend(now)
    }

    #[doc(hidden)]
    pub fn wake(&mut self, now: Time) {
        self.resume_from_suspend(now)
    }

    #[doc(hidden)]
    pub fn slept(&self, now: Time) -> u64 {
        self.total_suspended_ns(now)
    }

    #[doc(hidden)]
    pub fn is_asleep(&self) -> bool {
        self.is_suspended()
    }
}

impl DirtyPageTracker {
    #[doc(hidden)]
    pub fn take(&mut self, file: FileNo) -> u64 {
        self.start_writeback(file)
    }

    #[doc(hidden)]
    pub fn landed(&mut self, file: FileNo, bytes: u64) {
        self.finish_writeback(file, bytes)
    }

    #[doc(hidden)]
    pub fn flying(&self, file: FileNo) -> u64 {
        self.in_flight_bytes(file)
    }

    #[doc(hidden)]
    pub fn oldest(&self) -> Option<Time> {
        self.oldest_dirty_time()
    }

    #[doc(hidden)]
    pub fn throttle(&self) -> Option<u64> {
        self.bytes_over_limit()
    }

    #[doc(hidden)]
    pub fn writeback_due(&self, now: Time) -> Option<FileNo> {
        self.file_due_for_writeback(now)
    }

    #[doc(hidden)]
    pub fn writeback_next(&self, now: Time) -> Option<Time> {
        self.next_writeback_time(now)
    }
}

impl Link {
    #[doc(hidden)]
    pub fn lost_for(&self, now: Time, loss_sample: u64) -> u64 {
        self.loss_delay_ns(now, loss_sample)
    }
}

impl Collection {
    #[doc(hidden)]
    pub fn then(self, next: Collection) -> Collection {
        self.merge_with_next(next)
    }
}

impl Heap {
    #[doc(hidden)]
    pub fn resize(&mut self, id: u64, bytes: u64) -> Result<(), AllocError> {
        self.resize_claim(id, bytes)
    }

    #[doc(hidden)]
    pub fn allocate(&mut self, bytes: u64) -> Result<(), AllocError> {
        self.allocate_garbage(bytes)
    }

    #[doc(hidden)]
    pub fn claimed(&self) -> BTreeMap<&'static str, (u64, u64)> {
        self.claim_totals_by_name()
    }
}

impl MemoryParams {
    #[doc(hidden)]
    pub const FREE: MemoryParams = Self::UNLIMITED;
}

impl<T: Copy> ActiveFaultValues<T> {
    #[doc(hidden)]
    pub fn latest(&self) -> Option<usize> {
        self.latest_plan_entry()
    }

    #[doc(hidden)]
    pub fn latest_with(&self, value: T) -> Option<usize>
    where
        T: PartialEq,
    {
        self.latest_plan_entry_with(value)
    }
}

impl<K: Ord + Copy> RoundRobin<K> {
    #[doc(hidden)]
    pub fn next(&self) -> Option<Time> {
        self.next_event_time()
    }

    #[doc(hidden)]
    pub fn clear(&mut self, now: Time, key: K) {
        self.clear_key(now, key)
    }

    #[doc(hidden)]
    pub fn busy(&self) -> u32 {
        self.busy_server_count()
    }
}

impl CorruptionBudgets {
    #[doc(hidden)]
    pub fn minority(nodes: usize) -> usize {
        Self::largest_minority(nodes)
    }

    #[doc(hidden)]
    pub fn admits_damage(&mut self, host: usize) -> bool {
        self.try_admit_damage(host)
    }

    #[doc(hidden)]
    pub fn admits_forgetting(&mut self, host: usize) -> bool {
        self.try_admit_silent_loss(host)
    }
}

impl Plan {
    #[doc(hidden)]
    pub fn is_whole(&self) -> bool {
        self.runs_full_workload()
    }

    #[doc(hidden)]
    pub fn artifact(&self) -> String {
        self.to_toml()
    }
}

impl HostGroups {
    #[doc(hidden)]
    pub fn groups<'a>(&self, hosts: &'a [usize]) -> Vec<&'a [usize]> {
        self.split_hosts(hosts)
    }
}

impl Swarm {
    #[doc(hidden)]
    pub fn is_off(&self, streams: &RandomStreams, kind: &str) -> bool {
        self.disables_fault(streams, kind)
    }
}

impl Constant {
    #[doc(hidden)]
    pub fn price_of(&self) -> Option<&str> {
        self.work_kind()
    }
}

impl Hardware {
    #[doc(hidden)]
    pub fn calm(&mut self) {
        self.remove_jitter()
    }
}

impl Registry {
    #[doc(hidden)]
    pub fn program(&self) -> &'static str {
        self.launch_command()
    }

    #[doc(hidden)]
    pub fn report<'a>(&'a self, id: &'a str) -> (&'a str, &'a str) {
        self.lookup_published_report(id)
    }
}

impl<T> Definition<T> {
    #[doc(hidden)]
    pub fn takes(&self, name: &str, text: &str) -> Result<(), String> {
        self.validate_param(name, text)
    }

    #[doc(hidden)]
    pub fn fits(&self, params: &Params, hosts: u64) -> Result<(), String> {
        self.validate_host_count(params, hosts)
    }

    #[doc(hidden)]
    pub fn fitting<C: Settings>(self, fits: fn(&C, u64) -> Result<(), String>) -> Definition<T> {
        self.with_host_count_validator(fits)
    }

    #[doc(hidden)]
    pub fn dated(self) -> Definition<T> {
        self.with_wall_clock_events()
    }

    #[doc(hidden)]
    pub fn promising(self, promises: &'static [&'static str]) -> Definition<T> {
        self.with_default_checks(promises)
    }
}

impl Scenario {
    #[doc(hidden)]
    pub fn boot(&self, registry: &Registry, streams: &RandomStreams) -> Result<BootFn, String> {
        self.node_boot_fn(registry, streams)
    }
}

impl Client {
    #[doc(hidden)]
    pub fn skips(&self, op: u64) -> bool {
        self.skips_op(op)
    }

    #[doc(hidden)]
    pub fn urges(&self) -> RetryOverrides {
        self.read_retry_overrides()
    }

    #[doc(hidden)]
    pub fn event(&self, names: &'static [&'static str]) -> impl Future<Output = ()> + Send + use<> {
        self.wait_for_event(names)
    }

    #[doc(hidden)]
    pub fn invoked(&self, op: u64, kind: &'static str, key: &str, value: u64) {
        self.record_invocation(op, kind, key, value)
    }

    #[doc(hidden)]
    pub fn expects(&self, op: u64, version: u64) {
        self.record_expected_version(op, version)
    }

    #[doc(hidden)]
    pub fn returned(&self, op: u64, outcome: OpOutcome, version: u64, value: u64) {
        self.record_return(op, outcome, version, value)
    }

    #[doc(hidden)]
    pub fn read(&self, op: u64, key: &str, found: Option<(u64, u64)>) {
        self.record_read(op, key, found)
    }

    #[doc(hidden)]
    pub fn read_back(&self, key: &str, found: Option<(u64, u64)>) {
        self.record_read_back(key, found)
    }

    #[doc(hidden)]
    pub fn read_back_failed(&self, key: &str) {
        self.record_failed_read_back(key)
    }
}
