//! A run in a perturbed child process, and the parent's handle to it. The seed is the same as in
//! the parent, but the environment differs: the heap layout, the seeds that ran earlier in the
//! process, the hash keys and, for nodes that do not record it, the wall-clock date. The child
//! prints one JSON object on stdout.

use std::io::Read;
use std::ops::Range;
use std::process::{Child, Command, Stdio};

use record::digest::DigestEntry;
use runner::changes::RunOverrides;
use runner::error::Error;
use runner::json;
use runner::session::Session;
use seed::history::Trace;
use seed::outcome::exit;
use seed::run::{Hooks, Options, run_seed};
use serde::{Deserialize, Serialize};

use super::compare::RunFingerprint;
use crate::trace_file::TraceLine;

/// Set in the child's environment, so that a run that reads the environment differs.
const PERTURB_ENV_VAR: &str = "WAVETANK_PERTURB";

/// The child's output.
#[derive(Serialize, Deserialize)]
struct PerturbedChildOutput {
    digest: String,
    events: u64,
    polls: u64,
    virtual_ns: u64,
    /// The digest checkpoints, in hexadecimal.
    checkpoints: Vec<String>,
    entries: Vec<TraceLine>,
}

/// The child's side of [`verify_determinism`](super::verify_determinism). Runs the seed in a
/// perturbed environment and returns the line to print, which includes the digest entries in
/// `window`.
pub fn run_as_perturbed_child(
    session: &Session,
    name_or_path: &str,
    seed: u64,
    overrides: &RunOverrides,
    window: Range<u64>,
) -> Result<String, Error> {
    let heap = fragment_heap(seed);
    let scenario = session.load_scenario(name_or_path, &overrides.settings)?;
    let options = session.run_options(&scenario, Some(seed), overrides, Trace::Off)?;
    for other in [seed ^ 0x5555, seed.wrapping_add(1)] {
        let before = Options { seed: other, perturbed: true, ..options.clone() };
        run_seed(&scenario, session.registry, &before, Hooks::default())?;
    }
    let options = Options { perturbed: true, other_wall: !scenario.dated, window, ..options };
    let outcome = run_seed(&scenario, session.registry, &options, Hooks::default())?;
    drop(heap);
    Ok(json::to_json_line(&PerturbedChildOutput {
        digest: outcome.digest,
        events: outcome.events,
        polls: outcome.polls,
        virtual_ns: outcome.virtual_ns,
        checkpoints: outcome.checkpoints.iter().map(|c| format!("{c:x}")).collect(),
        entries: outcome.entries.iter().map(TraceLine::from_entry).collect(),
    }))
}

/// Allocates blocks of irregular sizes with holes between them, so that later allocations get
/// different addresses.
fn fragment_heap(seed: u64) -> Vec<Vec<u8>> {
    let size = |i: u64| (i.wrapping_mul(2_654_435_761) ^ seed) % 8_191 + 1;
    let blocks = (0..4_096u64).map(|i| vec![i as u8; size(i) as usize]);
    blocks.enumerate().filter(|(i, _)| i % 3 != 0).map(|(_, block)| block).collect()
}

/// A child process that is doing the perturbed run.
pub(super) struct PerturbedChild(Child);

/// The result of the perturbed run.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct PerturbedRunResult {
    pub fingerprint: RunFingerprint,
    /// The requested entries of the digest.
    pub digest_entries: Vec<DigestEntry>,
}

impl PerturbedChild {
    pub fn spawn(
        name_or_path: &str,
        seed: u64,
        overrides: &RunOverrides,
        window: &Range<u64>,
    ) -> Result<PerturbedChild, Error> {
        let io = |e: std::io::Error| {
            Error::new(exit::IO, format!("cannot start the process for the perturbed run: {e}"))
        };
        let mut command = Command::new(std::env::current_exe().map_err(io)?);
        command.args(["witness", name_or_path, "--seed", &seed.to_string()]);
        if !window.is_empty() {
            command.args(["--window", &format!("{}..{}", window.start, window.end)]);
        }
        command.args(overrides.to_arguments()).env(PERTURB_ENV_VAR, "1");
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::inherit());
        command.spawn().map(PerturbedChild).map_err(io)
    }

    pub fn wait(self) -> Result<PerturbedRunResult, Error> {
        let PerturbedChild(mut child) = self;
        let failure = |text: String| Error::new(exit::LIMIT, text);
        let mut text = String::new();
        let read_all = child.stdout.take().expect("piped").read_to_string(&mut text);
        let status = child
            .wait()
            .map_err(|e| failure(format!("cannot wait for the perturbed run's process: {e}")))?;
        read_all.map_err(|e| failure(format!("cannot read the perturbed run's output: {e}")))?;
        if !status.success() {
            return Err(failure(format!("the perturbed run's process died: {status}")));
        }
        parse_child_output(&text)
            .ok_or_else(|| failure("the perturbed run's process printed no valid result".into()))
    }
}

fn parse_child_output(text: &str) -> Option<PerturbedRunResult> {
    let output: PerturbedChildOutput = serde_json::from_str(text).ok()?;
    let checkpoints = output.checkpoints.iter().map(|c| u128::from_str_radix(c, 16).ok());
    let fingerprint = RunFingerprint {
        digest: output.digest,
        checkpoints: checkpoints.collect::<Option<_>>()?,
        events: output.events,
        effort: (output.polls, output.virtual_ns),
    };
    let digest_entries =
        output.entries.into_iter().map(TraceLine::into_entry).collect::<Option<_>>()?;
    Some(PerturbedRunResult { fingerprint, digest_entries })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn malformed_output_is_rejected() {
        assert_eq!(parse_child_output(""), None);
        assert_eq!(parse_child_output("{\"digest\":\"00\"}"), None);
        let text = r#"{"digest": "00", "events": 2, "polls": 3, "virtual_ns": 4,
            "checkpoints": ["ff"], "entries": []}"#;
        let parsed = parse_child_output(text).unwrap();
        assert_eq!((parsed.fingerprint.checkpoints, parsed.fingerprint.events), (vec![255], 2));
    }
}
