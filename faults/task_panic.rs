//! Makes one of the node's tasks panic at its next poll, as a rare bug or a failed assertion would.
//! The node must contain the panic or exit, not keep running without the task. In the simulator, a
//! panic that escapes a task ends the process. A supervisor restarts the node after 100 ms, so the
//! panic itself does not fail the run.
//!
//! The task is one named `task`, or one with a name chosen randomly among the host's tasks. It does
//! not panic unless it is polled before the fault ends. Each panic counts as an effect.
//!
//! Not modelled: panics inside `Drop`, which the simulator's own tests cover. See `crash` for
//! aborts.

use host::settings::Text;
use seed::fault::properties::{Facility, FaultProperties};
use seed::fault::{Fault, FaultControl};

host::settings! {
    /// The parameters of `task_panic`.
    pub struct TaskPanicParams {
        /// The name that the node gave the task. If empty, an existing task is chosen randomly.
        task: Text = "";
    }
}

pub const FAULT_DESCRIPTION: &str = "\
    Makes the task named `task`, or a random one, panic at its next poll. If the node exits as a \
    result, it restarts after 100 ms.";
pub const PROPERTIES: FaultProperties = FaultProperties::NONE.acting_on(Facility::Tasks);

pub fn make_fault(p: TaskPanicParams) -> impl Fault {
    p
}

impl Fault for TaskPanicParams {
    fn begin(&self, control: &mut FaultControl<'_>, hosts: &[usize]) -> String {
        let inject = |host: &usize| {
            let task = control.panic_task(*host, &self.task.0).unwrap_or("no task");
            format!("{} {task}", control.host_name(*host))
        };
        hosts.iter().map(inject).collect::<Vec<_>>().join(", ")
    }

    fn end(&self, control: &mut FaultControl<'_>, hosts: &[usize]) {
        for host in hosts {
            control.cancel_task_panics(*host);
        }
    }
}
