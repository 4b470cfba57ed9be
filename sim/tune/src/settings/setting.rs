//! A setting to choose, and the ladder of round values that its search can try.

use runner::error::Error;

use super::quantity::Quantity;
use super::search::{Ladder, has_margin};
use super::syntax::{Choice, Goal};

/// Without a limit, a search goes up to this factor from the starting value.
const REACH: f64 = 1_000.0;

/// A setting to choose.
pub struct Setting {
    /// As `--set` takes it.
    pub name: String,
    /// The starting value, which gives the others their unit and shape.
    start: Quantity,
    pub ladder: Ladder,
}

impl Setting {
    /// Fails if the limits of `choice` do not fit `start`.
    pub fn new(
        name: String,
        choice: &Choice,
        start: Quantity,
        margin: f64,
    ) -> Result<Setting, Error> {
        let error = |why: String| Error::usage(format!("--choose `{}`: {why}", choice.name));
        let limits = || choice.at_least.iter().chain(&choice.at_most);
        if let Some(limit) = limits().find(|limit| !limit.is_comparable_with(&start)) {
            return Err(error(format!(
                "the limit {limit} does not have the unit of its value, {start}"
            )));
        }
        let low = choice.at_least.as_ref().map(|it| it.amount);
        let high = choice.at_most.as_ref().map(|it| it.amount);
        if low.zip(high).is_some_and(|(low, high)| low > high) {
            return Err(error("the lower limit is above the upper one".into()));
        }
        let centre = start.amount.clamp(low.unwrap_or(0.0), high.unwrap_or(f64::MAX));
        let mut amounts = start.round_amounts(centre / REACH, centre * REACH);
        amounts.extend(
            limits().flat_map(|it| start.round_amounts(it.amount / REACH, it.amount * REACH)),
        );
        amounts.extend(limits().map(|it| it.amount));
        amounts.sort_by(f64::total_cmp);
        amounts.dedup();
        let (wanted_end, other_end) = match choice.goal {
            Goal::Smallest => (low, high),
            Goal::Largest => {
                amounts.reverse();
                (high, low)
            }
        };
        let position = |amounts: &[f64], limit: f64| {
            amounts.iter().position(|it| *it == limit).expect("the limits have been added")
        };
        if let Some(end) = other_end {
            amounts.truncate(position(&amounts, end) + 1);
        }
        let mut ladder = Ladder { limit: wanted_end.map(|end| position(&amounts, end)), amounts };
        // Beyond the limit, only the rungs that show whether the limit has its margin are of use.
        if let Some(limit) = ladder.limit {
            let is_far_enough = |rung: &usize| has_margin(ladder.distance(*rung, limit), margin);
            let first = (0..=limit).rev().find(is_far_enough).unwrap_or(0);
            ladder.amounts.drain(..first);
            ladder.limit = Some(limit - first);
        }
        Ok(Setting { name, start, ladder })
    }

    pub fn value(&self, rung: usize) -> Quantity {
        self.start.with_amount(self.ladder.amounts[rung])
    }

    pub(crate) fn starting_rung(&self) -> usize {
        let distance = |rung: &usize| (self.ladder.amounts[*rung] / self.start.amount).ln().abs();
        let nearest = self.ladder.allowed().min_by(|a, b| distance(a).total_cmp(&distance(b)));
        nearest.expect("a ladder has a rung")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The first, the starting and the last value of a ladder, and its limit.
    fn outline(choice: &str, start: &str) -> String {
        let choice = Choice::parse(choice).unwrap();
        let setting =
            Setting::new("x".into(), &choice, Quantity::parse(start).unwrap(), 0.2).unwrap();
        let rungs = [0, setting.starting_rung(), setting.ladder.amounts.len() - 1];
        let values =
            rungs.into_iter().chain(setting.ladder.limit).map(|it| setting.value(it).to_string());
        values.collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn ladder_leads_from_the_wanted_end_and_respects_the_limits() {
        assert_eq!(outline("x", "700"), "1 800 600000");
        assert_eq!(
            outline("x >= 150ms <= 7s", "1s..2s"),
            "120ms..240ms 1s..2s 7s..14s 150ms..300ms"
        );
        assert_eq!(outline("max x <= 1000", "10000"), "1200 1000 1 1000");
        assert_eq!(outline("max x >= 5 <= 5", "1"), "6 5 5 5");
    }
}
