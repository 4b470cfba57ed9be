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

/// How a run with other statics has ended. It crosses a process boundary as a number.
#[derive(Clone, Copy)]
pub(crate) enum StaticsResult {
    Passed,
    Failed,
    /// As when a server panics, which it may because it initialises a library twice.
    Inconclusive,
}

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
        self.check_statics(if claims_durability { StaticScope::Boot } else { StaticScope::Host })?;
        if claims_durability { self.check_durability() } else { Ok(()) }
    }

    /// Returns nothing if the code under test has ended the run, or if it could not be made.
    fn run_isolated(&self, control: &dyn Fn() -> u8) -> Option<u8> {
        let timeout = TIME_MIN + 2 * self.sweep_time;
        let attempt = || self.test.context.mode.run_isolated(control, timeout);
        let warn = |error: &io::Error| {
            eprintln!(
                "\n{}: warning: data in shared memory would go unnoticed, because a control run has \
                 failed: {error}",
                self.test.invocation.name
            );
        };
        attempt().or_else(|_| attempt()).inspect_err(warn).ok()?
    }

    /// Gives each server its own statics, as processes have. The clients keep the real ones, so a test
    /// that watches its servers through a static fails then too. It also fails if the servers have one
    /// copy in common, which tells the two apart.
    fn check_statics(&self, scope: StaticScope) -> Result<(), String> {
        let mode = &self.test.context.mode;
        let ends_with = |statics: &'static [LocalStatic], scope, expected: StaticsResult| {
            let control = || {
                mode.separate_statics(statics, scope);
                self.test.run_statics_control(self.seed).unwrap_or(StaticsResult::Inconclusive)
                    as u8
            };
            !statics.is_empty() && self.run_isolated(&control) == Some(expected as u8)
        };
        let statics = mode.local_statics();
        if !ends_with(statics, scope, StaticsResult::Failed)
            || !ends_with(statics, StaticScope::AllServers, StaticsResult::Passed)
        {
            return Ok(());
        }
        let counts: Vec<_> = (1..statics.len()).collect();
        let index = counts
            .partition_point(|&count| !ends_with(&statics[..count], scope, StaticsResult::Failed));
        let (owner, other_way) = match scope {
            StaticScope::Boot => ("boot of a host", NOT_DURABLE),
            _ => ("host", ""),
        };
        Err(format!(
            "the test passes only because its hosts share the `static` {}, so it proves neither \
             replication nor durability. It fails in a control run in which each {owner} has its own. \
             To see that failure, {USE_PROCESSES}. What the hosts are meant to share belongs in a \
             `thread_local!`. {other_way}\n",
            statics[index].name
        ))
    }

    /// Runs the control of [`crate::wipe_control`], which also covers memory that is not a static.
    fn check_durability(&self) -> Result<(), String> {
        let Controls { test, seed, .. } = *self;
        let control = || test.run_wipe_control(seed).unwrap_or(WipeResult::NothingSurvived) as u8;
        let advice = format!(
            "Look for a `static`, a `thread_local!` or a captured value that holds the data, and \
             {USE_PROCESSES}. {NOT_DURABLE}\n"
        );
        let code = self.run_isolated(&control);
        if code == Some(WipeResult::WriteSurvived as u8) {
            return Err(format!(
                "data survives the loss of all hosts without any disk, so the test proves no \
                 durability. In a control run, all disks were wiped while the hosts were down, and \
                 afterwards a client still read an earlier write. {advice}"
            ));
        }
        if code == Some(WipeResult::Unnoticed as u8) && test.context.spec.client_count == 0 {
            eprint!(
                "\n{}: warning: the test also passes if all disks are wiped while the hosts are down, \
                 so it proves no durability. That is expected if it reads nothing back. {advice}",
                test.invocation.name
            );
        }
        Ok(())
    }
}

const NOT_DURABLE: &str =
    "If the service is not meant to be durable, call `.set(\"check.final_fault\", \"none\")`.";
