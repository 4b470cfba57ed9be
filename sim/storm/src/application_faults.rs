//! The faults that a storm adds for an application: what happens to services in production, besides
//! the short faults that any server gets.

use std::time::Duration;

use runner::builder::Table;
use runner::default_faults::{CLIENT_START_DELAY, fault_during_load, full_disk};

use super::application::Application;

/// The share of the faults with a random target that may hit third-party software.
const THIRD_PARTY_SHARE: &str = "20%";
/// Longer than any rollout, which ends by itself.
const ROLLOUT_MAX: &str = "1h";

/// A rollout waits for each host for this long, and for what its stop and its health check may take.
/// That outlasts any outage.
const ROLLOUT_STEP_MIN: Duration = Duration::from_secs(120);

/// Aims a fault mostly at the user's own services.
pub(super) fn at_own_services(fault: Table, application: &Application) -> Table {
    fault.set_some("third_party", application.has_third_party().then_some(THIRD_PARTY_SHARE))
}

/// Aims a fault at a service that others call.
fn at_dependency(fault: Table, application: &Application) -> Table {
    let groups = application.dependency_groups().into_iter().map(|group| format!("{{{group}}}|"));
    fault.set("on", groups.collect::<String>() + "one").set("only_callees", true)
}

/// Ends the seeds that have no final fault with the outage of a dependency, so that nothing restarts a
/// caller that it leaves stuck. A crash closes the caller's connections, and a power loss leaves them open.
pub(super) fn final_outages(application: &Application, load_end: Duration) -> [Table; 2] {
    let outage = |kind| {
        at_dependency(Table::of_kind(kind), application)
            .set("when", load_end)
            .set_all([("lasts", "1s..10s"), ("chance", "60%")])
            .set("extends_load", true)
            .set("replaces_final_fault", true)
    };
    [
        outage("power_loss").heading("Instead of the final fault, only a dependency restarts."),
        outage("crash"),
    ]
}

/// Fills the disk of one of the user's services that has a volume, if there is one.
pub(super) fn full_volume(application: &Application, load_end: Duration) -> Option<Table> {
    let groups = application.own_groups_with_files().into_iter().map(|it| format!("{{{it}}}"));
    let mut groups: Vec<_> = groups.collect();
    // Only a choice among hosts obeys a later `--set` of `fault_free` or `third_party`.
    if groups.len() == 1 {
        groups.extend_from_within(..);
    }
    let fault = full_disk(load_end).set("on", groups.join("|")).set("third_party", "0%");
    // A client command writes too little to fill the last block of a log.
    let fault = fault.set("lasts", "500ms..3s").set("copy_on_write", "on|on|on|off");
    (!groups.is_empty()).then_some(fault)
}

/// The faults on the names of services.
pub(super) fn name_faults(load_end: Duration) -> [Table; 3] {
    let once = |kind, lasts| fault_during_load(kind, load_end, lasts, "25%");
    [
        once("dns_error", "100ms..2s").set("response", "servfail|nxdomain|none"),
        once("dns_slow", "500ms..3s").set("adds", "100ms..3s"),
        once("address_change", "20ms..500ms"),
    ]
}

/// Outages, deployments, and faults in calls and in the first start. A test template gets none of the
/// last kind, because Antithesis promises that faults wait for `setup_complete`.
pub(super) fn application_faults(
    application: &Application,
    load_end: Duration,
    has_boot_faults: bool,
) -> Vec<Table> {
    let own = |fault| at_own_services(fault, application);
    let long = |kind, chance| {
        fault_during_load(kind, load_end, "10s..60s", chance).set("extends_load", true)
    };
    let rollout = |change, chance| {
        own(rollout(change, CLIENT_START_DELAY..load_end, application.restart_time_max())
            .set("chance", chance))
    };
    let mut faults = vec![
        long("crash", "10%").heading("Outages of any service, which outlast timeouts and retries."),
        long("stop", "10%"),
        long("pause", "5%"),
        rollout("restart", "10%").set("on", "each").heading("Deployments."),
    ];
    faults.extend(
        application.has_lasting_files().then(|| rollout("recreate", "15%").set("on", "each")),
    );
    if application.host_count() > 1 {
        // A later restart of its callers would undo what the outage has done to them.
        let late = (CLIENT_START_DELAY + load_end * 3) / 4..load_end;
        let of_dependency =
            |kind, chance| at_dependency(long(kind, chance), application).set("when", late.clone());
        let in_call = |kind: &str, lasts: &str| {
            let fault =
                Table::of_kind(kind).set("on", "there").set("lasts", lasts).set("chance", "25%");
            own(fault.set_all([("when.request", "."), ("when.nth", "1..80"), ("times", "1..2")]))
        };
        faults.extend([
            long("network_partition", "10%").heading("A service that is unreachable."),
            of_dependency("crash", "25%").heading("A dependency that is down, stalled or slow."),
            of_dependency("stop", "15%"),
            of_dependency("pause", "25%"),
            of_dependency("link_slow", "15%").set("adds", "100ms..500ms|500ms..5s"),
            in_call("crash", "20ms..500ms")
                .heading("After a request has arrived, and before its reply."),
            in_call("connection_reset", "1ms..100ms"),
            in_call("link_holds", "500ms..3s"),
        ]);
    }
    if has_boot_faults {
        let kill = |key: &str, trigger: &str, nth: &str, chance: &str| {
            let fault = Table::of_kind("crash").set("on", "there").set("during", "boot");
            let fault = fault.set_all([
                (key, trigger),
                ("when.nth", nth),
                ("lasts", "100ms..1s"),
                ("chance", chance),
            ]);
            // The entrypoints of stock images do not survive a kill while they initialise.
            fault.set_some("third_party", application.has_third_party().then_some("0%"))
        };
        faults.extend([
            kill("when.event", "printed", "1..6", "8%")
                .heading("A kill in the first start, or in a migration."),
            kill("when.event", "syncing", "1..8", "8%"),
        ]);
        faults.extend(
            (application.host_count() > 1).then(|| kill("when.request", ".", "1..30", "15%")),
        );
    }
    faults
}

fn rollout(change: &str, when: std::ops::Range<Duration>, restart_time_max: Duration) -> Table {
    let fault = Table::of_kind("rollout").set("change", change).set("when", when);
    let within = (ROLLOUT_STEP_MIN + restart_time_max).min(Duration::from_secs(3600));
    fault.set("within", within).set("lasts", ROLLOUT_MAX).set("extends_load", true)
}

/// The rolling upgrade of `hosts`, in every seed. It begins in the middle of the load, so that each
/// version writes and reads. Half of the seeds stop it halfway, so that all checks meet mixed versions.
pub(super) fn upgrade(
    hosts: &str,
    load_end: Duration,
    pause: Duration,
    restart_time_max: Duration,
) -> Table {
    let load = load_end.saturating_sub(CLIENT_START_DELAY);
    rollout(
        "upgrade",
        CLIENT_START_DELAY + load / 4..CLIENT_START_DELAY + load / 2,
        restart_time_max,
    )
    .set("on", hosts)
    .set("pause", pause..2 * pause)
    .set("stops_at", "100%|1%..99%")
    .heading("The hosts start with their previous version.")
}

/// Faults among mixed versions. Those with a time are over before a slow upgrade has got far, so these
/// follow the restarts.
pub(super) fn upgrade_faults(host_count: u64, pause: Duration) -> Vec<Table> {
    let after_restart = |kind: &str| {
        let fault = Table::of_kind(kind).set("on", "one").set("when.event", "booted");
        let fault = fault.set("when.nth", format!("1..{}", host_count + 2));
        fault
            .set("when.after", Duration::ZERO..2 * pause)
            .set("lasts", pause / 20..pause)
            .set("chance", "35%")
    };
    let partition = (host_count > 1).then_some("network_partition");
    ["crash", "power_loss", "pause"].into_iter().chain(partition).map(after_restart).collect()
}
