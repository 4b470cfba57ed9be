//! Names from earlier releases. They forward to today's, and are hidden from the docs. This workspace
//! does not use them: CI also compiles it with `--cfg without_compat`, which removes this module.

use std::any::Any;
use std::future::Future;
use std::io;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;

use crate::chunks::Chunks;
use crate::clock::{Alarm, Clock};
use crate::disk::Disk;
use crate::doc::{LocatedValue, SettingsReader, TomlDoc};
use crate::event::DigestInputBuffer;
use crate::memory::{Memory, Reservation};
use crate::plants::InjectedBug;
use crate::real::Machine;
use crate::real::{ListenerLimits, MachineBuilder};
use crate::settings::{SettingField, Settings};
use crate::thread::{Thread, Work};
use crate::unit::Quantiles;
use crate::{Addr, Event, Host};

pub mod root {
    pub use crate::Reservation as Claim;

    #[doc(hidden)]
    pub mod arm {
        pub use crate::backend::Backend as Arm;
        pub use crate::backend::*;
    }
    pub use crate::{
        BenchmarkFn as Job, CancelOnDrop as Until, DeliveryMode as Style, DigestField as Fact,
        DigestInputBuffer as Facts, EventWeight as Weight, InjectedBug as Plant, IoClass as Class,
        Microbenchmark as Calibration, concat_bug_lists as joined, is_disk_full as is_full,
    };
}

pub mod backend {
    pub use crate::backend::{
        CloseMode as Close, DeliveryMode as Style, IoClass as Class, OpOutput as Done,
        ReservationId as ClaimId, RetainedState as Remains,
    };
}

pub mod conformance {
    pub use crate::conformance::{
        CaseResult as Outcome, ConformanceCase as Case, ConformanceEnv as Bench,
        EXCLUSIVITY_TEST_WORK_COST as HOLD, EXCLUSIVITY_TEST_WORK_KIND as HOLD_KIND,
        PartitionableLink as Way,
    };
}

pub mod crc {
    pub use crate::crc::{
        checksum as of, enable_checksum_cache as remember, update_checksum as add,
    };
}

pub mod doc {
    pub use crate::doc::{
        EffectiveSetting as Effective, LocatedValue as Item, RawValue as Value,
        SettingsReader as Reader, TomlDoc as Doc,
    };
}

pub mod real {
    pub use crate::real::{ListenerLimits as Bounds, MachineBuilder as Builder};
}

pub mod settings {
    pub use crate::settings::{
        Keyword as Word, SettingField as Field, candidates_containing as longer,
        parse_keyword as one_of, suggest_spelling as nearest,
    };
}

pub mod text {
    pub use crate::text::{
        ReadError as Unread, read_text_file as read, shell_quote as quoted,
        strip_toml_extension as stem, transcode_to_utf8 as decoded,
    };
}

pub mod unit {
    pub use crate::unit::{
        DurationRange as Span, parse_duration_range as parse_span,
        parse_duration_with_hint as parse_duration_for, parse_size_with_hint as parse_size_for,
        show_duration as show, show_duration_range as show_span, show_millis as millis,
    };
}

impl Host {
    #[doc(hidden)]
    pub fn below(&self, dir: &str) -> Host {
        self.with_subdir(dir)
    }

    #[doc(hidden)]
    pub fn leave<T: Any + Send>(&self, state: T) {
        self.retain_for_next_boot(state)
    }

    #[doc(hidden)]
    pub fn inherit<T: Any + Send>(&self) -> Option<T> {
        self.take_retained()
    }

    #[doc(hidden)]
    pub fn planted(&self, bug: InjectedBug) -> bool {
        self.is_bug_enabled(bug)
    }
}

impl Chunks {
    #[doc(hidden)]
    pub fn part(&self, at: usize) -> Option<&Bytes> {
        self.part_at_index(at)
    }
}

impl Alarm {
    #[doc(hidden)]
    pub fn poll_ring(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        self.poll_wait(cx)
    }

    #[doc(hidden)]
    pub async fn ring(&mut self) {
        self.wait().await
    }
}

impl Clock {
    #[doc(hidden)]
    pub async fn within<T>(&self, span: Duration, work: impl Future<Output = T>) -> Option<T> {
        self.timeout(span, work).await
    }
}

impl Disk {
    #[doc(hidden)]
    pub async fn space(&self) -> io::Result<u64> {
        self.free_bytes().await
    }
}

impl TomlDoc {
    #[doc(hidden)]
    pub fn forget(&mut self, path: &str) {
        self.remove(path)
    }

    #[doc(hidden)]
    pub fn underlay(&mut self, other: TomlDoc, top: &str) {
        self.add_missing_tables(other, top)
    }

    #[doc(hidden)]
    pub fn fill(&mut self, word: &str, text: &str) {
        self.replace_in_values(word, text)
    }

    #[doc(hidden)]
    pub fn derive(&mut self, key: &str, item: LocatedValue) {
        self.set_if_absent(key, item)
    }

    #[doc(hidden)]
    pub fn raise(&mut self, table: &str) {
        self.overlay_table_on_root(table)
    }

    #[doc(hidden)]
    pub fn count(&self, path: &str) -> usize {
        self.count_tables(path)
    }
}

impl<'a> SettingsReader<'a> {
    #[doc(hidden)]
    pub fn problem(&mut self, key: &str, text: impl Into<String>) {
        self.add_problem(key, text)
    }

    #[doc(hidden)]
    pub fn expect(&mut self, section: &str, name: &str) -> String {
        self.declare_key(section, name)
    }

    #[doc(hidden)]
    pub fn one(&mut self, section: &str, name: &str) -> Option<String> {
        self.read_scalar(section, name)
    }

    #[doc(hidden)]
    pub fn many(&mut self, section: &str, name: &str) -> Vec<String> {
        self.read_list(section, name)
    }

    #[doc(hidden)]
    pub fn settings<S: Settings>(&mut self, section: &str, suffix: &str) -> S {
        self.read_settings(section, suffix)
    }

    #[doc(hidden)]
    pub fn fields(
        &mut self,
        section: &str,
        suffix: &str,
        fields: &[SettingField],
        set: &mut dyn FnMut(&str, &str) -> Result<(), String>,
    ) {
        self.read_fields(section, suffix, fields, set)
    }

    #[doc(hidden)]
    pub fn note(&mut self, key: &str) {
        self.record_effective(key)
    }
}

impl<'a> DigestInputBuffer<'a> {
    #[doc(hidden)]
    pub fn word(&mut self, s: &str) -> &mut Self {
        self.text(s)
    }
}

impl Memory {
    #[doc(hidden)]
    pub fn claim(&self, what: &'static str, bytes: u64) -> io::Result<Reservation> {
        self.reserve(what, bytes)
    }

    #[doc(hidden)]
    pub fn allocate(&self, what: &'static str, bytes: u64) -> io::Result<()> {
        self.allocate_transient(what, bytes)
    }

    #[doc(hidden)]
    pub fn share(&self, bytes: Bytes) -> Bytes {
        self.intern_bytes(bytes)
    }
}

impl Reservation {
    #[doc(hidden)]
    pub fn set(&mut self, bytes: u64) -> io::Result<()> {
        self.resize(bytes)
    }
}

impl Machine {
    #[doc(hidden)]
    pub fn syncs(&self) -> u64 {
        self.fsync_count()
    }

    #[doc(hidden)]
    pub fn settle(&self, within: Duration) {
        self.flush_sends(within)
    }
}

impl MachineBuilder {
    #[doc(hidden)]
    pub fn frame_within(self, time: Duration) -> MachineBuilder {
        self.frame_timeout(time)
    }

    #[doc(hidden)]
    pub fn bounds(self, addr: &Addr, bounds: ListenerLimits) -> MachineBuilder {
        self.listener_limits(addr, bounds)
    }

    #[doc(hidden)]
    pub fn hears(self, listener: fn(&dyn Event)) -> MachineBuilder {
        self.on_event(listener)
    }

    #[doc(hidden)]
    pub fn slower_syncs(self, by: Duration) -> MachineBuilder {
        self.fsync_delay(by)
    }
}

impl Thread {
    #[doc(hidden)]
    pub async fn run<R>(&self, work: Work, job: impl FnOnce() -> R) -> R {
        self.run_job(work, job).await
    }

    #[doc(hidden)]
    pub async fn block<T>(&self, work: impl Future<Output = T>) -> T {
        self.block_on(work).await
    }
}

impl Quantiles {
    #[doc(hidden)]
    pub fn at(&self, random_bits: u64) -> u64 {
        self.sample_ns(random_bits)
    }
}

impl crate::real::Machine {
    #[doc(hidden)]
    pub fn arm(&self) -> std::sync::Arc<dyn crate::backend::Backend> {
        self.backend()
    }
}
