//! The result of a search for people. Where the system's own code would give another figure than our store,
//! what its source says is printed instead. Settings that do not hold come with a seed that shows it.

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

/// Fewer calm runs have not seen enough of a tail for an interval.
const CALM_RUNS_SURE: usize = 8;
const NO_LEADER: &str = "no leader after a crash, s";
const NEEDLESS: &str = "needless elections a month";

/// To one digit.
fn roughly(number: f64) -> String {
    format!("~{}", format!("{number:.0e}").parse().unwrap_or(number))
}

impl TuneResult {
    /// The result for people. `arguments` are those of this program that reproduce it.
    pub fn layout(&self, arguments: &str) -> Layout {
        let TuneResult { case, answer, .. } = self;
        let mut page = Layout::new(&format!("tune for {}", case.system.word));
        page.verdict = self.is_provisional().then(|| (Tone::Warn, "provisional".to_string()));
        let load = Load { rate: case.clients().rate, ..case.load };
        page.lead(&format!("{}, --seeds {:?}", load.about(), answer.seeds));
        page.lead(&self.machine.about(&case.machine.hardware));
        self.machine.guessed().inspect(|guessed| page.lead(guessed));
        page.section(const { head("recommended") }, self.recommended());
        page.section(const { head("price") }, self.prices());
        page.section(const { head("troubles") }, self.troubles());
        let marks = "> recommended, t today, o holds, x does not, * does not but is on the front"
            .to_string();
        page.section(const { head("front") }, [Part::Plane(self.plane()), Part::Legend(marks)]);
        let moves = answer.moves.iter().map(|(change, price)| (change.clone(), price.as_ref()));
        let mut moves = self.rows(moves);
        // One calm run says too little of a tail to hold two cases against each other.
        if case.system.writes.is_none() {
            moves.iter_mut().for_each(|row| drop(row.pop()));
        }
        let moves = answer.best().map(|_| Part::Table(moves, 1));
        page.section(const { head("what would move it") }, moves);
        page.section(const { head("advice") }, self.advice());
        page.section(
            const { head("what differs") },
            case.system.differs.iter().map(|said| Part::Text((*said).to_string())),
        );
        let all = answer.prices.iter().map(|price| (self.marks(price), Some(price)));
        let marks =
            "> recommended, t today, * on the front, x does not hold. This page is that of:";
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
                vec![Part::Text("Nothing: no time-out that was tried holds.".to_string())];
            parts.extend(self.why_not("The longest", longest));
            return parts;
        };
        let mut parts = vec![Part::Typed((system.settings)(best.timing))];
        let by = if system.no_leader.is_none() { "quickest after a crash" } else { "shortest" };
        parts.push(Part::Text(format!(
            "The {by} of the settings that kept their leader through the troubles below, in every \
             seed. There is no margin beyond those: name worse ones with --survive."
        )));
        if best.timing == today.timing {
            parts.push(Part::Text("That is today's setting: keep it.".to_string()));
        } else if today.holds() {
            parts.push(Part::Text(
                "Today's setting holds too: change it only if a crash costs you too much.".into(),
            ));
        }
        parts.extend(self.why_not("Today's setting", today));
        self.doubts(best).into_iter().map(Part::Text).chain(parts).collect()
    }

    /// What has to be read before a recommendation.
    fn doubts(&self, best: &Price) -> Vec<String> {
        let rate = self.case.clients().rate;
        let mut all = Vec::new();
        if !best.keeps_up {
            all.push(format!(
                "This cluster does not keep up with {rate} writes a second; no time-out mends that."
            ));
        } else if rate < self.case.load.rate {
            all.push(format!(
                "Only {rate} writes a second were run: no more can be under way at once."
            ));
        }
        if self.is_provisional() {
            all.push(format!(
                "Do not use this yet: with fewer than {SEEDS_SURE} seeds, time-outs that are too \
                 short often pass. Typed again it goes on; with --time 1h it uses all its seeds."
            ));
        }
        all
    }

    fn why_not(&self, who: &str, price: &Price) -> Vec<Part> {
        let told = |(what, again)| {
            vec![Part::Text(format!("{who} loses its leader {what}:")), Part::Typed(again)]
        };
        self.witness(price).map_or(Vec::new(), told)
    }

    /// A table of settings with their prices; columns without a number are left out.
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
            ["no leader s", "needless /month", "write p99 ms"].map(String::from),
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

    /// Recommended, today's and advised settings, as far as there are any.
    fn named(&self) -> Vec<(&'static str, &Price)> {
        let Answer { today, advice, .. } = &self.answer;
        let now = if self.today_is_default { "today (default)" } else { "today" };
        let all = [
            ("recommended", self.answer.best().map(|best| best.timing)),
            (now, Some(*today)),
            ("by the book", advice.timing),
        ];
        all.into_iter()
            .filter_map(|(name, timing)| Some((name, self.answer.price(timing?))))
            .collect()
    }

    fn prices(&self) -> Vec<Part> {
        let named = self.named().into_iter().map(|(name, price)| (name.to_string(), Some(price)));
        let system = self.case.system;
        let crash = system.no_leader.map_or(" No leader: after a crash.", |_| "");
        let writes =
            system.writes.map_or(" Writes: in calm runs, by clients a round trip away.", |_| "");
        let told = format!(
            "Means with 95 % intervals.{crash} Needless elections: from the troubles below; where \
             none was seen, up to {} may have gone unseen. With ~: rough, from a few calm \
             runs.{writes}",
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
        let mut rows = vec![row(["", "because", "a month"])];
        rows[0].extend(named.iter().map(|(name, _)| (*name).to_string()));
        for (at, test) in self.case.tests().iter().enumerate() {
            let mut line = match test {
                Test::Calm => row(["none", "the machine's own tails", "-"]),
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
        let told = "Seeds in which an election followed, and how long no write was answered. How \
                    often a trouble comes is assumed unless you say it: --survive 'disk_stall 1s \
                    4/month'.";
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
        let across = if self.case.system.no_leader.is_none() { NO_LEADER } else { "time-out, s" };
        Plane {
            names: [across, NEEDLESS].map(String::from),
            spots: self.answer.prices.iter().map(spot).collect(),
        }
    }

    fn advice(&self) -> Vec<Part> {
        let mut parts = vec![Part::Text(format!("By the book: {}", self.answer.advice.text))];
        let Some(advised) = self.answer.advice.timing.map(|timing| self.answer.price(timing))
        else {
            return parts;
        };
        let Some(best) = self.answer.best().filter(|_| advised.holds()) else {
            parts.extend(self.why_not("Here that is too little. It", advised));
            return parts;
        };
        match best.no_leader.as_ref().zip(advised.no_leader.as_ref()) {
            Some((ours, theirs)) if best.timing.election.min < advised.timing.election.min => {
                let more = figure((theirs.mean - ours.mean) / 1e3);
                parts.push(Part::Text(format!(
                    "Agreed: that holds. Its margin costs {more} s more after each crash, as here:"
                )));
                parts.push(Part::Typed(self.again(
                    &Test::Crash,
                    advised.timing,
                    self.answer.seeds.start,
                )));
            }
            _ => parts.push(Part::Text("Agreed: that holds.".to_string())),
        }
        parts
    }
}
