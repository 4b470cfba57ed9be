//! The description of every scenario key, grouped by table, for `explain`. Single-valued keys are
//! documented where `host::settings!` declares them. Lists and tables, which `Scenario::read`
//! parses directly, are documented here.
//!
//! The parameters of nodes, workloads, faults and profiles are documented with their definitions.

use host::settings::{SettingField, Settings};

use super::fault_limits::{SwarmTable, ToleratesTable};
use super::settings::OptionalNodeKeys;
use super::{CheckTable, CiBudget, Cluster, Limits, PublishedIncident, ShowsSection, TopLevelKeys};
use crate::plan::{FaultHead, FaultScope};
use crate::trigger::{SOURCE_KEYS, field};

/// A table's name and its keys.
pub type TableSchema = (&'static str, Vec<SettingField>);

/// Returns all tables of a scenario. The one with an empty name holds the top-level keys.
pub fn table_schemas() -> Vec<TableSchema> {
    let tables: [(&str, Vec<SettingField>, KeyDocs); _] = [
        ("", TopLevelKeys::fields(), TOP_LEVEL_KEY_DOCS),
        ("cluster", Cluster::fields(), CLUSTER_KEY_DOCS),
        ("cluster.config", OptionalNodeKeys::fields(), &[]),
        ("workload", Vec::new(), WORKLOAD_KEY_DOCS),
        ("swarm", SwarmTable::fields(), SWARM_KEY_DOCS),
        ("tolerates", ToleratesTable::fields(), &[]),
        ("fault", [FaultHead::fields(), FaultScope::fields()].concat(), FAULT_KEY_DOCS),
        ("when", SOURCE_KEYS.iter().map(|key| key.field.clone()).collect(), WHEN_KEY_DOCS),
        ("check", CheckTable::fields(), CHECK_KEY_DOCS),
        ("shows", ShowsSection::fields(), SHOWS_TABLE_KEY_DOCS),
        ("incident", PublishedIncident::fields(), &[]),
        ("measure", Vec::new(), MEASURE_KEY_DOCS),
        ("ci", CiBudget::fields(), &[]),
        ("limits", Limits::fields(), &[]),
        ("claim", Vec::new(), CLAIM_KEY_DOCS),
        ("tune", Vec::new(), TUNE_KEY_DOCS),
        ("compose", Vec::new(), COMPOSE_KEY_DOCS),
    ];
    let schema = |(table, mut fields, docs): (&'static str, Vec<SettingField>, KeyDocs)| {
        fields.extend(docs.iter().map(|&(name, kind, about)| field(name, kind, about)));
        (table, fields)
    };
    tables.map(schema).into()
}

type KeyDocs = &'static [(&'static str, &'static str, &'static str)];

const TOP_LEVEL_KEY_DOCS: KeyDocs = &[
    (
        "without",
        "list of keys",
        "With `like`: the keys and tables that are not inherited, such as `fault` or `cluster.draw`.",
    ),
    (
        "extra_fault",
        "list of tables",
        "With `like`: faults to add after the inherited ones. Each has the keys of a `[[fault]]`.",
    ),
    (
        "vars",
        "table",
        "Variables. `{NAME}` stands for one in any value, and in the templates of programs. If it \
         has a list of values, each seed picks one, and only commands, `env` and templates can use \
         it.",
    ),
    (
        "varies",
        "list of keys",
        "The keys in which this scenario's fix and sibling scenarios may differ from it.",
    ),
    (
        "sibling_of",
        "scenario",
        "The scenario that this one is a variant of. Not needed if this one is its fix \
         (`shows.cure`).",
    ),
    (
        "claim_seeds",
        "count",
        "The number of seeds, starting at 0, used to judge each claim. The default is 200.",
    ),
    (
        "full",
        "table",
        "For a scaled-down scenario: the workload and node settings that apply with `--set \
         scale=1`. Its keys override those of the other tables.",
    ),
];
const CLUSTER_KEY_DOCS: KeyDocs = &[
    ("config", "table", "The node's settings. `explain NODE` lists them."),
    (
        "group",
        "table",
        "Groups of hosts. `[cluster.group.NAME]` has `hosts`, such as `[\"n2\", \"n3\"]`, and the \
         node settings in which they differ. `{NAME}` stands for their names.",
    ),
    (
        "draw",
        "table",
        "Node settings that vary by seed. Each has a list of values, from which every seed picks \
         one.",
    ),
    (
        "program",
        "text or list",
        "A command to run on each host. Shorthand for using the node `program`.",
    ),
];
const WORKLOAD_KEY_DOCS: KeyDocs = &[
    (
        "kind",
        "workload",
        "The name of the client workload. `explain KIND` lists its other keys. Required.",
    ),
    (
        "before",
        "on or off",
        "Runs this workload to completion before the other workloads, the faults and the client \
         metrics start. Use it to start a run with a long log or a backlog. Checks observe it. It \
         costs as much CPU time as any other workload, and may take at most an hour of virtual \
         time. Off by default.",
    ),
];
const COMPOSE_KEY_DOCS: KeyDocs = &[
    (
        "files",
        "list of paths",
        "The compose files that supply `{from compose}` in the settings of groups, relative to `project`. `storm --compose` writes this table.",
    ),
    ("name", "text", "The name of the compose project."),
    ("scale", "list of SERVICE=COUNT", "The values of `--scale`."),
    (
        "variables",
        "list of names",
        "The variables that a run must find in the environment, `.env` or an `env_file`.",
    ),
    (
        "unset",
        "list of names",
        "The variables that count as not set, even on a machine that has them.",
    ),
    ("pwd", "path", "The value of `$PWD` in the compose files, relative to `project`."),
];

const TUNE_KEY_DOCS: KeyDocs = &[
    (
        "choose",
        "list of settings",
        "The settings that `tune` chooses, in this order. `--choose` replaces the list.",
    ),
    (
        "derive",
        "list of equations",
        "Settings that follow from another, such as `heartbeat_ms = election_ms / 10`. `--derive` \
         adds to them.",
    ),
    (
        "vary",
        "text",
        "A setting and its values, such as `payload=10KB,1MB`. `tune` prints a row for each. \
         `--vary` replaces it.",
    ),
    (
        "bounds",
        "list of comparisons",
        "Limits on metrics that `tune` requires, besides `check.bounds`. `--bound` adds to them.",
    ),
    (
        "survive",
        "list of faults",
        "The disruptions that must not cause an election, such as `disk_stall 1s`. They replace \
         those that `tune` takes from the profile, and `--survive` replaces both.",
    ),
    (
        "faults_at",
        "range of durations",
        "When the disruptions and the leader's crash begin, after the start of the load. By \
         default after 20% to 40% of it.",
    ),
    ("set", "table", "Keys of the scenario that apply only while it is tuned. `--set` wins."),
];
const SWARM_KEY_DOCS: KeyDocs = &[(
    "around",
    "list of keys",
    "The keys of settings that are timeouts. A fault with `lasts = \"around\"` lasts a random \
     time just below, at or above one of them.",
)];
const FAULT_KEY_DOCS: KeyDocs = &[
    (
        "when",
        "duration range",
        "When the fault fires; by default, at the start of the load phase. Either a time or range \
         after that start; or an event, `{ event = NAME, nth = N, after = TIME }`; or a condition \
         such as `\"write_p99 > 100ms\"`, which fires the first time it holds. Its metric covers \
         the whole load phase so far, not a sliding window. It is evaluated every 50 ms, and \
         after 5 s at intervals of 1% of the elapsed time.",
    ),
    (
        "copy_from",
        "name",
        "Instead of `kind`: a built-in scenario or a file in the same directory, which must list \
         all of its faults itself. The entry stands for that scenario's faults at `positions`, \
         and later entries are numbered after them.",
    ),
    (
        "positions",
        "list of ranges",
        "With `copy_from`: the faults to copy, counted from 0 as `show` prints them, such as \
         `[\"0..4\", \"9\"]`. A range includes both ends.",
    ),
];
const WHEN_KEY_DOCS: KeyDocs = &[
    ("on", "host", "Counts only events on this host. By default, events on any host count."),
    (
        "nth",
        "count",
        "Which occurrence triggers the fault, counted from 1 at the start of the fault's phase: a \
         number or a range. `each` triggers it at every occurrence, even while it is still \
         active, up to `times` if that is set.",
    ),
    (
        "after",
        "duration",
        "The delay between the event and the fault. A range gives a random delay.",
    ),
];
const CHECK_KEY_DOCS: KeyDocs = &[
    (
        "always",
        "list of checks",
        "Invariants (safety checks) that must hold at all times. If neither this nor `eventually` \
         is set, the node's default checks apply; `always = []` turns them off.",
    ),
    (
        "eventually",
        "list of checks",
        "Liveness checks that must pass within `settle` after all faults are healed, such as \
         `leader_within(5s)`. Setting it also turns off the node's default `always` checks.",
    ),
    (
        "sometimes",
        "list of checks",
        "Situations that at least one seed must reach. A sweep of at least `ci.seeds` seeds fails \
         if none does.",
    ),
    (
        "bounds",
        "list of comparisons",
        "Limits on metrics, such as `write_p99 <= 50ms`, in the syntax of `shows.symptoms`. A run that \
         exceeds one fails, and a run that lacks the metric is vacuous. `--set` takes several, \
         separated by commas.",
    ),
];
const SHOWS_TABLE_KEY_DOCS: KeyDocs = &[(
    "symptoms",
    "list",
    "The symptoms that a run must show: a comparison such as \"METRIC >= VALUE\" (also `<=` or \
     `==`), or \"violates(CHECK)\" for a check that is expected to fail.",
)];
const MEASURE_KEY_DOCS: KeyDocs = &[(
    "columns",
    "list of metrics",
    "The metrics that reports, sweeps and results print first, in this order.",
)];
const CLAIM_KEY_DOCS: KeyDocs = &[
    (
        "report",
        "report",
        "The published report that contains the figure. `list` shows all reports.",
    ),
    (
        "row",
        "text",
        "The name of the figure in that report. Profile constants refer to it in `fitted_on`.",
    ),
    ("claim", "text", "The report's claim, in one line."),
    ("value", "figure", "The figure as the report prints it. With `order`, write `A -> B`."),
    ("measure", "metric", "The simulated metric to compare with the figure."),
    (
        "order",
        "list of metrics",
        "Metrics whose medians must be in the same order as the report's figures.",
    ),
    ("setting", "key", "The scenario key to compare with the figure, if the figure is an input."),
    (
        "role",
        "keyword",
        "The basis of the simulated figure: predicted, fitted, charged, input or contradicted.",
    ),
    (
        "provenance",
        "keyword",
        "How the report obtained its figure: measured, predicted or derived.",
    ),
    (
        "sized",
        "true or false",
        "Whether the figure grows with the hardware. If so, a scaled-down scenario multiplies \
         its result by `scale`.",
    ),
    (
        "note",
        "text",
        "Why the simulation misses the figure, or where the system's source code contradicts it.",
    ),
];
