//! The control runs of a test that has passed with all hosts in one process. They show whether it has
//! passed only because of that. The test's closures must not remember a failure that only a control has
//! caused, so each is isolated.

use std::io;
use std::ops::Range;
use std::time::Duration;

use crate::explain::{Test, WITHOUT_FAULTS};
use crate::local_statics::LocalStatic;
use crate::mode::{StaticScope, USE_PROCESSES};
use crate::statics_control::find_needed_static;
use crate::wipe_control::WipeResult;

/// A control run gets this much more than twice the time of the sweep.
const TIME_MIN: Duration = Duration::from_secs(10);
/// Clients may reach a second server only after a fault, so this many seeds with faults are controls too.
const FAULTY_SEED_COUNT: usize = 10;
const NOT_DURABLE: &str =
    "If the service is not meant to be durable, call `.set(\"check.final_fault\", \"none\")`.";

pub(crate) struct Controls<'a> {
    pub test: &'a Test,
    pub seeds: Range<u64>,
    pub sweep_time: Duration,
}

impl Controls<'_> {
    /// Returns why the test proves nothing, if a control shows that.
    pub fn run(&self) -> Result<(), String> {
        let settings = &self.test.context.spec.settings;
        let claims_durability = settings.get("check.final_fault").is_none_or(|it| it != "none");
        let scope = if claims_durability { StaticScope::Boot } else { StaticScope::Host };
        let statics = self.test.context.mode.local_statics();
        let (of_test, of_service): (Vec<_>, Vec<_>) =
            statics.iter().partition(|it| self.test.context.mode.is_of_test(it));
        if let Some(text) = self.explain_needed_static(of_service, scope, FAULTY_SEED_COUNT) {
            return Err(text + "\n");
        }
        if claims_durability {
            self.check_durability()?;
        }
        // That may be a store, but also a mock of shared storage, or a flag for the first boot.
        if let Some(text) = self.explain_needed_static(of_test, scope, 0) {
            self.warn(&text);
        }
        Ok(())
    }

    fn warn(&self, text: &str) {
        eprintln!("\n{}: warning: {text}", self.test.invocation.name);
    }

    fn warn_of_failure(&self, error: &io::Error) {
        self.warn(&format!(
            "data in shared memory would go unnoticed; a control has failed: {error}"
        ));
    }

    /// Returns nothing if the code under test has ended the process.
    fn run_isolated(&self, control: &dyn Fn() -> u8) -> io::Result<Option<u8>> {
        let timeout = TIME_MIN + 2 * self.sweep_time;
        let attempt = || self.test.context.mode.run_isolated(control, timeout);
        attempt().or_else(|_| attempt())
    }

    fn explain_needed_static(
        &self,
        statics: Vec<&'static LocalStatic>,
        scope: StaticScope,
        faulty_seed_count: usize,
    ) -> Option<String> {
        let mut seeds = vec![format!("{}{WITHOUT_FAULTS}", self.seeds.start)];
        if self.test.context.spec.has_random_faults() {
            seeds.extend(self.seeds.clone().take(faulty_seed_count).map(|seed| seed.to_string()));
        }
        let passes = |seed: &str, statics: &[&'static LocalStatic], scope| {
            let control = || {
                self.test.context.mode.separate_statics(statics, scope);
                self.test.outcome_of(seed).is_ok_and(|outcome| !outcome.failed()).into()
            };
            Ok(self.run_isolated(&control)?.map(|code| code != 0))
        };
        let needed = find_needed_static(statics, &seeds, scope, &passes);
        let needed = needed.inspect_err(|error| self.warn_of_failure(error)).ok()??;
        let (owner, other_way) = match scope {
            StaticScope::Boot => ("boot of a host", NOT_DURABLE),
            _ => ("host", ""),
        };
        Some(format!(
            "the test passes only because its hosts share the `static` {}, so it proves neither \
             replication nor durability. It fails in a control run in which each {owner} has its own. \
             To see that failure, {USE_PROCESSES}. What the hosts are meant to share belongs in a \
             `thread_local!`. {other_way}",
            needed.name
        ))
    }

    /// Runs the control of [`crate::wipe_control`], which also covers memory that is not a static.
    fn check_durability(&self) -> Result<(), String> {
        let (test, seed) = (self.test, self.seeds.start);
        let control = || test.run_wipe_control(seed).unwrap_or(WipeResult::NothingSurvived) as u8;
        let advice = format!(
            "Look for a `static`, a `thread_local!` or a captured value that holds the data, and \
             {USE_PROCESSES}. {NOT_DURABLE}"
        );
        let code = self.run_isolated(&control).inspect_err(|it| self.warn_of_failure(it));
        let code = code.ok().flatten();
        if code == Some(WipeResult::WriteSurvived as u8) {
            return Err(format!(
                "data survives the loss of all hosts without any disk, so the test proves no \
                 durability. In a control run, all disks were wiped while the hosts were down, and \
                 afterwards a client still read an earlier write. {advice}\n"
            ));
        }
        if code == Some(WipeResult::Unnoticed as u8) && test.context.spec.client_count == 0 {
            self.warn(&format!(
                "the test also passes if all disks are wiped while the hosts are down, so it proves no \
                 durability. That is expected if it reads nothing back. {advice}"
            ));
        }
        Ok(())
    }
}
