//! Names from earlier releases. They forward to today's, and are hidden from the docs. This workspace
//! does not use them: CI also compiles it with `--cfg without_compat`, which removes this module.

/// Defines a hidden method with a released name and signature, which calls the method after `=`.
macro_rules! renamed {
    (fn $old:ident(&self $(, $name:ident: $type:ty)*) $(-> $output:ty)? = $new:ident) => {
        #[doc(hidden)]
        pub fn $old(&self $(, $name: $type)*) $(-> $output)? {
            self.$new($($name),*)
        }
    };
    (fn $old:ident(&mut self $(, $name:ident: $type:ty)*) $(-> $output:ty)? = $new:ident) => {
        #[doc(hidden)]
        pub fn $old(&mut self $(, $name: $type)*) $(-> $output)? {
            self.$new($($name),*)
        }
    };
    (fn $old:ident(self $(, $name:ident: $type:ty)*) $(-> $output:ty)? = $new:ident) => {
        #[doc(hidden)]
        pub fn $old(self $(, $name: $type)*) $(-> $output)? {
            self.$new($($name),*)
        }
    };
}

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
    renamed!(fn nodes(&self) -> usize = node_count);
    renamed!(fn hosts(&self) -> usize = host_count);
    renamed!(fn instants(&self) -> PhaseTimes = phase_times);
    renamed!(fn tasks(&self, host: usize) -> usize = task_count);
    renamed!(fn spawned(&self, host: usize) -> u64 = spawned_task_count);
    renamed!(fn name(&self, host: usize) -> &str = host_name);
    renamed!(fn live(&self, host: usize) -> bool = is_live);
    renamed!(fn paused(&self, host: usize) -> bool = is_paused);
    renamed!(fn disturbed(&self) -> bool = is_any_node_unavailable);
    renamed!(fn damaged(&self, host: usize) -> bool = has_disk_damage);
    renamed!(fn forgot(&self, host: usize) -> bool = has_silent_data_loss);
    renamed!(fn refused(&self, host: usize) -> bool = has_refused_to_serve);
    renamed!(fn overdue(&self) -> bool = is_recovery_overdue);
    renamed!(fn true_time(&self, host: usize, mono_ns: u64) -> Time = virtual_time_at_mono);
    renamed!(fn boot(&self, host: usize) -> u32 = boot_number);
    renamed!(fn written(&self, host: usize, class: &str) -> u64 = written_bytes);
    renamed!(fn bytes_below(&self, host: usize, prefix: &str) -> u64 = file_bytes_with_prefix);
    renamed!(fn held(&self, host: usize) -> u64 = memory_bytes);
    renamed!(fn held_max(&self, host: usize) -> u64 = peak_memory_bytes);
    renamed!(fn allocated(&self, host: usize) -> u64 = total_allocated_bytes);
}

impl Finding {
    #[doc(hidden)]
    pub fn at(host: usize, text: impl Into<String>) -> Finding {
        Self::on_host(host, text)
    }
}

impl MetricUnit {
    renamed!(fn word(self) -> &'static str = as_str);
}

impl ClaimRole {
    #[doc(hidden)]
    pub const WORDS: [(&'static str, &'static str); 5] = Self::KEYWORDS;

    renamed!(fn word(self) -> &'static str = keyword);
}

impl Provenance {
    #[doc(hidden)]
    pub const WORDS: [(&'static str, &'static str); 3] = Self::KEYWORDS;

    renamed!(fn word(self) -> &'static str = keyword);
}

impl Dimension {
    renamed!(fn fits(self, unit: &str) -> bool = matches_unit);
}

impl PrintedFigure {
    renamed!(fn show(&self, value: f64) -> String = format_in_same_unit);
}

impl PublishedValue {
    renamed!(fn model(&self) -> &PrintedFigure = figure_for_formatting);
}

impl Digest {
    renamed!(fn keep(&mut self, window: Range<u64>) = set_recorded_range);
    renamed!(fn tell(&mut self, at: Time, host: &str, text: String) = set_last_entry_text);
    renamed!(fn entries(&self) -> u64 = entry_count);
}

impl JitterStream {
    renamed!(
        fn draw(&mut self, streams: &RandomStreams, stream: &str, key: u64, now_ns: u64) -> u64
            = sample
    );
}

impl FaultControl<'_> {
    renamed!(fn change(&mut self, host: usize, changes: &NodeSettingOverrides) = override_settings);
    renamed!(fn some_clients(&mut self, probability: Ratio) -> Vec<usize> = sample_clients);
    renamed!(fn urge(&mut self, host: usize, retry_override: RetryOverride) = set_retry_override);
    renamed!(fn calm(&mut self) = clear_retry_overrides);
    renamed!(fn again(&mut self, after_ns: Time, number: u64) = schedule_follow_up);
    renamed!(fn nodes(&self) -> usize = node_count);
    renamed!(fn hosts(&self) -> usize = host_count);
    renamed!(fn name(&self, host: usize) -> String = host_name);
    renamed!(fn choice(&self, name: &str) -> Rng = repeatable_rng);
    renamed!(fn over(&mut self, kind: &'static str, hosts: &[usize]) = emit_fault_ended);
    renamed!(fn effect(&mut self, count: u64) = add_effects);
    renamed!(
        fn io(&mut self, host: usize, prefix: &str, io_fault: IoFaultKind) -> bool = inject_io_fault
    );
    renamed!(fn no_io(&mut self, host: usize) = clear_io_fault);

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

    renamed!(fn unwipe(&mut self, host: usize) = boot_after_wipe);
    renamed!(fn copy_disk(&mut self, host: usize) -> bool = snapshot_disk);
    renamed!(fn restore_disk(&mut self, host: usize) = restore_disk_snapshot);
    renamed!(fn spare_tasks(&mut self, host: usize) = cancel_task_panics);
    renamed!(fn forget_connections(&mut self, from: usize, to: usize) = blackhole_connections);
    renamed!(fn know_connections(&mut self, from: usize, to: usize) = unblackhole_connections);
    renamed!(fn keep_frames(&mut self, from: usize, to: usize) = undo_lose_frames);
    renamed!(fn spare_frames(&mut self, from: usize, to: usize) = end_message_fault);
}

impl NodeSettingOverrides {
    renamed!(fn told(&self) -> String = timeline_suffix);
}

impl History {
    renamed!(fn violations(&mut self) -> Vec<Violation> = take_violations);
    renamed!(fn excused(&self) -> Vec<Excuse> = excused_cases);
    renamed!(fn claims(&self) -> u64 = failable_check_count);
}

impl HostClock {
    renamed!(fn go_on(&mut self, now: Time) = unstop);
    renamed!(fn fall_asleep(&mut self, now: Time) = suspend);
    renamed!(fn wake(&mut self, now: Time) = resume_from_suspend);
    renamed!(fn slept(&self, now: Time) -> u64 = total_suspended_ns);
    renamed!(fn is_asleep(&self) -> bool = is_suspended);
}

impl DirtyPageTracker {
    renamed!(fn take(&mut self, file: FileNo) -> u64 = start_writeback);
    renamed!(fn landed(&mut self, file: FileNo, bytes: u64) = finish_writeback);
    renamed!(fn flying(&self, file: FileNo) -> u64 = in_flight_bytes);
    renamed!(fn oldest(&self) -> Option<Time> = oldest_dirty_time);
    renamed!(fn throttle(&self) -> Option<u64> = bytes_over_limit);
    renamed!(fn writeback_due(&self, now: Time) -> Option<FileNo> = file_due_for_writeback);
    renamed!(fn writeback_next(&self, now: Time) -> Option<Time> = next_writeback_time);
}

impl Link {
    renamed!(fn lost_for(&self, now: Time, loss_sample: u64) -> u64 = loss_delay_ns);
}

impl Collection {
    renamed!(fn then(self, next: Collection) -> Collection = merge_with_next);
}

impl Heap {
    renamed!(fn resize(&mut self, id: u64, bytes: u64) -> Result<(), AllocError> = resize_claim);
    renamed!(fn allocate(&mut self, bytes: u64) -> Result<(), AllocError> = allocate_garbage);
    renamed!(fn claimed(&self) -> BTreeMap<&'static str, (u64, u64)> = claim_totals_by_name);
}

impl MemoryParams {
    #[doc(hidden)]
    pub const FREE: MemoryParams = Self::UNLIMITED;
}

impl<T: Copy> ActiveFaultValues<T> {
    renamed!(fn latest(&self) -> Option<usize> = latest_plan_entry);

    #[doc(hidden)]
    pub fn latest_with(&self, value: T) -> Option<usize>
    where
        T: PartialEq,
    {
        self.latest_plan_entry_with(value)
    }
}

impl<K: Ord + Copy> RoundRobin<K> {
    renamed!(fn next(&self) -> Option<Time> = next_event_time);
    renamed!(fn clear(&mut self, now: Time, key: K) = clear_key);
    renamed!(fn busy(&self) -> u32 = busy_server_count);
}

impl CorruptionBudgets {
    #[doc(hidden)]
    pub fn minority(nodes: usize) -> usize {
        Self::largest_minority(nodes)
    }

    renamed!(fn admits_damage(&mut self, host: usize) -> bool = try_admit_damage);
    renamed!(fn admits_forgetting(&mut self, host: usize) -> bool = try_admit_silent_loss);
}

impl Plan {
    renamed!(fn is_whole(&self) -> bool = runs_full_workload);
    renamed!(fn artifact(&self) -> String = to_toml);
}

impl HostGroups {
    #[doc(hidden)]
    pub fn groups<'a>(&self, hosts: &'a [usize]) -> Vec<&'a [usize]> {
        self.split_hosts(hosts)
    }
}

impl Swarm {
    renamed!(fn is_off(&self, streams: &RandomStreams, kind: &str) -> bool = disables_fault);
}

impl Constant {
    renamed!(fn price_of(&self) -> Option<&str> = work_kind);
}

impl Hardware {
    renamed!(fn calm(&mut self) = remove_jitter);
}

impl Registry {
    renamed!(fn program(&self) -> &'static str = launch_command);

    #[doc(hidden)]
    pub fn report<'a>(&'a self, id: &'a str) -> (&'a str, &'a str) {
        self.lookup_published_report(id)
    }
}

impl<T> Definition<T> {
    renamed!(fn takes(&self, name: &str, text: &str) -> Result<(), String> = validate_param);
    renamed!(
        fn fits(&self, params: &Params, hosts: u64) -> Result<(), String> = validate_host_count
    );

    #[doc(hidden)]
    pub fn fitting<C: Settings>(self, fits: fn(&C, u64) -> Result<(), String>) -> Definition<T> {
        self.with_host_count_validator(fits)
    }

    renamed!(fn dated(self) -> Definition<T> = with_wall_clock_events);
    renamed!(
        fn promising(self, promises: &'static [&'static str]) -> Definition<T> = with_default_checks
    );
}

impl Scenario {
    renamed!(
        fn boot(&self, registry: &Registry, streams: &RandomStreams) -> Result<BootFn, String>
            = node_boot_fn
    );
}

impl Client {
    renamed!(fn skips(&self, op: u64) -> bool = skips_op);
    renamed!(fn urges(&self) -> RetryOverrides = read_retry_overrides);

    #[doc(hidden)]
    pub fn event(&self, names: &'static [&'static str]) -> impl Future<Output = ()> + Send + use<> {
        self.wait_for_event(names)
    }

    renamed!(
        fn invoked(&self, op: u64, kind: &'static str, key: &str, value: u64) = record_invocation
    );
    renamed!(fn expects(&self, op: u64, version: u64) = record_expected_version);
    renamed!(
        fn returned(&self, op: u64, outcome: OpOutcome, version: u64, value: u64) = record_return
    );
    renamed!(fn read(&self, op: u64, key: &str, found: Option<(u64, u64)>) = record_read);
    renamed!(fn read_back(&self, key: &str, found: Option<(u64, u64)>) = record_read_back);
    renamed!(fn read_back_failed(&self, key: &str) = record_failed_read_back);
}
