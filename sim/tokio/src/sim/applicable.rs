//! The kinds of fault that cannot affect a test.

/// Returns why a fault cannot apply, so that no test appears to have survived it.
pub(super) fn check_applies(kind: &str) -> Result<(), String> {
    let why = match kind {
        "clock_step" | "clock_strobe" => {
            "`SystemTime` is one true clock; `clock_drift` and `suspend` act on `tokio::time`"
        }
        "compute_slow" | "thread_holds" => {
            "it needs the threads of a program; tasks are preempted without it"
        }
        "dns_error" | "dns_slow" | "address_change" => {
            "only programs have a DNS server and changing addresses"
        }
        "ids_duplicated" | "retry_storm" => "it changes only the built-in clients",
        _ => return Ok(()),
    };
    Err(format!("the fault `{kind}` cannot apply to a `Sim`: {why}"))
}
