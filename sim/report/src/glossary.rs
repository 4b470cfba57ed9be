//! What the words of pages mean: verdicts, reasons, headings, columns. `explain` prints it. A page takes its
//! headings through [`head`] or [`heads`], which refuse a word without a text while the program is compiled,
//! so none can be printed that nobody explains.
//!
//! Left out: measures and checks, which say what they are themselves.

/// A word and its meaning.
pub(crate) type Meaning = (&'static str, &'static str);

/// What is printed besides headings: the kind, and its words.
pub(crate) const KINDS: &[(&str, &[Meaning])] = &[
    ("verdict on a run", VERDICTS),
    ("class of a failure", CLASSES),
    ("reason for which a fault did nothing", REASONS),
    ("what became of a kept plan", PLANS),
    ("heading or column", HEADINGS),
    ("word of the manual", TERMS),
];

const TERMS: &[Meaning] = &[
    (
        "blackout",
        "At the end all hosts lose power at once, and clients read back what they were promised.",
    ),
    ("digest", "A hash over all that happened in a run: runs with the same one are the same run."),
    ("heal", "Every fault ends; what is to come about then has so long to do so as `settle` says."),
    ("plant", "A defect that was put into a node on purpose, to see whether a check finds it."),
];

const VERDICTS: &[Meaning] = &[
    ("pass", "Every claim held, and at least `min_acks` operations were acknowledged."),
    ("fail", "Some claim did not hold; the class says in which way."),
    ("shown", "Every claim held, and every symptom was there that the scenario exists to show."),
    ("not_shown", "Every claim held, but some symptom was missing."),
    ("vacuous", "Too few operations were acknowledged (`min_acks`), so nothing was tested."),
    (
        "unknown",
        "A check could not decide, or the seed could not be run; a small share of a sweep may be.",
    ),
    (
        "flaky",
        "A sweep ran the seed twice, and the runs differ: neither can be believed. See `verify`.",
    ),
];

const CLASSES: &[Meaning] = &[
    ("safety", "Something bad happened: an `always` was violated."),
    ("liveness", "Something good did not come about in time after everything was healed."),
    ("panic", "A node panicked, and no fault accounts for it."),
    ("nondeterminism", "Two runs of one seed differ."),
    ("livelock", "A task wakes itself for ever, and virtual time stands still."),
    ("deadlock", "Everybody waits for somebody else."),
    (
        "memory",
        "The run held more than `limits.memory`, or its process more than the sweep's --memory.",
    ),
    ("time", "The run took more polls than `limits.polls`, or more wall time than a sweep waits."),
    ("died", "The process that ran the seed died of it, twice."),
];

const REASONS: &[Meaning] = &[
    ("late", "The load, or the run, had ended before the fault was due."),
    ("no_event", "The event that it waited for did not come, or not often enough."),
    ("branched", "It was due when the run had left its seed's draws, or had not yet."),
    ("nobody", "No host was as its `on` says."),
    ("spared", "Its hosts may not be harmed for good, by what the scenario tolerates."),
    ("down", "Its hosts were down already."),
    ("unmet", "It acted, and nothing happened that it could have changed."),
];

const PLANS: &[Meaning] = &[
    ("fails", "It fails as it did: the cause is still there, and the sweep fails."),
    ("fails_otherwise", "It fails, but by another check or in another class; the sweep fails."),
    ("passes", "It fails no more: the cause is mended, and the plan guards against its return."),
    ("caught", "Its planted defect is found, as it should be."),
    ("escaped", "Its planted defect is not found, though nothing has changed; the sweep fails."),
    (
        "missed",
        "After changes its faults bring the planted defect out no more; `shrink` a seed anew.",
    ),
    ("unreadable", "It names a word or a host that is gone; the reason stands below."),
];

#[rustfmt::skip]
const HEADINGS: &[Meaning] = &[
    // A run.
    ("symptoms", "What the scenario exists to show, what was measured of it, and whether it was there."),
    ("plan", "The faults that acted: when, kind, host, what they had waited for, and what they did."),
    ("story", "The few lines that matter, each with what every node was after it."),
    ("trace", "Every event, each with what every node was after it."),
    ("measures", "Figures of the run; those that the scenario asks for come first."),
    ("here", "What this scenario came to; beside it stands what its cure came to under the same seed."),
    ("verdict", "How a run was judged, or a claim of a report."),
    ("cost", "Virtual time, events and polls of the run, and the digest over all that happened."),
    ("again", "What to type to see this once more."),
    ("smaller", "What to type to search for fewer faults that fail alike."),
    ("warning", "Polls took so much virtual time that times are inflated, or mean nothing."),
    ("in vain", "Faults that acted and changed nothing."),
    ("as text", "On a page: what the command prints in a terminal."),
    // A sweep.
    ("seed", "The number that decides all chance in a run."),
    ("failed at", "The virtual time at which a seed's claim was violated."),
    ("what broke", "What the violated claim found."),
    ("sometimes", "What should be seen now and then, and how often it was."),
    ("faults", "Kinds of faults, and what became of them."),
    ("drawn", "Faults that seeds drew."),
    ("fired", "Faults that acted."),
    ("effects", "What they did: tasks ended, bytes lost, frames held, operations and polls delayed."),
    ("p5..p95", "From the 5th to the 95th percentile of the seeds."),
    ("p10", "The 10th percentile of the seeds."),
    ("p50", "The median of the seeds."),
    ("p90", "The 90th percentile of the seeds."),
    ("p99", "The 99th percentile of the seeds."),
    ("p999", "The 99.9th percentile of the seeds."),
    ("max", "The greatest value of the seeds."),
    ("in seeds", "In how many seeds a count was 1 or more."),
    ("kept plans", "Plans that `shrink --keep` left, replayed before the sweep."),
    ("results", "Where the sweep is kept: a line for each seed."),
    // A study.
    ("runs_failed", "Runs of the cell that are no clean pass; figures of those cut short are left out."),
    ("quantiles", "Percentiles of each cell's seeds, by nearest rank: values that occurred."),
    ("column", "What was measured."),
    ("seeds", "How many seeds have it, or which they are."),
    ("recommended", "The cell that keeps all constraints and has least of what is to be small."),
    ("one after the other", "What each parameter changes, if they go from first to last value in turn."),
    ("on what it turns", "The parameter that decides whether the bound holds."),
    ("parameter", "What a study varies."),
    ("from", "The first value, or the instant from which on branches were run."),
    ("to", "The last value."),
    ("then", "The column once this parameter has its last value too."),
    ("failed", "Runs that failed alike, and how to see the first of them."),
    ("front", "Cells by two columns of which less is better; no other beats those on the front in both."),
    ("map", "One column by two parameters, as colours."),
    ("cells", "Every combination of settings that was run, and what it came to."),
    // Your machines.
    ("measured", "What `probe` has seen: how often, and how long it took."),
    ("how sure", "Between which values a percentile lies, and whether it stayed the same over time."),
    ("what stands out", "What of a machine will cost a cluster most."),
    ("profile", "The constants that were found; all others are those of the profile that was named."),
    ("price", "Time without a leader after a crash, needless elections and write latency of some settings."),
    ("troubles", "What is to pass without an election, how often it is taken to come, and what it did."),
    ("what would move it", "The shortest time-out that holds, from the recommended one up, after a change."),
    ("advice", "What a system's makers advise, run under the same seeds."),
    ("what differs", "What a system's code does otherwise than the code that was run."),
    ("as it is", "Real and simulated runs on the machine as it was measured."),
    ("slower syncs", "The same after a change of the disk, which was simulated before it was made."),
    ("slower links", "The same after a change of the links, which was simulated before it was made."),
    ("method", "How the figures were obtained."),
    // A report.
    ("row", "The figure's name in the report."),
    ("report", "What the report prints."),
    ("simulated", "What our runs came to: the median of the seeds, as the report prints its own figure."),
    ("role", "On what our figure rests."),
    ("claim", "What the report says."),
    ("provenance", "Where the report has its figure from."),
    ("rests on", "The fitted or charged constants on which our figure depends."),
    ("note", "Why we miss, or where the system's own source says otherwise."),
    ("of", "What is explained."),
    ("the report's reason", "How the report explains it, in our words."),
    ("what holds", "The mechanism from which the figure comes here."),
    ("illness", "The scenario that has the symptoms."),
    ("sibling", "The one beside it, which differs only in what is listed."),
    ("key", "A setting, as `--set` takes it."),
    ("change", "Its value in the one, and in the other."),
    ("scenario", "Who was run."),
    ("checks", "Whether any check failed."),
    ("virtual time of polls", "Their share of virtual time; above 3 % nothing is claimed."),
];

/// A heading that is explained.
pub const fn head(word: &'static str) -> &'static str {
    let mut i = 0;
    while i < HEADINGS.len() {
        if same(HEADINGS[i].0.as_bytes(), word.as_bytes()) {
            return word;
        }
        i += 1;
    }
    panic!("a heading without a text in words.rs")
}

/// Heads of columns that are explained; one may be empty.
pub const fn heads<const N: usize>(words: [&'static str; N]) -> [&'static str; N] {
    let mut i = 0;
    while i < N {
        if !words[i].is_empty() {
            head(words[i]);
        }
        i += 1;
    }
    words
}

const fn same(a: &[u8], b: &[u8]) -> bool {
    let mut i = 0;
    while i < a.len() && i < b.len() && a[i] == b[i] {
        i += 1;
    }
    i == a.len() && i == b.len()
}

#[cfg(test)]
mod tests {
    use kernel::outcome::{Class, Verdict, Why};

    use super::*;
    use kernel::kept::Status;

    #[test]
    fn verdicts_classes_and_reasons_are_explained() {
        let told = |kind: &[Meaning], words: &mut dyn Iterator<Item = &'static str>| {
            assert!(kind.iter().map(|word| word.0).eq(words));
        };
        told(VERDICTS, &mut Verdict::ALL.iter().map(|one| one.word()));
        told(CLASSES, &mut Class::ALL.iter().map(|one| one.word()));
        told(REASONS, &mut Why::ALL.iter().map(|one| one.word()));
        told(PLANS, &mut Status::ALL.iter().map(|one| one.word()));
    }
}
