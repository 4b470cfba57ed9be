//! Checks that stalls account for the number of failed lease updates.
//!
//! The lease updater runs every 500 ms (or the interval in parentheses) and issues an update even
//! if the previous one has no response yet. All but the first then fail because their lease data is
//! outdated. The number of failures is therefore the sum of the whole intervals that each
//! successful update took: a 10 s stall causes 20 failures, whatever its cause. If leases expired
//! meanwhile, a second update may succeed during the first. That counts as one stall with one
//! failure fewer.
//!
//! On busy cores the updater runs up to 5% late, so there may be fewer failures. A stall is skipped
//! if one of its updates has an unknown outcome. It is also skipped if the metastorage changes
//! leader during it, or if it is a new leader's first stall, because the previous leader's updates
//! may or may not take effect meanwhile. Source: Apache Ignite 3, `LeaseUpdater`.

use grid::META;
use grid::event::GridEvent;
use host::unit::{millis, nanos, parse_duration};
use raft_driver::event::RaftEvent;
use seed::Time;
use seed::check::{Check, Conclusion, Fact, Finding, View};
use seed::registry::CheckWord;

use crate::common::word::always;

/// The default interval between runs of the lease updater.
pub(crate) const LOOK_NS: u64 = 500_000_000;

pub const WORD: CheckWord = always(
    "one lease update fails for every 500 ms (or the interval in parentheses) that a successful \
     update spent waiting for its response",
    make,
);

fn make(argument: Option<&str>) -> Result<Box<dyn Check>, String> {
    let look_ns = argument.map_or(Ok(LOOK_NS), |text| parse_duration(text).map(nanos))?;
    if look_ns == 0 {
        return Err("the update interval must be greater than 0".into());
    }
    Ok(Box::new(LeaseFailuresExplained { look_ns, ..LeaseFailuresExplained::default() }))
}

/// One lease update request.
#[derive(Clone, Copy, Debug)]
struct Ask {
    host: usize,
    from: Time,
    /// When the response arrived or the update was known to have succeeded, whichever is later.
    to: Time,
    /// The time until the node saw the updated leases, or `None` if the update failed.
    known_ns: Option<u64>,
    /// Whether the outcome is unknown.
    lost: bool,
}

#[derive(Default)]
struct LeaseFailuresExplained {
    look_ns: u64,
    asks: Vec<Ask>,
    /// The times at which the metastorage elected a leader.
    led: Vec<Time>,
}

/// Returns the interval from start to visibility of each successful update. Requests can be
/// reordered in the network, so that a later one succeeds. Its interval then starts with the
/// earliest request that was still pending.
fn done(asks: &[Ask]) -> Vec<[Time; 2]> {
    let mut known = 0;
    let mut done = Vec::new();
    for (n, ask) in asks.iter().enumerate() {
        let Some(known_ns) = ask.known_ns else { continue };
        let since = asks[..n].iter().rev().take_while(|other| other.from >= known);
        let open = since.filter(|other| other.to >= ask.from).last();
        done.push([open.unwrap_or(ask).from, ask.from + known_ns]);
        known = known.max(ask.from + known_ns);
    }
    done
}

/// Merges overlapping intervals of successful updates into stalls. Returns each stall's duration
/// and number of successful updates.
fn stalls(done: impl Iterator<Item = [Time; 2]>) -> Vec<(Time, u64)> {
    let mut stalls: Vec<([Time; 2], u64)> = Vec::new();
    for [from, to] in done {
        match stalls.last_mut() {
            Some((last, count)) if from < last[1] => {
                (last[1], *count) = (last[1].max(to), *count + 1);
            }
            _ => stalls.push(([from, to], 1)),
        }
    }
    stalls.into_iter().map(|([from, to], count)| (to - from, count)).collect()
}

impl LeaseFailuresExplained {
    fn asked(&mut self, host: usize, from: Time, took_ns: u64, known_ns: Option<u64>) {
        let to = from + took_ns.max(known_ns.unwrap_or(0));
        self.asks.push(Ask { host, from, to, known_ns, lost: false });
    }

    /// Returns the updates of the stalls that can be checked, sorted by start time.
    fn judged(&self) -> Vec<Ask> {
        let mut asks = self.asks.clone();
        asks.sort_by_key(|ask| ask.from);
        let mut end = 0;
        let mut start = 0;
        let mut judged = Vec::new();
        while start < asks.len() {
            let before = end;
            let mut next = start;
            while asks.get(next).is_some_and(|ask| next == start || ask.from <= end) {
                end = end.max(asks[next].to);
                next += 1;
            }
            let stall = &asks[start..next];
            let is_sure = |ask: &Ask| !ask.lost && ask.host == stall[0].host;
            let led = self.led.iter().any(|at| (before..=end).contains(at));
            if !led && stall.iter().all(is_sure) {
                judged.extend_from_slice(stall);
            }
            start = next;
        }
        judged
    }

    fn judge(&self) -> Result<(), Finding> {
        let judged = self.judged();
        let failed = judged.iter().filter(|ask| ask.known_ns.is_none()).count() as u64;
        let stalls = stalls(done(&judged).into_iter());
        let looks = |every: Time| -> u64 {
            stalls.iter().map(|(ns, count)| (ns / every + 1).saturating_sub(*count)).sum()
        };
        let least = looks(self.look_ns + self.look_ns / 20);
        let most = looks(self.look_ns);
        if (least..=most).contains(&failed) {
            return Ok(());
        }
        let text = format!(
            "{failed} lease updates failed, but stalls account for {least} to {most} failures; \
             the longest stall took {} ms",
            millis(stalls.iter().map(|stall| stall.0).max().unwrap_or_default())
        );
        Err(Finding::at(judged[0].host, text))
    }
}

impl Check for LeaseFailuresExplained {
    hears!(GridEvent, RaftEvent);

    fn observe(&mut self, fact: &Fact<'_>, _: &View<'_>) -> Result<(), Finding> {
        if let Some(GridEvent::LeaseAsked { took_ns, known_ns }) = fact.get() {
            self.asked(fact.host, fact.at - took_ns, *took_ns, *known_ns);
        } else if let Some(GridEvent::LeaseFailed) = fact.get() {
            // This event directly follows the `LeaseAsked` event of the same update.
            self.asks
                .iter_mut()
                .rfind(|ask| ask.host == fact.host)
                .expect("the update was recorded")
                .lost = true;
        } else if let Some(RaftEvent::Leader { group: META, .. }) = fact.get() {
            self.led.push(fact.at);
        }
        Ok(())
    }

    fn conclude(&mut self, _: &View<'_>) -> Conclusion {
        self.judge().map_or_else(Conclusion::Violated, |()| Conclusion::Holds)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Time = 1_000_000;

    fn new() -> LeaseFailuresExplained {
        LeaseFailuresExplained { look_ns: LOOK_NS, ..LeaseFailuresExplained::default() }
    }

    /// Builds a check from updates given as (start in ms, duration in ms, whether it succeeded).
    fn check(asked: &[(u64, u64, bool)]) -> LeaseFailuresExplained {
        let mut check = new();
        for (at, took, done) in asked {
            let took = took * MS;
            check.asked(2, at * MS, took, done.then_some(took));
        }
        check
    }

    #[test]
    fn each_half_second_of_stall_causes_one_failure() {
        let stall = [(0, 1_200, true), (500, 700, false), (1_000, 200, false), (9_000, 20, true)];
        assert!(check(&stall).judge().is_ok());
        assert!(check(&stall[1..]).judge().is_err());
        assert!(check(&[(0, 1_200, true), (500, 700, false)]).judge().is_err());
        assert!(check(&[(0, 20, true), (500, 20, false)]).judge().is_err());
    }

    #[test]
    fn later_request_may_succeed_first() {
        let first = [(0, 1_200, true), (500, 900, false), (1_000, 5_200, false)];
        let then = [(5_000, 1_300, false), (5_500, 900, false), (6_000, 300, true)];
        assert!(check(&[first, then].concat()).judge().is_ok());
        // This update fails before the successful one starts, so nothing explains it.
        let mut wrong = then;
        wrong[0].1 = 20;
        assert!(check(&[first, wrong].concat()).judge().is_err());
    }

    #[test]
    fn overlapping_updates_form_one_stall() {
        let done = [[500 * MS, 4_800 * MS], [4_000 * MS, 4_800 * MS]];
        assert_eq!(stalls(done.into_iter()), [(4_300 * MS, 2)]);
    }

    #[test]
    fn only_stalls_with_uncertain_outcome_are_skipped() {
        // One unexplained failure, followed by a stall with the expected failure.
        let asked = [(1_000, 20, false), (5_000, 700, true), (5_500, 200, false)];
        assert!(check(&asked).judge().is_err());
        let mut lost = check(&asked);
        lost.asks[0].lost = true;
        assert!(lost.judge().is_ok() && lost.judged().len() == 2);
        let mut led = check(&asked);
        led.led.push(900 * MS);
        assert!(led.judge().is_ok() && led.judged().len() == 2);
        let mut wrong = check(&[(1_000, 20, false), (5_000, 20, false)]);
        wrong.led.push(900 * MS);
        assert!(wrong.judge().is_err());
    }
}
