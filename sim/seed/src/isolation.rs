//! A run's side of [`Isolation`]. madsim does not let the run's thread start another, so it asks the
//! thread that is waiting for it.

use std::sync::Arc;
use std::sync::mpsc::{self, Sender};
use std::time::Duration;

use host::backend::Attachment;
use host::simulated::{IsolatedTask, Isolation};

use crate::Time;

/// A task for a copy of one host.
pub(crate) struct IsolationRequest {
    pub host_name: String,
    pub task: IsolatedTask,
    pub attachment: Option<Attachment>,
    /// How long the task may take.
    pub time_limit_ns: Time,
    pub reply: Sender<bool>,
}

#[derive(Clone)]
pub(crate) struct Isolator {
    /// `None` says that the run is over.
    pub requests: Sender<Option<IsolationRequest>>,
    /// By node: the end of the time in which it cannot get a fault, provided that it is not ready.
    pub fault_free_until: Vec<Time>,
}

impl Isolator {
    /// `hardware` describes everything besides the name that a copy of the host depends on.
    pub fn of_host(&self, host: usize, name: &str, hardware: &str, now: Time) -> Option<Isolation> {
        let time_limit_ns = *self.fault_free_until.get(host)?;
        let requests = self.requests.clone();
        let host_name = name.to_string();
        let run = move |task, attachment| {
            let (reply, answer) = mpsc::channel();
            let host_name = host_name.clone();
            let sent = requests.send(Some(IsolationRequest {
                host_name,
                task,
                attachment,
                time_limit_ns,
                reply,
            }));
            sent.is_ok() && answer.recv() == Ok(true)
        };
        Some(Isolation {
            fingerprint: format!(
                "{name} {} {time_limit_ns} {hardware}",
                self.fault_free_until.len()
            ),
            time_without_faults: Duration::from_nanos(time_limit_ns.checked_sub(now)?),
            run: Arc::new(run),
        })
    }
}
