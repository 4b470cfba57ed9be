//! Definitions of the verdicts, reasons, headings and column names in the output, which `explain`
//! prints. Reports pass their headings through [`checked_glossary_term`] or
//! [`require_defined_headings`], so a heading without a definition is a compile error.
//!
//! Metrics and checks are described where they are declared.

/// A term and its definition.
pub type GlossaryEntry = (&'static str, &'static str);

pub const VERDICT_TERMS: &[GlossaryEntry] = &[
    ("pass", "No check failed, and the run tested something. Exit code 0."),
    (
        "fail",
        "A check failed, a node panicked, or the run hit a limit. The failure class says which, \
         and determines the exit code.",
    ),
    (
        "shown",
        "The run had every symptom in `shows.symptoms`, and no other check failed. Next to its \
         fix, a scenario is labelled `reproduced`, and the fix `fixed`. Exit code 0.",
    ),
    (
        "not_shown",
        "All checks held, but a symptom that the scenario lists under [shows] was missing. Exit \
         code 5.",
    ),
    (
        "vacuous",
        "No check failed, but the run tested nothing: it had fewer than `check.min_acks` \
         acknowledged operations, or a workload or check had nothing to work on. Each is judged \
         separately, so a busy producer does not hide an idle consumer; `explain NAME` gives its \
         rule. A run in which no check compared anything is vacuous too, unless it has only the \
         default checks of programs. Exit code 6.",
    ),
    (
        "unknown",
        "The simulator could not decide, for example after an unsupported syscall, or the seed \
         could not be run. A sweep tolerates a small fraction of such seeds. Exit code 6.",
    ),
    (
        "flaky",
        "A sweep ran the seed twice and the runs differed, so neither result is reliable. See \
         `verify`. Exit code 4.",
    ),
];

pub const FAILURE_CLASS_TERMS: &[GlossaryEntry] = &[
    ("safety", "An invariant (an `always` check) was violated. Exit code 1."),
    (
        "liveness",
        "A liveness property (an `eventually` check) did not hold in time after all faults were \
         healed. Exit code 2.",
    ),
    ("panic", "A node panicked, and no injected fault explains the panic. Exit code 3."),
    ("nondeterminism", "Two runs of the same seed differed. Exit code 4."),
    ("livelock", "A task keeps waking itself, so virtual time does not advance. Exit code 7."),
    ("deadlock", "All tasks are blocked waiting for each other. Exit code 7."),
    (
        "memory",
        "The run used more memory than `limits.memory`, or its process or programs used more than \
         the sweep's --memory, or a program printed without end. Exit code 8.",
    ),
    (
        "time",
        "The run exceeded `limits.polls`, or took more wall time than --seed-timeout. Exit code \
         8.",
    ),
    ("died", "The worker process died while running the seed, on both attempts. Exit code 8."),
];

pub const NO_EFFECT_REASON_TERMS: &[GlossaryEntry] = &[
    ("late", "The load phase or the run ended before the fault was due."),
    ("no_event", "The event that triggers the fault did not occur, or did not occur often enough."),
    (
        "branched",
        "The run is a branch, and the fault was scheduled on the other side of the branch point.",
    ),
    ("nobody", "No host matched the fault's `on` selector."),
    (
        "spared",
        "The fault would have done more permanent damage than [tolerates] allows, so its hosts \
         were spared.",
    ),
    ("down", "The fault's hosts were already down."),
    ("unmet", "The fault fired, but there was no activity for it to affect."),
];

pub const PLAN_STATUS_TERMS: &[GlossaryEntry] = &[
    ("fails", "The plan still fails in the same way: the bug is not fixed. This fails the sweep."),
    (
        "fails_otherwise",
        "The plan fails, but with a different check or failure class. This fails the sweep.",
    ),
    (
        "passes",
        "The plan no longer fails. If it has anchors, a search has reached its situation, and \
         the checks held.",
    ),
    ("caught", "The plan's injected bug was detected, as expected."),
    (
        "escaped",
        "The plan's injected bug was not detected, although nothing has changed since the plan \
         was saved. This fails the sweep.",
    ),
    (
        "missed",
        "The code or the scenario has changed, and no run reaches the plan's situation, so the \
         sweep exits with 6. For a plan with an injected bug it is only a warning, which also \
         means that the bug did not show. Run `shrink` on a seed again, or delete the plan.",
    ),
    (
        "unreadable",
        "The plan refers to a name or a host that no longer exists. The error is printed below \
         the table. The sweep exits with 6 if the plan has anchors and no injected bug, or if its \
         scenario has been renamed.",
    ),
];

#[rustfmt::skip]
pub const HEADING_TERMS: &[GlossaryEntry] = &[
    // Runs.
    ("symptoms", "The symptoms listed under [shows], each with its measured value and whether it was present."),
    ("plan", "The faults that fired: time, kind, hosts, trigger, duration and parameters."),
        ("curves", "The series that matter most for the run, over its whole length; `run --series` draws all. Each column shows a peak, or the mean of a rate or a share of time. For the leader and the lease it shows the holder's number, or a dot for a gap. `!` marks the start of a fault."),
    ("why", "The output of `run --why`. For a failed run, when the failure became inevitable. For any other, what the latency of operations consists of, which resource is saturated, and what delayed the heartbeat before an election."),
("timeline", "The most relevant events of the run, each with the state of every node after it."),
    ("trace", "All recorded events of the run, each with the state of every node after it."),
    ("metrics", "Values measured during a run. The metrics that the scenario lists come first."),
    ("this run", "The metric's value in this run. If the scenario has a fix (`shows.cure`), the next column is the fix with the same seed."),
    ("verdict", "The result of a run or sweep, or of checking a claim from a published report."),
    ("cost", "The run's virtual time, its numbers of events and task polls, and its digest."),
    ("rerun", "The command that reproduces this result."),
    ("shrink", "The command that searches for a smaller fault plan with the same failure."),
    ("warning", "Task polls took so much of the virtual time that measured times are inflated or invalid."),
    ("no effect", "A fault that fired but changed nothing."),
    ("terminal output", "In an HTML report: the text that the command prints to the terminal."),
    // Sweeps.
    ("seed", "The number that determines every random choice in a run."),
    ("failed at", "The virtual time at which the check was violated."),
    ("violation", "The message of the violated check."),
    ("sometimes", "Conditions that should occur in some runs, and how often they occurred."),
    ("faults", "For each kind of fault: how many were planned, how many fired, and their effects."),
    ("planned", "The number of faults in the seeds' plans."),
    ("fired", "The number of planned faults that were injected."),
    ("effects", "The sum of tasks killed, bytes lost, messages held back, and operations and polls delayed."),
    ("p5..p95", "The range from the 5th to the 95th percentile across seeds."),
    ("p10", "The 10th percentile across seeds."),
    ("p50", "The median across seeds."),
    ("p90", "The 90th percentile across seeds."),
    ("p99", "The 99th percentile across seeds."),
    ("p999", "The 99.9th percentile across seeds."),
    ("max", "The maximum across seeds."),
        ("distribution", "A histogram of the metric across seeds, from its minimum to its maximum."),
    ("min", "The minimum across seeds."),
    ("worst seed", "The seed with the highest value of the metric, or the lowest if it measures useful work."),
("nonzero seeds", "The number of seeds in which the count was at least 1."),
    ("saved plans", "Plans saved by `shrink --keep`. They are replayed before the sweep."),
    ("results", "The file with the sweep's results, one line per seed."),
    // Studies.
    ("runs_failed", "The number of the cell's runs that did not pass. Runs that ended early are excluded from the metrics."),
    ("quantiles", "Percentiles across each cell's seeds. They use the nearest-rank method, so each is an observed value."),
    ("column", "The measured quantity."),
    ("seeds", "The number of seeds, or their range."),
    ("recommended", "The cell that satisfies all constraints and has the lowest value of the column being minimised."),
    ("effect of each parameter", "How the column changes as the parameters go from their first to their last value, one after another."),
    ("deciding parameters", "The parameter values that decide whether the study's bound holds."),
    ("parameter", "A setting that the study varies."),
    ("from", "In a study: the parameter's first value."),
    ("to", "In a study: the parameter's last value."),
    ("afterwards", "The column's value once this parameter, and those above it, have their last value."),
    ("failed", "Failed runs, grouped by failure class, with the command that reruns the first of each group."),
    ("Pareto front", "A plot of the cells by two columns in which lower is better. A cell is on the front if no other cell beats it in both."),
    ("heat map", "One column plotted in colour against two parameters."),
    ("cells", "Every combination of settings that was run, with its results."),
    // `probe`, `tune` and `compare`.
    ("measured", "The number of samples that `probe` took of each operation, and their latencies."),
    ("confidence", "The confidence intervals of the percentiles, and whether they were stable over time."),
    ("findings", "The properties of the host that will affect a cluster most."),
    ("profile", "The measured constants. All other constants come from the base profile."),
    ("what sets each limit", "For each chosen setting: the last value that held, the next one, and the requirement that it fails."),
    ("replay each limit", "The commands that rerun the seeds in which those values fail."),
    ("no recommendation", "Why no values hold, or why a setting has no limit."),
    ("trade-offs", "For selected settings: time without a leader after a crash, needless elections, and write latency."),
    ("disruptions", "Faults that must not cause an election, with their assumed frequency and their effect."),
    ("what would change it", "The shortest sufficient timeout after each change, searching upwards from the recommended one."),
    ("advice", "The settings that the system's developers recommend, run with the same seeds."),
    ("model differences", "How the real system's code differs from the code that was simulated."),
    ("baseline", "Real and simulated runs on the host as it was measured."),
    ("slower fsyncs", "Real and simulated runs with a slower disk. The simulation ran before the disk was slowed down."),
    ("slower links", "Real and simulated runs with slower links. The simulation ran before the links were slowed down."),
    ("method", "How the values were obtained."),
    // Published reports.
    ("row", "The name of a value in the published report."),
    ("report", "The published value."),
    ("simulated", "The simulated value: the median across seeds, in the format of the published value."),
    ("role", "How the simulated value was obtained, for example predicted or fitted."),
    ("claim", "The statement that the published report makes."),
    ("provenance", "How the published report obtained its value."),
    ("depends on", "The fitted constants and CPU costs on which the simulated value depends."),
    ("note", "Why the simulated value misses the published one, or how the system's source code contradicts the report."),
    ("subject", "The observation that is explained."),
    ("the report's reason", "The published report's explanation, paraphrased."),
    ("cause in simulation", "The mechanism that produces the value in the simulation."),
    ("failure", "The scenario that has the symptoms."),
    ("sibling", "The scenario that it is compared with. The two differ only in the listed keys."),
    ("key", "A setting, in the form that `--set` accepts."),
    ("change", "The key's value in each of the two scenarios."),
    ("scenario", "The scenario that was run."),
    ("checks", "Whether any check failed."),
    ("virtual time of polls", "The percentage of virtual time spent on task polls. Above 3%, the measurements are not valid."),
];

/// Returns `word`. Panics if it has no definition, which is a compile error in a `const` block.
pub const fn checked_glossary_term(word: &'static str) -> &'static str {
    let mut i = 0;
    while i < HEADING_TERMS.len() {
        if bytes_eq(HEADING_TERMS[i].0.as_bytes(), word.as_bytes()) {
            return word;
        }
        i += 1;
    }
    panic!("this heading has no definition; add it to HEADING_TERMS in glossary.rs")
}

/// Applies [`checked_glossary_term`] to each non-empty column name, and returns the names.
pub const fn require_defined_headings<const N: usize>(
    words: [&'static str; N],
) -> [&'static str; N] {
    let mut i = 0;
    while i < N {
        if !words[i].is_empty() {
            checked_glossary_term(words[i]);
        }
        i += 1;
    }
    words
}

const fn bytes_eq(a: &[u8], b: &[u8]) -> bool {
    let mut i = 0;
    while i < a.len() && i < b.len() && a[i] == b[i] {
        i += 1;
    }
    i == a.len() && i == b.len()
}

#[cfg(test)]
mod tests {
    use seed::outcome::{FailureClass, NoEffectReason, Verdict};

    use super::*;
    use explain::saved_plans::PlanReplayStatus;

    #[test]
    fn verdicts_classes_and_reasons_are_explained() {
        let assert_terms =
            |definitions: &[GlossaryEntry], words: &mut dyn Iterator<Item = &'static str>| {
                assert!(definitions.iter().map(|word| word.0).eq(words));
            };
        assert_terms(VERDICT_TERMS, &mut Verdict::ALL.iter().map(|one| one.word()));
        assert_terms(FAILURE_CLASS_TERMS, &mut FailureClass::ALL.iter().map(|one| one.word()));
        assert_terms(NO_EFFECT_REASON_TERMS, &mut NoEffectReason::ALL.iter().map(|one| one.word()));
        assert_terms(PLAN_STATUS_TERMS, &mut PlanReplayStatus::ALL.iter().map(|one| one.word()));
    }
}
