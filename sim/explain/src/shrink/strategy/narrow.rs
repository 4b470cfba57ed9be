//! Simplifies the values of a shrunk plan, one fault at a time, while the plan still fails. Numbers
//! become smaller and rounder, and the lists of hosts and of surviving data become shorter. A round
//! number shows the reader that its exact value does not matter; one that stays precise shows that
//! it does.

use seed::Time;
use seed::plan::{FiredFault, Plan, Timing, shrink_candidates};

use super::ShrinkState;

/// The granularities that times are rounded to, from 1 s down to 1 us.
const ROUNDING_STEPS_NS: [Time; 7] =
    [1_000_000_000, 100_000_000, 10_000_000, 1_000_000, 100_000, 10_000, 1_000];
/// The maximum number of times that a number is halved.
const HALVINGS_MAX: usize = 8;

/// Returns the rounded forms of a time, coarsest first.
fn rounded_times(ns: Time) -> impl Iterator<Item = Time> {
    let to = move |step: Time| (ns.saturating_add(step / 2) / step) * step;
    ROUNDING_STEPS_NS.into_iter().map(to).filter(move |r| *r > 0).take_while(move |r| *r != ns)
}

/// Moves a fault to another time, and clears its recorded trigger, which no longer applies.
pub(super) fn reschedule_fault(fault: &mut FiredFault, at: Time) {
    fault.at = at;
    fault.trigger.clear();
}

impl ShrinkState<'_> {
    pub(super) fn simplify_values(&mut self) -> bool {
        let mut improved = self.shift_faults_earlier();
        for i in 0..self.best_plan().exact.len() {
            improved |= self.drop_fault_hosts(i);
            improved |= self.drop_surviving_writes(i);
            improved |= self.shorten_fault(i);
            improved |= self.simplify_fault_params(i);
            improved |= self.round_fault_time(i);
        }
        if let Some(load) = self.best_plan().load {
            let plan = self.best_plan();
            // In a slow scenario, a longer load could bring back operations that no later step drops.
            let load_max = if self.judge.has_slow_runs() { load } else { Time::MAX };
            let loads = rounded_times(load).filter(|ns| *ns <= load_max);
            let plans = loads.map(|ns| Plan { load: Some(ns), ..plan.clone() });
            improved |= self.adopt_first_failing(plans.collect()).is_some();
        }
        improved
    }

    /// Rounds the time of a fault or, if an event triggers it, the delay after that event.
    fn round_fault_time(&mut self, i: usize) -> bool {
        let values = |fault: &FiredFault| match fault.when {
            Some(Timing::Triggered { after, .. }) if after > 0 => {
                std::iter::once(0).chain(rounded_times(after)).collect()
            }
            Some(_) => Vec::new(),
            None => rounded_times(fault.at).collect(),
        };
        let put = |fault: &mut FiredFault, ns| match &mut fault.when {
            Some(Timing::Triggered { after, .. }) => *after = ns,
            _ => reschedule_fault(fault, ns),
        };
        self.try_fault_values(i, values, put)
    }

    /// Tries each candidate value for fault `i`, and adopts the first with which the plan still
    /// fails.
    fn try_fault_values<T>(
        &mut self,
        i: usize,
        values: impl Fn(&FiredFault) -> Vec<T>,
        put: impl Fn(&mut FiredFault, T),
    ) -> bool {
        let plan = self.best_plan();
        let with = |value: T| {
            let mut plan = plan.clone();
            put(&mut plan.exact[i], value);
            plan
        };
        let plans: Vec<Plan> = values(&plan.exact[i]).into_iter().map(with).collect();
        !self.out_of_budget && self.adopt_first_failing(plans).is_some()
    }

    /// Moves all faults with a fixed time earlier, to shorten the wait before the first one.
    pub(super) fn shift_faults_earlier(&mut self) -> bool {
        self.repeat_while_improving(HALVINGS_MAX, |work| {
            let plan = work.best_plan();
            let timed = |fault: &&FiredFault| fault.when.is_none();
            let first = plan.exact.iter().filter(timed).map(|fault| fault.at).min();
            let Some(first) = first else { return false };
            let start =
                work.smallest_case.virtual_ns.saturating_sub(work.smallest_case.load).min(first);
            let plans = [8, 6, 4, 2].map(|n| {
                let mut plan = plan.clone();
                let by = (first - start) / 8 * n;
                let timed = plan.exact.iter_mut().filter(|fault| fault.when.is_none());
                timed.for_each(|fault| reschedule_fault(fault, fault.at - by));
                (by >= ROUNDING_STEPS_NS[2]).then_some(plan)
            });
            !work.out_of_budget
                && work.adopt_first_failing(plans.into_iter().flatten().collect()).is_some()
        })
    }

    fn drop_fault_hosts(&mut self, i: usize) -> bool {
        let without = |fault: &FiredFault| {
            let omit = |n: usize| {
                let mut hosts = fault.hosts.clone();
                hosts.remove(n);
                hosts
            };
            (0..fault.hosts.len()).map(omit).collect()
        };
        self.repeat_while_improving(usize::MAX, |work| {
            work.best_plan().exact[i].hosts.len() > 1
                && work.try_fault_values(i, without, |fault, hosts| fault.hosts = hosts)
        })
    }

    /// Removes entries from the list of data that survives a power loss. An unlisted file loses all
    /// of its unsynced data, so most files need no entry.
    fn drop_surviving_writes(&mut self, i: usize) -> bool {
        self.repeat_while_improving(usize::MAX, |work| {
            let survivors = work.best_plan().exact[i].survivors.clone().unwrap_or_default();
            let flat: Vec<_> =
                survivors.iter().flat_map(|(h, l)| l.iter().map(move |s| (h, s))).collect();
            if flat.is_empty() {
                return false;
            }
            // First try removing all entries, then each part in turn. Every candidate is a copy of
            // the list, so a long one has several entries in a part.
            const PARTS_MAX: usize = 32;
            let part_len = flat.len().div_ceil(PARTS_MAX);
            let omit = |gone: Option<usize>| {
                let mut left: Vec<(String, Vec<_>)> = Vec::new();
                for (n, (host, s)) in flat.iter().enumerate() {
                    if gone.is_none_or(|gone| gone == n / part_len) {
                        continue;
                    }
                    match left.last_mut() {
                        Some((last, list)) if last == *host => list.push((*s).clone()),
                        _ => left.push(((*host).clone(), vec![(*s).clone()])),
                    }
                }
                left
            };
            let all = std::iter::once(None).chain((0..flat.len().div_ceil(part_len)).map(Some));
            let lists: Vec<_> = all.map(omit).collect();
            work.try_fault_values(i, |_| lists.clone(), |fault, list| fault.survivors = Some(list))
        })
    }

    fn shorten_fault(&mut self, i: usize) -> bool {
        let lasts = |fault: &mut FiredFault, ns| fault.lasts = ns;
        let halves = |fault: &FiredFault| match fault.lasts {
            0..=1_000_000 => Vec::new(),
            ns => vec![ns / 8, ns / 2, ns / 4 * 3],
        };
        let halved = self
            .repeat_while_improving(HALVINGS_MAX, |work| work.try_fault_values(i, halves, lasts));
        self.try_fault_values(i, |fault| rounded_times(fault.lasts).collect(), lasts) || halved
    }

    fn simplify_fault_params(&mut self, i: usize) -> bool {
        let mut improved = false;
        let keys: Vec<String> = self.best_plan().exact[i].params.keys().cloned().collect();
        for key in keys {
            let values = |fault: &FiredFault| shrink_candidates(&fault.params[&key]);
            let put = |fault: &mut FiredFault, value| {
                fault.params.insert(key.clone(), value);
            };
            improved |= self
                .repeat_while_improving(HALVINGS_MAX, |work| work.try_fault_values(i, values, put));
        }
        improved
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn roundings_are_coarsest_first_and_exclude_the_input() {
        let all: Vec<Time> = rounded_times(1_234_567_890).collect();
        assert_eq!(all[0], 1_000_000_000);
        assert_eq!(all[1], 1_200_000_000);
        assert_eq!(all.last(), Some(&1_234_568_000));
        assert_eq!(rounded_times(2_000_000_000).count(), 0);
    }
}
