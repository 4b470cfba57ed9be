//! Whether programs got an answer to everything that they asked of their machine. A call that the simulated
//! host does not know fails as on a kernel that is too old; most programs have another way then, and some
//! do something else than they would do in reality. So a run in which that happened proves nothing: its
//! verdict is `unknown`.

use std::collections::BTreeSet;

use programs::ProgramEvent;
use seed::check::{Check, Conclusion, Fact, Finding, Measure, Unit, View};
use seed::registry::CheckWord;

use crate::common::word::{measured, plain};

pub const WORD: CheckWord = measured(
    "measures system calls of programs that have no answer here; a run with one is no pass",
    plain::<Unanswered>,
);

#[derive(Default)]
struct Unanswered {
    calls: BTreeSet<(u64, String)>,
}

impl Check for Unanswered {
    hears!(ProgramEvent);

    fn hears_whole_run(&self) -> bool {
        true
    }

    fn observe(&mut self, fact: &Fact<'_>, _: &View<'_>) -> Result<(), Finding> {
        if let Some(ProgramEvent::Unanswered { call, program }) = fact.get() {
            self.calls.insert((*call, program.clone()));
        }
        Ok(())
    }

    fn conclude(&mut self, _: &View<'_>) -> Conclusion {
        let said = |(call, program): &(u64, String)| format!("{program} makes system call {call}");
        match self.calls.first() {
            None => Conclusion::Holds,
            Some(first) => {
                Conclusion::Undecided(format!("{}, which has no answer here", said(first)))
            }
        }
    }

    fn measures(&self, _: &View<'_>) -> Vec<Measure> {
        match self.calls.len() as u64 {
            0 => Vec::new(),
            value => vec![Measure { name: "calls_unanswered", value, unit: Unit::Count }],
        }
    }
}
