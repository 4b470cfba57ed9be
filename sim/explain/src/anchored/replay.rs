//! What `--plan` does with an anchored plan: if the plan does not fail as it is, the search looks for a
//! run that does. That run is saved as a separate plan, so every tool then sees an ordinary replay.

use std::path::Path;

use runner::changes::RunOverrides;
use runner::error::Error;
use runner::files::{relative_to_cwd, write_atomically};
use runner::parallel::{ShouldStopFn, jobs_or_cpu_count};
use runner::session::Session;
use seed::history::Trace;
use seed::outcome::{Outcome, Verdict};
use seed::plan::{ExpectedOutcome, Plan};

use super::search::{AnchoredSearch, SearchOutcome, SearchReport};
use crate::replayer::default_seed_timeout;

/// The result of a search for the plan of a command line.
#[derive(Clone, Debug)]
pub struct PlanSearch {
    /// What it has done.
    pub report: SearchReport,
    /// The changes that replay the failing run, if it has found one, or one that stands for the plan.
    pub found: Option<RunOverrides>,
}

impl PlanSearch {
    /// Searches if `overrides` name an anchored plan that passes, and ask for no particular run of it.
    /// A failing run is saved in `directory`.
    pub fn run(
        session: &Session,
        scenario_name: &str,
        seed: Option<u64>,
        overrides: &RunOverrides,
        directory: &Path,
        stop: ShouldStopFn<'_>,
    ) -> Result<Option<PlanSearch>, Error> {
        // A pipe can be read only once.
        let Some(path) = overrides.plan_path.as_deref().filter(|path| path.is_file()) else {
            return Ok(None);
        };
        let scenario = &session.load_scenario(scenario_name, &overrides.settings)?;
        let plan = session.load_plan(path, scenario)?;
        let Some((anchors, expect)) = plan.anchors.as_ref().zip(plan.expect.as_ref()) else {
            return Ok(None);
        };
        let asks_for_one_run = seed.is_some_and(|seed| Some(seed) != plan.seed)
            || overrides.branch.is_some_and(|branch| Some(branch) != plan.branch)
            || ![0, expect.weave].contains(&overrides.interleaving);
        if asks_for_one_run {
            return Ok(None);
        }
        let search = AnchoredSearch {
            scenario,
            registry: session.registry,
            options: &session.run_options(scenario, seed, overrides, Trace::Off)?,
            anchors,
            jobs: jobs_or_cpu_count(None),
            run_timeout: default_seed_timeout(scenario),
        };
        let context = format!("{}: ", path.display());
        let searched = search.run(stop).map_err(|error| Error::of_run(&context, &error))?;
        let Some((outcome, report)) = searched else { return Ok(None) };
        let (SearchOutcome::Fails(options)
        | SearchOutcome::FailsOtherwise(options)
        | SearchOutcome::Holds(Some(options))) = outcome
        else {
            return Ok(Some(PlanSearch { report, found: None }));
        };
        let expect = Some(ExpectedOutcome { weave: options.weave, ..expect.clone() });
        let text = Plan { expect, anchors: None, ..options.plan.unwrap_or_default() }.to_toml();
        std::fs::create_dir_all(directory).map_err(|error| Error::io(directory, &error))?;
        let stem = path.file_stem().unwrap_or_default().to_string_lossy();
        let hash = runner::hash::short_hash(text.as_bytes());
        let file = directory.join(format!("{stem}-{}.toml", &hash[..8]));
        write_atomically(&file, &text)?;
        let found = RunOverrides {
            plan_path: Some(relative_to_cwd(&file).into()),
            interleaving: options.weave,
            branch: None,
            ..overrides.clone()
        };
        Ok(Some(PlanSearch { report, found: Some(found) }))
    }

    /// Withdraws the pass of the exact replay if no run has reached the plan's situation.
    pub fn correct_verdict(&self, outcome: &mut Outcome) {
        if self.found.is_none() && self.report.reached == 0 {
            outcome.verdict = Verdict::Vacuous;
            outcome.undecided.insert(0, format!("the plan {}", self.report));
        }
    }
}
