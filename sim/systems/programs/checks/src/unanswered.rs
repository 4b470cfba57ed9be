//! Detects unsupported syscalls. A syscall that the simulated host does not implement fails as it
//! would on an old kernel. Most programs then use a fallback, but some behave differently than they
//! would on a real host. Such a run proves nothing, so its verdict is `unknown`.

use std::collections::BTreeSet;

use events::ProgramEvent;
use generic_checks::common::entry::{define_metric_group, make_without_argument};
use generic_checks::common::metric;
use seed::check::{Check, CheckView, Conclusion, Finding, Measure, ObservedEvent};
use seed::registry::CheckDefinition;

pub const CHECK_DEFINITION: CheckDefinition = define_metric_group(
    "counts the unsupported syscalls that programs make; a run with one cannot pass",
    make_without_argument::<UnsupportedSyscalls>,
);

#[derive(Default)]
struct UnsupportedSyscalls {
    syscall_program_pairs: BTreeSet<(u64, String)>,
}

impl Check for UnsupportedSyscalls {
    hears!(ProgramEvent);

    fn observes_whole_run(&self) -> bool {
        true
    }

    fn observe(&mut self, observed: &ObservedEvent<'_>, _: &CheckView<'_>) -> Result<(), Finding> {
        if let Some(ProgramEvent::Unanswered { call, program }) = observed.get() {
            self.syscall_program_pairs.insert((*call, program.clone()));
        }
        Ok(())
    }

    fn conclude(&mut self, _: &CheckView<'_>) -> Conclusion {
        let describe = |(call, program): &(u64, String)| format!("{program} made syscall {call}");
        match self.syscall_program_pairs.first() {
            None => Conclusion::Holds,
            Some(first) => {
                Conclusion::Undecided(format!("{}, which is unsupported", describe(first)))
            }
        }
    }

    fn measures(&self, _: &CheckView<'_>) -> Vec<Measure> {
        match self.syscall_program_pairs.len() as u64 {
            0 => Vec::new(),
            value => vec![metric::count("calls_unanswered", value)],
        }
    }
}
