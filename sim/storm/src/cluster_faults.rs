//! The faults that a storm adds for a cluster. Bugs of replication need several changes of the leader
//! in a row, each of which leaves a log partly replicated, and faults at random hosts and times seldom
//! produce that.
//!
//! Each entry is in a minority of the seeds, and then fires several times, so that seeds differ in
//! their mix. All times are multiples of the cluster's failover time.

use std::time::Duration;

use runner::builder::Table;
use runner::default_faults::FaultTimes;
use seed::check::FinalFault;

/// The event with which the guess of the leader moves to the winner.
const ELECTION: &str = "leader_guessed";

/// `final_fault` says what the cluster must survive on all hosts at once. Faults that may overlap in
/// that way go no further, because a system may rely on the memory of its other replicas.
pub(super) fn cluster_faults(
    host_count: u64,
    times: &FaultTimes,
    final_fault: FinalFault,
) -> Vec<Table> {
    // A count for a load of 24 failovers, in proportion to this one.
    let repeats =
        |most: f64| format!("1..{}", (most * times.failovers() / 24.0).clamp(1.0, 500.0) as u64);
    let fault = |kind: &str, on: &str, [least, most]: [f64; 2], chance: &str| {
        let lasts = times.failover.mul_f64(least)..times.failover.mul_f64(most);
        Table::of_kind(kind).set("on", on).set("lasts", lasts).set("chance", chance)
    };
    let timed =
        |fault: Table, most| fault.set("when", times.load.clone()).set("times", repeats(most));
    let after = |fault: Table, event: &str, delay: Duration, most| {
        let fault = fault.set("when.event", event).set("when.nth", repeats(12.0));
        fault.set("when.after", Duration::ZERO..delay).set("times", repeats(most))
    };
    // Some states, such as Figure 8 of the Raft paper, need the same fault in several terms in a row.
    let in_a_row = |fault, delay, most| after(fault, ELECTION, delay, most).set("when.nth", "each");
    let soon = Duration::from_millis(3);
    let later = times.failover / 4;
    let directions = ("direction", "both|both|in|out");
    let mut faults = vec![
        timed(fault("network_partition", "leader", [1.0, 4.0], "50%"), 8.0)
            .set_all([directions])
            .heading("Changes of the leader."),
        timed(fault("pause", "leader", [0.5, 3.0], "25%"), 10.0),
        timed(fault("link_holds", "leader", [0.5, 4.0], "25%"), 10.0).set_all([directions]),
        fault("link_slow", "each", [0.0, 0.0], "30%")
            .set("lasts", times.load.end)
            .set("adds", Duration::from_millis(1)..times.failover / 10)
            .heading("Latency widens the moments in which only some hosts know."),
        in_a_row(fault("network_partition", "there", [1.0, 4.0], "35%"), 2 * soon, 12.0)
            .set_all([directions])
            .heading("A new leader, before its first entry is committed."),
        after(fault("network_partition", "there", [1.0, 4.0], "30%"), ELECTION, later, 8.0),
        after(fault("network_partition", "leader", [1.0, 4.0], "25%"), "link_healed", later, 6.0)
            .heading("The leader, while another host catches up."),
    ];
    if host_count > 2 {
        faults.push(timed(fault("network_bridge", "follower", [2.0, 8.0], "25%"), 4.0));
    }
    let restarts: &[&str] = match final_fault {
        FinalFault::PowerLoss => &["crash", "power_loss"],
        FinalFault::Crash => &["crash"],
        _ => &[],
    };
    for kind in restarts {
        faults.extend([
            timed(fault(kind, "leader", [0.02, 2.0], "15%"), 6.0).heading(
                "Restarts: of the leader, of all hosts, in an election, and under another fault.",
            ),
            timed(fault(kind, "each", [0.02, 0.5], "12%"), 2.0),
            in_a_row(fault(kind, "there", [0.02, 2.0], "10%"), soon, 6.0),
            in_a_row(fault(kind, "follower", [0.004, 0.04], "15%"), soon, 10.0),
            after(fault(kind, "there", [0.02, 1.0], "12%"), "fault", 2 * times.failover, 6.0),
        ]);
    }
    faults
}
