//! Detects unsupported syscalls. A syscall that the simulated host does not implement fails as it
//! would on an old kernel. Most programs then use a fallback, but some behave differently than they
//! would on a real host. Such a run proves nothing, so its verdict is `unknown`.

use std::collections::BTreeSet;

use programs::ProgramEvent;
use seed::check::{Check, Conclusion, Fact, Finding, Measure, Unit, View};
use seed::registry::CheckWord;

use crate::common::word::{measured, plain};

pub const WORD: CheckWord = measured(
    "counts the unsupported syscalls that programs make; a run with one cannot pass",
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
        let said = |(call, program): &(u64, String)| format!("{program} made syscall {call}");
        match self.calls.first() {
            None => Conclusion::Holds,
            Some(first) => Conclusion::Undecided(format!("{}, which is unsupported", said(first))),
        }
    }

    fn measures(&self, _: &View<'_>) -> Vec<Measure> {
        match self.calls.len() as u64 {
            0 => Vec::new(),
            value => vec![Measure { name: "calls_unanswered", value, unit: Unit::Count }],
        }
    }
}
