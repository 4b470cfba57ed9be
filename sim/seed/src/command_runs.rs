//! Tells the operations of clients from the runs of the commands that print them.
//!
//! Each run of a client's command is recorded as an operation too, because some clients print none. Where
//! they do, counting both would double the throughput, and hide an outage behind runs that exit with 0.

use std::collections::BTreeMap;

use record::event::{ClientEvent, OpOutcome};

/// The `kind` of the operation that stands for a run.
const RUN_KIND: &str = "run";

#[derive(Clone, Copy, Debug, Default)]
struct Client {
    /// The operation of its latest run.
    run: u64,
    has_ever_printed: bool,
    /// Whether an operation of that run has failed, or has an unknown outcome.
    has_printed_failure: bool,
}

/// The state of each client that runs a command.
#[derive(Clone, Debug, Default)]
pub struct CommandRuns(BTreeMap<usize, Client>);

impl CommandRuns {
    /// Call it for every event of clients. Returns whether this one ends a run that must not count as an
    /// operation. A failed run counts, unless it has printed the failure.
    #[inline]
    pub fn is_redundant(&mut self, host: usize, event: &ClientEvent) -> bool {
        if let ClientEvent::Invoked { op, kind: RUN_KIND, .. } = event {
            let client = self.0.entry(host).or_default();
            (client.run, client.has_printed_failure) = (*op, false);
            return false;
        }
        let Some(client) = self.0.get_mut(&host) else { return false };
        match *event {
            ClientEvent::Invoked { .. } => client.has_ever_printed = true,
            ClientEvent::Returned { op, end: OpOutcome::Ok, .. } => {
                return op == client.run && client.has_ever_printed;
            }
            ClientEvent::Returned { op, .. } if op == client.run => {
                return client.has_printed_failure;
            }
            ClientEvent::Returned { .. } => client.has_printed_failure = true,
            _ => {}
        }
        false
    }

    /// Whether an open operation is the run of a command that prints its own.
    pub fn is_printing_run(&self, host: usize, op: u64) -> bool {
        self.0.get(&host).is_some_and(|client| client.run == op && client.has_ever_printed)
    }
}
