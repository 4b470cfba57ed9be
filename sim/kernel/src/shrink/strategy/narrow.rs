//! Simplifies the values of a shrunk plan, one fault at a time, while the plan still fails. Numbers
//! become smaller and rounder, and the lists of hosts and of surviving data become shorter. A round
//! number shows the reader that its exact value does not matter; one that stays precise shows that
//! it does.

use super::ShrinkState;
use seed::Time;
use seed::plan::{Fired, Plan, When, simpler};

/// The granularities that times are rounded to, from 1 s down to 1 us.
const STEPS: [Time; 7] =
    [1_000_000_000, 100_000_000, 10_000_000, 1_000_000, 100_000, 10_000, 1_000];
/// The maximum number of times that a number is halved.
const HALVINGS: usize = 8;

/// Returns the rounded forms of a time, coarsest first.
fn roundings(ns: Time) -> impl Iterator<Item = Time> {
    let to = move |step: Time| (ns.saturating_add(step / 2) / step) * step;
    STEPS.into_iter().map(to).filter(move |r| *r > 0).take_while(move |r| *r != ns)
}

/// Moves a fault to another time, and clears its recorded trigger, which no longer applies.
fn reschedule(fault: &mut Fired, at: Time) {
    fault.at = at;
    fault.trigger.clear();
}

impl ShrinkState<'_> {
    pub(super) fn simplify_values(&mut self) -> bool {
        let mut improved = self.shift_earlier();
        for i in 0..self.plan().exact.len() {
            improved |= self.drop_hosts(i);
            improved |= self.drop_survivors(i);
            improved |= self.shorten_fault(i);
            improved |= self.simplify_params(i);
            improved |= self.round_time(i);
        }
        if let Some(load) = self.plan().load {
            let plan = self.plan();
            let plans = roundings(load).map(|ns| Plan { load: Some(ns), ..plan.clone() });
            improved |= self.adopt_first_failing(plans.collect()).is_some();
        }
        improved
    }

    /// Rounds the time of a fault or, if an event triggers it, the delay after that event.
    fn round_time(&mut self, i: usize) -> bool {
        let values = |fault: &Fired| match fault.when {
            Some(When::Event { after, .. }) if after > 0 => {
                std::iter::once(0).chain(roundings(after)).collect()
            }
            Some(_) => Vec::new(),
            None => roundings(fault.at).collect(),
        };
        let put = |fault: &mut Fired, ns| match &mut fault.when {
            Some(When::Event { after, .. }) => *after = ns,
            _ => reschedule(fault, ns),
        };
        self.try_values(i, values, put)
    }

    /// Tries each candidate value for fault `i`, and adopts the first with which the plan still
    /// fails.
    fn try_values<T>(
        &mut self,
        i: usize,
        values: impl Fn(&Fired) -> Vec<T>,
        put: impl Fn(&mut Fired, T),
    ) -> bool {
        let plan = self.plan();
        let with = |value: T| {
            let mut plan = plan.clone();
            put(&mut plan.exact[i], value);
            plan
        };
        let plans: Vec<Plan> = values(&plan.exact[i]).into_iter().map(with).collect();
        !self.out_of_budget && self.adopt_first_failing(plans).is_some()
    }

    /// Moves all faults with a fixed time earlier, to shorten the wait before the first one.
    fn shift_earlier(&mut self) -> bool {
        self.repeat(HALVINGS, |work| {
            let plan = work.plan();
            let timed = |fault: &&Fired| fault.when.is_none();
            let first = plan.exact.iter().filter(timed).map(|fault| fault.at).min();
            let Some(first) = first else { return false };
            let start = work.best.virtual_ns.saturating_sub(work.best.load).min(first);
            let plans = [8, 6, 4, 2].map(|n| {
                let mut plan = plan.clone();
                let by = (first - start) / 8 * n;
                let timed = plan.exact.iter_mut().filter(|fault| fault.when.is_none());
                timed.for_each(|fault| reschedule(fault, fault.at - by));
                (by >= STEPS[2]).then_some(plan)
            });
            !work.out_of_budget
                && work.adopt_first_failing(plans.into_iter().flatten().collect()).is_some()
        })
    }

    fn drop_hosts(&mut self, i: usize) -> bool {
        let without = |fault: &Fired| {
            let omit = |n: usize| {
                let mut hosts = fault.hosts.clone();
                hosts.remove(n);
                hosts
            };
            (0..fault.hosts.len()).map(omit).collect()
        };
        self.repeat(usize::MAX, |work| {
            work.plan().exact[i].hosts.len() > 1
                && work.try_values(i, without, |fault, hosts| fault.hosts = hosts)
        })
    }

    /// Removes entries from the list of data that survives a power loss. An unlisted file loses all
    /// of its unsynced data, so most files need no entry.
    fn drop_survivors(&mut self, i: usize) -> bool {
        self.repeat(usize::MAX, |work| {
            let survivors = &work.plan().exact[i].survivors;
            let flat: Vec<_> =
                survivors.iter().flat_map(|(h, l)| l.iter().map(move |s| (h, s))).collect();
            if flat.is_empty() {
                return false;
            }
            // First try removing all entries, then each one in turn.
            let omit = |gone: Option<usize>| {
                let mut left: Vec<(String, Vec<_>)> = Vec::new();
                for (n, (host, s)) in flat.iter().enumerate() {
                    if gone.is_none_or(|gone| gone == n) {
                        continue;
                    }
                    match left.last_mut() {
                        Some((last, list)) if last == *host => list.push((*s).clone()),
                        _ => left.push(((*host).clone(), vec![(*s).clone()])),
                    }
                }
                left
            };
            let all = std::iter::once(None).chain((0..flat.len()).map(Some));
            let lists: Vec<_> = all.map(omit).collect();
            work.try_values(i, |_| lists.clone(), |fault, list| fault.survivors = list)
        })
    }

    fn shorten_fault(&mut self, i: usize) -> bool {
        let lasts = |fault: &mut Fired, ns| fault.lasts = ns;
        let halves = |fault: &Fired| match fault.lasts {
            0..=1_000_000 => Vec::new(),
            ns => vec![ns / 8, ns / 2, ns / 4 * 3],
        };
        let halved = self.repeat(HALVINGS, |work| work.try_values(i, halves, lasts));
        self.try_values(i, |fault| roundings(fault.lasts).collect(), lasts) || halved
    }

    fn simplify_params(&mut self, i: usize) -> bool {
        let mut improved = false;
        let keys: Vec<String> = self.plan().exact[i].params.keys().cloned().collect();
        for key in keys {
            let values = |fault: &Fired| simpler(&fault.params[&key]);
            let put = |fault: &mut Fired, value| {
                fault.params.insert(key.clone(), value);
            };
            improved |= self.repeat(HALVINGS, |work| work.try_values(i, values, put));
        }
        improved
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn roundings_are_coarsest_first_and_exclude_the_input() {
        let all: Vec<Time> = roundings(1_234_567_890).collect();
        assert_eq!(all[0], 1_000_000_000);
        assert_eq!(all[1], 1_200_000_000);
        assert_eq!(all.last(), Some(&1_234_568_000));
        assert_eq!(roundings(2_000_000_000).count(), 0);
    }
}
