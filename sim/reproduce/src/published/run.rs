//! A reproduction from start to end: select rows, fit constants, run the scenarios, measure sensitivities.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use kernel::error::Error;
use kernel::scenario::Scenario;
use kernel::session::Session;
use report::interrupt::Interrupt;

use super::fit::{Fit, fit};
use super::score::Scores;
use super::selection::{Scale, Selection};
use super::sensitivity::{Sensitivity, sensitivity};

/// What to reproduce.
#[derive(Debug)]
pub struct Config {
    /// A report, or the name or path of a scenario. `None` selects all reports.
    pub subject: Option<String>,
    /// Also measure how each row depends on each fitted or charged constant.
    pub sensitivity: bool,
    /// Run scaled-down scenarios as they are, and not at full scale.
    pub scaled: bool,
    /// Fit the report's constants on this scenario first.
    pub fit_on: Option<String>,
    /// Where to write the profile with the fitted constants.
    pub fitted_profile: Option<PathBuf>,
    /// The seeds. `None` runs each scenario's `claim_seeds`.
    pub seeds: Option<Range<u64>>,
    /// The number of worker processes.
    pub jobs: usize,
}

/// The scored rows of a reproduction, and the runs behind them.
pub struct Reproduction<'a> {
    pub(super) selection: Selection<'a>,
    pub(super) scores: Scores,
    pub(super) fit: Option<Fit>,
    pub(super) sensitivity: Option<Sensitivity>,
    pub(super) elapsed: Duration,
}

impl Reproduction<'_> {
    /// The worst exit code of all runs.
    pub fn exit_code(&self) -> i32 {
        self.scores.exit_code
    }
}

/// Runs the selected scenarios and scores their rows. Returns `None` if interrupted.
pub fn run<'a>(
    session: &'a Session,
    config: &Config,
    interrupt: &Interrupt,
) -> Result<Option<Reproduction<'a>>, Error> {
    let select = |scale| Selection::new(session, config.subject.as_deref(), scale);
    let mut selection = select(if config.scaled { Scale::Model } else { Scale::Full })?;
    let started = Instant::now();
    let jobs = config.jobs;
    let mut fitted = None;
    if let Some(scenario) = &config.fit_on {
        if let Some(path) = &config.fitted_profile {
            check_writable(path)?;
        }
        let Some(found) = fit(&select(Scale::Model)?, scenario, jobs, interrupt)? else {
            return Ok(None);
        };
        found.apply(&mut selection);
        if let Some(path) = &config.fitted_profile {
            found.write_profile(session, path)?;
        }
        fitted = Some(found);
    }
    let seeds = |scenario: &Scenario| config.seeds.clone().unwrap_or(0..scenario.claims.seeds);
    let Some(mut scores) = selection.run(&seeds, jobs, interrupt)? else { return Ok(None) };
    if let Some(fitted) = &fitted {
        fitted.reassign_roles(&mut scores.rows);
    }
    let mut elasticities = None;
    if config.sensitivity {
        let seeds = config.seeds.clone().unwrap_or(0..u64::MAX);
        elasticities = sensitivity(&select(Scale::Model)?, &scores, seeds, jobs, interrupt)?;
        if elasticities.is_none() {
            return Ok(None);
        }
    }
    let elapsed = started.elapsed();
    Ok(Some(Reproduction { selection, scores, fit: fitted, sensitivity: elasticities, elapsed }))
}

/// Rejects an output path up front, because a fit takes minutes.
fn check_writable(path: &Path) -> Result<(), Error> {
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    match parent {
        Some(parent) if !parent.is_dir() => {
            Err(Error::usage(format!("--out: there is no folder {}", parent.display())))
        }
        _ if path.is_dir() => Err(Error::usage(format!("--out: {} is a folder", path.display()))),
        _ => Ok(()),
    }
}
