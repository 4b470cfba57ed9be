//! The steps of `reproduce`: select rows, fit constants, run the scenarios, and measure
//! sensitivities.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use interrupt::InterruptHandler;
use runner::error::Error;
use runner::session::Session;
use seed::scenario::Scenario;

use super::fit::{ProfileFit, fit_constants};
use super::score::ClaimScores;
use super::selection::{ClaimSelection, ScenarioScale};
use super::sensitivity::{Sensitivity, measure_sensitivity};

/// The configuration of a reproduction.
#[derive(Debug)]
pub struct ReproductionConfig {
    /// A report name, or the name or path of a scenario. `None` selects all reports.
    pub report_or_scenario: Option<String>,
    /// Whether to also measure how each row depends on each fitted constant or CPU cost.
    pub measures_sensitivity: bool,
    /// Whether to run scaled-down scenarios at their reduced size instead of at full scale.
    pub uses_reduced_scale: bool,
    /// The scenario on which to refit the report's constants first.
    pub fit_on_scenario: Option<String>,
    /// Where to write the profile with the fitted constants.
    pub fitted_profile_path: Option<PathBuf>,
    /// The seeds. `None` runs each scenario's `claim_seeds`.
    pub seed_range: Option<Range<u64>>,
    /// The number of worker processes.
    pub jobs: usize,
}

/// The result of `reproduce`: the scored rows and the runs that they are based on.
pub struct ClaimReproductionResult<'a> {
    pub(super) selection: ClaimSelection<'a>,
    pub(super) claim_scores: ClaimScores,
    pub(super) fit: Option<ProfileFit>,
    pub(super) sensitivity: Option<Sensitivity>,
    pub(super) elapsed: Duration,
}

impl ClaimReproductionResult<'_> {
    /// Returns the worst exit code of all runs.
    pub fn exit_code(&self) -> i32 {
        self.claim_scores.exit_code
    }
}

/// Runs the selected scenarios and scores their rows. Returns `None` if interrupted.
pub fn run_reproduction<'a>(
    session: &'a Session,
    config: &ReproductionConfig,
    interrupt: &InterruptHandler,
) -> Result<Option<ClaimReproductionResult<'a>>, Error> {
    let select = |scale| ClaimSelection::new(session, config.report_or_scenario.as_deref(), scale);
    let mut selection = select(if config.uses_reduced_scale {
        ScenarioScale::Reduced
    } else {
        ScenarioScale::Full
    })?;
    let started = Instant::now();
    let jobs = config.jobs;
    let mut fitted = None;
    if let Some(scenario) = &config.fit_on_scenario {
        if let Some(path) = &config.fitted_profile_path {
            prepare_output_dir(path)?;
        }
        let Some(new_fit) =
            fit_constants(&select(ScenarioScale::Reduced)?, scenario, jobs, interrupt)?
        else {
            return Ok(None);
        };
        new_fit.apply(&mut selection);
        if let Some(path) = &config.fitted_profile_path {
            new_fit.write_profile(session, path)?;
        }
        fitted = Some(new_fit);
    }
    let seeds = |scenario: &Scenario| config.seed_range.clone().unwrap_or(0..scenario.claims.seeds);
    let Some(mut claim_scores) = selection.run_and_score(&seeds, jobs, interrupt)? else {
        return Ok(None);
    };
    if let Some(fitted) = &fitted {
        fitted.reassign_row_roles(&mut claim_scores.rows);
    }
    let mut elasticities = None;
    if config.measures_sensitivity {
        let seeds = config.seed_range.clone().unwrap_or(0..u64::MAX);
        elasticities = measure_sensitivity(
            &select(ScenarioScale::Reduced)?,
            &claim_scores,
            seeds,
            jobs,
            interrupt,
        )?;
        if elasticities.is_none() {
            return Ok(None);
        }
    }
    let elapsed = started.elapsed();
    Ok(Some(ClaimReproductionResult {
        selection,
        claim_scores,
        fit: fitted,
        sensitivity: elasticities,
        elapsed,
    }))
}

/// Validates the output path and creates its directory before fitting, which takes minutes.
fn prepare_output_dir(path: &Path) -> Result<(), Error> {
    if path.is_dir() {
        return Err(Error::usage(format!("--out: {} is a directory", path.display())));
    }
    let parent = path.parent().unwrap_or(Path::new(""));
    std::fs::create_dir_all(parent).map_err(|error| {
        Error::usage(format!("--out: cannot create directory {}: {error}", parent.display()))
    })
}
