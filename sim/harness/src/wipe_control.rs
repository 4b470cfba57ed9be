//! A control run for tests whose hosts share one process. There a `static` outlives a power loss, so
//! a service that keeps its data in one appears to be durable, whether or not it also writes a log.
//!
//! The control wipes all disks at a moment at which the test has taken all hosts down. A write from
//! before that moment that is read afterwards has survived in memory.

use std::collections::BTreeSet;

use events::Request;
use host::Mutex;
use judge::Datum;
use seed::scripted::ScriptedFault;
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
    has_recorded_write: bool,
    has_survivor: bool,
}

/// What the control has shown. It crosses a process boundary as a number.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum WipeResult {
    NothingSurvived,
    /// A read after the wipe has returned a value from before it.
    WriteSurvived,
    /// The test has passed in spite of the wipe, and has recorded no write to judge that by.
    Unnoticed,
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
    pub(crate) fn wipe_if_attached(engine: &Client) {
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
            Some(value) if !state.is_wiped => {
                state.has_recorded_write = true;
                state.written.insert((key, value.clone()));
            }
            None if state.is_wiped && state.written.contains(&(key, output.clone())) => {
                state.has_survivor = true;
            }
            _ => {}
        }
    }

    /// The result, if the run has passed.
    pub fn result(&self) -> WipeResult {
        match *self.0.lock() {
            State { has_survivor: true, .. } => WipeResult::WriteSurvived,
            State { is_wiped: true, has_recorded_write: false, .. } => WipeResult::Unnoticed,
            _ => WipeResult::NothingSurvived,
        }
    }
}
