//! Simplifies the values of a shrunk plan, one fault at a time, while the plan still fails. Numbers
//! become smaller and rounder, and the lists of hosts and of surviving data become shorter. A round
//! number shows the reader that its exact value does not matter; one that stays precise shows that
//! it does.

use super::Work;
use seed::Time;
use seed::plan::{Fired, Plan, When, simpler};

/// The granularities that times are rounded to, from 1 s down to 1 us.
const STEPS: [Time; 7] =
    [1_000_000_000, 100_000_000, 10_000_000, 1_000_000, 100_000, 10_000, 1_000];
/// The maximum number of times that a number is halved.
const HALVINGS: usize = 8;

/// Returns the rounded forms of a time, coarsest first.
fn rounder(ns: Time) -> impl Iterator<Item = Time> {
    let to = move |step: Time| (ns.saturating_add(step / 2) / step) * step;
    STEPS.into_iter().map(to).filter(move |r| *r > 0).take_while(move |r| *r != ns)
}

/// Moves a fault to another time, and clears its recorded trigger, which no longer applies.
fn moved(line: &mut Fired, at: Time) {
    line.at = at;
    line.trigger.clear();
}

impl Work<'_> {
    pub(super) fn narrow(&mut self) -> bool {
        let mut improved = self.sooner();
        for i in 0..self.plan().exact.len() {
            improved |= self.fewer_hosts(i);
            improved |= self.fewer_survivors(i);
            improved |= self.shorter(i);
            improved |= self.parameters(i);
            improved |= self.rounded(i);
        }
        if let Some(load) = self.plan().load {
            let plan = self.plan();
            let plans = rounder(load).map(|ns| Plan { load: Some(ns), ..plan.clone() });
            improved |= self.first(plans.collect()).is_some();
        }
        improved
    }

    /// Rounds the time of a fault or, if an event triggers it, the delay after that event.
    fn rounded(&mut self, i: usize) -> bool {
        let values = |line: &Fired| match line.when {
            Some(When::Event { after, .. }) if after > 0 => {
                std::iter::once(0).chain(rounder(after)).collect()
            }
            Some(_) => Vec::new(),
            None => rounder(line.at).collect(),
        };
        let put = |line: &mut Fired, ns| match &mut line.when {
            Some(When::Event { after, .. }) => *after = ns,
            _ => moved(line, ns),
        };
        self.changed(i, values, put)
    }

    /// Tries each candidate value for fault `i`, and adopts the first with which the plan still
    /// fails.
    fn changed<T>(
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
        !self.spent && self.first(plans).is_some()
    }

    /// Moves all faults with a fixed time earlier, to shorten the wait before the first one.
    fn sooner(&mut self) -> bool {
        self.repeat(HALVINGS, |work| {
            let plan = work.plan();
            let timed = |line: &&Fired| line.when.is_none();
            let first = plan.exact.iter().filter(timed).map(|line| line.at).min();
            let Some(first) = first else { return false };
            let start = work.best.virtual_ns.saturating_sub(work.best.load).min(first);
            let plans = [8, 6, 4, 2].map(|n| {
                let mut plan = plan.clone();
                let by = (first - start) / 8 * n;
                let timed = plan.exact.iter_mut().filter(|line| line.when.is_none());
                timed.for_each(|line| moved(line, line.at - by));
                (by >= STEPS[2]).then_some(plan)
            });
            !work.spent && work.first(plans.into_iter().flatten().collect()).is_some()
        })
    }

    fn fewer_hosts(&mut self, i: usize) -> bool {
        let without = |line: &Fired| {
            let leave = |n: usize| {
                let mut hosts = line.hosts.clone();
                hosts.remove(n);
                hosts
            };
            (0..line.hosts.len()).map(leave).collect()
        };
        self.repeat(usize::MAX, |work| {
            work.plan().exact[i].hosts.len() > 1
                && work.changed(i, without, |line, hosts| line.hosts = hosts)
        })
    }

    /// Removes entries from the list of data that survives a power loss. An unlisted file loses all
    /// of its unsynced data, so most files need no entry.
    fn fewer_survivors(&mut self, i: usize) -> bool {
        self.repeat(usize::MAX, |work| {
            let survivors = &work.plan().exact[i].survivors;
            let flat: Vec<_> =
                survivors.iter().flat_map(|(h, l)| l.iter().map(move |s| (h, s))).collect();
            if flat.is_empty() {
                return false;
            }
            // First try removing all entries, then each one in turn.
            let leave = |gone: Option<usize>| {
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
            let lists: Vec<_> = all.map(leave).collect();
            work.changed(i, |_| lists.clone(), |line, list| line.survivors = list)
        })
    }

    fn shorter(&mut self, i: usize) -> bool {
        let lasts = |line: &mut Fired, ns| line.lasts = ns;
        let halves = |line: &Fired| match line.lasts {
            0..=1_000_000 => Vec::new(),
            ns => vec![ns / 8, ns / 2, ns / 4 * 3],
        };
        let halved = self.repeat(HALVINGS, |work| work.changed(i, halves, lasts));
        self.changed(i, |line| rounder(line.lasts).collect(), lasts) || halved
    }

    fn parameters(&mut self, i: usize) -> bool {
        let mut improved = false;
        let keys: Vec<String> = self.plan().exact[i].params.keys().cloned().collect();
        for key in keys {
            let values = |line: &Fired| simpler(&line.params[&key]);
            let put = |line: &mut Fired, value| {
                line.params.insert(key.clone(), value);
            };
            improved |= self.repeat(HALVINGS, |work| work.changed(i, values, put));
        }
        improved
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn roundings_are_coarsest_first_and_exclude_the_input() {
        let all: Vec<Time> = rounder(1_234_567_890).collect();
        assert_eq!(all[0], 1_000_000_000);
        assert_eq!(all[1], 1_200_000_000);
        assert_eq!(all.last(), Some(&1_234_568_000));
        assert_eq!(rounder(2_000_000_000).count(), 0);
    }
}
