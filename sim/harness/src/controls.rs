//! The control runs of a test that has passed with all hosts in one process. They show whether it has
//! passed only because of that. The test's closures must not remember a failure that only a control has
//! caused, so each is isolated.

use std::io;
use std::time::Duration;

use crate::explain::Test;
use crate::local_statics::LocalStatic;
use crate::mode::{StaticScope, USE_PROCESSES};
use crate::wipe_control::WipeResult;

/// A control run gets this much more than twice the time of the sweep.
const TIME_MIN: Duration = Duration::from_secs(10);
/// The most runs of the search for a static. A test that needs none of them takes one.
const STATICS_RUNS_MAX: u32 = 64;
const NOT_DURABLE: &str =
    "If the service is not meant to be durable, call `.set(\"check.final_fault\", \"none\")`.";

pub(crate) struct Controls<'a> {
    pub test: &'a Test,
    pub seed: u64,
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
        if let Some(text) = self.explain_needed_static(&of_service, scope) {
            return Err(text + "\n");
        }
        if claims_durability {
            self.check_durability()?;
        }
        // That may be a store, but also a mock of shared storage, or a flag for the first boot.
        if let Some(text) = self.explain_needed_static(&of_test, scope) {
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
        statics: &[&'static LocalStatic],
        scope: StaticScope,
    ) -> Option<String> {
        let mut runs = 0..STATICS_RUNS_MAX;
        let mut passes = |statics: &[&'static LocalStatic], scope| {
            runs.next().ok_or_else(|| io::Error::other("too many statics change the result"))?;
            let control = || {
                self.test.context.mode.separate_statics(statics, scope);
                self.test.passes_without_faults(self.seed).into()
            };
            Ok(self.run_isolated(&control)?.map(|code| code != 0))
        };
        let needed = find_needed_static(statics, scope, &mut passes);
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
        let Controls { test, seed, .. } = *self;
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

/// Finds a static that the servers must share for the test to pass. `passes` makes a run in which some
/// statics are separated, and returns nothing if that crashes.
///
/// A separate copy also lacks what the test has set before, and the clients cannot watch it. So each
/// static is judged alone, and only if the test passes when the servers have one new copy in common.
fn find_needed_static<T: Copy>(
    statics: &[T],
    scope: StaticScope,
    passes: &mut impl FnMut(&[T], StaticScope) -> io::Result<Option<bool>>,
) -> io::Result<Option<T>> {
    if statics.is_empty() {
        return Ok(None);
    }
    match (passes(statics, scope)?, statics) {
        (Some(true), _) | (None, [_]) => Ok(None),
        (Some(false), [only]) => {
            Ok((passes(statics, StaticScope::AllServers)? == Some(true)).then_some(*only))
        }
        _ => {
            let (first, second) = statics.split_at(statics.len() / 2);
            match find_needed_static(first, scope, passes)? {
                None => find_needed_static(second, scope, passes),
                found => Ok(found),
            }
        }
    }
}
