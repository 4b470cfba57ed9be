//! Checks that a client's command exits with 0 after all faults are healed and the nodes have
//! restarted from the final fault. During the load phase the command may fail, for example when it
//! loses its connection.
//!
//! The violation is reported at the end of the run, so that data loss is reported before the
//! command failure that it causes. The engine reports a command that never exits.

use std::collections::BTreeMap;

use programs::ProgramEvent;
use seed::check::{Check, Conclusion, Fact, Finding, View};
use seed::event::{ClientEvent, KernelEvent, OpEnd};
use seed::registry::CheckDefinition;

use crate::common::entry::{always, without_argument};
use crate::common::phase::starts_phase;

pub const WORD: CheckDefinition = always(
    "a client's command exits with 0 after all faults are healed and all nodes have restarted",
    without_argument::<CommandSucceeds>,
);

#[derive(Default)]
struct CommandSucceeds {
    is_reading_back: bool,
    /// The command that each client's host runs after the final fault.
    commands: BTreeMap<usize, String>,
    /// Why each host's command last failed.
    reasons: BTreeMap<usize, String>,
    failure: Option<Finding>,
}

impl Check for CommandSucceeds {
    hears!(KernelEvent, ClientEvent, ProgramEvent);

    fn observe(&mut self, fact: &Fact<'_>, view: &View<'_>) -> Result<(), Finding> {
        self.is_reading_back |= starts_phase(fact, "read_back_begins");
        if !self.is_reading_back {
            return Ok(());
        }
        let reason = match fact.get() {
            Some(ProgramEvent::Ended { code }) => Some(format!(
                "with exit code {code} until `within` has passed; raise `within` if the server \
                 is just slow to recover"
            )),
            Some(ProgramEvent::Stuck { why }) => Some(format!("because {why}")),
            _ => None,
        };
        self.reasons.extend(reason.map(|reason| (fact.host, reason)));
        match fact.get() {
            Some(ClientEvent::Invoked { kind: "run", key, .. }) => {
                self.commands.insert(fact.host, key.clone());
            }
            Some(ClientEvent::Returned { end: OpEnd::Fail, .. }) if self.failure.is_none() => {
                let Some(command) = self.commands.get(&fact.host) else { return Ok(()) };
                let reason = self.reasons.get(&fact.host).map_or("", String::as_str);
                let host = view.name(fact.host);
                let text = format!(
                    "a client failed after all faults were healed; `{command}` fails on {host} \
                     {reason}"
                );
                self.failure = Some(Finding::at(fact.host, text));
            }
            _ => {}
        }
        Ok(())
    }

    fn conclude(&mut self, _: &View<'_>) -> Conclusion {
        self.failure.take().map_or(Conclusion::Holds, Conclusion::Violated)
    }

    fn reads_back(&self) -> bool {
        true
    }
}
