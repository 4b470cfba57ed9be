//! The output of `verify`: one line per seed, and where its runs diverge if they do.

use explain::verify::{Divergence, RerunMismatch, VerifyResult};
use runner::changes::RunOverrides;
use serde::Serialize;
use util::shell::shell_quote;

use crate::diff;
use crate::terminal::ColourMode;
use crate::text::format_thousands;

/// A hint appended to every mismatch if this build cannot seed tokio's randomness.
const UNSEEDED_TOKIO_HINT: &str = if cfg!(tokio_unstable) {
    ""
} else {
    "if the node uses `tokio::select!` or `watch`, build it with `--cfg tokio_unstable`, which seeds them\n"
};

/// Renders the result as text. `program`, `scenario_arg` and `overrides` form the command that
/// repeats the check.
pub fn render_text(
    result: &VerifyResult,
    program: &str,
    scenario_arg: &str,
    overrides: &RunOverrides,
) -> String {
    let colour = ColourMode::for_stdout();
    let VerifyResult { scenario, seed, digest, .. } = result;
    let Some(mismatch) = &result.mismatch else {
        let verdict = colour.good("SAME");
        let digest = &digest[..12.min(digest.len())];
        let events = format_thousands(result.digest_entry_count);
        return format!(
            "{verdict}  {scenario} seed {seed}: 3 runs, digest {digest}, {events} events\n"
        );
    };
    format!(
        "{}  {scenario} seed {seed}\n  {}\n  rerun  {program} verify {} --seed {seed}{}\n",
        colour.bad("NOT DETERMINISTIC"),
        describe_mismatch(mismatch).trim_end().replace('\n', "\n  "),
        shell_quote(scenario_arg),
        overrides.to_shell_arguments()
    )
}

/// The result as one line of JSON.
pub fn render_json(result: &VerifyResult) -> String {
    #[derive(Serialize)]
    struct VerifyJson<'a> {
        scenario: &'a str,
        seed: u64,
        same: bool,
        digest: &'a str,
        events: u64,
        difference: Option<String>,
    }
    runner::json::to_json_line(&VerifyJson {
        scenario: &result.scenario,
        seed: result.seed,
        same: result.mismatch.is_none(),
        digest: &result.digest,
        events: result.digest_entry_count,
        difference: result.mismatch.as_ref().map(describe_mismatch),
    })
}

fn describe_mismatch(mismatch: &RerunMismatch) -> String {
    let text = match mismatch {
        RerunMismatch::HashOrder { canaries_differed_at_start } => {
            let when =
                if *canaries_differed_at_start { "before the run" } else { "during the run" };
            format!(
                "hash state: two runs in one process had different hash iteration orders {when}\n"
            )
        }
        RerunMismatch::InSameProcess(runs) => {
            describe_divergence("two runs (A and B) in the same process", runs)
        }
        RerunMismatch::InPerturbedProcess(runs) => describe_divergence(
            "a run in this process (A) and one in a perturbed process (B)",
            runs,
        ),
    };
    text + UNSEEDED_TOKIO_HINT
}

fn describe_divergence(subject: &str, runs: &Divergence) -> String {
    let entries = match &runs.point {
        Some(divergence) => diff::render_divergence(divergence),
        None => "the difference did not recur when both runs were repeated\n".to_string(),
    };
    format!("{subject}: {}\n{entries}", runs.difference.text)
}
