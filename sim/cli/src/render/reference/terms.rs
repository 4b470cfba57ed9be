//! The entries of the glossary: the product's own nouns, and the words of its output.

use report::glossary::{self, GlossaryEntry};
use runner::claims::accept::ClaimAgreement;
use runner::claims::{ClaimRole, Provenance};

use super::entry::{Entry, Parameter, Part, Topic};

/// Spellings that remain in flags, keys or JSON fields, each with the name that is taught.
pub(crate) const OTHER_SPELLINGS: &[(&str, &str)] = &[
    ("blackout", "final fault"),
    ("no leader", "outage"),
    ("cure", "fix"),
    ("document", "claim.report"),
    ("journal", "crash model"),
    ("measure", "metric"),
    ("plant", "injected bug"),
    ("trouble", "disruption"),
];

const TERMS: &[GlossaryEntry] = &[
    (
        "branch",
        "A run that replays a seed up to some instant, and continues with different randomness.",
    ),
    ("cell", "One combination of settings in a study."),
    (
        "check",
        "A property that the simulator verifies: `always` (safety), `eventually` (liveness), or \
         `sometimes` (reached by at least one seed).",
    ),
    ("claim", "A figure from a published report, which a scenario tries to reproduce."),
    (
        "crash model",
        "The rules for what a power loss can do to unsynced file operations: `ext4`, `btrfs`, \
         `posix` or, for Rust nodes, `strict`. The setting `crash_model` selects one.",
    ),
    ("digest", "A hash of all events of a run. Two runs with the same digest are identical."),
    (
        "disruption",
        "A fault that the timeouts chosen by `tune` must survive without an election. JSON calls \
         it `trouble`.",
    ),
    (
        "fault",
        "A failure that the simulator injects, such as a crash, a partition or a disk error.",
    ),
    (
        "exit",
        "A node returned an error or a server exited, and no injected fault explains that. If a signal killed it, reports say `crash`. In JSON, both have the class `panic`. Exit code 3.",
    ),
    (
        "outage",
        "The time after a crash in which a cluster does not serve. The metric `no_leader_max` ends with the next election, and `no_ack_max` with the next acknowledged write. `tune` shows the mean of the first as `no leader`.",
    ),
    (
        "final fault",
        "A fault on all nodes at the end of a run, by default a power loss, after which clients \
         read back their acknowledged writes. Checks such as `acked_durable` and \
         `acked_never_lost` ask for it. Its phase is named `blackout`.",
    ),
    (
        "fix",
        "A scenario that differs from a failing one in a few settings, and does not have its \
         symptoms. The failing one names it in `shows.cure`.",
    ),
    (
        "heal",
        "To end all faults after the load phase. `eventually` checks must then hold within \
         `settle`.",
    ),
    ("history", "The client operations of a run, with their start and end times."),
    ("host", "A simulated machine: `n1`, `n2` for servers, and `c1`, `c2` for clients."),
    ("incident", "A published outage, recreated as a scenario and its fix."),
    ("injected bug", "A known bug in a node that `--plant` switches on, to test the checks."),
    (
        "load phase",
        "The part of a run in which workloads and faults are active. It starts after `boot`, and \
         lasts for `duration` unless the workloads finish sooner.",
    ),
    (
        "metric",
        "A number measured in a run, such as `write_p99`. Scenarios select metrics in \
         `[measure]`, and JSON has them under `measures`.",
    ),
    (
        "new client",
        "A client that is started after the heal and after the read-back, to check recovery. The \
         API calls it a `probe`.",
    ),
    (
        "node",
        "The server code on a host: Rust code built for the simulator, or an unmodified program.",
    ),
    (
        "not exercised",
        "A check that compared nothing. It is not counted among the checks that held.",
    ),
    (
        "plan",
        "The faults of one run, with their targets and times. `--keep-plan` saves it to a file \
         that can be edited, and `--plan` replays that.",
    ),
    (
        "profile",
        "The hardware of the hosts: disk and network latencies, cores, clock drift and CPU costs. \
         `probe` measures yours, and `explain ssd_lan` prints a built-in one.",
    ),
    ("run", "One simulation of a scenario with one seed."),
    (
        "scenario",
        "A TOML file that describes a test: the cluster, profile, workloads, faults and checks.",
    ),
    (
        "search",
        "A sweep that aims faults at the sites that earlier runs reached. `--search` turns it on.",
    ),
    ("seed", "The number from which all random choices of a run are derived."),
    ("shrink", "To search for the smallest plan that fails the same check."),
    (
        "site",
        "A kind of operation at which a search can aim a fault: a file operation, a message or a \
         log line.",
    ),
    (
        "steady state",
        "The period in which checks such as `requests_succeed` require the behaviour of a cluster \
         that never had a fault: the second half of `recovery`, or the load phase from \
         `check.steady_from` on.",
    ),
    (
        "storm",
        "A search of an unmodified program under the default faults, by the `storm` command.",
    ),
    ("study", "The same seeds run under several combinations of settings."),
    (
        "suite",
        "A built-in scenario, with clients, for a third-party server such as etcd or PostgreSQL.",
    ),
    ("swarm", "A scenario in which each seed enables a random subset of the faults."),
    ("sweep", "Many runs of one scenario with different seeds."),
    (
        "symptom",
        "A condition that a scenario is expected to produce, such as `needless_elections >= 1`. \
         It is listed in `shows.symptoms`.",
    ),
    ("timeline", "The main events of a run, with the state of each host."),
    (
        "verdict",
        "The result of a run: `pass`, `fail`, `shown`, `not_shown`, `vacuous`, `unknown` or \
         `flaky`. A sweep may also be `not tested`, `out of time` or `interrupted`.",
    ),
    ("virtual time", "Simulated time, which skips ahead whenever all hosts are idle."),
    ("workload", "Simulated clients that send requests and record the responses."),
];

const SWEEP_VERDICTS: &[GlossaryEntry] = &[
    ("interrupted", "A signal stopped a sweep; run it again to resume. Exit code 130."),
    (
        "not tested",
        "A sweep had too many vacuous or unknown seeds, or a mistake in the test; or `merge` \
         found seeds missing. Exit code 6.",
    ),
    (
        "out of time",
        "A sweep reached `ci.seconds` before it had run `ci.seeds` seeds. Exit code 8.",
    ),
];

pub(super) fn entries() -> Vec<Entry> {
    let mut all = Vec::new();
    for (section, kind, terms) in [
        ("Terms", "term", TERMS),
        ("Verdicts", "verdict of a run", glossary::VERDICT_TERMS),
        ("Verdicts", "verdict of a sweep", SWEEP_VERDICTS),
        ("Failure classes", "failure class", glossary::FAILURE_CLASS_TERMS),
    ] {
        for (name, about) in terms {
            all.push(Entry::new(Topic::Glossary, kind, name, about).in_section(section));
        }
    }
    // These words mean something only in their context, so the page lists them by that.
    for (kind, about, terms) in [
        (
            "reason why a fault had no effect",
            "Why a planned fault did not fire, or changed nothing.",
            glossary::NO_EFFECT_REASON_TERMS,
        ),
        (
            "status of a saved plan",
            "The result of replaying a saved plan before a sweep.",
            glossary::PLAN_STATUS_TERMS,
        ),
        ("role of a claim", "How a simulated figure was obtained.", &ClaimRole::KEYWORDS),
        (
            "verdict of a claim",
            "How a simulated figure compares with the published one.",
            &ClaimAgreement::WORDS,
        ),
        (
            "provenance of a published value",
            "How a published report obtained its figure.",
            &Provenance::KEYWORDS,
        ),
        ("heading or column", "A label in the output of a command.", glossary::HEADING_TERMS),
    ] {
        let mut words = Vec::new();
        for (name, meaning) in terms {
            words.push(Parameter::of_argument(name.to_string(), &[], String::new(), meaning));
            if TERMS.iter().all(|(term, _)| term != name) {
                all.push(Entry::new(Topic::Other, kind, name, meaning));
            }
        }
        let entry = Entry::new(Topic::Glossary, "term", kind, about);
        let words = Part::Parameters("Values".into(), words);
        all.push(entry.in_section("Words in the output").with([words]));
    }
    all
}
