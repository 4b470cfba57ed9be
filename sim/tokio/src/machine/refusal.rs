//! Ends a run whose code needs something that one process cannot simulate. That is an error and no
//! verdict, so the code under test is not blamed.

use std::backtrace::Backtrace;

use harness::mode::USE_PROCESSES;

use super::watchdog;
use crate::libc_hooks::caller::caller;

/// What may need a thread of tokio's blocking pool: a part of the name of a calling function, the
/// cause, and a remedy that works in one process.
const POOL_USERS: [(&str, &str, &str); 6] = [
    ("to_socket_addrs", NAME_LOOKUP, USE_ADDRESSES),
    ("lookup_host", NAME_LOOKUP, USE_ADDRESSES),
    ("GaiResolver", NAME_LOOKUP, USE_ADDRESSES),
    ("tokio::fs::", "`tokio::fs` of the real tokio", "depend on wavetank-tokio under tokio's name"),
    ("tokio::io::blocking", "tokio's `stdout`, `stderr` or `stdin`", "use `println!`"),
    ("", "`spawn_blocking` of the real tokio", "call that of wavetank-tokio"),
];
const NAME_LOOKUP: &str = "a DNS look-up through the real tokio";
const USE_ADDRESSES: &str = "give the library an IP address, such as 10.0.0.1 for n1 or one from wavetank-tokio's `lookup_host`";

/// `remedy` is one that works in one process.
pub(crate) fn report(problem: &str, remedy: Option<&str>) {
    let machine = caller();
    // A process that is killed would not have run its destructors.
    if machine.as_ref().is_some_and(|machine| machine.resources.is_exiting()) {
        return;
    }
    let host = machine.as_ref().map_or("a madsim task", |it| it.host.name());
    let remedy = remedy.map_or(String::new(), |remedy| format!("{remedy}, or "));
    let message = format!("{host}: {problem}; {remedy}{USE_PROCESSES}");
    watchdog::record_escape(&message);
    seed::escape::report_escape(message);
}

/// Reports that the code that is running has given a job to tokio's blocking pool. Only its stack shows
/// what for.
pub(super) fn refuse_blocking_pool() {
    let stack = Backtrace::force_capture().to_string();
    let user = POOL_USERS.iter().find(|(function, ..)| stack.contains(function));
    let (_, cause, remedy) = user.expect("the last entry matches any stack");
    report(&format!("{cause} needs a thread, which is not supported in one process"), Some(remedy));
}
