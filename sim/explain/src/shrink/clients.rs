//! Observes what the clients of a run do: a summary for the user, and the operations that a plan
//! can skip.

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};

use record::event::{ClientEvent, KernelEvent, Phase};
use seed::Time;
use seed::observe::{ObservedActivity, Observer};
use seed::plan::ClientOpId;

/// The operation kind under which a `program` client records one run of its command.
const COMMAND_RUN_KIND: &str = "run";
/// The operations that one client issued in a run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientActivity {
    /// The name of the client's host, such as `c2`.
    pub host: String,
    /// How often a `program` client ran its command before the final fault.
    pub command_runs: usize,
    /// Whether a `program` client ran its command to read back after the final fault.
    pub has_read_back_run: bool,
    /// The number of other operations by kind, such as `put`. A `program` client's command prints
    /// them.
    pub operations_by_kind: BTreeMap<&'static str, usize>,
    /// The keys of those operations.
    pub keys: BTreeSet<String>,
}

/// An observer that collects the activity of each client.
#[derive(Default)]
pub(super) struct ClientObserver {
    host_names: Vec<String>,
    is_reading_back: bool,
    /// The clients that issued an operation, by client number.
    pub activity_by_client: BTreeMap<u64, ClientActivity>,
    /// The operations that a plan can skip.
    pub skippable_ops: BTreeSet<ClientOpId>,
}

impl ClientObserver {
    fn record_invocation(&mut self, host: usize, client: u64, kind: &'static str, key: &str) {
        let activity = self.activity_by_client.entry(client).or_insert_with(|| ClientActivity {
            host: self.host_names[host].clone(),
            ..ClientActivity::default()
        });
        if kind != COMMAND_RUN_KIND {
            *activity.operations_by_kind.entry(kind).or_default() += 1;
            activity.keys.extend((!key.is_empty()).then(|| key.to_string()));
        } else if self.is_reading_back {
            activity.has_read_back_run = true;
        } else {
            activity.command_runs += 1;
        }
    }
}

impl Observer for ClientObserver {
    fn begin(&mut self, hosts: &[&str], _nodes: usize) {
        self.host_names = hosts.iter().map(|name| name.to_string()).collect();
    }

    fn see(&mut self, _at_ns: Time, activity: &ObservedActivity<'_>) {
        match *activity {
            ObservedActivity::SkippableOp { client, op } => {
                self.skippable_ops.insert((client, op));
            }
            ObservedActivity::Event { by, event } => {
                let event: &dyn Any = event;
                if let Some(ClientEvent::Invoked { client, kind, key, .. }) = event.downcast_ref() {
                    self.record_invocation(by.host, *client, kind, key);
                } else if let Some(KernelEvent::Phase(phase)) = event.downcast_ref() {
                    self.is_reading_back |= *phase == Phase::ReadBack;
                }
            }
            _ => {}
        }
    }
}
