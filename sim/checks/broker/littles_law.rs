//! Little's law: the records that are on their way, on average, are the rate at which they come
//! through times the time that they take. The left side is the integral of what clients have on its
//! way, over the load; the right side is made of what became of it, and of the clients' clocks. They
//! agree within 5 %.
//!
//! It is a law of arithmetic, and both sides are kept from the same beginnings and ends of batches.
//! So what it judges of a row is that every record that was begun has come to an end in the figures,
//! and that the load was long enough for what was on its way at its end not to matter; not where a
//! latency begins. Scenarios under faults do not name it: there, records wait for longer than the
//! load lasts. A run in which no record completed is vacuous. Source: Little 1961.

use broker::event::RecordEvent;
use seed::Time;
use seed::check::{Check, Conclusion, Fact, Finding, View};
use seed::event::KernelEvent;
use seed::evidence::Evidence;
use seed::registry::CheckWord;

use crate::broker::flow::Flow;
use crate::common::word::{always, plain};

/// How far the two sides may be apart, in thousandths of the left.
const APART: u64 = 50;

pub const WORD: CheckWord = always(
    "the records on their way are their rate times their latency, within 5 %",
    plain::<LittlesLaw>,
);

#[derive(Default)]
struct LittlesLaw(Flow);

impl LittlesLaw {
    fn judge(&self, now: Time) -> Result<(), String> {
        let Some((there, through)) = self.0.on_their_way(now) else { return Ok(()) };
        if through == 0
            || there.abs_diff(through).saturating_mul(1000) <= there.saturating_mul(APART)
        {
            return Ok(());
        }
        let show = |n: u64| format!("{}.{:03}", n / 1000, n % 1000);
        Err(format!(
            "{} records were on their way on average, and rate times latency is {}",
            show(there),
            show(through)
        ))
    }
}

impl Check for LittlesLaw {
    hears!(KernelEvent, RecordEvent);

    fn observe(&mut self, fact: &Fact<'_>, view: &View<'_>) -> Result<(), Finding> {
        self.0.notes(fact, view);
        Ok(())
    }

    fn conclude(&mut self, view: &View<'_>) -> Conclusion {
        match self.judge(view.now()) {
            Ok(()) => Conclusion::Holds,
            Err(text) => Conclusion::Violated(Finding { hosts: Vec::new(), text }),
        }
    }

    fn evidence(&self, view: &View<'_>) -> Evidence {
        match self.0.on_their_way(view.now()) {
            Some(_) if self.0.records_acked + self.0.records_failed > 0 => Evidence::default(),
            _ => Evidence::default()
                .gap("`littles_law` checked nothing: no record completed during the load"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::broker::flow::tests::flow;

    #[test]
    fn a_steady_load_obeys_it() {
        let steady: Vec<_> = (0..100).map(|i| (1, 10, [i * 10, i * 10 + 2, i * 10 + 8])).collect();
        LittlesLaw(flow(&steady, 1000)).judge(0).unwrap();
        LittlesLaw(flow(&[], 1000)).judge(0).expect("nothing came through");
    }

    #[test]
    fn what_was_never_answered_breaks_it() {
        let mut facts: Vec<_> =
            (0..100).map(|i| (1, 10, [i * 10, i * 10 + 2, i * 10 + 8])).collect();
        facts.push((2, 1, [200, 200, 5000]));
        let text = LittlesLaw(flow(&facts, 1000)).judge(0).unwrap_err();
        assert_eq!(
            text,
            "8.800 records were on their way on average, and rate times latency is 8.000"
        );
    }
}
