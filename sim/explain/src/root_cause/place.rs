//! Where a failure's faults do their harm: the operation that a power loss drops, the site that a
//! fault must follow, and the function that crashes.

use std::path::Path;
use std::sync::Arc;

use events::fatal_output::innermost_own_frame;
use filesystem::Loss;
use filesystem::crash::{Cause, Probe, Reducer};
use host::program::StackFrame;
use record::death::DeathCause;
use record::site::{SiteKind, path_pattern, site_stem};
use runner::external_programs::support;
use seed::Time;
use seed::failure_cause::{FailureCause, FaultFamily};
use seed::run::RunError;

use super::examine::{Examination, Faults};

/// The most replays that look for the power loss that matters, and that reduce what it drops.
const LOSS_REPLAYS_MAX: usize = 12;
/// A fault whose failure does not survive being moved by either of these depends on its moment.
const SHIFTS_NS: [Time; 2] = [7_000_000, 31_000_000];

impl Examination<'_> {
    /// A sweep takes no backtraces, so all crashes with one signal are of one kind.
    pub(crate) fn crashing_function(&self) -> Result<Option<String>, RunError> {
        let cause = self.failure.evidence.death.as_ref().map(|death| &death.cause);
        if !matches!(cause, Some(DeathCause::Signal { is_crash: true, .. })) {
            return Ok(None);
        }
        let backtraces = support().backtraces();
        let run = self.replayer.run_attached(self.scenario, self.options, backtraces)?;
        let frames = run.evidence.death.map(|death| death.frames).unwrap_or_default();
        Ok(match innermost_own_frame(&frames) {
            Some(StackFrame::Source { function, .. } | StackFrame::Symbol { function, .. }) => {
                Some(function.clone())
            }
            Some(StackFrame::Address(_)) | None => None,
        })
    }

    /// Finds the first of the operations without whose loss the run passes. If there is no such loss, the
    /// power loss has only changed the timing.
    pub(crate) fn find_dropped_operation(
        &self,
        faults: &Faults,
        cause: &mut FailureCause,
    ) -> Result<(), RunError> {
        let (scenario, options) = self.inputs(faults);
        let probe = Arc::new(Probe { records: true, ..Probe::default() });
        self.replayer.run_attached(&scenario, &options, Some(probe.clone()))?;
        let power_losses = std::mem::take(&mut probe.observed().power_losses);
        let mut replays = 0..LOSS_REPLAYS_MAX;
        let mut fails_with = |number: usize, loss: &Loss| {
            replays.next()?;
            let probe = Probe { forced_loss: Some((number, loss.clone())), ..Probe::default() };
            let run = self.replayer.run_attached(&scenario, &options, Some(Arc::new(probe)));
            Some(self.is_alike(&run.ok()?))
        };
        for (number, power_loss) in power_losses.iter().enumerate().rev() {
            if power_loss.loss.is_empty() || fails_with(number, &Loss::default()) != Some(false) {
                continue;
            }
            let reducer = Reducer::new(&power_loss.recording, power_loss.model, Path::new("/data"));
            let mut is_reduced = true;
            let explanation = reducer.explain_final_loss(&power_loss.loss, |loss| {
                fails_with(number, loss).or_else(|| {
                    is_reduced = false;
                    None
                })
            });
            let calls = match explanation.map(|it| it.cause) {
                Some(Cause::Torn { write, .. }) => vec![write],
                Some(Cause::Reordered { lost, .. } | Cause::NotDurable { lost, .. }) => lost,
                _ => Vec::new(),
            };
            let mut operations = calls.iter().map(|call| {
                format!(
                    "{} {}",
                    call.syscall,
                    path_pattern(call.to_sync.split('`').nth(1).unwrap_or_default())
                )
            });
            // Without the whole reduction, any of several operations may be the one.
            let first = operations.next();
            cause.dropped = first.filter(|first| is_reduced || operations.all(|it| it == *first));
            return Ok(());
        }
        cause.needs.remove(&FaultFamily::PowerLoss);
        cause.may_need.insert(FaultFamily::PowerLoss);
        Ok(())
    }

    /// The file operation just before the last restart, if the failure needs it at that moment.
    pub(crate) fn critical_site(&self, faults: &Faults) -> Result<Option<String>, RunError> {
        let restarts = |index: &usize| {
            let family = self.family_of(&faults.planned[*index]);
            matches!(family, FaultFamily::Restart | FaultFamily::PowerLoss)
        };
        let Some(index) = (0..faults.planned.len()).rfind(restarts) else { return Ok(None) };
        for shift_ns in SHIFTS_NS {
            let mut moved = faults.clone();
            moved.planned[index].at += shift_ns;
            if self.fails(&moved)? {
                return Ok(None);
            }
        }
        let (scenario, options) = self.inputs(faults);
        let run = self.replayer.run(&Arc::new(scenario.with_visits()), &options)?;
        let fault = &faults.planned[index];
        let is_just_before = |(at, node): &&(Time, usize)| {
            (fault.at.saturating_sub(SHIFTS_NS[0])..fault.at).contains(at)
                && fault.hosts.contains(&format!("n{}", node + 1))
        };
        // An fsync is a part of the window that the change before it has opened.
        let changes = run
            .sites
            .iter()
            .flatten()
            .filter(|it| matches!(it.kind, SiteKind::Write | SiteKind::Metadata));
        let visits = changes
            .filter_map(|site| Some((site.timeline.iter().rfind(is_just_before)?.0, &site.name)));
        Ok(visits.max().map(|(_, name)| site_stem(name)))
    }
}
