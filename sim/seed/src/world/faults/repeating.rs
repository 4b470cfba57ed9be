//! Planned faults that fire at each occurrence of an event.
//!
//! Such a fault stays armed for the whole load phase. Each occurrence creates a new plan entry (a
//! firing) with a separate delay, choice of hosts and end time. Firings therefore overlap like any
//! two faults. An occurrence fires even while an earlier firing is active, and even if the fault
//! itself caused the occurrence.
//!
//! A fault that immediately emits its own trigger event would fire endlessly at one instant. Such a
//! run ends as a livelock.
//!
//! Not supported: parameters and durations that differ between firings. A seed samples them once
//! per fault.

use hardware::draw::RandomStreams;

use crate::Time;

/// This many firings at one instant are treated as a livelock.
const MAX_FIRINGS_PER_INSTANT: usize = 1_000;

/// The settings of a fault that fires at each occurrence of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FaultRecurrence {
    /// The maximum number of firings.
    pub times: u64,
    /// The minimum and maximum delay after the event.
    pub after: (Time, Time),
}

/// One firing of a repeating fault.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FaultFiring {
    /// The plan entry of the repeating fault.
    pub parent_plan_entry: usize,
    /// Which occurrence of the event caused this firing (1 = first).
    pub occurrence: u64,
    /// The delay after the event.
    pub delay_ns: Time,
    triggered_at: Time,
}

/// The repeating faults, each with the key of its random streams, and their firings.
#[derive(Debug, Default)]
pub(super) struct RepeatingFaults {
    faults: Vec<(usize, u64, FaultRecurrence)>,
    /// All firings in order. Each has its own plan entry index, after the plan's entries.
    firing_log: Vec<FaultFiring>,
}

impl RepeatingFaults {
    /// Registers a repeating fault.
    pub fn add(&mut self, plan_entry: usize, key: u64, recurrence: FaultRecurrence) {
        self.faults.push((plan_entry, key, recurrence));
    }

    pub(crate) fn firing_log(&self) -> &[FaultFiring] {
        &self.firing_log
    }

    /// Whether the fault fires at each occurrence of its event.
    pub(crate) fn is_repeating(&self, plan_entry: usize) -> bool {
        self.faults.iter().any(|(parent_entry, ..)| *parent_entry == plan_entry)
    }

    /// Adds a firing for an occurrence at `at` and returns its delay. Returns `None` if the fault
    /// has reached its maximum number of firings. The error describes a livelock.
    pub(crate) fn add_firing(
        &mut self,
        streams: &RandomStreams,
        plan_entry: usize,
        at: Time,
    ) -> Result<Option<Time>, &'static str> {
        let Some(&(parent_plan_entry, key, recurrence)) =
            self.faults.iter().find(|(parent_entry, ..)| *parent_entry == plan_entry)
        else {
            return Ok(None);
        };
        let firings = &mut self.firing_log;
        let occurrence = 1 + firings
            .iter()
            .rev()
            .find(|s| s.parent_plan_entry == parent_plan_entry)
            .map_or(0, |s| s.occurrence);
        if occurrence > recurrence.times {
            return Ok(None);
        }
        if firings.len() >= MAX_FIRINGS_PER_INSTANT
            && firings[firings.len() - MAX_FIRINGS_PER_INSTANT].triggered_at == at
        {
            return Err("a fault triggers itself and fires in an endless loop");
        }
        let delay_ns = streams
            .stream("strike", key, occurrence)
            .between(recurrence.after.0, recurrence.after.1);
        firings.push(FaultFiring { parent_plan_entry, occurrence, delay_ns, triggered_at: at });
        Ok(Some(delay_ns))
    }
}
