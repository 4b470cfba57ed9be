//! What `probe` says of a machine: what it has seen, how sure that is, what of it will cost a cluster most,
//! and which constants are new. The sentences are arithmetic on the profile; what they cost in elections is
//! `tune`'s to find out.

use std::path::Path;
use std::time::Duration;

use host::text::quoted;
use host::unit::nanos;
use report::glossary::head;
use report::layout::{Layout, Part};
use report::table::row;
use report::text::grouped;

use super::run::Probe;
use super::samples::Samples;
use super::survey::Of;
use crate::machine::constants::Constant;
use crate::machine::shape::{ALL, HALF, P99, P999};
use crate::machine::{about, round_trip, sync, time};

/// What etcd's FAQ wants the 99th percentile of a log's syncs to stay below.
const SYNC_P99_MAX: Duration = Duration::from_millis(10);
/// A standstill of this length is worth a sentence: a third of the shortest usual election time-out.
const STANDSTILL: Duration = Duration::from_millis(50);

impl Probe {
    /// The result for people. `file` is where the profile was written.
    pub fn layout(&self, program: &str, file: Option<&Path>) -> Layout {
        let mut page = Layout::new("probe");
        page.lead(&about(&self.constants.hardware));
        let mut rows = vec![row(["", "samples", "p50", "p99", "p99.9", "worst"])];
        for (of, samples) in self.survey.samples() {
            let times = [HALF, P99, P999, ALL].map(|p| time(samples.at(p)));
            rows.push([of.name(), grouped(samples.count())].into_iter().chain(times).collect());
        }
        page.section(const { head("measured") }, (rows.len() > 1).then_some(Part::Table(rows, 1)));
        page.section(const { head("how sure") }, self.how_sure().into_iter().map(Part::Text));
        page.section(
            const { head("what stands out") },
            self.stands_out().into_iter().map(Part::Text),
        );
        let new = self.new_constants();
        let told = |c: &&Constant| {
            if c.value.contains(',') { c.name.clone() } else { format!("{} {}", c.name, c.value) }
        };
        let list = if new.is_empty() {
            "nothing".into()
        } else {
            new.iter().map(told).collect::<Vec<_>>().join(", ")
        };
        let mut parts = vec![Part::Text(format!(
            "New: {list}. The rest is as in {}.",
            self.config.machine.name()
        ))];
        let lacks = |name: &str| {
            self.config.machine.profile.is_none() && new.iter().all(|c| c.name != name)
        };
        for (name, what, how) in [
            ("link_latency", "links", "--peer, --ping or --rtt"),
            ("disk_sync", "syncs", "a folder, --fio or --fsync"),
        ] {
            parts.extend(
                lacks(name)
                    .then(|| Part::Text(format!("So the {what} are not yours: give {how}."))),
            );
        }
        if let Some(path) = file {
            parts.push(Part::Typed(format!(
                "{program} tune --profile {}",
                quoted(&path.to_string_lossy())
            )));
        }
        page.section(const { head("profile") }, parts);
        page
    }

    fn how_sure(&self) -> Vec<String> {
        let mut said = self.notes.clone();
        let unseen = self.survey.ns.iter().filter(|(_, ns)| ns.is_empty());
        said.extend(
            unseen.map(|(of, _)| format!("{}: no sample, so it is not in the profile.", of.name())),
        );
        for (of, samples) in
            self.survey.samples().into_iter().filter(|(of, _)| !matches!(of, Of::Append | Of::Wake))
        {
            let [p99, p999] = [P99, P999].map(|p| match samples.interval(p) {
                Some([low, high]) => format!("{} to {}", time(low), time(high)),
                None => "needs more samples".to_string(),
            });
            let ns = &self.survey.ns[of];
            let (first, second) = ns.split_at(ns.len() / 2);
            let halves =
                Samples::of(first).zip(Samples::of(second)).map_or(String::new(), |(a, b)| {
                    format!("; p99 of the two halves: {}, {}", time(a.at(P99)), time(b.at(P99)))
                });
            said.push(format!("{}: p99 {p99}, p99.9 {p999}{halves}.", of.name()));
        }
        if !self.survey.ns.is_empty() {
            said.push(format!(
                "These are 95 % intervals for a machine that stays as it was. What comes less \
                 often than once in {} was hardly seen: measure for longer, and at a busy hour.",
                time(nanos(self.survey.time))
            ));
        }
        said
    }

    pub(super) fn stands_out(&self) -> Vec<String> {
        let machine = &self.constants.hardware;
        let time = |d: Duration| time(nanos(d));
        let mut said = Vec::new();
        if self.survey.in_memory {
            said.push("This folder is in memory: its syncs say nothing of a disk.".to_string());
        }
        if sync(machine, P99) > SYNC_P99_MAX {
            said.push(format!(
                "Syncs of {} at p99 will cost one write in a hundred up to that, and those that wait behind \
                 it; etcd asks for less than {}.",
                time(sync(machine, P99)),
                time(SYNC_P99_MAX)
            ));
        }
        let late = Duration::from_nanos(machine.timer_lateness.at_ppm(u64::from(ALL)));
        let held_up = round_trip(machine, ALL) - round_trip(machine, HALF);
        let worst = [(sync(machine, ALL), "disk"), (held_up, "link"), (late, "process")];
        if let Some((long, what)) = worst.into_iter().max().filter(|(long, _)| *long > STANDSTILL) {
            said.push(format!(
                "At worst the {what} stands still for {}: a shorter election time-out may take \
                 that for a crash.",
                time(long)
            ));
        }
        let trip = round_trip(machine, HALF);
        let sync = sync(machine, HALF);
        said.push(format!(
            "A commit takes a round trip and a sync, {} as a rule, most of it for the {}.",
            time(trip + sync),
            if trip > sync { "link" } else { "disk" }
        ));
        said
    }
}
