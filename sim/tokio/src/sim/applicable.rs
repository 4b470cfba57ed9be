//! The kinds of fault that cannot affect a test.

use std::sync::LazyLock;

use seed::internal::Facility;
use seed::registry::Registry;

/// Every built-in fault, whether it applies or not.
pub(super) static ALL_FAULTS: LazyLock<Registry> =
    LazyLock::new(|| Registry { faults: faults::words(), ..Registry::default() });

/// Returns why a fault cannot apply, so that no test appears to have survived it.
pub(super) fn check_applies(kind: &str) -> Result<(), String> {
    let why = match ALL_FAULTS.fault_properties(kind).acts_on {
        Some(Facility::WallClock) => {
            "`SystemTime` is one true clock; `clock_drift` and `suspend` act on `tokio::time`"
        }
        Some(Facility::Threads) => {
            "it needs the threads of a program; tasks are preempted without it"
        }
        Some(Facility::Names) => "only programs have a DNS server and changing addresses",
        Some(Facility::BuiltInClients) => "it changes only the built-in clients",
        Some(Facility::Tasks | Facility::MessageClasses) | None => return Ok(()),
    };
    Err(format!("the fault `{kind}` cannot apply to a `Sim`: {why}"))
}
