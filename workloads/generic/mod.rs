//! Workloads that need no client library: client programs, setup and final commands, built-in
//! clients for common protocols, and a client that only waits for an election.

// Shared by the workloads below.
mod reporter;
mod wire;

use programs::{HistoryEvent, ProgramEvent};

cfg_if! {
    if #[cfg(all())] {
        #[dated]
        mod antithesis;
        mod await_leader;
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
