//! Properties and measures. One file is one word that a scenario's `[check]` may name, or a group of
//! measures that every run has; the list below is all of them.
//!
//! A check sees facts and never acts. Its core is a small ledger that takes plain numbers, so that
//! each can be tested without a cluster. Nodes are indices here and `n1`, `n2` ... in texts.

use std::any::TypeId;

use broker::event::{BrokerEvent, GroupEvent, RecordEvent};
use grid::event::GridEvent;
use grid::stream::StreamEvent;
use host::Event;
use programs::{HistoryEvent, ProgramEvent};
use raft_driver::event::RaftEvent;
use seed::check::{Check, Fact, Finding, Hears, View};
use seed::event::{ClientEvent, KernelEvent};
use seed::registry::{CheckWord, MakeCheck, Property};
use store::event::StoreEvent;

/// Of which types the facts are that a check hears of, and for which of Raft's it has no use: `entries` are
/// the four that come with every entry of a log.
macro_rules! hears {
    ($($of:ident),*; no entries) => {
        hears!($($of),*; no Appended, AppendAcked, Committed, Applied);
    };
    ($($of:ident),*; no $($name:ident),+) => {
        hears!($($of),*);

        fn ignores(&self, event: &dyn host::Event) -> bool {
            let event = (event as &dyn std::any::Any).downcast_ref();
            matches!(event, Some($(raft_driver::event::RaftEvent::$name { .. })|+))
        }
    };
    ($($of:ident),*) => {
        fn hears(&self) -> seed::check::Hears {
            seed::check::Hears::Only(const { &[$(crate::$of),*] })
        }
    };
}

mod client_history;
mod configs;
mod flow;
mod glossary;
mod heirs;
mod in_sync;
mod partition;
mod runs;

/// Declares and registers the words: each is a file, whose `WORD` says what must hold and how it is checked.
/// `cargo fmt` looks for files in macros of this name and shape only.
macro_rules! cfg_if {
    (if #[cfg(all())] { $(mod $word:ident;)* }) => {
        $(mod $word;)*

        /// Every check.
        pub fn words() -> Vec<CheckWord> {
            vec![$(CheckWord { word: stringify!($word), ..$word::WORD }),*]
        }
    };
}

cfg_if! {
    if #[cfg(all())] {
        mod acked_durable;
        mod acked_never_lost;
        mod brokers;
        mod checkpoint_sizes;
        mod command_repeated;
        mod command_succeeds;
        mod commit_monotonic;
        mod commits_never_lost;
        mod config_agreed;
        mod consistent;
        mod consumer_below_high_watermark;
        mod converged;
        mod deleted_stays_deleted;
        mod disk_full_waited;
        mod election_safety;
        mod election_times;
        mod elections;
        mod epoch_monotonic;
        mod exactly_once;
        mod fsync_before_ack;
        mod goodput_back;
        mod group_settles;
        mod grid_health;
        mod grid_leases;
        mod grid_pages;
        mod high_watermark_monotonic;
        mod idempotent_once;
        mod in_flight_allowed;
        mod in_flight_bounded;
        mod index_consistent;
        mod isr_expanded;
        mod isr_rules;
        mod isr_shrunk;
        mod latency;
        mod layers;
        mod leader_append_only;
        mod leader_changed;
        mod leader_completeness;
        mod leader_moved;
        mod leader_within;
        mod leaders_overlapped;
        mod leadership_transferred;
        mod lease_exclusive;
        mod lease_failures_explained;
        mod lease_served;
        mod leases;
        mod linearizable;
        mod littles_law;
        mod log_matching;
        mod log_truncated;
        mod membership_changed;
        mod memory;
        mod no_ack_after_epoch_end;
        mod no_needless_election;
        mod none_skipped;
        mod offsets_unique_and_gapless;
        mod old_generation_fenced;
        mod one_change_at_a_time;
        mod one_owner_per_generation;
        mod one_vote_per_term;
        mod read_fresh;
        mod readers;
        mod records;
        mod recoverable_or_refuse;
        mod refusals;
        mod repeated_batch;
        mod replaced_stays_gone;
        mod replicas_equal_below_high_watermark;
        mod rows_readable;
        mod snapshot_installed;
        mod snapshot_starved;
        mod snapshots;
        mod state_machine_safety;
        mod streams;
        mod table_loaded;
        mod tables;
        mod tail_lost;
        mod test_setup;
        mod threads;
        mod unanswered;
        mod unavailable_once;
        mod unclean_leader;
        mod waiters_bounded;
        mod wal;
        mod wal_bounded;
    }
}

/// A word of that kind; its name is that of its file.
const fn word(property: Property, about: &'static str, make: MakeCheck) -> CheckWord {
    CheckWord { word: "", about, claim: property, make }
}

/// A property that must hold at every moment.
const fn always(about: &'static str, make: MakeCheck) -> CheckWord {
    word(Property::Always, about, make)
}

/// A property that must come about after everything is healed.
const fn eventually(about: &'static str, make: MakeCheck) -> CheckWord {
    word(Property::Eventually, about, make)
}

/// What should be seen now and then in a sweep.
const fn sometimes(about: &'static str, make: MakeCheck) -> CheckWord {
    word(Property::Sometimes, about, make)
}

/// What every run measures.
const fn measured(about: &'static str, make: MakeCheck) -> CheckWord {
    word(Property::Measures, about, make)
}

/// What each measure means, by name.
pub fn measures() -> Vec<(&'static str, &'static str)> {
    glossary::MEASURES.to_vec()
}

/// What checks hear of, by who says it.
const KERNEL: TypeId = TypeId::of::<KernelEvent>();
const CLIENTS: TypeId = TypeId::of::<ClientEvent>();
const RAFT: TypeId = TypeId::of::<RaftEvent>();
const STORE: TypeId = TypeId::of::<StoreEvent>();
const BROKERS: TypeId = TypeId::of::<BrokerEvent>();
const RECORDS: TypeId = TypeId::of::<RecordEvent>();
const GROUPS: TypeId = TypeId::of::<GroupEvent>();
const GRID: TypeId = TypeId::of::<GridEvent>();
const PROGRAMS: TypeId = TypeId::of::<ProgramEvent>();
const HISTORY: TypeId = TypeId::of::<HistoryEvent>();
const STREAMS: TypeId = TypeId::of::<StreamEvent>();

/// Makes a check that takes no argument.
fn plain<C: Check + Default + 'static>(argument: Option<&str>) -> Result<Box<dyn Check>, String> {
    none(argument).map(|()| Box::new(C::default()) as Box<dyn Check>)
}

fn none(argument: Option<&str>) -> Result<(), String> {
    let too_much = |text| format!("it takes no argument; `({text})` is too much");
    argument.map_or(Ok(()), |text| Err(too_much(text)))
}

/// Counts the facts that it looks for. What follows the blackout does not count: no fault and no load is
/// behind it. Nor does what Raft says of every entry.
struct Seen<S> {
    hears: &'static [TypeId],
    sees: S,
    dark: bool,
    count: u64,
}

/// Makes a check that counts facts, most of them events of type `E`. It takes no argument.
fn seen<E: Event>(
    argument: Option<&str>,
    sees: impl FnMut(&Fact<'_>) -> bool + Send + 'static,
) -> Result<Box<dyn Check>, String> {
    none(argument)?;
    let hears = const { &[KERNEL, TypeId::of::<E>()] };
    Ok(Box::new(Seen { hears, sees, dark: false, count: 0 }))
}

impl<S: FnMut(&Fact<'_>) -> bool> Seen<S> {
    fn note(&mut self, fact: &Fact<'_>) {
        self.dark |= enters(fact, "blackout");
        self.count += u64::from(!self.dark && (self.sees)(fact));
    }
}

impl<S: FnMut(&Fact<'_>) -> bool + Send> Check for Seen<S> {
    fn hears(&self) -> Hears {
        Hears::Only(self.hears)
    }

    fn ignores(&self, event: &dyn Event) -> bool {
        use RaftEvent::{AppendAcked, Appended, Applied, Committed};
        let event = (event as &dyn std::any::Any).downcast_ref();
        matches!(
            event,
            Some(Appended { .. } | AppendAcked { .. } | Committed { .. } | Applied { .. })
        )
    }

    fn observe(&mut self, fact: &Fact<'_>, _: &View<'_>) -> Result<(), Finding> {
        self.note(fact);
        Ok(())
    }

    fn count(&self) -> u64 {
        self.count
    }
}

/// A node's name.
fn node(host: usize) -> String {
    format!("n{}", host + 1)
}

/// Leases of the grid's partitions are told apart from those of Raft groups by counting from here.
const PARTITIONS: u32 = 1 << 16;

/// Where it matters which group: ` of group 3`. A node's only group is group 1.
fn of_group(group: u32) -> String {
    match group.checked_sub(PARTITIONS) {
        Some(partition) => format!(" of partition {partition}"),
        None if group <= 1 => String::new(),
        None => format!(" of group {group}"),
    }
}

/// Whether the run enters this phase by the fact.
fn enters(fact: &Fact<'_>, phase: &str) -> bool {
    matches!(fact.get(), Some(KernelEvent::Phase { name }) if *name == phase)
}

/// Whether clients ask no more from this fact on: with the heal, or after the recovery if there is one.
fn ends_load(fact: &Fact<'_>, view: &View<'_>) -> bool {
    let over = enters(fact, "heal") || enters(fact, "settle");
    over && view.instants().load_ended.is_some()
}

/// Whether the fact ends a process, and how.
fn death(fact: &Fact<'_>) -> Option<&'static str> {
    match fact.get()? {
        KernelEvent::Crashed { .. } => Some("crash"),
        KernelEvent::OutOfMemory { .. } => Some("out-of-memory kill"),
        KernelEvent::PowerLost { .. } => Some("power loss"),
        KernelEvent::Exited { .. } => Some("end"),
        KernelEvent::Panicked { .. } => Some("panic"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use host::Event;

    #[test]
    fn each_word_stands_once_and_explains_itself() {
        let words = super::words();
        let names: BTreeSet<&str> = words.iter().map(|w| w.word).collect();
        assert_eq!(names.len(), words.len());
        for word in words {
            assert!(!word.about.is_empty(), "{}", word.word);
            let plain = (word.make)(None).is_ok();
            let says_so = word.about.contains("in parentheses");
            assert!(plain || says_so, "{}: what it needs is not explained", word.word);
            assert!(
                plain || word.claim != Property::Measures,
                "{}: nobody gives it one",
                word.word
            );
            assert!((word.make)(Some("nonsense")).is_err(), "{}", word.word);
        }
    }

    /// How many facts are seen, one host's after another's.
    pub(crate) fn count(sees: impl FnMut(&Fact<'_>) -> bool, facts: &[(usize, &dyn Event)]) -> u64 {
        let mut seen = Seen { hears: &[], sees, dark: false, count: 0 };
        for (host, event) in facts {
            seen.note(&Fact { at: 1, host: *host, boot: 1, event: *event });
        }
        seen.count
    }

    #[test]
    fn sightings_count_until_the_blackout() {
        let seen_one = KernelEvent::Paused;
        let other = KernelEvent::StopAsked;
        let dark = KernelEvent::Phase { name: "blackout" };
        let sees = |fact: &Fact<'_>| matches!(fact.get(), Some(KernelEvent::Paused));
        assert_eq!(count(sees, &[(0, &seen_one), (1, &other), (2, &seen_one)]), 2);
        assert_eq!(count(sees, &[(0, &seen_one), (0, &dark), (0, &seen_one)]), 1);
    }
}
