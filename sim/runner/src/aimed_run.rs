//! The identity of a run with aimed faults.

use std::fmt;
use std::sync::Arc;

use host::settings::Setting;
use seed::aim::Aim;
use seed::scenario::Scenario;
use serde::{Deserialize, Serialize};
use util::{Invalid, invalid};

use crate::seeds::parse_seed;

/// The scenario key that has the aim.
pub const AIM_KEY: &str = "aim";

/// A seed, and the faults that a search has added to it. It is written `SEED/AIM`, which `--seed` and
/// lists of seeds accept.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct AimedRun {
    pub seed: u64,
    /// Never empty.
    pub aim: Aim,
}

impl AimedRun {
    /// Parses `SEED/AIM`.
    pub fn parse(text: &str) -> Result<AimedRun, Invalid> {
        let (seed, aim) = text.trim().split_once('/').unwrap_or((text, ""));
        let run = AimedRun { seed: parse_seed(seed)?, aim: Aim::parse(aim, "")? };
        if run.aim.steps.is_empty() {
            return Err(invalid!(
                "`{text}` has no aim; copy the whole value that the search printed"
            ));
        }
        Ok(run)
    }

    /// The seed from which the run starts.
    pub fn seed(&self) -> u64 {
        self.seed
    }

    /// The number of the run in its search.
    pub fn number(&self) -> u64 {
        self.aim.steps.last().map_or(self.seed, |step| step.key)
    }

    /// The key and the value for `--set` that add the faults to the seed.
    pub fn setting(&self) -> (String, String) {
        (AIM_KEY.to_string(), self.aim.to_string())
    }

    /// The scenario of run `number` of a search, which reports its sites, and the seed to run it with.
    pub fn prepare(
        aimed: Option<&AimedRun>,
        scenario: &Scenario,
        number: u64,
    ) -> (Arc<Scenario>, u64) {
        let scenario = scenario.with_sites(aimed.map(|run| &run.aim));
        (Arc::new(scenario), aimed.map_or(number, AimedRun::seed))
    }
}

impl fmt::Display for AimedRun {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}/{}", self.seed, self.aim)
    }
}

impl From<AimedRun> for String {
    fn from(run: AimedRun) -> String {
        run.to_string()
    }
}

impl TryFrom<String> for AimedRun {
    type Error = String;

    fn try_from(text: String) -> Result<AimedRun, String> {
        Ok(AimedRun::parse(&text)?)
    }
}
