//! Explains a failed run by what one of its power losses dropped.
//!
//! The seed is replayed with power losses that drop nothing, from the last one backwards, until the
//! failure disappears. The loss at that point is then reduced by further replays. A loss
//! that replays do not confirm as the cause gets no note, because its advice would mislead.

use std::path::Path;
use std::sync::Arc;

use filesystem::Loss;
use filesystem::crash::{Explanation, Probe, RecordedPowerLoss, Reducer};
use host::human::format_seconds;
use record::evidence::{NoteKind, RunNote};
use runner::error::Error;
use runner::session::Session;
use seed::branch::Branch;
use seed::cancellation::Cancellation;
use seed::fault::properties::Onset;
use seed::history::Trace;
use seed::outcome::{FailureClass, Outcome};
use seed::plan::FiredFault;
use seed::run::{Hooks, Options, RunError, run_seed};
use seed::scenario::Scenario;

use crate::investigation::with_only_faults;

/// The number of other continuations that test whether a Rust node's loss is the cause. Without the
/// loss, none may fail.
const BRANCH_COUNT: u64 = 8;
/// With the loss, this many must fail. Later writes can hide it in the others. An unrelated failure
/// meets both conditions with a probability below 4%, whatever its frequency.
const FAILING_BRANCHES_MIN: usize = 3;
/// The most torn writes that a hint lists.
const TORN_WRITES_MAX: usize = 3;

/// Whether a loss is the cause of a failure. Any change to a power loss shifts the rest of the run,
/// so an unrelated failure can disappear by chance; a cause also decides other continuations.
/// `fails` runs a branch with or without the loss. Both return `None` once the time is up.
fn test_cause(mut fails: impl FnMut(u64, bool) -> Option<bool>) -> Option<bool> {
    let mut failing_count = 0;
    for branch in 1..=BRANCH_COUNT {
        if failing_count < FAILING_BRANCHES_MIN {
            failing_count += usize::from(fails(branch, true)?);
        }
    }
    if failing_count < FAILING_BRANCHES_MIN {
        return Some(false);
    }
    for branch in 1..=BRANCH_COUNT {
        if fails(branch, false)? {
            return Some(false);
        }
    }
    Some(true)
}

/// Looks up the callers of the operations in `explanations`. `replay` runs with a probe.
pub fn add_callers(
    host: &str,
    explanations: &mut [&mut Explanation],
    replay: impl FnOnce(Arc<Probe>) -> Result<(), Error>,
) -> Result<(), Error> {
    let mut calls: Vec<_> = explanations.iter_mut().flat_map(|it| it.cause.calls_mut()).collect();
    if calls.is_empty() {
        return Ok(());
    }
    let wanted_callers = [(host.to_string(), calls.iter().map(|call| call.id).collect())].into();
    let probe = Arc::new(Probe { wanted_callers, ..Probe::default() });
    replay(probe.clone())?;
    for call in &mut calls {
        call.caller = probe.observed().callers.get(&(host.to_string(), call.id)).cloned();
    }
    Ok(())
}

/// Adds a note to `run` if it has a violation that a power loss explains. If `stop` ends the replays,
/// the note may name more operations than it needs, or be missing.
pub fn add_power_loss_note(
    session: &Session,
    scenario: &Arc<Scenario>,
    options: &Options,
    run: &mut Outcome,
    stop: &dyn Fn() -> bool,
) -> Result<(), Error> {
    let Some(violation) = run.violations.first() else { return Ok(()) };
    let runs_programs = runner::program_hosts(scenario).first().is_some_and(|host| host == "n1");
    let has_linux_files =
        runs_programs || session.registry.runs_unmodified_code(&scenario.cluster.node.0);
    // A scenario of Rust nodes that expects the violation does not ask for its cause.
    if !runs_programs && run.class.is_none() {
        return Ok(());
    }
    let options = Options { trace: Trace::Off, window: 0..0, ..options.clone() };
    // With another loss, a node may compute for ever. The result is `None` once the time is up.
    let replay = |options: &Options, probe: Arc<Probe>| -> Result<Option<Outcome>, Error> {
        let until = Cancellation::when(stop);
        let registry = session.registry;
        match run_seed(scenario, registry, options, Hooks::default().attach(probe).until(until)) {
            Ok(run) => Ok(Some(run)),
            Err(RunError::Cancelled { .. }) => Ok(None),
            Err(error) => Err(Error::of_run("", &error)),
        }
    };
    let fails_check =
        |run: &Outcome| run.violations.first().is_some_and(|it| it.check == violation.check);
    let fails = |options: &Options, probe: Probe| -> Result<Option<bool>, Error> {
        Ok(replay(options, Arc::new(probe))?.as_ref().map(fails_check))
    };
    let keeping_faults = |is_kept: &dyn Fn(&FiredFault) -> bool| {
        with_only_faults(&options, run.fired.iter().filter(|it| is_kept(it)).cloned().collect())
    };
    let fails_fsync =
        |kind: &str| session.registry.fault_properties(kind).onset == Onset::FailedFsync;
    let had_failed_fsync = run.faults.iter().any(|it| fails_fsync(&it.kind) && it.effects > 0);
    if has_linux_files
        && had_failed_fsync
        && fails(&keeping_faults(&|it| !fails_fsync(&it.kind)), Probe::default())? == Some(false)
    {
        let text = "the failure does not occur without this run's failed fsync. Linux then marks its pages clean: \
                    they can be read, also after a restart of the process, but no later fsync writes them. \
                    Recovery has to write that data again";
        run.evidence.notes.push(RunNote::new(NoteKind::Hint, violation.at_ns, "", text));
    }
    // A read is judged at the end of the run, but nothing after it can have caused its result.
    let blamed = run.evidence.violation_operations.iter().filter(|operation| operation.blamed);
    let read_at = blamed.map(|operation| operation.completed_ns.unwrap_or(u64::MAX)).max();
    let violated_at = read_at.unwrap_or(u64::MAX).min(violation.at_ns);
    if run.first_lossy_power_loss_at.is_none_or(|at| at > violated_at) {
        return Ok(());
    }
    let forcing = |number: usize, loss: &Loss| Probe {
        forced_loss: Some((number, loss.clone())),
        ..Probe::default()
    };
    let fails_with =
        |options: &Options, number: usize, loss: &Loss| fails(options, forcing(number, loss));
    // Lost data seldom causes a hang, and one replay in which nothing is lost rules out all losses.
    if run.class == Some(FailureClass::Liveness)
        && fails_with(&options, 0, &Loss::default())? != Some(false)
    {
        return Ok(());
    }
    let test_other_runs = |number: usize, power_loss: &RecordedPowerLoss| {
        test_cause(|branch_number, has_loss| {
            let branch = Some(Branch { at: power_loss.at_ns + 1, number: branch_number });
            let loss = if has_loss { &power_loss.loss } else { &Loss::default() };
            fails_with(&Options { branch, ..options.clone() }, number, loss).unwrap_or(Some(false))
        })
    };

    let probe = Arc::new(Probe { records: true, ..Probe::default() });
    if replay(&options, probe.clone())?.is_none_or(|it| it.digest != run.digest) {
        return Ok(());
    }
    let power_losses = std::mem::take(&mut probe.observed().power_losses);
    let directory = scenario.config.get("folder").map_or("/data", String::as_str);
    let directory = if has_linux_files { directory } else { "/" };
    let is_suspect = |it: &RecordedPowerLoss| !it.loss.is_empty() && it.at_ns <= violated_at;
    for (number, power_loss) in
        power_losses.iter().enumerate().rev().filter(|(_, it)| is_suspect(it))
    {
        let Some(fails_without_it) = fails_with(&options, number, &Loss::default())? else { break };
        if fails_without_it {
            continue;
        }
        let is_later = |at: u64| power_loss.at_ns < at && at < violated_at;
        let has_later_faults = run.fired.iter().any(|fault| is_later(fault.at));
        let mut confirming = options.clone();
        // Replays of programs are too slow for more continuations, and a branch cannot get another.
        let is_cause = if !runs_programs && options.branch.is_none() {
            test_other_runs(number, power_loss) == Some(true)
        } else if has_later_faults {
            // One of them may be the cause, and merely hit another moment in the replay without the loss.
            confirming = keeping_faults(&|fault| fault.at <= power_loss.at_ns);
            fails_with(&confirming, number, &power_loss.loss)? == Some(true)
                && fails_with(&confirming, number, &Loss::default())? == Some(false)
        } else {
            true
        };
        if !is_cause {
            break;
        }
        let reducer = Reducer::new(&power_loss.recording, power_loss.model, Path::new(directory));
        let mut is_complete = true;
        // The note should be about the read that the report shows. After an earlier loss, the load
        // goes differently in each replay, so any read must do.
        let is_final = power_loss.at_ns >= run.load_began_ns + run.load_ns;
        let shown_read = blamed_operation(run).filter(|_| is_final && !has_later_faults);
        let is_same = |other: Outcome| {
            fails_check(&other) && (shown_read.is_none() || blamed_operation(&other) == shown_read)
        };
        let explanation = reducer.explain_final_loss(&power_loss.loss, |loss| {
            let replayed = replay(&confirming, Arc::new(forcing(number, loss)));
            let fails = replayed.map_or(Some(false), |it| it.map(is_same));
            is_complete &= fails.is_some();
            fails
        });
        let Some(mut explanation) = explanation else { break };
        if runs_programs {
            add_callers(&power_loss.host, &mut [&mut explanation], |probe| {
                replay(&options, probe).map(drop)
            })?;
        }
        let mut text =
            format!("this part of it suffices to fail the check: {}", explanation.sentence());
        if !is_complete {
            text += " (the replays took too long to reduce this further)";
        }
        let callers = explanation.cause.calls().into_iter().filter_map(|call| call.attribution());
        text.extend(callers.map(|line| format!("\n{line}")));
        run.evidence.notes.push(RunNote::new(
            NoteKind::PowerLoss,
            power_loss.at_ns,
            &power_loss.host,
            text,
        ));
        return Ok(());
    }
    if has_linux_files && !runs_programs && violation.check == "acked_durable" {
        let suspects = power_losses.iter().filter(|it| is_suspect(it));
        let hint = torn_write_hint(suspects, Path::new(directory));
        run.evidence
            .notes
            .extend(hint.map(|text| RunNote::new(NoteKind::Hint, violated_at, "", text)));
    }
    Ok(())
}

/// The request and the response that a run's violation is about.
fn blamed_operation(run: &Outcome) -> Option<&str> {
    run.evidence.violation_operations.iter().find(|it| it.blamed).map(|it| it.text.as_str())
}

/// A torn log on one replica loses a write only if other faults keep that write from another
/// replica. That is too rare for replays to confirm, so this states only what happened.
fn torn_write_hint<'a>(
    power_losses: impl Iterator<Item = &'a RecordedPowerLoss>,
    directory: &Path,
) -> Option<String> {
    let describe = |it: &RecordedPowerLoss| {
        let write =
            Reducer::new(&it.recording, it.model, directory).describe_torn_write(&it.loss)?;
        Some(format!("on {} at {}, {write} persisted", it.host, format_seconds(it.at_ns)))
    };
    let torn: Vec<String> = power_losses.filter_map(describe).take(TORN_WRITES_MAX).collect();
    (!torn.is_empty()).then(|| {
        format!(
            "no single power loss was confirmed as the cause. A write was torn: {}",
            torn.join("; ")
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn running_out_of_time_does_not_refute_a_cause() {
        assert_eq!(test_cause(|branch, has_loss| Some(has_loss && branch > 5)), Some(true));
        assert_eq!(test_cause(|branch, has_loss| Some(has_loss && branch > 6)), Some(false));
        assert_eq!(test_cause(|branch, has_loss| Some(has_loss || branch == 8)), Some(false));
        assert_eq!(test_cause(|_, has_loss| has_loss.then_some(true)), None);
        assert_eq!(test_cause(|_, _| None), None);
    }
}
