//! The keys of a scenario's tables. A new key is a field of one of these structs, and needs nothing
//! else to be read, validated, shown, explained and `--set`.

use std::time::Duration;

use config::doc::SettingsReader;
use hardware::profile::OptionalConstants;
use host::LinePattern;
use host::settings::{SettingField, Settings, Text};
use host::unit::{Ratio, Size};

use super::bounds::BOUNDS_KEY;
use super::date::StartDate;
use super::settings::OptionalNodeKeys;
use crate::aim::Aim;

host::settings! {
    /// The fault injected into all nodes simultaneously before clients read their data back.
    pub enum FinalFaultSetting { PowerLoss = "power_loss", Crash = "crash", Nothing = "none" }

    /// Whether the computation of programs takes virtual time.
    pub enum ComputationSetting { Ignored = "ignored", Charged = "charged" }

    /// The top-level keys of a scenario.
    pub struct TopLevelKeys {
        /// A one-line summary of the scenario. Required.
        title: Text = "";
        /// A description of what happens in the scenario and why it matters.
        about: Text = "";
        /// A base scenario: a built-in one, or a file in the same directory. This one inherits
        /// every key that it does not set, except `title`, `about`, `varies`, `sibling_of`,
        /// `ci.weight`, `[shows]`, `[[claim]]` and `[incident]`. A `[[workload]]` or `[[fault]]`
        /// without `kind` modifies the inherited entry at the same position, and one with `kind`
        /// replaces it. `fault = []` removes all inherited faults.
        like: Text = "";
        /// The hardware: a built-in profile such as `ssd_lan`, the name of a file in your
        /// `profiles/`, or a `.toml` path relative to the scenario. Required.
        profile: Text = "";
        /// The maximum length of the load phase. It ends sooner if the workloads finish.
        duration: Duration = "60s", "1ms..24h";
        /// How long clients keep running after all faults are healed, unless they finish sooner.
        recovery: Duration = "0ns", "0ns..24h";
        /// The time allowed for the `eventually` checks to pass and for programs to recover, after
        /// all faults are healed and the clients have stopped. The default is extended to the
        /// deadline of `leader_within`. It must exceed the timeouts that recovery can wait for.
        settle: Duration = "10s", "1ms..24h";
        /// The time from the start of the run to the start of the load phase. For programs with
        /// `ready`, it is the minimum time, and the default is zero.
        boot: Duration = "1s", "0ns..1h";
        /// Runs a scaled-down model of a larger system: the profile's bandwidths, caches and disk
        /// sizes are divided by this factor, and its per-byte CPU costs are multiplied by it.
        /// `[full]` holds the workload and node settings that apply with `--set scale=1`.
        scale: u64 = "1", "1..1000";
        /// Each seed lengthens `duration` by a random amount up to this percentage, so that the
        /// load phase does not always end at the same point of a periodic flush. The default for
        /// programs is 25%.
        duration_jitter: Ratio = "0%";
        /// Guesses the leader from what the nodes log or send, for the targets `leader` and
        /// `follower` and the event `leader_guessed`. The targets prefer a role that a node has
        /// reported. No check or metric sees the guess.
        guess_leader: bool = "off";
        /// The faults that a search has added to a seed. The command that replays a failure of a
        /// search sets it.
        aim: Aim = "";
        /// With `charged`, the CPU time of the programs on the cluster's hosts is measured, and passes
        /// as virtual time on their cores. The profile's `cpu_second` scales it. A run then depends
        /// on what was measured, besides its seed.
        computation: ComputationSetting = "ignored";
        /// A file with the costs that a run with `computation = "charged"` has measured. The command
        /// that replays such a run sets it.
        costs: Text = "";
        /// The date and time at which the run starts, in UTC: `2030-06-15`, `2030-06-15T12:00:00Z`, or
        /// `@` and the seconds since 1970. If it is not set, it moves to a time at which the certificates among
        /// the scenario's files are valid.
        date: StartDate = "2026-01-01";
    }

    /// The `[cluster]` table: the system under test.
    pub struct Cluster {
        /// The name of the node (the system under test) to run. Required, unless `program` is set.
        node: Text = "";
        /// The number of hosts that run the node. They are named `n1`, `n2` and so on.
        hosts: u64 = "5", "1..64";
    }

    /// The keys of `[check]` other than its lists of checks.
    pub struct CheckTable {
        /// A run with fewer acknowledged operations is vacuous. 0 also turns off the other rules
        /// that make a run vacuous, except the one about reading back. A sweep whose checks
        /// compared nothing still fails.
        min_acks: u64 = "1", "0..1000000000";
        /// The data model of the operations that clients print: one of the `judge` models, such as
        /// `cas-register`, `set` or `list-append`. By default it is inferred from the operations.
        model: Text = "";
        /// The consistency level to check: `linearizable`, `serializable`, `snapshot-isolation`,
        /// `read-committed`, `eventual` or `stale-reads`. Setting it adds the check `consistent`,
        /// which replaces `linearizable`. With `durable`, `acked_durable` replaces it instead.
        consistency: Text = "";
        /// The fault injected into all nodes simultaneously before clients read their data back:
        /// `power_loss`, `crash` or `none`.
        final_fault: FinalFaultSetting = "power_loss";
        /// The share of seeds that have the final fault. It restarts a background worker that is
        /// stuck, so only the other seeds can show one. `storm --compose` sets 60%.
        final_fault_chance: Ratio = "100%";
        /// Moves the steady state, which `requests_succeed` and similar checks examine, from the
        /// second half of `recovery` into the load phase: it begins this long after the start of
        /// that phase. The cluster must then serve its clients despite the faults that are active.
        steady_from: Duration = "0ns", "0ns..1d";
        /// Adds the check `service_recovers`: after all faults are healed, and again after the
        /// read-back, a newly started client must get a write acknowledged.
        service_recovers: bool = "off";
        /// With `service_recovers`: in half of the seeds, a minority of the nodes is cut off from the
        /// rest when the other faults end, and the rest must serve new clients. A client command
        /// gets their names in `WAVETANK_CUT_OFF`, and must be able to use another host.
        majority_serves: bool = "off";
        /// Adds the check `service_healthy`: requests must not fail without faults, nor more often after
        /// them than without. The run also watches jobs and services with a restart policy for 60 s at its end, and some seeds
        /// soak.
        service_healthy: bool = "off";
        /// The share of operations that may end with a server error under `service_healthy`.
        error_share: Ratio = "0%";
        /// With `service_healthy`, one seed in 100 (18, 118 and so on) continues its load after the heal,
        /// for this long or for 1,000 operations, and its servers stay up for all of that time. With 0s
        /// no seed does.
        soak: Duration = "2min", "0ns..1d";
        /// Replaces `linearizable` with `reads_valid`, for a system that may serve old data.
        allow_stale_reads: bool = "off";
        /// A regular expression that no line of a server's output may match.
        never_printed: LinePattern = "";
        /// A regular expression for the lines with which a program, or its client, announces a change
        /// that is meant to happen, such as a transfer of leadership. Warnings treat it like a fault.
        maintenance_when: LinePattern = "";
        /// A command that runs on a client's host at the end of the run, and must exit with 0
        /// within `settle`. Otherwise its output is the violation.
        final_command: Text = "";
    }

    /// The keys of `[shows]` other than `symptoms`.
    pub struct ShowsSection {
        /// The scenario with the fix, in which the symptoms must not occur. `run` prints both side
        /// by side.
        cure: Text = "";
        /// The percentage of a sweep's seeds that must show the symptoms.
        share: Ratio = "100%";
        /// The scenario's position in the `tour` command. 0 means that it is not in the tour.
        tour: u64 = "0", "0..99";
    }

    /// The `[ci]` table: the size of the scenario's sweep in CI.
    pub struct CiBudget {
        /// The number of seeds to run, starting at seed 0.
        seeds: u64 = "20", "1..1000000";
        /// The budget of wall time, in seconds. No new seed starts after it.
        seconds: u64 = "60", "1..3600";
        /// The scenario's share of the time of `sweep NODE`, relative to the node's other
        /// scenarios. With 0 it is omitted. `like` does not inherit it.
        weight: u64 = "0", "0..1000";
    }

    /// The `[limits]` table: resource limits beyond which a run is aborted.
    pub struct Limits {
        /// The maximum memory that a run may use for file contents, queues and history. Its programs
        /// together may use as much real memory again.
        memory: Size = "16GiB", "1MiB..1024GiB";
        /// The maximum number of task polls in a run.
        polls: u64 = "200000000", "1000..100000000000";
    }
}

/// The keys that are among the effective values even if a scenario omits them. Stored sweeps and studies
/// are found by a hash of those values in the order of reading, so neither may change.
const ALWAYS_LISTED: &[&str] = &[
    "title", "about", "like", "profile", "duration", "recovery", "settle", "boot", "scale",
    "min_acks", "seeds", "seconds",
];

fn optional_fields<S: Settings>() -> Vec<SettingField> {
    S::fields().into_iter().filter(|field| !ALWAYS_LISTED.contains(&field.name)).collect()
}

/// Reads the keys of `table` that are in [`ALWAYS_LISTED`].
pub(super) fn read_listed<S: Settings>(r: &mut SettingsReader<'_>, section: &str, table: &mut S) {
    let mut fields = S::fields();
    fields.retain(|field| ALWAYS_LISTED.contains(&field.name));
    r.read_fields(section, "", &fields, &mut |name, text| table.set(name, text));
}

/// Reads the other keys.
pub(super) fn read_optional<S: Settings>(r: &mut SettingsReader<'_>, section: &str, table: &mut S) {
    let mut fields = optional_fields::<S>();
    fields.iter_mut().for_each(|field| field.default = "");
    r.read_fields(section, "", &fields, &mut |name, text| table.set(name, text));
}

/// The full names of the keys that `--set` accepts although they are not among the effective values.
pub fn optional_key_names() -> impl Iterator<Item = String> {
    let tables = [
        ("", optional_fields::<TopLevelKeys>()),
        ("check.", optional_fields::<CheckTable>()),
        ("ci.", optional_fields::<CiBudget>()),
        ("cluster.config.", OptionalNodeKeys::fields()),
    ];
    tables
        .into_iter()
        .flat_map(|(table, fields)| fields.into_iter().map(move |it| format!("{table}{}", it.name)))
        .chain([BOUNDS_KEY.into()])
        .chain(
            OptionalConstants::fields().into_iter().map(|it| format!("profile.{}.value", it.name)),
        )
}
