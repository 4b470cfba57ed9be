//! Triggers, and the disk events that they can wait for: the start or the end of an fsync, or a
//! rename.
//!
//! A run has thousands of disk events and no check needs them, so they are not in the history. They
//! are counted here, and only while a trigger is waiting. Otherwise they cost one branch. A run
//! with a full trace records them alongside the trace, because `shrink` searches it for an event
//! that can trigger a fault.
//!
//! A fault that waits for an fsync with no delay fires after the disk completes the fsync and
//! before the node sees the result. When replayed from an artifact, the fault is due at that same
//! time. The fsync still completes first, because planned faults fire last within an instant. A
//! rename and the start of an fsync are performed by the node itself, so the fault follows them by one
//! nanosecond.
//!
//! Source: CrashMonkey and ALICE. Nearly all file system crash bugs occur right after such a call.

use crate::Time;

/// A set of nodes. A cluster has at most 64.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct NodeSet(u64);

impl NodeSet {
    #[inline]
    pub fn contains(self, host: usize) -> bool {
        host < u64::BITS as usize && self.0 >> host & 1 == 1
    }

    pub fn is_empty(self) -> bool {
        self.0 == 0
    }
}

impl FromIterator<usize> for NodeSet {
    fn from_iter<I: IntoIterator<Item = usize>>(nodes: I) -> NodeSet {
        NodeSet(nodes.into_iter().fold(0, |bits, node| bits | 1 << node))
    }
}

/// Counts the occurrences that a planned fault waits for.
#[derive(Debug, Default)]
pub(crate) struct Countdown {
    /// The index of the fault in the plan.
    pub plan_entry: usize,
    /// The host on which they must occur, or `None` for any host.
    pub on: Option<usize>,
    /// The nodes on which they do not count.
    pub ignored: NodeSet,
    /// The number of occurrences left until the fault fires. `EACH_OCCURRENCE` is never
    /// decremented.
    pub left: u64,
    /// The delay between the occurrence and the fault.
    pub after: Time,
}

/// The occurrence count that means "fire at every occurrence".
pub(crate) const EACH_OCCURRENCE: u64 = u64::MAX;

impl Countdown {
    /// Counts an occurrence. Returns whether the fault fires now.
    pub(crate) fn count_occurrence(&mut self, host: usize) -> bool {
        if self.left == 0 || self.on.is_some_and(|on| on != host) || self.ignored.contains(host) {
            return false;
        }
        if self.left != EACH_OCCURRENCE {
            self.left -= 1;
        }
        self.left == 0 || self.left == EACH_OCCURRENCE
    }
}

/// A disk operation that a trigger can wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskEvent {
    /// An fsync of a file.
    FileSynced,
    /// An fsync of the directory.
    DirSynced,
    /// A rename of a file.
    Renamed,
    /// The start of an fsync of a file or a directory, while what it covers can still be lost.
    Syncing,
}

impl DiskEvent {
    /// The event names that a trigger can wait for, in variant order.
    pub const NAMES: &'static [&'static str] = &["synced", "dir_synced", "renamed", "syncing"];

    /// The time between the event and the start of its triggers' delays.
    pub(crate) fn trigger_offset_ns(self) -> Time {
        u64::from(matches!(self, DiskEvent::Renamed | DiskEvent::Syncing))
    }

    /// The event with this name.
    pub fn named(name: &str) -> Option<DiskEvent> {
        let all =
            [DiskEvent::FileSynced, DiskEvent::DirSynced, DiskEvent::Renamed, DiskEvent::Syncing];
        all.into_iter().find(|event| event.name() == name)
    }

    /// The name that a trigger waits for.
    pub fn name(self) -> &'static str {
        DiskEvent::NAMES[self as usize]
    }
}

/// The plan's triggers that wait for disk events, which are active only during the load phase. Also
/// records the disk events if the run has a full trace.
#[derive(Debug, Default)]
pub(crate) struct DiskTriggers {
    active: Vec<(DiskEvent, Countdown)>,
    /// Triggers that were disabled before they fired.
    disabled: Vec<(DiskEvent, Countdown)>,
    /// The recorded events, as (start time of trigger delays, host, event).
    recorded_events: Option<Vec<(Time, usize, DiskEvent)>>,
}

impl DiskTriggers {
    /// Starts recording disk events.
    pub fn start_recording(&mut self) {
        self.recorded_events = Some(Vec::new());
    }

    /// Records a disk event, if recording is on.
    pub fn record_event(&mut self, event: DiskEvent, host: usize, from: Time) {
        if let Some(recorded) = &mut self.recorded_events {
            recorded.push((from, host, event));
        }
    }

    /// The recorded events, as (start time of trigger delays, host, event name).
    pub(crate) fn recorded_events(&self) -> impl Iterator<Item = (Time, usize, &'static str)> {
        self.recorded_events.iter().flatten().map(|(at, host, event)| (*at, *host, event.name()))
    }

    /// Adds a trigger that waits for a disk event.
    pub fn add(&mut self, event: DiskEvent, countdown: Countdown) {
        self.active.push((event, countdown));
    }

    /// Disables all active triggers.
    pub(crate) fn disable_all(&mut self) {
        self.disabled.append(&mut self.active);
    }

    /// The triggers whose event has not occurred.
    pub fn unfired(&self) -> impl Iterator<Item = &Countdown> {
        self.disabled.iter().chain(&self.active).map(|(_, countdown)| countdown)
    }

    /// Returns the (plan entry, delay) of each trigger that fires on this event, and removes the
    /// triggers that have no occurrences left.
    pub(crate) fn fire_matching(&mut self, event: DiskEvent, host: usize) -> Vec<(usize, Time)> {
        let mut fired = Vec::new();
        self.active.retain_mut(|(awaited, countdown)| {
            if *awaited == event && countdown.count_occurrence(host) {
                fired.push((countdown.plan_entry, countdown.after));
            }
            countdown.left > 0
        });
        fired
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trigger_counts_matching_events_and_fires_once() {
        let mut triggers = DiskTriggers::default();
        triggers.add(
            DiskEvent::named("synced").unwrap(),
            Countdown { plan_entry: 0, on: None, left: 2, after: 7, ..Countdown::default() },
        );
        triggers.add(
            DiskEvent::named("synced").unwrap(),
            Countdown { plan_entry: 1, on: Some(1), left: 1, after: 7, ..Countdown::default() },
        );
        triggers.add(
            DiskEvent::named("renamed").unwrap(),
            Countdown { plan_entry: 2, on: None, left: 1, after: 7, ..Countdown::default() },
        );
        assert_eq!(triggers.fire_matching(DiskEvent::DirSynced, 0), []);
        assert_eq!(triggers.fire_matching(DiskEvent::FileSynced, 0), []);
        assert_eq!(triggers.fire_matching(DiskEvent::FileSynced, 1), [(0, 7), (1, 7)]);
        assert_eq!(triggers.fire_matching(DiskEvent::FileSynced, 1), []);
        assert_eq!(triggers.fire_matching(DiskEvent::Renamed, 0), [(2, 7)]);
        assert!(triggers.active.is_empty());
    }
}
