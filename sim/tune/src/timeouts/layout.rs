//! Formats the output of `tune`. If a metric of the store does not apply to the chosen system, an
//! explanation is printed in its place. Unstable settings come with a command that reproduces an
//! election.

use kernel::study::column::figure;
use report::chart::plane::{Plane, Spot};
use report::glossary::head;
use report::html::Tone;
use report::layout::{Layout, Part};
use report::study::interval;
use report::table::row;

use super::case::Test;
use super::outcome::{SEEDS_SURE, TuneResult};
use super::search::{Answer, waited_ms};
use super::trial::{Met, Price};
use crate::machine::Load;

/// The minimum number of fault-free runs for a confidence interval. Fewer do not sample enough of
/// the tail.
const CALM_RUNS_SURE: usize = 8;
const NO_LEADER: &str = "time without a leader after a crash, s";
const NEEDLESS: &str = "needless elections per month";

/// Formats `number` to one significant digit, with a leading `~`.
fn roughly(number: f64) -> String {
    format!("~{}", format!("{number:.0e}").parse().unwrap_or(number))
}

impl TuneResult {
    /// Lays out the result for the terminal or an HTML report. `arguments` are the command-line
    /// arguments that reproduce it.
    pub fn layout(&self, arguments: &str) -> Layout {
        let TuneResult { case, answer, .. } = self;
        let mut page = Layout::new(&format!("tune for {}", case.system.word));
        page.verdict = self.is_provisional().then(|| (Tone::Warn, "provisional".to_string()));
        let load = Load { rate: case.clients().rate, ..case.load };
        page.lead(&format!("{}, --seeds {:?}", load.about(), answer.seeds));
        page.lead(&self.machine.about(&case.machine.hardware));
        self.machine.guessed().inspect(|guessed| page.lead(guessed));
        page.section(const { head("recommended") }, self.recommended());
        page.section(const { head("trade-offs") }, self.prices());
        page.section(const { head("disruptions") }, self.troubles());
        let marks =
            "> recommended, t current, o stable, x unstable, * unstable but on the Pareto front"
                .to_string();
        page.section(
            const { head("Pareto front") },
            [Part::Plane(self.plane()), Part::Legend(marks)],
        );
        let moves = answer.moves.iter().map(|(change, price)| (change.clone(), price.as_ref()));
        let mut moves = self.rows(moves);
        // Drop the write latency column: a single fault-free run samples too little of the tail to
        // compare two variants.
        if case.system.writes.is_none() {
            moves.iter_mut().for_each(|row| drop(row.pop()));
        }
        let moves = answer.best().map(|_| Part::Table(moves, 1));
        page.section(const { head("what would change it") }, moves);
        page.section(const { head("advice") }, self.advice());
        page.section(
            const { head("model differences") },
            case.system.differs.iter().map(|said| Part::Text((*said).to_string())),
        );
        let all = answer.prices.iter().map(|price| (self.marks(price), Some(price)));
        let marks = "> recommended, t current, * on the Pareto front, x unstable. To reproduce this \
             report:";
        let cells = [
            Part::Table(self.rows(all), 1),
            Part::Text(marks.to_string()),
            Part::Typed(format!("{} {arguments}", self.program)),
        ];
        page.section(const { head("cells") }, cells.map(Part::on_pages));
        page
    }

    fn recommended(&self) -> Vec<Part> {
        let system = self.case.system;
        let today = self.answer.price(self.answer.today);
        let Some(best) = self.answer.best() else {
            let longest = self.answer.prices.last().unwrap_or(today);
            let mut parts =
                vec![Part::Text("None of the timeouts that were tried is stable.".to_string())];
            parts.extend(self.why_not("The longest timeout", longest));
            return parts;
        };
        let mut parts = vec![Part::Typed((system.settings)(best.timing))];
        let by = if system.no_leader.is_none() {
            "fastest recovery from a crash"
        } else {
            "shortest timeout"
        };
        parts.push(Part::Text(format!(
            "This setting has the {by} among those that had no election in any seed under the \
             disruptions below. There is no safety margin beyond those disruptions; add worse \
             ones with --survive."
        )));
        if best.timing == today.timing {
            parts.push(Part::Text("This is your current setting, so keep it.".to_string()));
        } else if today.holds() {
            parts.push(Part::Text(
                "Your current setting is also stable. Change it only if recovery from a crash is \
                 too slow."
                    .into(),
            ));
        }
        parts.extend(self.why_not("Your current setting", today));
        self.doubts(best).into_iter().map(Part::Text).chain(parts).collect()
    }

    /// Returns the warnings that are printed before the recommendation.
    fn doubts(&self, best: &Price) -> Vec<String> {
        let rate = self.case.clients().rate;
        let mut all = Vec::new();
        if !best.keeps_up {
            all.push(format!(
                "This cluster cannot sustain {rate} writes/s, and no timeout will fix that."
            ));
        } else if rate < self.case.load.rate {
            all.push(format!(
                "The rate was lowered to {rate} writes/s, because the number of writes in flight \
                 is limited."
            ));
        }
        if self.is_provisional() {
            all.push(format!(
                "Do not use this result yet: with fewer than {SEEDS_SURE} seeds, timeouts that \
                 are too short often appear stable. Run the command again to add seeds, or use \
                 --time 1h to run them all."
            ));
        }
        all
    }

    fn why_not(&self, who: &str, price: &Price) -> Vec<Part> {
        let told = |(what, again)| {
            vec![Part::Text(format!("{who} leads to an election {what}:")), Part::Typed(again)]
        };
        self.witness(price).map_or(Vec::new(), told)
    }

    /// Builds a table of settings and their metrics. Metrics that are not estimated for this system
    /// have no column.
    fn rows<'p>(&self, all: impl Iterator<Item = (String, Option<&'p Price>)>) -> Vec<Vec<String>> {
        let system = self.case.system;
        let line = |name: String, knobs: Vec<String>, figures: [String; 3]| {
            let shown = [system.no_leader.is_none(), true, system.writes.is_none()];
            let figures = figures.into_iter().zip(shown).filter(|(_, shown)| *shown);
            [name].into_iter().chain(knobs).chain(figures.map(|(text, _)| text)).collect()
        };
        let names = (system.knobs)(system.usual).into_iter().map(|(name, _)| name.to_string());
        let head = line(
            String::new(),
            names.collect(),
            ["no leader s", "needless elections/month", "write p99 ms"].map(String::from),
        );
        let one = |(name, price): (String, Option<&Price>)| {
            let Some(price) = price else {
                let none =
                    (system.knobs)(system.usual).iter().map(|_| "none".to_string()).collect();
                return line(name, none, ["-"; 3].map(String::from));
            };
            let writes = match &price.write_p99 {
                _ if !price.keeps_up => "falls behind".to_string(),
                Some(few) if few.seeds < CALM_RUNS_SURE => roughly(few.mean),
                many => interval(many.as_ref(), 1.0),
            };
            let needless = if price.needless_calm > 0.0 {
                roughly(price.monthly()[0])
            } else {
                interval(Some(&price.needless), 1.0)
            };
            let figures = [interval(price.no_leader.as_ref(), 1e3), needless, writes];
            line(
                name,
                (system.knobs)(price.timing).into_iter().map(|(_, value)| value).collect(),
                figures,
            )
        };
        [head].into_iter().chain(all.map(one)).collect()
    }

    /// Returns the recommended, current and advised settings with their labels, omitting any that
    /// do not exist.
    fn named(&self) -> Vec<(&'static str, &Price)> {
        let Answer { today, advice, .. } = &self.answer;
        let now = if self.today_is_default { "current (default)" } else { "current" };
        let all = [
            ("recommended", self.answer.best().map(|best| best.timing)),
            (now, Some(*today)),
            ("advised", advice.timing),
        ];
        all.into_iter()
            .filter_map(|(name, timing)| Some((name, self.answer.price(timing?))))
            .collect()
    }

    fn prices(&self) -> Vec<Part> {
        let named = self.named().into_iter().map(|(name, price)| (name.to_string(), Some(price)));
        let system = self.case.system;
        let crash =
            system.no_leader.map_or(" Time without a leader is measured after a crash.", |_| "");
        let writes = system.writes.map_or(
            " Write latency is measured without faults, by clients one round trip away.",
            |_| "",
        );
        let told = format!(
            "Values are means with 95% confidence intervals.{crash} Needless elections are \
             estimated from the disruptions below; where none was observed, there may still be \
             up to {} per month. A ~ marks a rough estimate from a few runs without \
             faults.{writes}",
            figure(self.unseen_monthly())
        );
        let withheld = [system.no_leader, system.writes].into_iter().flatten();
        [Part::Table(self.rows(named), 1), Part::Text(told)]
            .into_iter()
            .chain(withheld.map(|why| Part::Text(why.to_string())))
            .collect()
    }

    fn troubles(&self) -> Vec<Part> {
        let named = self.named();
        let mut rows = vec![row(["", "reason", "per month"])];
        rows[0].extend(named.iter().map(|(name, _)| (*name).to_string()));
        for (at, test) in self.case.tests().iter().enumerate() {
            let mut line = match test {
                Test::Calm => row(["none", "the hosts' own tail latencies", "-"]),
                Test::Crash => continue,
                Test::Trouble(_, one) => row([&one.to_string(), one.why, &figure(one.monthly)]),
            };
            let did = |Met { lost, seeds, no_ack }: &Met| {
                let silent = no_ack.as_ref().map_or("-".into(), |s| format!("{:.2}", s.mean / 1e3));
                format!("{}/{seeds} ({silent} s)", lost.len())
            };
            line.extend(named.iter().map(|(_, price)| did(&price.met[at])));
            rows.push(line);
        }
        let told = "Each cell shows the seeds that had an election, and how long no write was \
             acknowledged. Frequencies are assumed unless you give them, as in --survive \
             'disk_stall 1s 4/month'.";
        vec![Part::Table(rows, 2), Part::Text(told.to_string())]
    }

    fn marks(&self, price: &Price) -> String {
        let marks = [
            (self.answer.best().is_some_and(|best| best.timing == price.timing), '>'),
            (price.timing == self.answer.today, 't'),
            (self.answer.is_on_front(price), '*'),
            (!price.holds(), 'x'),
        ];
        marks.iter().filter(|mark| mark.0).map(|mark| mark.1).collect()
    }

    fn plane(&self) -> Plane {
        let spot = |price: &Price| Spot {
            x: waited_ms(price).map(|ms| ms / 1e3),
            y: price.monthly(),
            marks: self.marks(price),
            name: (self.case.system.settings)(price.timing),
        };
        let across = if self.case.system.no_leader.is_none() { NO_LEADER } else { "timeout, s" };
        Plane {
            names: [across, NEEDLESS].map(String::from),
            spots: self.answer.prices.iter().map(spot).collect(),
        }
    }

    fn advice(&self) -> Vec<Part> {
        let mut parts = vec![Part::Text(self.answer.advice.text.clone())];
        let Some(advised) = self.answer.advice.timing.map(|timing| self.answer.price(timing))
        else {
            return parts;
        };
        let Some(best) = self.answer.best().filter(|_| advised.holds()) else {
            parts.extend(self.why_not("That is too short here. It", advised));
            return parts;
        };
        match best.no_leader.as_ref().zip(advised.no_leader.as_ref()) {
            Some((ours, theirs)) if best.timing.election.min < advised.timing.election.min => {
                let more = figure((theirs.mean - ours.mean) / 1e3);
                parts.push(Part::Text(format!(
                    "That setting is stable. Its margin adds {more} s without a leader after \
                     each crash, as in this run:"
                )));
                parts.push(Part::Typed(self.again(
                    &Test::Crash,
                    advised.timing,
                    self.answer.seeds.start,
                )));
            }
            _ => parts.push(Part::Text("That setting is stable.".to_string())),
        }
        parts
    }
}
