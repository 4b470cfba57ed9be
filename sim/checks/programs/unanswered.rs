//! Detects unsupported syscalls. A syscall that the simulated host does not implement fails as it
//! would on an old kernel. Most programs then use a fallback, but some behave differently than they
//! would on a real host. Such a run proves nothing, so its verdict is `unknown`.

use std::collections::BTreeSet;

use programs::ProgramEvent;
use seed::check::{Check, Conclusion, Fact, Finding, Measure, Unit, View};
use seed::registry::CheckDefinition;

use crate::common::entry::{metric_group, without_argument};

pub const WORD: CheckDefinition = metric_group(
    "counts the unsupported syscalls that programs make; a run with one cannot pass",
    without_argument::<UnsupportedSyscalls>,
);

#[derive(Default)]
struct UnsupportedSyscalls {
    calls: BTreeSet<(u64, String)>,
}

impl Check for UnsupportedSyscalls {
    hears!(ProgramEvent);

    fn observes_whole_run(&self) -> bool {
        true
    }

    fn observe(&mut self, fact: &Fact<'_>, _: &View<'_>) -> Result<(), Finding> {
        if let Some(ProgramEvent::Unanswered { call, program }) = fact.get() {
            self.calls.insert((*call, program.clone()));
        }
        Ok(())
    }

    fn conclude(&mut self, _: &View<'_>) -> Conclusion {
        let describe = |(call, program): &(u64, String)| format!("{program} made syscall {call}");
        match self.calls.first() {
            None => Conclusion::Holds,
            Some(first) => {
                Conclusion::Undecided(format!("{}, which is unsupported", describe(first)))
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
