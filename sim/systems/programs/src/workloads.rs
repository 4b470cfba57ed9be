//! The workloads of programs: client programs, setup and final commands, and built-in clients for
//! common protocols.

// Shared by the workloads below.
mod reporter;
mod wire;

use generic_workloads::cfg_if;
use programs::{HistoryEvent, ProgramEvent};

cfg_if! {
    if #[cfg(all())] {
        #[dated]
        mod antithesis;
        #[dated]
        mod final_command;
        // A client program may print the date.
        #[dated]
        #[events(ProgramEvent, HistoryEvent)]
        mod program;
        #[dated]
        mod setup;
        #[events(ProgramEvent, HistoryEvent)]
        mod wire_put;
    }
}
