//! The state of a sweep while it runs. It takes results in the order in which workers finish them, stores
//! each at once, and counts and prints them in the order of their seeds. When the sweep ends, for whatever
//! reason, it prints the summary and writes the reports.

use std::sync::{Arc, Mutex};
use std::time::Instant;

use kernel::outcome::exit;
use kernel::scenario::Scenario;
use serde_json::Value;

use crate::args::{Format, Sweep};
use crate::findings::Findings;
use crate::fleet::{News, locked as lock};
use crate::html::SweepPage;
use crate::kept::{self, Replayed};
use crate::ledger::{Ledger, Lines};
use crate::origin::Origin;
use crate::other_build::{self, OtherBuild};
use crate::progress::Progress;
use crate::seeds::Seeds;
use crate::session::{Failure, worst};
use crate::summary::Summary;
use crate::tally::Tally;
use crate::terminal::{Paint, err, out};

/// A sweep as it goes: shared with the interrupt, which may have to speak for it.
pub struct Board {
    pub asked: String,
    pub replayed: Vec<Replayed>,
    pub other: Option<OtherBuild>,
    pub recorded: Option<Origin>,
    pub program: &'static str,
    pub scenario: Arc<Scenario>,
    pub args: Arc<Sweep>,
    pub seeds: Seeds,
    /// Finished seeds that are not told yet, for one before them is not finished.
    pub ready: Lines,
    /// The seed to tell next is not below this one.
    pub next: u64,
    pub fresh: u64,
    pub ledger: Ledger,
    pub tally: Tally,
    pub notes: Vec<String>,
    pub progress: Progress,
    pub begun: Instant,
    /// Whether the first result was that no client succeeds. No other seed is run then.
    pub is_misconfigured: bool,
    pub trouble: Option<Failure>,
    pub page: Option<Arc<Mutex<SweepPage>>>,
    pub findings: Arc<Mutex<Findings>>,
}

impl Board {
    pub fn hear(&mut self, news: News<(u64, Value)>) -> Result<(), Failure> {
        match news {
            News::Result((seed, line)) => self.take(seed, &line),
            News::Trouble(failure) => Err(failure),
            News::Note(note) => {
                self.progress.clear();
                err(&note);
                Ok(())
            }
        }
    }

    /// A seed that was finished just now.
    fn take(&mut self, seed: u64, line: &Value) -> Result<(), Failure> {
        if self.is_misconfigured {
            return Ok(());
        }
        let text = line.to_string();
        if line["mistake"]["kind"] == "setup" && self.tally.seeds == 0 && self.ready.is_empty() {
            // It is not stored: a fix to a client's script does not change the scenario, and a resumed sweep
            // would report the mistake again.
            self.is_misconfigured = true;
            self.ready.insert(seed, text);
            return Ok(());
        }
        self.ledger.append(&text)?;
        self.ready.insert(seed, text);
        while let Some(next) = self.seeds.next(self.next).filter(|s| self.ready.contains_key(s)) {
            self.tell(next.saturating_add(1));
        }
        self.fresh += 1;
        self.progress.tick(self.fresh, self.tally.failed);
        Ok(())
    }

    /// Tells the finished seeds before this one, in their order.
    pub fn tell(&mut self, before: u64) {
        let later = self.ready.split_off(&before);
        for text in std::mem::replace(&mut self.ready, later).into_values() {
            let line = serde_json::from_str(&text).unwrap_or_default();
            self.tally.add(&line);
            if self.args.format == Format::Json {
                self.progress.clear();
                out(&format!("{text}\n"));
            }
        }
        self.next = before;
    }

    /// What seeds and kept plans come to.
    pub fn code(&self) -> i32 {
        worst([self.tally.exit_code(&self.scenario), kept::code(&self.replayed)])
    }

    /// The end of a sweep that cannot go on: what was finished is told, and is kept.
    pub fn give_up(&mut self, failure: Failure) -> Failure {
        self.finish(failure.code);
        let kept = self.tally.seeds;
        let all = self.seeds.count();
        Failure { text: format!("{}; {kept} of {all} seeds are kept", failure.text), ..failure }
    }

    /// Prints the summary and writes the page. Returns the exit code, with that of a page that failed.
    pub fn finish(&mut self, code: i32) -> i32 {
        self.tell(u64::MAX);
        self.progress.clear();
        let seconds = self.begun.elapsed().as_secs_f64();
        let origin =
            self.other.as_ref().map_or_else(|| Origin::here(&self.scenario), |o| o.origin.clone());
        let passed = self.tally.passed();
        let warning = self.recorded.as_ref().filter(|_| passed > 0).map(|recorded| {
            recorded
                .not_reproduced(&format!("the failure of {passed} of the listed seeds"), &origin)
        });
        warning.iter().for_each(|warning| err(warning));
        let summary = |paint| Summary {
            kept: kept::told(&self.replayed, paint),
            asked: &self.asked,
            program: self.program,
            scenario: &self.scenario,
            changes: &self.args.changes,
            seeds: self.seeds.clone(),
            tally: &self.tally,
            notes: &self.notes,
            code,
            origin: Some(origin.clone()),
            warning: warning.as_deref(),
        };
        let written = self.page.as_ref().map(|page| lock(page).add(&summary(Paint::Off)));
        // A sweep that was ended from outside has failed as a whole.
        let ended = if code == self.code() { exit::OK } else { code };
        let whole =
            worst([self.tally.whole_code(&self.scenario), kept::code(&self.replayed), ended]);
        let found = lock(&self.findings).add(&summary(Paint::Off), seconds, whole);
        out(&match self.args.format {
            Format::Json if self.args.is_storm => String::new(),
            Format::Json => {
                let mut summary = self.tally.summary(&self.scenario, seconds, code);
                summary["summary"]["kept"] = kept::json(&self.replayed);
                summary["summary"]["origin"] = serde_json::json!(origin);
                other_build::tell(&mut summary, self.other.as_ref());
                format!("{summary}\n")
            }
            Format::Human => summary(Paint::stdout()).render(seconds, &self.ledger.path),
        });
        match written.unwrap_or(Ok(())).and(found) {
            Err(failure) => {
                err(&format!("error: {}\n", failure.text));
                worst([code, failure.code])
            }
            Ok(()) => code,
        }
    }
}
