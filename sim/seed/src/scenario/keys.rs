//! Every key of a scenario, by the table in which it stands, with its sentence: what `explain` knows of
//! them. Keys with one value say it themselves (`host::settings!`); lists and tables, which
//! `Scenario::read` takes in by hand, are described here.
//!
//! Left out: what nodes, loads, faults and machines take; their words say that.

use host::settings::{Field, Settings};

use super::storm::{SwarmHead, ToleranceHead};
use super::{Budget, CheckHead, Cluster, Head, Incident, Limits, ShowsHead, settings};
use crate::plan::FaultHead;

/// A table's name and its keys.
pub type Table = (&'static str, Vec<Field>);

fn keys(own: Vec<Field>, more: &[(&'static str, &'static str, &'static str)]) -> Vec<Field> {
    let one = |(name, kind, about): &(&'static str, &'static str, &'static str)| {
        let default = "";
        let allowed = "";
        Field { name, about, kind, default, allowed }
    };
    own.into_iter().chain(more.iter().map(one)).collect()
}

/// All tables of a scenario; the empty name is the head.
pub fn tables() -> Vec<Table> {
    vec![
        ("", keys([Head::fields(), settings::head_fields()].concat(), HEAD)),
        ("cluster", keys(Cluster::fields(), CLUSTER)),
        ("workload", keys(Vec::new(), WORKLOAD)),
        ("swarm", keys(SwarmHead::fields(), SWARM)),
        ("tolerates", ToleranceHead::fields()),
        ("fault", keys(FaultHead::fields(), FAULT)),
        ("when", keys(Vec::new(), WHEN)),
        ("check", keys([CheckHead::fields(), settings::check_fields()].concat(), CHECK)),
        ("shows", keys(ShowsHead::fields(), SHOWS)),
        ("incident", Incident::fields()),
        ("measure", keys(Vec::new(), MEASURE)),
        ("ci", Budget::fields()),
        ("limits", Limits::fields()),
        ("claim", keys(Vec::new(), CLAIM)),
    ]
}

type Keys = &'static [(&'static str, &'static str, &'static str)];

const HEAD: Keys = &[
    ("varies", "list of keys", "The keys in which its cure and its siblings may differ from it."),
    ("sibling_of", "scenario", "The scenario beside which it stands, if it is no cure of it."),
    (
        "claim_seeds",
        "count",
        "Each claim is judged under the seeds from 0 up to this; 200 by default.",
    ),
    (
        "full",
        "table",
        "What the load and the nodes of a model to scale have at `--set scale=1`: keys of the other tables, \
         with other values.",
    ),
];
const CLUSTER: Keys = &[
    ("config", "table", "Settings of the node; `explain NODE` lists them."),
    ("draw", "table", "Settings of the node with a list of values, of which each seed draws one."),
    ("program", "text or list", "A command that runs on each host; short for the node `program`."),
];
const WORKLOAD: Keys = &[
    ("kind", "workload", "Who asks for what; `explain KIND` has its other keys."),
    (
        "before",
        "on or off",
        "It runs to its end before the other loads, the faults and the measures of clients begin: so a run \
         starts with a long log, or a backlog.",
    ),
];
const SWARM: Keys = &[(
    "around",
    "list of keys",
    "Settings that are timeouts: `lasts = \"around\"` draws how long a fault lasts from just below to just \
     above one of them.",
)];
const FAULT: Keys = &[(
    "when",
    "duration range",
    "A time or range after the load has begun, or { event = WORD, nth = N, after = TIME }; with nth = \
     \"each\" it strikes at every one, also while it still lasts, at most `times` if that is given. Or \
     a condition, \"write_p99 > 100ms\": it strikes when that first holds of the load so far.",
)];
const WHEN: Keys = &[
    ("event", "word", "What the fault waits for; `list` names the events there are."),
    ("on", "host", "Only events of this host count; without it, those of any."),
    ("nth", "count", "The how manieth of these events it is; `each`: after every one of them."),
    ("after", "duration", "How long after the event the fault acts; a range draws it."),
];
const CHECK: Keys = &[
    ("always", "list of checks", "What has to hold at every moment."),
    ("eventually", "list of checks", "What has to come about once everything is healed."),
    (
        "sometimes",
        "list of checks",
        "What a sweep should see now and then; never is a failure of the sweep.",
    ),
];
const SHOWS: Keys = &[(
    "symptoms",
    "list",
    "What a run has to show: \"MEASURE >= VALUE\", `<=` or `==`, or \"violates(CHECK)\": that check is then \
     expected to fail.",
)];
const MEASURE: Keys = &[(
    "columns",
    "list of measures",
    "What pages, sweeps and results print first, in this order.",
)];
const CLAIM: Keys = &[
    ("report", "report", "The report that has the figure; `list` names them."),
    ("row", "text", "The figure's name there, as constants have it in `fitted_on`."),
    ("claim", "text", "What the report says, in one line."),
    ("value", "figure", "What the report prints; `A -> B` for an order."),
    ("measure", "measure", "Which measure of ours stands against it."),
    (
        "order",
        "list of measures",
        "Measures whose medians have to go the way the report's figures go.",
    ),
    ("setting", "key", "The value in force that stands against it: an input."),
    (
        "role",
        "word",
        "On what our figure rests: predicted, fitted, charged, input or contradicted.",
    ),
    ("provenance", "word", "Where the report has its figure from: measured, predicted or derived."),
    (
        "sized",
        "true or false",
        "Whether it grows with the machine: a model to scale takes it times `scale`.",
    ),
    ("note", "text", "Why we miss, or where the system's own source says otherwise."),
];
