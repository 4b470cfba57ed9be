//! The events and log lines of programs and their clients, as plain data. Checks and reports read
//! them without depending on the tracer.
//!
//! This crate is internal. Use its types through `programs`, which re-exports them.

mod assertion;
mod corruption;
pub mod fatal_output;
mod file_access;
mod history;
mod log;
mod names;
mod program;
mod reply;
mod role;
pub mod terminal;

pub use assertion::{Assertion, AssertionEvent, AssertionKind};
pub use corruption::reports_corruption;
pub use file_access::FileAccess;
pub use history::{HistoryEvent, Request};
pub use log::{LogLine, LogSink, LogSource};
pub use names::{signal_name, syscall_name};
pub use program::{ComputationEvent, PartialLineEvent, ProgramEvent, SanitizerEvent};
pub use reply::{ReplyEvent, ReplyMonitor, ServerProblem};
pub use role::RoleEvent;
