//! The output of `verify`: one line per seed, and where its runs diverge if they do.

use host::text::quoted;
use kernel::changes::Changes;
use kernel::verify::{Divergence, Mismatch, VerifyResult};
use serde::Serialize;

use crate::diff;
use crate::terminal::Paint;
use crate::text::grouped;

/// A hint appended to every mismatch if this build cannot seed tokio's randomness.
const UNSEEDED_TOKIO: &str = if cfg!(tokio_unstable) {
    ""
} else {
    "if the node uses `tokio::select!` or `watch`, build it with `--cfg tokio_unstable`, which seeds them\n"
};

/// Renders the result as text. `program`, `scenario_arg` and `changes` form the command that
/// repeats the check.
pub fn text(result: &VerifyResult, program: &str, scenario_arg: &str, changes: &Changes) -> String {
    let paint = Paint::stdout();
    let VerifyResult { scenario, seed, digest, .. } = result;
    let Some(mismatch) = &result.mismatch else {
        let verdict = paint.good("SAME");
        let digest = &digest[..12.min(digest.len())];
        let events = grouped(result.events);
        return format!(
            "{verdict}  {scenario} seed {seed}: 3 runs, digest {digest}, {events} events\n"
        );
    };
    format!(
        "{}  {scenario} seed {seed}\n  {}\n  rerun  {program} verify {} --seed {seed}{}\n",
        paint.bad("NOT DETERMINISTIC"),
        describe(mismatch).trim_end().replace('\n', "\n  "),
        quoted(scenario_arg),
        changes.shell_arguments()
    )
}

/// The result as one line of JSON.
pub fn json(result: &VerifyResult) -> String {
    #[derive(Serialize)]
    struct VerifyJson<'a> {
        scenario: &'a str,
        seed: u64,
        same: bool,
        digest: &'a str,
        events: u64,
        difference: Option<String>,
    }
    kernel::json::line(&VerifyJson {
        scenario: &result.scenario,
        seed: result.seed,
        same: result.mismatch.is_none(),
        digest: &result.digest,
        events: result.events,
        difference: result.mismatch.as_ref().map(describe),
    })
}

fn describe(mismatch: &Mismatch) -> String {
    let text = match mismatch {
        Mismatch::HashState { at_start } => {
            let when = if *at_start { "before the run" } else { "during the run" };
            format!(
                "hash state: two runs in one process had different hash iteration orders {when}\n"
            )
        }
        Mismatch::SameProcess(runs) => divergence("two runs (A and B) in the same process", runs),
        Mismatch::PerturbedProcess(runs) => {
            divergence("a run in this process (A) and one in a perturbed process (B)", runs)
        }
        other => format!("{other:?}"),
    };
    text + UNSEEDED_TOKIO
}

fn divergence(subject: &str, runs: &Divergence) -> String {
    let entries = match &runs.point {
        Some(parting) => diff::divergence(parting),
        None => "the difference did not recur when both runs were repeated\n".to_string(),
    };
    format!("{subject}: {}\n{entries}", runs.difference.text)
}
