//! A summary of the operations that a client has printed, from which `probe` decides whether the
//! client was served.

use judge::Datum;
use judge::recorded::JepsenEventType;
use programs::Request;
use util::failure_counts::FailureCounts;

/// What a client did in one run of its command, or in several.
#[derive(Clone, Debug, Default)]
pub(super) struct Activity {
    pub prints_operations: bool,
    pub prints_invocations: bool,
    pub has_exited: bool,
    pub has_succeeded: bool,
    pub has_attempted_write: bool,
    /// The `process` whose write was acknowledged first.
    pub first_writer: Option<String>,
    /// Whether that process has invoked or reported another write since.
    pub has_moved_on: bool,
    /// Whether it took from a queue, or tried to.
    pub has_consumed: bool,
    /// Whether an `acquire` failed, as it does while a client that was killed holds the lock.
    pub was_refused_lock: bool,
    /// The operations that timed out, or that failed although they have no condition.
    pub errors: FailureCounts,
}

impl Activity {
    pub fn on_invocation(&mut self, request: &Request) {
        self.prints_operations = true;
        self.prints_invocations = true;
        self.has_consumed |= is_consuming(request);
        if !request.is_read() {
            self.has_attempted_write = true;
            self.has_moved_on |= self.first_writer.as_ref() == Some(&request.process);
        }
    }

    pub fn on_completion(&mut self, request: &Request, outcome: JepsenEventType, output: &Datum) {
        self.prints_operations = true;
        self.has_consumed |= is_consuming(request);
        self.has_attempted_write |= !request.is_read();
        self.has_moved_on |=
            !request.is_read() && self.first_writer.as_ref() == Some(&request.process);
        match (outcome, request.f.as_str()) {
            (JepsenEventType::Ok, f) => {
                self.has_succeeded = true;
                let has_written =
                    !request.is_read() && (f != "cas" || *output != Datum::Bool(false));
                if has_written && self.first_writer.is_none() {
                    self.first_writer = Some(request.process.clone());
                }
            }
            (JepsenEventType::Fail, "acquire") => self.was_refused_lock = true,
            (JepsenEventType::Fail, "cas" | "txn" | "dequeue" | "release") => {}
            _ => self.errors.add(request.describe_result(outcome, output)),
        }
    }

    pub fn on_exit(&mut self) {
        self.has_exited = true;
    }

    /// Adds what holds for the client in general after another of its runs.
    pub fn add(&mut self, run: &Activity) {
        self.prints_operations |= run.prints_operations;
        self.prints_invocations |= run.prints_invocations;
        self.has_exited |= run.has_exited;
        self.has_consumed |= run.has_consumed;
        self.has_succeeded |= run.has_succeeded;
        self.has_attempted_write |= run.has_attempted_write;
    }
}

fn is_consuming(request: &Request) -> bool {
    matches!(request.f.as_str(), "dequeue" | "drain" | "poll")
}
