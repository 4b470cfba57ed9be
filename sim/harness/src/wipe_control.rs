//! A control run for tests whose hosts share one process. There a `static` outlives a power loss, so
//! a service that keeps its data in one appears to be durable, whether or not it also writes a log.
//!
//! The control wipes all disks at a moment at which the test has taken all hosts down. A write from
//! before that moment that is read afterwards has survived in memory.

use std::collections::BTreeSet;

use events::Request;
use host::Mutex;
use judge::Datum;
use judge::recorded::JepsenEventType;
use seed::internal::ScriptedFault;
use seed::workload::Client;

use crate::applicable::ALL_FAULTS;

const WIPE_FAULT: &str = "disk_wiped";

/// The attachment of the control run.
#[derive(Default)]
pub(crate) struct WipeControl(Mutex<State>);

#[derive(Default)]
struct State {
    is_wiped: bool,
    /// The keys and values that were acknowledged before the wipe, and not written again after it.
    written: BTreeSet<(Option<Datum>, Datum)>,
    survivor: Option<String>,
}

/// The value that a request stores.
fn value_of(request: &Request) -> Option<&Datum> {
    match &request.input {
        _ if request.is_read() => None,
        Datum::List(expected_and_new) => expected_and_new.last(),
        value => Some(value),
    }
}

impl WipeControl {
    /// In the control run, the first call replaces the disks of all servers. Those that no other fault
    /// keeps down boot immediately.
    pub fn wipe_if_attached(engine: &Client) {
        let Some(control) = engine.host.attachment::<WipeControl>() else { return };
        if std::mem::replace(&mut control.0.lock().is_wiped, true) {
            return;
        }
        let wipe = ALL_FAULTS.faults.iter().find(|fault| fault.word == WIPE_FAULT);
        let wipe = wipe.and_then(|fault| fault.make(&Default::default()).ok());
        let wipe = wipe.expect("the fault is built in, and has no parameters");
        let servers: Vec<_> = engine.members.all.iter().map(|it| it.name.clone()).collect();
        drop(ScriptedFault::begin(engine, WIPE_FAULT, wipe, &servers));
    }

    pub fn on_invocation(&self, request: &Request) {
        let mut state = self.0.lock();
        if let Some(value) = value_of(request).filter(|_| state.is_wiped) {
            state.written.remove(&(request.key.clone(), value.clone()));
        }
    }

    pub fn on_success(&self, request: &Request, output: &Datum) {
        let mut state = self.0.lock();
        let key = request.key.clone();
        match value_of(request) {
            Some(value) if !state.is_wiped => _ = state.written.insert((key, value.clone())),
            None if state.is_wiped && state.written.contains(&(key, output.clone())) => {
                state.survivor.get_or_insert(request.describe_result(JepsenEventType::Ok, output));
            }
            _ => {}
        }
    }

    /// The first read that has returned a value from before the wipe.
    pub fn survivor(&self) -> Option<String> {
        self.0.lock().survivor.clone()
    }
}
