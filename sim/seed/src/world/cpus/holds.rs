//! Faults that hold threads of programs. The kernel of a host asks before and after each syscall.
//!
//! Each fault has a random stream, which advances with the syscalls that it is asked about.

use std::collections::BTreeMap;
use std::time::Duration;

use host::Rng;
use host::program::ProgramThread;
use host::unit::Ratio;

use super::Env;
use crate::Time;

/// A held thread asks again after this time, so that it continues soon after the fault ends.
const RECHECK_NS: Time = 5_000_000;
/// `HoldRule::Any` picks the thread of each syscall with a probability of 1 in this.
const STALL_CANDIDATES: u64 = 64;
/// The shortest computation between two syscalls.
const COMPUTATION_MIN_NS: Time = 1_000;
/// A generous estimate of the syscalls between an error and the exit that it causes.
const SYSCALLS_PER_EXIT: u64 = 1_000;
/// The shortest random hold.
const HOLD_MIN_NS: Time = 1_000_000;
/// After a hold, its site is not held for up to this many times as long. A frequent site therefore
/// takes a tenth of the time, while a rare one is held at every other call.
const SITE_REST_FACTOR: u64 = 20;
/// A thread is held at random for at most half of its time. It can save up this much for later holds.
const HOLD_CREDIT_MAX_NS: Time = 100_000_000;

/// Which threads a fault holds.
pub(crate) enum HoldRule {
    /// The threads with this name, until the fault ends.
    Named(String),
    /// One active thread, until the fault ends.
    Any,
    /// Any thread, at a random `share` of the call sites. Holding all sites would slow down all
    /// threads equally, but a race needs one thread to get ahead of another.
    Random { share: Ratio, longest_ns: Time },
    /// Every thread before every syscall, for the time of a computation.
    Computation { longest_ns: Time },
}

impl HoldRule {
    /// How long these holds may delay an exit. With many threads, some thread is always held at
    /// random, but an exit waits for only a few holds.
    fn exit_delay_max_ns(&self) -> Time {
        match self {
            HoldRule::Named(_) | HoldRule::Any => Time::MAX,
            HoldRule::Random { longest_ns, .. } => longest_ns.saturating_mul(2),
            HoldRule::Computation { longest_ns } => longest_ns.saturating_mul(SYSCALLS_PER_EXIT),
        }
    }
}

struct HoldFault {
    plan_entry: usize,
    rule: HoldRule,
    rng: Rng,
    /// When each held thread continues, by tid.
    held_until: BTreeMap<u32, Time>,
    /// When each call site is next due for a hold. `Time::MAX` if it was not selected.
    site_due_at: BTreeMap<u64, Time>,
    /// When each thread may be held again, by tid: once it has run as long as it was held.
    thread_due_at: BTreeMap<u32, Time>,
}

impl HoldFault {
    /// Decides whether to hold a thread at a syscall, and returns until when.
    fn begin_hold(&mut self, now: Time, thread: ProgramThread<'_>) -> Option<Time> {
        let site = thread.call_site?;
        match self.rule {
            HoldRule::Computation { .. } => None,
            HoldRule::Named(ref stalled) => (stalled == thread.name).then_some(Time::MAX),
            HoldRule::Any => (self.held_until.is_empty() && self.rng.below(STALL_CANDIDATES) == 0)
                .then_some(Time::MAX),
            HoldRule::Random { share, longest_ns } => {
                let select = || if self.rng.chance(share.0) { now } else { Time::MAX };
                let site_due_at = self.site_due_at.entry(site).or_insert_with(select);
                let thread_due_at = self.thread_due_at.entry(thread.tid).or_insert(now);
                // The coin flip keeps the hold from always hitting the first call of a burst.
                if now < *site_due_at || now < *thread_due_at || self.rng.below(2) == 0 {
                    return None;
                }
                let hold_ns = sample_hold_ns(&mut self.rng, HOLD_MIN_NS, longest_ns);
                *site_due_at = now + self.rng.between(hold_ns, SITE_REST_FACTOR * hold_ns);
                *thread_due_at =
                    now.saturating_sub(HOLD_CREDIT_MAX_NS).max(*thread_due_at) + 2 * hold_ns;
                Some(now + hold_ns)
            }
        }
    }
}

/// Samples a duration for which each doubling is equally likely.
fn sample_hold_ns(rng: &mut Rng, shortest_ns: Time, longest_ns: Time) -> Time {
    let doublings = (longest_ns / shortest_ns).max(1).ilog2();
    let upper_ns = longest_ns >> rng.between(0, u64::from(doublings.saturating_sub(1)));
    rng.between((upper_ns / 2).max(shortest_ns).min(upper_ns), upper_ns)
}

/// The active faults of one host.
#[derive(Default)]
pub(crate) struct ProgramHolds {
    faults: Vec<HoldFault>,
    /// Whether a program has made a syscall on this host.
    pub has_program: bool,
}

impl ProgramHolds {
    pub fn begin(&mut self, plan_entry: usize, rule: HoldRule, rng: Rng) {
        self.faults.push(HoldFault {
            plan_entry,
            rule,
            rng,
            held_until: BTreeMap::new(),
            site_due_at: BTreeMap::new(),
            thread_due_at: BTreeMap::new(),
        });
    }

    pub fn end(&mut self, plan_entry: usize) {
        self.faults.retain(|fault| fault.plan_entry != plan_entry);
    }

    /// Forgets the held threads, because the next boot may reuse their tids.
    pub(crate) fn end_process(&mut self) {
        for fault in &mut self.faults {
            fault.held_until.clear();
            fault.thread_due_at.clear();
        }
    }

    pub fn is_active(&self) -> bool {
        !self.faults.is_empty()
    }

    /// Whether a thread is held until its fault ends.
    pub(crate) fn has_stalled_thread(&self) -> bool {
        self.faults.iter().flat_map(|it| it.held_until.values()).any(|end| *end == Time::MAX)
    }

    /// Samples how long a thread computes before its syscall. Overlapping faults add up.
    pub fn sample_compute_time(&mut self, env: &mut Env, host: usize) -> Duration {
        let now = env.now();
        let mut total_ns = 0;
        for fault in &mut self.faults {
            let HoldRule::Computation { longest_ns } = fault.rule else { continue };
            total_ns += sample_hold_ns(&mut fault.rng, COMPUTATION_MIN_NS, longest_ns);
            env.faults.add_effects(fault.plan_entry, 1);
            env.hosts[host].extend_error_grace(now..now + total_ns, fault.rule.exit_delay_max_ns());
        }
        Duration::from_nanos(total_ns)
    }

    /// How long the thread waits before it asks again, if a fault holds it.
    pub fn hold(
        &mut self,
        env: &mut Env,
        host: usize,
        thread: ProgramThread<'_>,
    ) -> Option<Duration> {
        let now = env.now();
        let mut until = now;
        let mut delay_max_ns = 0;
        for fault in &mut self.faults {
            if let Some(end) = fault.begin_hold(now, thread) {
                env.faults.add_effects(fault.plan_entry, 1);
                fault.held_until.insert(thread.tid, end);
            }
            if let Some(&end) = fault.held_until.get(&thread.tid).filter(|end| **end > now) {
                until = until.max(end);
                delay_max_ns = delay_max_ns.max(fault.rule.exit_delay_max_ns());
            }
        }
        let wait_ns = Some((until - now).min(RECHECK_NS)).filter(|ns| *ns > 0)?;
        match delay_max_ns {
            Time::MAX => env.hosts[host].extend_error_grace_by_stall(now..now + wait_ns),
            _ => env.hosts[host].extend_error_grace(now..now + wait_ns, delay_max_ns),
        }
        Some(Duration::from_nanos(wait_ns))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_doubling_of_a_hold_is_equally_likely() {
        let mut rng = Rng::from_key([1; 32]);
        let mut counts = [0u32; 4];
        for _ in 0..4000 {
            counts[(sample_hold_ns(&mut rng, HOLD_MIN_NS, 16 * HOLD_MIN_NS) / HOLD_MIN_NS).ilog2()
                as usize] += 1;
        }
        assert!(counts.iter().all(|count| count.abs_diff(1000) < 100), "{counts:?}");
        assert_eq!(sample_hold_ns(&mut rng, HOLD_MIN_NS, HOLD_MIN_NS), HOLD_MIN_NS);
    }
}
